//! `cargo xtask test security`: real clients over TLS, with each authentication method.
//!
//! A client program takes the service URL, the directory of [`Secrets`] and scenario names. It uses
//! the topic `CLIENT-SCENARIO` and prints `ok SCENARIO` or `FAILED SCENARIO: REASON` for each.
//!
//! | Scenario | Checks |
//! | --- | --- |
//! | `token`, `tls`, `basic`, `oauth2` | Messages are sent and received. `oauth2` gets its token from a local issuer, and the broker verifies it by OpenID Connect. |
//! | `token-https`, … | The same, with lookups over HTTPS. |
//! | `refresh` | The same for twice the lifetime of a token. |
//! | `forbidden` | A role without permissions gets `AuthorizationError`. |

mod clients;
mod cluster;
mod issuer;

use crate::support::broker::{self, Broker};
use crate::support::secrets::{self, Secrets};
use crate::support::{java, pulsar};
use anyhow::{Context, Result, ensure};
use clients::Client;
use hulse_test_servers::free_port;
use issuer::Issuer;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use xtask::report::Report;
use xtask::run::run_checked;
use xtask::workspace::Workspace;

/// Timeout of one client program.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Options of `cargo xtask test security`.
///
/// `--long` implies `--pulsar-admin` and `--rust-oauth2`.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,

    /// Only these parts.
    #[arg(long, value_delimiter = ',', value_parser = ["java", "python", "go", "rust", "pulsar-admin", "cluster"])]
    only: Vec<String>,
    /// Also test the Rust client with OAuth 2.0, for which it builds 100 more crates.
    #[arg(long)]
    rust_oauth2: bool,
    /// Also run `pulsar-admin` with each plugin. The part `cluster` runs it with a token.
    #[arg(long)]
    pulsar_admin: bool,
}

impl Options {
    fn includes(&self, part: &str) -> bool {
        let is_default = part != "pulsar-admin" || self.long || self.pulsar_admin;
        self.only.is_empty() && is_default || self.only.iter().any(|name| name == part)
    }
}

/// Runs the selected parts. The logs stay in `target/xtask/security`.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let hulse = workspace.hulse()?;
    let secrets = Secrets::new(&workspace.scratch("security")?)?;
    let mut clients = Vec::new();
    for name in clients::NAMES {
        if options.includes(name) || (name == "java" && options.includes("cluster")) {
            match Client::prepare(workspace, name, options.long || options.rust_oauth2) {
                Ok(Some(client)) => clients.push(client),
                Ok(None) => report.skip(&format!("security: {name}"), "it is not on the PATH"),
                Err(error) => report.fail(&format!("security: {name}"), &format!("{error:#}")),
            }
        }
    }
    let selected: Vec<&Client> = clients
        .iter()
        .filter(|client| options.includes(client.name))
        .collect();
    let has_admin =
        options.includes("pulsar-admin") && pulsar::can_run("security: pulsar-admin", report);
    let mut outputs = Vec::new();
    if has_admin || !selected.is_empty() {
        report.step("security: standalone", || {
            let standalone = Standalone::start(&hulse, &secrets)?;
            standalone.run_clients(&selected, &mut outputs)?;
            match has_admin {
                true => standalone.run_admin(workspace),
                false => Ok(()),
            }
        });
    }
    for (name, output) in outputs {
        report.add_client_output(&format!("security: {name}"), &output);
    }
    if let Some(java) = clients.iter().find(|client| client.name == "java")
        && options.includes("cluster")
        && pulsar::can_run("security: cluster", report)
    {
        report.step("security: cluster", || {
            cluster::run(workspace, &hulse, &secrets, java)
        });
    }
    Ok(())
}

/// A standalone broker with every authentication provider.
struct Standalone<'a> {
    _broker: Broker,
    _issuer: Issuer,
    secrets: &'a Secrets,
    url: String,
    web: String,
}

impl<'a> Standalone<'a> {
    fn start(hulse: &Path, secrets: &'a Secrets) -> Result<Standalone<'a>> {
        let issuer = Issuer::start(secrets)?;
        let ports = [free_port()?, free_port()?];
        let mut settings = secrets.broker_settings(ports);
        let providers = ["Token", "Tls", "Basic"]
            .map(|name| format!("{}.AuthenticationProvider{name}", secrets::PROVIDERS));
        settings.extend([
            format!(
                "authenticationProviders={},{}.oidc.AuthenticationProviderOpenID",
                providers.join(","),
                secrets::PROVIDERS
            ),
            format!("basicAuthConf=file://{}", secrets.path("htpasswd")),
            format!("openIDAllowedTokenIssuers={}", issuer.url()),
            format!("openIDAllowedAudiences={}", issuer::AUDIENCE),
            "openIDRequireIssuersUseHttps=false".to_owned(),
            "authenticationRefreshCheckSeconds=2".to_owned(),
        ]);
        let mut command = broker::on_free_ports(hulse, Path::new(&secrets.path("data")));
        command.args(settings.iter().flat_map(|setting| ["--set", setting]));
        let broker =
            Broker::start_logged(&mut command, Path::new(&secrets.path("standalone.log")))?;
        let web = format!("https://localhost:{}", ports[1]);
        secrets.grant(&web)?;
        secrets.write("web.url", &web)?;
        Ok(Standalone {
            _broker: broker,
            _issuer: issuer,
            secrets,
            url: format!("pulsar+ssl://localhost:{}", ports[0]),
            web,
        })
    }

    /// Runs the clients side by side, while renewing the short-lived token.
    fn run_clients(&self, clients: &[&Client], outputs: &mut Vec<(&str, String)>) -> Result<()> {
        self.secrets.renew_short_token()?;
        let mut connections: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        std::thread::scope(|scope| {
            let running: Vec<_> = (clients.iter())
                .map(|client| {
                    scope.spawn(|| client.run(&self.url, self.secrets, &client.scenarios))
                })
                .collect();
            while running.iter().any(|thread| !thread.is_finished()) {
                self.secrets.renew_short_token()?;
                for client in clients.iter().filter(|client| client.can_refresh()) {
                    let seen = connections.entry(client.name).or_default();
                    seen.extend(self.producer_address(&format!("{}-refresh", client.name)));
                }
                std::thread::sleep(Duration::from_secs(1));
            }
            for (client, thread) in clients.iter().zip(running) {
                let output = thread.join().ok().context("a client's thread panicked")?;
                outputs.push((
                    client.name,
                    output.unwrap_or_else(|error| format!("FAILED the program: {error:#}")),
                ));
            }
            anyhow::Ok(())
        })?;
        for (name, seen) in connections {
            ensure!(
                seen.len() == 1,
                "{name} did not refresh on one connection: {seen:?}"
            );
        }
        Ok(())
    }

    fn producer_address(&self, topic: &str) -> Option<String> {
        let url = format!(
            "{}/admin/v2/persistent/public/default/{topic}/stats",
            self.web
        );
        let stats: Value =
            serde_json::from_str(&self.secrets.request("GET", &url, "").ok()?.body).ok()?;
        stats["publishers"][0]["address"]
            .as_str()
            .map(str::to_owned)
    }

    fn run_admin(&self, workspace: &Workspace) -> Result<()> {
        let secrets = self.secrets;
        let url = format!("{}/admin/v2/persistent/public/default/listed", self.web);
        secrets.request("PUT", &url, "")?;
        let certificate = format!(
            "tlsCertFile:{},tlsKeyFile:{}",
            secrets.path("app.cert.pem"),
            secrets.path("app.key.pem")
        );
        for (plugin, parameters) in [
            (
                "AuthenticationToken",
                format!("file://{}", secrets.path("app.token")),
            ),
            ("AuthenticationTls", certificate),
            ("AuthenticationBasic", secrets.read("basic.json")?),
            ("oauth2.AuthenticationOAuth2", secrets.read("oauth2.json")?),
        ] {
            let mut command = pulsar_admin(workspace, secrets, &self.web, plugin, &parameters);
            let stats = run_checked(command.args(["topics", "stats", "listed"]), TIMEOUT)
                .context(plugin)?;
            ensure!(stats.contains("msgInCounter"), "{plugin}: {stats}");
            println!("pulsar-admin with {plugin}");
        }
        Ok(())
    }
}

/// `pulsar-admin` over TLS, up to its subcommand.
fn pulsar_admin(
    workspace: &Workspace,
    secrets: &Secrets,
    web: &str,
    plugin: &str,
    parameters: &str,
) -> Command {
    let mut command = Command::new(workspace.root.join("oracle/pulsar"));
    command
        .env("WEB", web)
        .env("JDK_JAVA_OPTIONS", java::FAST_START.join(" "))
        .args(["admin", &secrets.path("pulsar-admin")])
        .args([
            "--tls-trust-cert-path",
            &secrets.path("ca.pem"),
            "--tls-enable-hostname-verification",
        ])
        .args(["--auth-plugin", &format!("{}.{plugin}", secrets::PLUGINS)])
        .args(["--auth-params", parameters]);
    command
}
