//! Service URLs: `pulsar://host:port` or `pulsar+ssl://host:port`, with one or more hosts.

use crate::{Error, Result};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ServiceUrl {
    /// Each is `host:port`. There is at least one.
    pub addresses: Vec<String>,
    pub is_tls: bool,
}

impl ServiceUrl {
    pub fn parse(url: &str) -> Result<ServiceUrl> {
        let invalid = || {
            Error::invalid(format_args!(
                "{url}: expected pulsar://host:port, as in pulsar://localhost:6650"
            ))
        };
        let (is_tls, default_port, hosts) = match url.split_once("://") {
            Some(("pulsar", hosts)) => (false, 6650, hosts),
            Some(("pulsar+ssl", hosts)) => (true, 6651, hosts),
            _ => return Err(invalid()),
        };
        let hosts = hosts.trim_end_matches('/').split(',');
        let addresses = hosts.map(|host| address(host, default_port).ok_or_else(invalid));
        Ok(ServiceUrl {
            addresses: addresses.collect::<Result<_>>()?,
            is_tls,
        })
    }
}

fn address(text: &str, default_port: u16) -> Option<String> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok()?),
        _ => (text, default_port),
    };
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    let is_valid =
        !host.is_empty() && !host.contains(['/', '@']) && (is_bracketed || !host.contains(':'));
    is_valid.then(|| format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_hosts_and_ports() {
        let url = ServiceUrl::parse("pulsar+ssl://a,b:1,[::1]/").unwrap();
        assert_eq!(url.addresses, ["a:6651", "b:1", "[::1]:6651"]);
        assert!(url.is_tls);
        assert_eq!(
            ServiceUrl::parse("pulsar://a").unwrap().addresses,
            ["a:6650"]
        );
        for url in [
            "a:6650",
            "http://a",
            "pulsar://",
            "pulsar://a:b",
            "pulsar://a,",
            "pulsar://::1:5",
            "pulsar://user@a",
        ] {
            assert!(ServiceUrl::parse(url).is_err(), "{url}");
        }
    }
}
