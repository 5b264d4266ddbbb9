//! Pulsar's metadata store URLs.

use crate::ConnectError;
use hulse_metadata_store::path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provider {
    ZooKeeper,
    Etcd,
}

/// A parsed metadata store URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub provider: Provider,
    /// Each as `host:port`; never empty.
    pub servers: Vec<String>,
    /// The path below which all keys are stored (ZooKeeper's chroot), or empty.
    pub root: String,
    /// An endpoint is `https://`, so all are reached over TLS.
    pub requires_tls: bool,
}

impl Address {
    pub fn parse(url: &str) -> Result<Address, ConnectError> {
        if url.contains('@') {
            return Err(ConnectError::BadUrl {
                url: "USER:PASSWORD@HOST".to_owned(),
                reason: "set the user and password in the file that metadataStoreConfigPath names"
                    .to_owned(),
            });
        }
        parse(url.trim()).map_err(|reason| ConnectError::BadUrl {
            url: url.to_owned(),
            reason,
        })
    }
}

fn parse(url: &str) -> Result<Address, String> {
    let (provider, rest) = match url.split_once(':') {
        Some(("zk", rest)) => (Provider::ZooKeeper, rest.trim_start_matches("//").into()),
        Some(("etcd", rest)) => (
            Provider::Etcd,
            rest.replace("http://", "").replace("https://", ""),
        ),
        Some((scheme, rest))
            if rest.starts_with("//") || ["memory", "rocksdb", "oxia"].contains(&scheme) =>
        {
            return Err(format!(
                "{scheme:?} is not supported; use zk:host:port or etcd:http://host:port"
            ));
        }
        _ => (Provider::ZooKeeper, url.to_owned()),
    };
    // etcd endpoints are URLs, so each may end with a slash.
    let rest = rest.replace("/,", ",");
    let (servers, root) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let root = if root == "/" { "" } else { root };
    if !root.is_empty() {
        path::check_key(root).map_err(|error| error.to_string())?;
    }
    let default_port = match provider {
        Provider::ZooKeeper => 2181,
        Provider::Etcd => 2379,
    };
    let servers = servers
        .split([',', ';'])
        .map(|server| parse_server(server.trim(), default_port))
        .collect::<Result<_, _>>()?;
    Ok(Address {
        provider,
        servers,
        root: root.to_owned(),
        requires_tls: url.contains("https://"),
    })
}

fn parse_server(server: &str, default_port: u16) -> Result<String, String> {
    let (host, port) = match server.rsplit_once(':') {
        Some((host, port)) if !server.ends_with(']') => (host, port.parse().unwrap_or(0)),
        _ => (server, default_port),
    };
    let is_valid = match host.strip_prefix('[').and_then(|h| h.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
            !host.is_empty() && host.chars().all(is_allowed)
        }
    };
    match is_valid && port != 0 {
        true => Ok(format!("{host}:{port}")),
        false => Err(format!("{server:?} is not host:port")),
    }
}

#[cfg(test)]
mod tests;
