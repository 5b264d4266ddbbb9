//! Follows the manual's page on three machines.

use super::{FIRST_HOSTS, Machines};
use crate::stages::readme::blocks;
use crate::support::eventually;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use xtask::prepare;
use xtask::workspace::Workspace;

const PAGE: &str = "docs/operate/three-machines.md";

/// The start of an administrator's command.
pub const ADMIN: &str = "PULSAR_CLIENT_CONF=my-cluster/admin/client.conf hulse";

/// The page's text.
pub struct Page(String);

/// What the page wants installed on each machine.
pub fn programs(hulse: &Path, etcd: &Path) -> Result<Vec<(&'static str, PathBuf)>> {
    Ok(vec![
        ("hulse", hulse.to_owned()),
        ("etcd", etcd.to_owned()),
        ("etcdctl", prepare::etcdctl()?),
    ])
}

impl Page {
    pub fn read(workspace: &Workspace) -> Result<Page> {
        Ok(Page(std::fs::read_to_string(workspace.root.join(PAGE))?))
    }

    /// The shell blocks between a heading and the next one.
    pub fn blocks<const N: usize>(&self, heading: &str) -> Result<[String; N]> {
        let missing = || format!("{PAGE} has no section '{heading}' with {N} blocks");
        let (_, rest) = (self.0.split_once(&format!("# {heading}\n"))).with_context(missing)?;
        let section = rest.split("\n##").next().unwrap_or(rest);
        let texts = Vec::from_iter(blocks(section).into_iter().map(|block| block.text));
        texts.try_into().ok().with_context(missing)
    }

    /// Runs the three steps, and gives the application its token.
    pub fn set_up(&self, machines: &Machines) -> Result<()> {
        let [generate, install, check] = self.blocks("Set-up")?;
        machines.shell(&generate)?;
        machines.shell(&install)?;
        eventually(|| machines.shell(&check))?;
        wait_until_clean(machines, &FIRST_HOSTS)?;
        let [grant] = self.blocks("Applications")?;
        machines.shell(&grant).map(drop)
    }
}

/// Runs `hulse cluster ARGUMENTS` on a machine.
pub fn cluster_command(machines: &Machines, host: &str, arguments: &str) -> Result<String> {
    let line = format!("hulse cluster {arguments} -c /etc/hulse-cluster/bookie.conf");
    machines.ssh(host, &line)
}

pub fn status(machines: &Machines, host: &str) -> Result<Value> {
    let text = cluster_command(machines, host, "status --json")?;
    Ok(serde_json::from_str(&text)?)
}

/// Gives each of the first hosts a third of the bundles at once, which load balancing does in minutes.
pub fn spread_topics(machines: &Machines) -> Result<()> {
    let get = "curl --silent --fail --location-trusted --noproxy '*' --cacert my-cluster/admin/ca.pem \
        --header \"Authorization: Bearer $(cat my-cluster/admin/admin.jwt)\" \
        https://a:8443/admin/v2/namespaces/public/default/bundles";
    let bundles: Value = serde_json::from_str(&machines.shell(get)?)?;
    let boundaries: Vec<String> = serde_json::from_value(bundles["boundaries"].clone())?;
    for (range, host) in boundaries.windows(2).zip(FIRST_HOSTS.iter().cycle()) {
        let bundle = range.join("_");
        machines.shell(&format!(
            "{ADMIN} namespaces unload public/default --bundle {bundle} --to {host}:8443"
        ))?;
    }
    Ok(())
}

pub fn wait_until_clean(machines: &Machines, hosts: &[&str]) -> Result<()> {
    eventually(|| expect_clean(machines, hosts))
}

/// Fails unless all hosts serve, all copies exist, and no single loss would do harm.
pub fn expect_clean(machines: &Machines, hosts: &[&str]) -> Result<()> {
    let status = status(machines, hosts[0])?;
    let list = |key: &str| status[key].as_array().cloned().unwrap_or_default();
    let is_writable = |bookie: &&Value| bookie["state"] == "writable";
    let harmful = &status["singleLosses"]["harmful"];
    let is_clean = list("brokers").len() == hosts.len()
            && list("bookies").iter().filter(is_writable).count() == hosts.len()
            && list("bookies").iter().all(|bookie| bookie["rebuilding"] == false)
            && status["underReplicated"]["count"] == 0
            && list("problems").is_empty()
            // An earlier release does not say.
            && (harmful.is_null() || *harmful == json!([]));
    ensure!(is_clean, "the status is not clean: {status:#}");
    Ok(())
}
