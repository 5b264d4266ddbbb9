//! Plugin parameters, token files and the OAuth 2.0 grant against a local issuer.

use hulse_util::credentials::{Credentials, OAuth2Settings};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

const TOKEN: &str = "org.apache.pulsar.client.impl.auth.AuthenticationToken";
const OAUTH2: &str = "org.apache.pulsar.client.impl.auth.oauth2.AuthenticationOAuth2";

async fn data(credentials: &Credentials) -> String {
    let data = credentials.auth_data().await.unwrap().unwrap();
    String::from_utf8(data.to_vec()).unwrap()
}

#[tokio::test]
async fn every_form_of_token_parameters() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a token");
    std::fs::write(&path, "abc\n").unwrap();
    let file = path.to_str().unwrap();
    for parameters in [
        "abc".to_owned(),
        "token:abc".to_owned(),
        r#"{"token":"abc"}"#.to_owned(),
        format!("file:{file}"),
        format!("file://{}", file.replace(' ', "%20")),
        format!(r#"{{"file":"{file}"}}"#),
    ] {
        let credentials = Credentials::from_plugin(TOKEN, &parameters).unwrap();
        assert_eq!(data(&credentials).await, "abc", "{parameters}");
    }
    let credentials = Credentials::token_file(&path);
    std::fs::write(&path, "def").unwrap();
    let headers = credentials.http_headers().await.unwrap();
    assert_eq!(headers[1], ("Authorization", "Bearer def".to_owned()));
    std::fs::write(&path, "def\r\nX-Other: 1").unwrap();
    assert!(credentials.http_headers().await.is_err());
}

#[tokio::test]
async fn basic_and_tls() {
    let parameters = r#"{"userId":"Aladdin","password":"open sesame"}"#;
    let basic = Credentials::from_plugin("basic", parameters).unwrap();
    assert_eq!(data(&basic).await, "Aladdin:open sesame");
    // The example of RFC 7617.
    let header = &basic.http_headers().await.unwrap()[1].1;
    assert_eq!(header, "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==");

    let tls = Credentials::from_plugin("tls", "tlsCertFile:/c.pem,tlsKeyFile:/k.pem").unwrap();
    let files = ("/c.pem".as_ref(), "/k.pem".as_ref());
    assert_eq!(tls.client_certificate(), Some(files));
    assert_eq!((tls.method_name(), &*data(&tls).await), ("tls", ""));
}

#[test]
fn errors_and_debug_output_hide_secrets() {
    for (plugin, parameters) in [
        (TOKEN, r#"{"token":"canary"#),
        ("basic", r#"{"password":"canary"}"#),
        ("com.example.Plugin", "canary"),
        (
            OAUTH2,
            r#"{"issuerUrl":"http://127.0.0.1","privateKey":"canary"}"#,
        ),
        (
            OAUTH2,
            r#"{"issuerUrl":"http://127.0.0.1","privateKey":"data:,\"canary\""}"#,
        ),
    ] {
        let error = Credentials::from_plugin(plugin, parameters).unwrap_err();
        assert!(!format!("{error} {error:?}").contains("canary"), "{error}");
    }
    let settings = OAuth2Settings::with_client_secret("http://127.0.0.1", "id", "canary");
    let shown = format!("{settings:?} {:?}", Credentials::token("canary"));
    assert!(!shown.contains("canary"), "{shown}");
}

/// Starts an issuer that gives these responses to token requests, whose bodies it reports.
fn issuer(responses: Vec<(u16, &'static str)>) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let discovery = format!(r#"{{"token_endpoint":"{url}/token"}}"#);
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        for response in responses {
            for (status, body) in [(200, discovery.as_str()), response] {
                let mut reader = BufReader::new(listener.accept().unwrap().0);
                let lines = reader.by_ref().lines().map(Result::unwrap);
                let head: Vec<String> = lines.take_while(|it| !it.is_empty()).collect();
                if let Some(length) = head
                    .iter()
                    .find_map(|it| it.strip_prefix("content-length: "))
                {
                    let mut form = vec![0; length.parse().unwrap()];
                    reader.read_exact(&mut form).unwrap();
                    sender.send(String::from_utf8(form).unwrap()).unwrap();
                }
                let length = body.len();
                let text = format!("HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n\r\n{body}");
                reader.get_mut().write_all(text.as_bytes()).unwrap();
            }
        }
    });
    (url, requests)
}

#[tokio::test]
async fn oauth2_renews_an_expired_token_and_caches_a_valid_one() {
    let (url, requests) = issuer(vec![
        (
            401,
            r#"{"error":"invalid_client","error_description":"s&t"}"#,
        ),
        (200, r#"{"access_token":"first","expires_in":0}"#),
        (200, r#"{"access_token":"second","expires_in":"3600"}"#),
    ]);
    // {"client_id":"app","client_secret":"s&t"}
    let key =
        "data:application/json;base64,eyJjbGllbnRfaWQiOiJhcHAiLCJjbGllbnRfc2VjcmV0IjoicyZ0In0=";
    let parameters = format!(
        r#"{{"issuerUrl":"{url}/","privateKey":"{key}","audience":"pulsar","readTimeout":"PT20S"}}"#
    );
    let credentials = Credentials::from_plugin(OAUTH2, &parameters).unwrap();
    let error = credentials.auth_data().await.unwrap_err().to_string();
    assert!(
        error.ends_with("HTTP 401 Unauthorized (invalid_client)"),
        "{error}"
    );
    for expected in ["first", "second", "second"] {
        assert_eq!(data(&credentials).await, expected);
    }
    let form = "grant_type=client_credentials&client_id=app&client_secret=s%26t&audience=pulsar";
    assert_eq!(requests.try_iter().collect::<Vec<_>>(), [form; 3]);
}
