//! Prometheus with the configuration in `deploy`, other targets and no delays.

use crate::support::admin::get;
use crate::support::eventually;
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Server, free_port};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

pub struct Prometheus {
    server: Server,
}

pub fn read_yaml(path: &Path) -> Result<Value> {
    let text = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
    Ok(yaml_serde::from_str(&text)?)
}

pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn items_mut(list: &mut Value) -> impl Iterator<Item = &mut Value> {
    list.as_array_mut().into_iter().flatten()
}

impl Prometheus {
    /// `targets` are those of the brokers' job and of the bookies'.
    pub fn start(
        program: &Path,
        (deploy, scratch): (&Path, &Path),
        targets: [Vec<String>; 2],
    ) -> Result<Prometheus> {
        let mut settings = read_yaml(&deploy.join("monitoring/prometheus.yaml"))?;
        settings["global"] = json!({"scrape_interval": "3s", "evaluation_interval": "1s"});
        for (job, targets) in items_mut(&mut settings["scrape_configs"]).zip(targets) {
            job["static_configs"][0]["targets"] = json!(targets);
        }
        let mut rules = read_yaml(&deploy.join("helm/hulse/monitoring/alerts.yaml"))?;
        for rule in items_mut(&mut rules["groups"]).flat_map(|it| items_mut(&mut it["rules"])) {
            rule["for"] = "0s".into();
        }
        let file = scratch.join("prometheus.yaml");
        std::fs::write(&file, settings.to_string())?;
        std::fs::write(scratch.join("alerts.yaml"), rules.to_string())?;
        let address = format!("127.0.0.1:{}", free_port()?);
        let mut command = Command::new(program);
        command.arg("--config.file").arg(file);
        command.args(["--storage.tsdb.path=data", "--web.listen-address", &address]);
        let prometheus = Prometheus {
            server: Server::of_command(command, address)?,
        };
        eventually(|| prometheus.query("vector(1)")).with_context(|| prometheus.server.log())?;
        Ok(prometheus)
    }

    fn api(&self, path: &str) -> Result<Value> {
        let url = format!("http://{}", self.server.address());
        let (status, body) = get(&url, &format!("/api/v1/{path}"))?;
        ensure!(status == 200, "Prometheus answered {status}: {body}");
        Ok(serde_json::from_str::<Value>(&body)?["data"].take())
    }

    fn query(&self, expression: &str) -> Result<Value> {
        let encoded: String = expression.bytes().map(|it| format!("%{it:02x}")).collect();
        let result = self.api(&format!("query?query={encoded}"));
        Ok(result.with_context(|| expression.to_owned())?["result"].take())
    }

    /// Waits until the query has a series.
    pub fn expect_data(&self, expression: &str) -> Result<()> {
        eventually(|| {
            ensure!(
                self.query(expression)?[0].is_object(),
                "no data: {expression}"
            );
            Ok(())
        })
    }

    /// The names of the alerts that fire. Fails if a rule or its summary cannot be evaluated.
    pub fn firing(&self) -> Result<BTreeSet<String>> {
        let (groups, mut names) = (self.api("rules")?, BTreeSet::new());
        for rule in items(&groups["groups"])
            .iter()
            .flat_map(|it| items(&it["rules"]))
        {
            ensure!(rule["health"] == "ok", "{rule}");
            for alert in items(&rule["alerts"]) {
                let summary = alert["annotations"]["summary"].as_str().unwrap_or_default();
                let is_whole = !summary.contains("<error") && !summary.contains("  ");
                ensure!(is_whole && summary.trim() == summary, "{alert}");
                names.extend(rule["name"].as_str().map(str::to_owned));
            }
        }
        Ok(names)
    }

    /// Waits until each of these fires, or until none does.
    pub fn expect_alerts(&self, names: &[&str], are_firing: bool) -> Result<()> {
        eventually(|| {
            let firing = self.firing()?;
            let is_as_expected = |name: &&str| firing.contains(*name) == are_firing;
            ensure!(
                names.iter().all(is_as_expected),
                "{firing:?} fire; waiting on {names:?}"
            );
            Ok(())
        })
    }
}
