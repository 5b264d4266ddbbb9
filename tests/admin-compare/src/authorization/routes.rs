//! Calls the routes of `routes.tsv`. A route is named by its method and path template.

use super::ALLOWED;
use super::credentials::{CALLERS, Caller, FOREIGN, SUPERUSER};
use crate::http::call_with_headers;
use std::io;

const STATS: &str = "GET /admin/v2/persistent/{tenant}/{namespace}/{topic}/stats";

/// Hulse's own routes, and the route of Pulsar that needs the same permission.
const COUNTERPARTS: [(&str, &str); 26] = [
    // Without a handshake. `server/admin/src/tests/cluster/authorization/gateway.rs` makes one.
    ("GET /ws/", "GET /admin/v2/brokers/version"),
    ("GET /ui", "GET /status.html"),
    ("GET /hulse/cluster", "GET /admin/v2/bookies/all"),
    (
        "GET /hulse/overview/",
        "GET /admin/v2/persistent/{tenant}/{namespace}",
    ),
    ("GET /hulse/overview", "GET /admin/v2/bookies/all"),
    (
        "GET /hulse/history/{tenant}",
        "GET /admin/v2/persistent/{tenant}/{namespace}",
    ),
    ("GET /hulse/history/", STATS),
    ("GET /hulse/history", "GET /admin/v2/bookies/all"),
    ("GET /hulse/policies", "GET /admin/v2/brokers/version"),
    ("GET /hulse/identity", "GET /admin/v2/brokers/version"),
    // Without a handshake. `app/hulse/tests/it/process/named_broker.rs` makes one.
    ("GET /hulse/connect", "GET /admin/v2/brokers/version"),
    (
        "GET /hulse/peek/",
        "GET /admin/v2/persistent/{tenant}/{namespace}/{topic}/examinemessage",
    ),
    (
        "POST /hulse/publish/",
        "POST /admin/v2/schemas/{tenant}/{namespace}/{topic}/schema",
    ),
    (
        "POST /hulse/control/",
        "POST /admin/v2/persistent/{tenant}/{namespace}/{topic}/subscription/{subName}/skip_all",
    ),
    (
        "GET /hulse/control/",
        "GET /admin/v2/persistent/{tenant}/{namespace}/{topic}/subscription/{subName}/position/{messagePosition}",
    ),
    ("GET /hulse/lag/", STATS),
    ("GET /hulse/test/", "GET /admin/v2/bookies/all"),
    ("PUT /hulse/test/", "GET /admin/v2/bookies/all"),
    ("POST /hulse/test/", "GET /admin/v2/bookies/all"),
    (
        "GET /hulse/warnings/{tenant}",
        "GET /admin/v2/persistent/{tenant}/{namespace}",
    ),
    ("GET /hulse/warnings/", STATS),
    ("GET /hulse/warnings", "GET /admin/v2/bookies/all"),
    ("GET /hulse/why/", STATS),
    (
        "GET /admin/v2/broker-stats/destinations",
        "GET /admin/v2/broker-stats/topics",
    ),
    ("POST /hulse/forwarded", "GET /admin/v2/bookies/all"),
    (
        "GET /admin/v2/brokers/healthcheck",
        "GET /admin/v2/brokers/health",
    ),
];

/// Pulsar parses the body before it authorizes. One of these is accepted by most routes.
const BODIES: [&str; 9] = [
    "",
    "{}",
    "0",
    "1",
    "[]",
    r#"[{"topic":"{tenant}/n/t","role":"other","actions":["produce"]}]"#,
    r#"[{"topic":"{tenant}/n/t","role":"other"}]"#,
    r#"{"type":"STRING","schema":"","properties":{}}"#,
    r#"{"ledgerId":1,"entryId":1}"#,
];

/// The routes that Hulse serves, except the one that would end the test.
pub(super) fn served(table: &str) -> impl Iterator<Item = String> {
    let rows = table
        .lines()
        .skip(1)
        .filter(|row| !row.contains("/brokers/shutdown"));
    rows.filter_map(|line| match Vec::from_iter(line.split('\t'))[..] {
        [method, path, status, ..] if status != "not yet" => Some(format!("{method} {path}")),
        _ => None,
    })
}

/// The route whose recorded outcomes are expected of this one.
pub(super) fn counterpart(route: &str) -> &str {
    if route == "GET /" {
        return "GET /status.html";
    }
    // Pulsar lets any role read these. Hulse protects them like statistics.
    if route.contains(" /admin/v3/transactions/") {
        return if route.contains("{topic}") {
            STATS
        } else {
            "GET /admin/v2/bookies/all"
        };
    }
    // These are newer than the reference.
    if route.ends_with("/getMessageIdByIndex") {
        return "GET /admin/v2/persistent/{tenant}/{namespace}/{topic}/lastMessageId";
    }
    if route.ends_with("{topic}/subscriptionExpirationTime") {
        return "GET /admin/v2/persistent/{tenant}/{namespace}/{topic}/messageTTL";
    }
    // This policy is Hulse's own, and only for the tenant's administrators.
    if route.ends_with("/silencedWarnings") {
        return "GET /admin/v2/persistent/{tenant}/{namespace}/{topic}/maxMessageSize";
    }
    let found = COUNTERPARTS.iter().find(|(own, _)| route.starts_with(own));
    found.map_or(route, |(_, counterpart)| *counterpart)
}

/// A tenant with its namespaces, topics and grants.
pub(super) struct Routes<'a> {
    web: &'a str,
    tenant: &'a str,
}

impl<'a> Routes<'a> {
    /// Namespace `n` is for the topic routes and `m` for the others, whose policies can stall Pulsar's
    /// topic policies. `c`, and `prefix` in prefix mode, are for the commands.
    pub fn set_up(web: &'a str, tenant: &'a str) -> io::Result<Routes<'a>> {
        let routes = Routes { web, tenant };
        for (suffix, admin) in [("", "tenant-admin"), ("-other", FOREIGN.name())] {
            let info = format!(r#"{{"adminRoles":["{admin}"],"allowedClusters":["standalone"]}}"#);
            routes.ensure("PUT", &format!("tenants/{{tenant}}{suffix}"), &info)?;
        }
        for name in ["n", "m", "c", "prefix"] {
            let namespace = format!("namespaces/{{tenant}}/{name}");
            routes.ensure("PUT", &namespace, r#"{"bundles":{"numBundles":1}}"#)?;
            routes.ensure(
                "POST",
                &format!("{namespace}/permissions/producer"),
                r#"["produce"]"#,
            )?;
            routes.ensure(
                "POST",
                &format!("{namespace}/permissions/consumer"),
                r#"["consume"]"#,
            )?;
        }
        let both = r#"["produce","consume"]"#;
        for (method, path, body) in [
            // Keeps the namespace and the tenant from being deleted.
            ("PUT", "persistent/{tenant}/m/kept", ""),
            ("PUT", "persistent/{tenant}/c/t", ""),
            (
                "POST",
                "persistent/{tenant}/c/t/permissions/topic-user",
                both,
            ),
            ("PUT", "persistent/{tenant}/c/p/partitions", "1"),
            (
                "POST",
                "persistent/{tenant}/c/p/permissions/topic-user",
                both,
            ),
            ("PUT", "persistent/{tenant}/c/wildcard", ""),
            (
                "POST",
                "persistent/{tenant}/c/wildcard/permissions/topic-*",
                both,
            ),
            (
                "POST",
                "persistent/{tenant}/c/wildcard/permissions/*eign",
                r#"["produce"]"#,
            ),
            (
                "POST",
                "namespaces/{tenant}/c/permissions/subscription/reserved",
                r#"["topic-user"]"#,
            ),
            (
                "POST",
                "namespaces/{tenant}/prefix/subscriptionAuthMode",
                r#""Prefix""#,
            ),
        ] {
            routes.ensure(method, path, body)?;
        }
        routes.create_topics()?;
        Ok(routes)
    }

    fn create_topics(&self) -> io::Result<()> {
        let both = r#"["produce","consume"]"#;
        self.ensure("PUT", "persistent/{tenant}/n/t", "")?;
        self.ensure("PUT", "persistent/{tenant}/n/t/subscription/s", "")?;
        self.ensure(
            "POST",
            "persistent/{tenant}/n/t/permissions/topic-user",
            both,
        )?;
        self.ensure("PUT", "non-persistent/{tenant}/n/t/partitions", "1")?;
        self.ensure(
            "POST",
            "non-persistent/{tenant}/n/t/permissions/topic-user",
            both,
        )
    }

    /// A change by the superuser, which may have been made before.
    fn ensure(&self, method: &str, path: &str, body: &str) -> io::Result<()> {
        match self.send(
            Caller::Role(SUPERUSER),
            method,
            &format!("/admin/v2/{path}"),
            body,
        )? {
            200..300 | 409 => Ok(()),
            status => Err(io::Error::other(format!(
                "{method} {path} returned {status}"
            ))),
        }
    }

    /// The first body with which the route gets as far as denying another tenant's admin.
    pub fn find_body(&self, route: &str) -> io::Result<&'static str> {
        // Without properties Pulsar either skips the check or never responds.
        if route.starts_with("PUT") && route.ends_with("/properties") {
            return Ok(r#"{"a":"b"}"#);
        }
        if route.starts_with("PUT") || route.starts_with("POST") {
            for body in BODIES {
                if self.try_one(FOREIGN, route, body)? != ALLOWED {
                    return Ok(body);
                }
            }
        }
        Ok("")
    }

    /// The outcome for each of `CALLERS`.
    pub fn try_all(&self, route: &str, body: &str) -> io::Result<Vec<String>> {
        let outcomes = CALLERS
            .iter()
            .map(|caller| self.try_one(*caller, route, body));
        let outcomes = outcomes.collect();
        let deletes = ["{topic}", "/partitions", "{subName}"].map(|end| route.ends_with(end));
        if route.starts_with("DELETE") && deletes.contains(&true) {
            self.create_topics()?;
        }
        outcomes
    }

    fn try_one(&self, caller: Caller, route: &str, body: &str) -> io::Result<String> {
        let (method, template) = route.split_once(' ').unwrap_or_default();
        let segments = template.split('/').map(|segment| match segment {
            "{tenant}" => segment,
            "{namespace}" if template.contains("{topic}") => "n",
            "{namespace}" => "m",
            "{topic-domain}" => "persistent",
            // The lag of an existing topic takes a second to measure.
            "{topic}" if template.starts_with("/hulse/lag/") && caller.name() != "topic-user" => {
                "missing"
            }
            "{topic}" => "t",
            "{subName}" | "{subscription}" | "{subscriptionName}" => "s",
            "{bundle}" => "0x00000000_0xffffffff",
            "{cluster}" if method == "GET" => "standalone",
            _ if segment.starts_with('{') => "1",
            _ => segment,
        });
        let mut path = Vec::from_iter(segments).join("/");
        if template.contains("/antiAffinity/") {
            path += if template.contains("/v2/") {
                "?tenant={tenant}"
            } else {
                "?property={tenant}"
            };
        } else if method == "DELETE" && template.ends_with("/properties") {
            path += "?key=a";
        }
        Ok(match self.send(caller, method, &path, body) {
            Ok(status @ (401 | 403)) => status.to_string(),
            Ok(_) => ALLOWED.to_owned(),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => "no response".to_owned(),
            Err(error) => return Err(error),
        })
    }

    fn send(&self, caller: Caller, method: &str, path: &str, body: &str) -> io::Result<u16> {
        let token = caller
            .token()
            .map(|token| format!("Authorization: Bearer {token}\r\n"));
        let original = caller.original_principal();
        let original = original.map(|role| format!("X-Original-Principal: {role}\r\n"));
        let headers: String = token.into_iter().chain(original).collect();
        let [path, body] = [path, body].map(|text| text.replace("{tenant}", self.tenant));
        let failed =
            |error: io::Error| io::Error::new(error.kind(), format!("{method} {path}: {error}"));
        let response = call_with_headers(self.web, method, &path, &headers, &body);
        Ok(response.map_err(failed)?.status)
    }
}
