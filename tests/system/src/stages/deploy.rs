//! `cargo xtask test deploy`: lints and renders `deploy/`. The stage `containers` runs it.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::prepare;
use xtask::report::Report;
use xtask::run::{LONG_TIMEOUT, run_captured, run_checked};
use xtask::workspace::Workspace;

/// Helm and Docker Compose.
struct Tools {
    helm: PathBuf,
    compose: PathBuf,
}

impl Tools {
    fn find() -> Result<Tools> {
        Ok(Tools {
            helm: prepare::deployment_tool("helm")?,
            compose: prepare::deployment_tool("docker-compose")?,
        })
    }

    fn helm(&self, workspace: &Workspace, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.helm);
        command.args(arguments).env("KUBECONFIG", "/dev/null");
        command.arg(workspace.root.join("deploy/helm/hulse"));
        command
    }
}

/// Tests both deployments.
pub fn run(workspace: &Workspace, report: &mut Report) -> Result<()> {
    let tools = match Tools::find() {
        Ok(tools) => tools,
        Err(reason) => {
            report.skip("deploy", &format!("{reason:#}"));
            return Ok(());
        }
    };
    report.step(
        "deploy: the Helm chart passes lint with several values",
        || lint_chart(workspace, &tools),
    );
    report.step("deploy: both have the monitoring files", || {
        check_monitoring(workspace, &tools)
    });
    Ok(())
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn text(value: &Value) -> String {
    let number = || value.as_i64().map(|number| number.to_string());
    (value.as_str().map(str::to_owned).or_else(number)).unwrap_or_default()
}

pub(super) fn texts(list: &Value) -> Vec<String> {
    items(list).iter().map(text).collect()
}

fn lint_chart(workspace: &Workspace, tools: &Tools) -> Result<()> {
    let other_values = "metadataStoreUrl=zk:zk-1:2181,requireSeparateNodes=false,\
        bookie.storageClass=fast,bookie.env[0].name=RUST_LOG,bookie.env[0].value=debug,\
        broker.settings.authenticationEnabled=true";
    for values in ["clusterName=hulse", other_values] {
        let mut lint = tools.helm(workspace, &["lint", "--strict", "--set", values]);
        run_checked(&mut lint, LONG_TIMEOUT)?;
    }
    let mut with_secret = tools.helm(workspace, &["template", "--set", "metadataStoreSecret=s"]);
    let rendered = run_checked(&mut with_secret, LONG_TIMEOUT)?;
    // The bookies, the brokers and the job.
    for text in [
        r#""secretName":"s""#,
        r#""mountPath":"/etc/hulse/metadata-store""#,
        "/etc/hulse/metadata-store/config",
    ] {
        ensure!(rendered.matches(text).count() == 3, "{text}: {rendered}");
    }
    let job_name = |values| -> Result<String> {
        let job = [
            "template",
            "-s",
            "templates/initialize.yaml",
            "--set",
            values,
        ];
        let job = run_checked(&mut tools.helm(workspace, &job), LONG_TIMEOUT)?;
        let job: Value = yaml_serde::from_str(&job)?;
        Ok(text(&job["metadata"]["name"]))
    };
    ensure!(
        job_name("image=a")? != job_name("image=b")?,
        "an upgrade would change the job, which Kubernetes refuses"
    );
    for (values, cause) in [
        ("bookie.replicas=2", "at least the ensemble size"),
        ("bookie.nodeselector.a=b", "nodeselector"),
        ("etcd.quotaBytes=4Gi", "quotaBytes"),
        ("broker.settings.managedLedgerDefaultAckQuorum=5", "quorums"),
        ("broker.settings.webServicePort=1", "webServicePort"),
        ("bookie.settings.bookiePort=1", "bookiePort"),
        ("bookie.storage=100", "storage"),
        ("bookie.storage=100GB", "storage"),
        ("broker.resources.limit.cpu=1", "limit"),
    ] {
        let errors = run_captured(
            &mut tools.helm(workspace, &["template", "--set", values]),
            LONG_TIMEOUT,
        )?
        .errors;
        ensure!(errors.contains(cause), "{values}: {errors}");
    }
    let values = "nodeSelector.pool=common,etcd.nodeSelector.pool=fast,tolerations[0].key=spot,podAnnotations.team=a,\
        jobResources.limits.memory=77Mi";
    let rendered = run_checked(
        &mut tools.helm(workspace, &["template", "--set", values]),
        LONG_TIMEOUT,
    )?;
    // The bookies, the brokers, etcd and the job.
    for (text, count) in [
        ("common", 3),
        ("fast", 1),
        ("spot", 4),
        ("team", 4),
        ("77Mi", 1),
    ] {
        ensure!(
            rendered.matches(&format!("\"{text}\"")).count() == count,
            "{text}: {rendered}"
        );
    }
    check_merged_values(workspace, tools)?;
    let own = format!("image: \"hulse:{}\"", env!("CARGO_PKG_VERSION"));
    ensure!(rendered.matches(&own).count() == 3, "the chart lacks {own}");
    Ok(())
}

/// The user's values beside the chart's own.
fn check_merged_values(workspace: &Workspace, tools: &Tools) -> Result<()> {
    const KIND: &str = "requiredDuringSchedulingIgnoredDuringExecution";
    let values = format!(
        "affinity.podAntiAffinity.{KIND}[0].topologyKey=zone,nodeSelector.pool=common,\
         broker.settings.superUserRoles={{a,b}},broker.settings.hulse.shards=2"
    );
    let arguments = [
        "template",
        "-s",
        "templates/broker.yaml",
        "--set",
        &values,
        "--set-json",
        "broker.nodeSelector={}",
    ];
    let rendered = run_checked(&mut tools.helm(workspace, &arguments), LONG_TIMEOUT)?;
    let set: Value = yaml_serde::from_str(rendered.rsplit("\n---\n").next().unwrap_or_default())?;
    let pod = &set["spec"]["template"]["spec"];
    let rules = items(&pod["affinity"]["podAntiAffinity"][KIND]);
    ensure!(
        rules
            .iter()
            .map(|it| &it["topologyKey"])
            .eq(["kubernetes.io/hostname", "zone"]),
        "{pod}"
    );
    ensure!(pod["nodeSelector"].is_null(), "{pod}");
    for (key, value) in [("superUserRoles", "a,b"), ("hulse.shards", "2")] {
        let variable = json!({"name": format!("PULSAR_PREFIX_{key}"), "value": value});
        ensure!(
            items(&pod["containers"][0]["env"]).contains(&variable),
            "{pod}"
        );
    }
    Ok(())
}

fn check_monitoring(workspace: &Workspace, tools: &Tools) -> Result<()> {
    let read = |name: &str| std::fs::read_to_string(workspace.root.join("deploy").join(name));
    let values = "monitoring.podMonitors=true,monitoring.alerts=true,monitoring.dashboard=true,\
        monitoring.tokenSecret=s";
    let arguments = [
        "template",
        "-s",
        "templates/monitoring.yaml",
        "--set",
        values,
    ];
    let rendered = run_checked(&mut tools.helm(workspace, &arguments), LONG_TIMEOUT)?;
    let documents = rendered.split("\n---\n").map(yaml_serde::from_str);
    let mut documents = documents.collect::<Result<Vec<Value>, _>>()?;
    documents.sort_by_key(|it| text(&it["metadata"]["name"]));
    let [rules, bookies, brokers, dashboard] = &documents[..] else {
        anyhow::bail!("expected the rules, two monitors and the dashboard: {rendered}");
    };
    let alerts: Value = yaml_serde::from_str(&read("helm/hulse/monitoring/alerts.yaml")?)?;
    ensure!(rules["spec"] == alerts, "the rules differ");
    let json = &dashboard["data"]["hulse.json"];
    ensure!(
        *json == read("helm/hulse/monitoring/dashboard.json")?,
        "the dashboard differs"
    );
    let settings: Value = yaml_serde::from_str(&read("monitoring/prometheus.yaml")?)?;
    let jobs = items(&settings["scrape_configs"]);
    for (monitor, job) in [brokers, bookies].into_iter().zip(jobs) {
        let name = &monitor["spec"]["podMetricsEndpoints"][0]["relabelings"][0]["replacement"];
        ensure!(*name == job["job_name"], "{monitor}");
    }

    let mut command = Command::new(&tools.compose);
    command.args([
        "--file",
        "compose.yaml",
        "--file",
        "monitoring/compose.yaml",
        "config",
    ]);
    command.current_dir(workspace.root.join("deploy"));
    let rendered: Value = yaml_serde::from_str(&run_checked(&mut command, LONG_TIMEOUT)?)?;
    let services = &rendered["services"];
    for volume in ["prometheus", "grafana"]
        .iter()
        .flat_map(|it| items(&services[it]["volumes"]))
    {
        let exists = Path::new(&text(&volume["source"])).is_file();
        ensure!(exists || volume["type"] == "volume", "{volume}");
    }
    for target in jobs
        .iter()
        .flat_map(|it| texts(&it["static_configs"][0]["targets"]))
    {
        let (host, port) = target.split_once(':').context("a target has no port")?;
        let probe = texts(&services[host]["healthcheck"]["test"]).concat();
        ensure!(
            probe.contains(&format!(":{port}/")),
            "nothing serves {target}"
        );
    }
    Ok(())
}
