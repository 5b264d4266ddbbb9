//! Parsing of `pulsar://` and `pulsar+ssl://` service URLs.

use crate::ConnectionError;

/// Pulsar's default binary protocol port.
const DEFAULT_PORT: u16 = 6650;

/// Pulsar's default TLS port.
const DEFAULT_TLS_PORT: u16 = 6651;

/// Whether a service URL asks for TLS.
pub fn is_tls(url: &str) -> bool {
    url.starts_with("pulsar+ssl://")
}

/// One URL for each host of `scheme://a,b/path`. Like Java's, the list may use semicolons.
pub fn split_hosts(url: &str) -> Vec<String> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let rest = rest.replace(&format!("{scheme}://"), "");
    let (hosts, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (hosts, path) = (hosts.split([',', ';']), path.trim_end_matches('/'));
    hosts
        .map(|host| format!("{scheme}://{}{path}", host.trim()))
        .collect()
}

/// Returns the `host:port` of a service URL.
pub fn parse_service_url(url: &str) -> Result<String, ConnectionError> {
    let bad = || ConnectionError::BadUrl(url.to_owned());
    let Some((scheme, authority)) = url.split_once("://") else {
        return Err(bad());
    };
    let default_port = match scheme {
        "pulsar" => DEFAULT_PORT,
        "pulsar+ssl" => DEFAULT_TLS_PORT,
        _ => return Err(bad()),
    };
    let authority = authority.trim_end_matches('/');
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => {
            (host, port.parse::<u16>().map_err(|_| bad())?)
        }
        _ => (authority, default_port),
    };
    let bare = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    if host.is_empty() || host.contains(['/', ',', '@']) || (bare.is_none() && host.contains(':')) {
        return Err(bad());
    }
    Ok(format!("{host}:{port}"))
}

#[cfg(test)]
mod tests;
