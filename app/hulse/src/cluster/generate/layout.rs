//! Which machines a cluster has, and what the templates need to know about them.

use super::folder::Folder;
use hulse_model::paths;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

pub const BROKER_PORT: u16 = 6651;
pub const WEB_PORT: u16 = 8443;

pub const FILE: &str = "cluster.json";

/// The most hosts whose addresses make a usable service URL.
const HOSTS_MAX: usize = 64;

/// The contents of [`FILE`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Layout {
    name: String,
    /// Keeps the etcd members of two clusters with the same hosts apart.
    id: String,
    hosts: Vec<String>,
    /// The first three hosts of the first run, or five of five or more. An even number survives no
    /// further loss.
    etcd_hosts: Vec<String>,
    #[serde(skip)]
    is_new: bool,
}

/// Parses a host. It goes into paths, URLs, certificates and shell variables unquoted.
pub fn host(text: &str) -> Result<String, &'static str> {
    let host = text.trim().to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let is_numeric = host
        .chars()
        .all(|letter| letter.is_ascii_digit() || letter == '.');
    let is_local = match host.parse::<Ipv4Addr>() {
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) if !is_numeric && host.len() <= 253 && host.split('.').all(is_label) => {
            host == "localhost"
        }
        Err(_) => return Err("expected a host name or an IPv4 address, without a port"),
    };
    if is_local {
        return Err(
            "the other machines could not reach it; for one machine, run 'hulse standalone'",
        );
    }
    Ok(host)
}

pub fn cluster_name(name: &str) -> Result<String, &'static str> {
    if paths::is_valid_name(name) && !name.starts_with('-') {
        return Ok(name.to_owned());
    }
    Err("expected letters, digits and - = : . _")
}

impl Layout {
    /// Starts a layout, or gives that of an earlier run these hosts.
    pub fn update(
        folder: &mut Folder,
        name: Option<&str>,
        hosts: &[String],
    ) -> Result<Layout, String> {
        if let Some(repeated) =
            (1..hosts.len()).find(|index| hosts[..*index].contains(&hosts[*index]))
        {
            return Err(format!("--hosts names {} twice", hosts[repeated]));
        }
        let mut layout = match folder.read(FILE)? {
            Some(stored) => Layout::decode(&stored)
                .map_err(|error| format!("{}: {error}", folder.describe(FILE)))?,
            None => Layout::new(name.unwrap_or("hulse"), hosts),
        };
        if name.is_some_and(|name| name != layout.name) {
            return Err(format!(
                "the cluster is named {}, which cannot be changed",
                layout.name
            ));
        }
        if let Some(missing) = layout.etcd_hosts.iter().find(|host| !hosts.contains(host)) {
            return Err(format!(
                "--hosts lacks {missing}, which runs etcd. Name all hosts, and give a replacement the same name"
            ));
        }
        if !(3..=HOSTS_MAX).contains(&hosts.len()) {
            return Err(format!(
                "--hosts needs 3 to {HOSTS_MAX} machines; fewer would not survive the loss of one"
            ));
        }
        for host in layout.hosts.iter().filter(|host| !hosts.contains(host)) {
            folder.note(format!(
                "{host} is no longer listed. Its folder stays, and its credentials stay valid"
            ));
        }
        layout.hosts = hosts.to_vec();
        let encoded = serde_json::to_string_pretty(&layout).map_err(|error| error.to_string())?;
        folder.replace(FILE, encoded + "\n");
        Ok(layout)
    }

    fn new(name: &str, hosts: &[String]) -> Layout {
        let members = if hosts.len() < 5 { 3 } else { 5 };
        Layout {
            name: name.to_owned(),
            id: uuid::Uuid::new_v4().simple().to_string(),
            hosts: Vec::new(),
            etcd_hosts: hosts.iter().take(members).cloned().collect(),
            is_new: true,
        }
    }

    fn decode(stored: &[u8]) -> Result<Layout, String> {
        let layout: Layout = serde_json::from_slice(stored).map_err(|error| error.to_string())?;
        cluster_name(&layout.name)?;
        Ok(layout)
    }

    /// Whether this is the first run.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn hosts(&self) -> &[String] {
        &self.hosts
    }

    pub fn runs_etcd(&self, host: &str) -> bool {
        self.etcd_hosts.iter().any(|member| member == host)
    }

    /// All hosts with a port, as in a service URL.
    pub fn addresses(&self, port: u16) -> String {
        join(&self.hosts, |host| format!("{host}:{port}"))
    }

    /// Fills in a template for a host. That depends on no host without etcd, so adding one changes no
    /// other's settings.
    pub fn fill(&self, template: &str, host: &str) -> String {
        let members = |format: &dyn Fn(&str) -> String| join(&self.etcd_hosts, format);
        template
            .replace("@HOST@", host)
            .replace("@NAME@", &self.name)
            .replace("@ID@", &self.id)
            .replace(
                "@ETCD_URLS@",
                &members(&|host| format!("https://{host}:2379")),
            )
            .replace(
                "@ETCD_PEERS@",
                &members(&|host| format!("{host}=https://{host}:2380")),
            )
            .replace(
                "@WEB_ADDRESSES@",
                &members(&|host| format!("{host}:{WEB_PORT}")),
            )
            .replace(
                "@BROKER_ADDRESSES@",
                &members(&|host| format!("{host}:{BROKER_PORT}")),
            )
    }
}

fn join(hosts: &[String], format: impl Fn(&str) -> String) -> String {
    Vec::from_iter(hosts.iter().map(|host| format(host))).join(",")
}
