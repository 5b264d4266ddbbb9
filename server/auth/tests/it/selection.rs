//! Passwords, certificates, the anonymous role, HTTP headers and metrics.

use crate::tokens::{APACHE_TOKENS, secret_settings, sign};
use crate::{NOW, authenticator, settings};
use hulse_auth::{AuthenticationSettings, HttpCredentials};
use hulse_util::credentials::Secret;
use serde_json::json;

/// From `openssl passwd -apr1` and the C library's `crypt`.
const PASSWORDS: &str = "data:,Aladdin:$apr1$8sFt66rZ$6gSnYqe2N15q1u.vETmAD/\n\
                         bob:abNANd1rDfiNc\nplain:password\n";

fn all() -> AuthenticationSettings {
    AuthenticationSettings {
        token: secret_settings(),
        password_file: Secret::new(PASSWORDS),
        ..settings(&[
            "AuthenticationProviderToken",
            "AuthenticationProviderBasic",
            "AuthenticationProviderTls",
        ])
    }
}

fn with_anonymous_role() -> AuthenticationSettings {
    AuthenticationSettings {
        anonymous_role: "guest".to_owned(),
        ..all()
    }
}

#[tokio::test]
async fn a_connection_uses_the_method_that_it_names() {
    let (strict, open) = (authenticator(&all()), authenticator(&with_anonymous_role()));
    let token = APACHE_TOKENS[0].1;
    for (method, data, certificate, expected) in [
        ("token", token, Some("carol"), Some("alice")),
        ("token", "", Some("carol"), None),
        ("basic", token, None, None),
        ("basic", "Aladdin:open sesame", None, Some("Aladdin")),
        ("basic", "Aladdin:open sesam", None, None),
        ("basic", "unknown:open sesame", None, None),
        ("basic", "bob:secret", None, Some("bob")),
        ("basic", "bob:", None, None),
        ("basic", "plain:password", None, None),
        ("tls", "admin", Some("carol"), Some("carol")),
        ("tls", "admin", None, None),
    ] {
        for authenticator in [&strict, &open] {
            let result = authenticator
                .authenticate(method, data.as_bytes(), certificate)
                .await;
            assert_eq!(
                result.ok().map(|it| it.role).as_deref(),
                expected,
                "{method} {data}"
            );
        }
    }
    for method in ["none", "athenz", "Token"] {
        assert!(
            strict
                .authenticate(method, token.as_bytes(), None)
                .await
                .is_err()
        );
        let identity = open.authenticate(method, token.as_bytes(), None).await;
        assert_eq!(identity.unwrap().role, "guest");
    }
}

#[tokio::test]
async fn an_http_request_may_leave_out_its_method() {
    let token = APACHE_TOKENS[0].1;
    let (bearer, query) = (format!("Bearer {token}"), format!("a=b&token={token}"));
    let (bearer, query, basic) = (&*bearer, &*query, "basic Ym9iOnNlY3JldA==");
    let method_required = AuthenticationSettings {
        is_method_required: true,
        ..with_anonymous_role()
    };
    let authenticators =
        [all(), with_anonymous_role(), method_required].map(|it| authenticator(&it));
    for (method, authorization, query, certificate, expected) in [
        ("", bearer, "", "carol", ["alice", "alice", ""]),
        ("", basic, "", "", ["bob", "bob", ""]),
        ("", "", query, "", ["alice", "alice", ""]),
        ("", "", "", "carol", ["carol", "carol", ""]),
        ("", "", "", "", ["", "guest", ""]),
        ("", "Bearer wrong", query, "", ["", "guest", ""]),
        ("token", bearer, "", "", ["alice"; 3]),
        ("token", "Bearer wrong", "", "carol", [""; 3]),
        ("token", basic, "", "", [""; 3]),
        ("tls", bearer, "", "carol", ["carol"; 3]),
        ("athenz", bearer, "", "", [""; 3]),
    ] {
        fn present(text: &str) -> Option<&str> {
            Some(text).filter(|text| !text.is_empty())
        }
        let request = HttpCredentials {
            method: present(method).map(str::as_bytes),
            authorization: present(authorization).map(str::as_bytes),
            query: present(query),
            certificate_name: present(certificate),
        };
        for (authenticator, expected) in authenticators.iter().zip(expected) {
            let role = authenticator
                .authenticate_http(request)
                .await
                .map(|it| it.role);
            assert_eq!(
                role.unwrap_or_default(),
                expected,
                "{method} {authorization}"
            );
        }
    }
}

#[test]
fn incomplete_settings_are_errors() {
    for (classes, expected) in [
        (&[][..], "at least one class"),
        (
            &["AuthenticationProviderTls", "AuthenticationProviderSasl"],
            "Sasl\" is not supported",
        ),
        (
            &["AuthenticationProviderToken"],
            "tokenSecretKey or tokenPublicKey",
        ),
        (&["AuthenticationProviderBasic"], "basicAuthConf"),
        (
            &["oidc.AuthenticationProviderOpenID"],
            "openIDAllowedTokenIssuers",
        ),
    ] {
        let error = settings(classes).validate().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn metrics_have_the_names_and_labels_of_pulsar() {
    let authenticator = authenticator(&all());
    for expiry in [NOW + 420, NOW - 1] {
        let token = sign(&json!({"sub": "a", "exp": expiry}));
        let result = authenticator
            .authenticate("token", token.as_bytes(), None)
            .await;
        let expected = (expiry > NOW).then_some(expiry * 1000);
        assert_eq!(result.ok().and_then(|it| it.expires_at_ms), expected);
    }
    let mut text = String::new();
    authenticator.write_metrics(r#"cluster="c""#, &mut text);
    let labels = r#"cluster="c",provider_name="AuthenticationProviderToken",auth_method="token""#;
    for line in [
        &format!("pulsar_authentication_success_total{{{labels}}} 1"),
        &format!(r#"pulsar_authentication_failures_total{{{labels},reason="INVALID_TOKEN"}} 1"#),
        r#"pulsar_expired_token_total{cluster="c"} 1"#,
        r#"pulsar_expiring_token_minutes_bucket{cluster="c",le="5.0"} 0"#,
        r#"pulsar_expiring_token_minutes_bucket{cluster="c",le="10.0"} 1"#,
        r#"pulsar_expiring_token_minutes_sum{cluster="c"} 7"#,
    ] {
        assert!(text.lines().any(|it| it == line), "{line} in {text}");
    }
}
