//! Service URLs, in the forms that the Java client accepts.

use crate::{Error, Result};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServiceUrl {
    /// Each is `host:port`. There is at least one.
    pub addresses: Vec<String>,
    pub is_tls: bool,
    /// Whether topics are looked up over HTTP.
    pub is_http: bool,
}

impl ServiceUrl {
    /// As in Java, a user name, path, query or fragment has no meaning.
    pub fn parse(url: &str) -> Result<ServiceUrl> {
        let invalid = || {
            // What precedes an `@` may be a password.
            let shown = url.rsplit('@').next().unwrap_or_default();
            Error::invalid(format_args!(
                "{shown}: expected pulsar://host:port, as in pulsar://localhost:6650, or the same \
                 with pulsar+ssl, http or https"
            ))
        };
        let (scheme, rest) = url.split_once("://").ok_or_else(invalid)?;
        let (is_http, is_tls, default_port) = match scheme.to_ascii_lowercase().as_str() {
            "pulsar" => (false, false, 6650),
            "pulsar+ssl" => (false, true, 6651),
            "http" => (true, false, 80),
            "https" => (true, true, 443),
            _ => return Err(invalid()),
        };
        // Each host may repeat the scheme, but not name another.
        let rest = rest.replace(&format!("{scheme}://"), "");
        if rest.contains("://") && rest.contains([',', ';']) {
            return Err(invalid());
        }
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let hosts = authority.split_once('@').map_or(authority, |(_, it)| it);
        let addresses = hosts
            .split([',', ';'])
            .map(|host| address(host, default_port));
        Ok(ServiceUrl {
            addresses: addresses.collect::<Option<_>>().ok_or_else(invalid)?,
            is_tls,
            is_http,
        })
    }
}

fn address(text: &str, default_port: u16) -> Option<String> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, "")) => (host, default_port),
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok()?),
        _ => (text, default_port),
    };
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    let is_valid =
        !host.is_empty() && !host.contains([' ', '@']) && (is_bracketed || !host.contains(':'));
    is_valid.then(|| format!("{host}:{port}"))
}

#[cfg(test)]
mod tests;
