//! `hulse cluster generate`: writes a folder for each machine of a secure cluster. It only writes files.
//!
//! ```text
//! DIR/cluster.json    the name, the hosts, and those of them that run etcd
//! DIR/authority/      the keys that issue certificates and tokens, which no machine gets
//! DIR/admin/          the administrator's context
//! DIR/hosts/HOST/     what `install.sh` installs on that machine
//! ```
//!
//! There are two authorities. Clients trust `ca.pem`, which may be the operator's own. A certificate from
//! `storage-ca.pem` gives full access to etcd and the bookies, so that one is always private.

mod authority;
mod folder;
mod layout;
mod tokens;

use crate::context::{BROKER_URL, Context, WEB_URL};
use authority::{Authority, Usage};
use clap::{Args, value_parser};
use folder::Folder;
use layout::Layout;
use std::path::{Path, PathBuf};
use tokens::TokenIssuer;

macro_rules! templates {
    ($($name:literal),*) => {
        [$(($name, include_str!(concat!("generate/templates/", $name)))),*]
    };
}

const FOR_ALL_HOSTS: [(&str, &str); 7] = templates![
    "bookie.conf",
    "broker.conf",
    "etcd-client.yaml",
    "host.env",
    "hulse-bookie.service",
    "hulse-broker.service",
    "install.sh"
];

const FOR_ETCD_HOSTS: [(&str, &str); 6] = templates![
    "backup.sh",
    "etcd.env",
    "hulse-backup.service",
    "hulse-backup.timer",
    "hulse-etcd.service",
    "hulse-initialize.service"
];

/// Arguments of `hulse cluster generate`.
#[derive(Args)]
pub struct GenerateArguments {
    /// The names or IPv4 addresses by which clients and the other machines reach each machine. At least
    /// three; name them all again to add one
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', required = true, value_parser = layout::host)]
    hosts: Vec<String>,
    /// The directory to write. Keep it, and keep it secret
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// The cluster's name, which cannot be changed later [default: hulse]
    #[arg(long, value_name = "NAME", value_parser = layout::cluster_name)]
    name: Option<String>,
    /// Issue the brokers' certificates from this authority instead of a new one. The file has its
    /// certificate, followed by those of its issuers
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// That authority's key, which is not copied
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
    /// How long the certificates and tokens are valid
    #[arg(long, value_name = "DAYS", default_value_t = 730, value_parser = value_parser!(u16).range(1..=3650))]
    days: u16,
}

/// What issues the credentials.
struct Issuers {
    for_brokers: Authority,
    for_storage: Authority,
    tokens: TokenIssuer,
}

/// Returns the lines to print. Nothing is written unless all files could be made.
pub fn run(arguments: &GenerateArguments) -> Result<Vec<String>, String> {
    let mut folder = Folder::open(&arguments.out)?;
    let layout = Layout::update(&mut folder, arguments.name.as_deref(), &arguments.hosts)?;
    let is_new = layout.is_new();
    let for_brokers = match arguments
        .ca_cert
        .as_deref()
        .zip(arguments.ca_key.as_deref())
    {
        Some((certificate, key)) => Authority::of_operator(&mut folder, "ca", certificate, key)?,
        None => Authority::own(&mut folder, "ca", layout.name(), is_new)?,
    };
    let issuers = Issuers {
        for_brokers,
        for_storage: Authority::own(&mut folder, "storage-ca", layout.name(), is_new)?,
        tokens: TokenIssuer::open(&mut folder, is_new)?,
    };
    for host in layout.hosts() {
        add_host(&mut folder, &layout, &issuers, host, arguments.days)?;
    }
    add_administrator(&mut folder, &layout, &issuers, arguments.days)?;
    let root = folder.root().to_owned();
    let mut lines = folder.commit()?;
    lines.extend(next_steps(&root, &layout, arguments.days));
    Ok(lines)
}

fn add_host(
    folder: &mut Folder,
    layout: &Layout,
    issuers: &Issuers,
    host: &str,
    days: u16,
) -> Result<(), String> {
    let path = |name: &str| format!("hosts/{host}/{name}");
    let mut templates = Vec::from(FOR_ALL_HOSTS);
    if layout.runs_etcd(host) {
        templates.extend(FOR_ETCD_HOSTS);
    }
    for (name, template) in templates {
        folder.offer(&path(name), layout.fill(template, host))?;
    }
    issuers
        .for_brokers
        .issue(folder, &path("broker"), host, Usage::Server, days)?;
    issuers
        .for_storage
        .issue(folder, &path("storage"), host, Usage::Peer, days)?;
    folder.replace(&path("ca.pem"), issuers.for_brokers.chain());
    folder.replace(&path("storage-ca.pem"), issuers.for_storage.chain());
    folder.replace(&path("token-public.key"), issuers.tokens.public_key());
    folder.replace(&path("broker.jwt"), issuers.tokens.issue("broker", days)?);
    Ok(())
}

fn add_administrator(
    folder: &mut Folder,
    layout: &Layout,
    issuers: &Issuers,
    days: u16,
) -> Result<(), String> {
    let absolute = |name: &str| folder.root().join("admin").join(name).display().to_string();
    let mut context = Context::default();
    context.set(
        WEB_URL,
        format!("https://{}", layout.addresses(layout::WEB_PORT)),
    );
    context.set(
        BROKER_URL,
        format!("pulsar+ssl://{}", layout.addresses(layout::BROKER_PORT)),
    );
    context.set(
        "authPlugin",
        "org.apache.pulsar.client.impl.auth.AuthenticationToken",
    );
    context.set("authParams", format!("file://{}", absolute("admin.jwt")));
    context.set("tlsTrustCertsFilePath", absolute("ca.pem"));
    context.set("tlsEnableHostnameVerification", "true");
    folder.replace("admin/client.conf", context.to_text());
    folder.replace("admin/ca.pem", issuers.for_brokers.chain());
    folder.replace("admin/admin.jwt", issuers.tokens.issue("admin", days)?);
    Ok(())
}

fn next_steps(root: &Path, layout: &Layout, days: u16) -> Vec<String> {
    let root = root.display();
    let mut lines = Vec::new();
    for host in layout.hosts() {
        let etcd = if layout.runs_etcd(host) { "etcd, " } else { "" };
        lines.push(format!("{root}/hosts/{host}: {etcd}a bookie and a broker"));
    }
    lines.push(format!(
        "Copy each folder to its machine, and run its install.sh there as root. The certificates and tokens \
         are valid for {days} days; repeat this command and that step to renew them."
    ));
    lines.push(format!(
        "Then: hulse brokers list --client-conf {root}/admin/client.conf"
    ));
    lines
}
