//! `cargo xtask test deploy`: lints and renders `deploy/`, and runs its containers' commands,
//! settings and probes as local processes. No container engine and no Kubernetes take part.

mod processes;

use anyhow::{Context, Result, ensure};
use processes::{Container, Deployment, Probe};
use serde_json::Value;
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
    let tools = match prepare::etcd().and_then(|()| Tools::find()) {
        Ok(tools) => tools,
        Err(reason) => {
            report.skip("deploy", &format!("{reason:#}"));
            return Ok(());
        }
    };
    let hulse = workspace.hulse()?;
    report.step("deploy: the compose file runs as local processes", || {
        compose(workspace, &tools)?.run(&hulse)
    });
    report.step(
        "deploy: the Helm chart passes lint with several values",
        || lint_chart(workspace, &tools),
    );
    report.step("deploy: both have the monitoring files", || {
        check_monitoring(workspace, &tools)
    });
    report.step("deploy: the Helm chart runs as local processes", || {
        chart(workspace, &tools)?.run(&hulse)
    });
    Ok(())
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> String {
    let number = || value.as_i64().map(|number| number.to_string());
    (value.as_str().map(str::to_owned).or_else(number)).unwrap_or_default()
}

fn texts(list: &Value) -> Vec<String> {
    items(list).iter().map(text).collect()
}

fn check_image(image: &Value, command: &[String]) -> Result<()> {
    let own = format!("hulse:{}", env!("CARGO_PKG_VERSION"));
    let is_etcd = command.first().is_some_and(|program| program == "etcd");
    ensure!(
        is_etcd || text(image) == own,
        "the image of {command:?} is not {own}"
    );
    Ok(())
}

fn compose(workspace: &Workspace, tools: &Tools) -> Result<Deployment> {
    let mut command = Command::new(&tools.compose);
    let file: &Path = &workspace.root.join("deploy/compose.yaml");
    command.arg("--file").arg(file).arg("config");
    let rendered = run_checked(command.env_remove("HULSE_IMAGE"), LONG_TIMEOUT)?;
    let rendered: Value = yaml_serde::from_str(&rendered)?;
    let services = rendered["services"].as_object();
    let mut containers = Vec::new();
    for (name, service) in services.context("no services")? {
        let command = texts(&service["command"]);
        check_image(&service["image"], &command)?;
        let environment = service["environment"].as_object().into_iter().flatten();
        let test = texts(&service["healthcheck"]["test"]);
        let test = test
            .split_first()
            .map(|(_, command)| Probe::Command(command.to_vec()));
        containers.push(Container {
            host: name.clone(),
            command,
            environment: environment
                .map(|(key, value)| (key.clone(), text(value)))
                .collect(),
            mounts: items(&service["volumes"])
                .iter()
                .map(|it| text(&it["target"]))
                .collect(),
            after: service["depends_on"]
                .as_object()
                .into_iter()
                .flatten()
                .map(|(it, _)| it.clone())
                .collect(),
            probes: test.into_iter().collect(),
            is_job: service["restart"].as_str() == Some("on-failure"),
        });
    }
    Ok(Deployment {
        containers,
        aliases: Vec::new(),
        service_urls: ["pulsar://broker-1:6650", "pulsar://broker-2:6640"]
            .map(str::to_owned)
            .into(),
    })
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
    let mut too_few = tools.helm(workspace, &["template", "--set", "bookie.replicas=2"]);
    let errors = run_captured(&mut too_few, LONG_TIMEOUT)?.errors;
    ensure!(
        errors.contains("at least the ensemble size"),
        "two bookies: {errors}"
    );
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

fn chart(workspace: &Workspace, tools: &Tools) -> Result<Deployment> {
    // JSON numbers are floats, as are those of a values file.
    let values = "bookie.settings.gcWaitTime=86400000";
    let arguments = [
        "template",
        "test",
        // After a failed install, an upgrade must do everything.
        "--is-upgrade",
        "--namespace",
        "ns",
        "--set-json",
        values,
    ];
    let rendered = run_checked(&mut tools.helm(workspace, &arguments), LONG_TIMEOUT)?;
    let documents = rendered.split("\n---\n").map(yaml_serde::from_str);
    let documents = documents.collect::<Result<Vec<Value>, _>>()?;
    let of_kind = |kind: &'static str| {
        (documents.iter()).filter(move |document| document["kind"].as_str() == Some(kind))
    };
    let mut containers = Vec::new();
    for job in of_kind("Job") {
        let name = text(&job["metadata"]["name"]);
        let mut container = pod(&job["spec"]["template"]["spec"], &name, &name)?;
        container.is_job = true;
        containers.push(container);
    }
    for set in of_kind("StatefulSet") {
        let (name, spec) = (text(&set["metadata"]["name"]), &set["spec"]);
        let labels = &spec["template"]["metadata"]["labels"];
        let is_budget = |it: &Value| it["spec"]["selector"]["matchLabels"] == *labels;
        ensure!(
            of_kind("PodDisruptionBudget").any(is_budget),
            "{name} has no disruption budget"
        );
        let is_service = |it: &Value| {
            it["metadata"]["name"] == spec["serviceName"] && it["spec"]["selector"] == *labels
        };
        ensure!(of_kind("Service").any(is_service), "{name} has no service");
        for index in 0..spec["replicas"].as_i64().context("no replicas")? {
            let name = format!("{name}-{index}");
            let host = format!("{name}.{}.ns.svc.cluster.local", text(&spec["serviceName"]));
            let container = pod(&spec["template"]["spec"], &name, &host)?;
            ensure!(container.probes.len() >= 2, "{name} lacks a probe");
            containers.push(container);
        }
    }
    let service = "test-pulsar.ns.svc.cluster.local";
    let broker = "test-broker-0.test-broker.ns.svc.cluster.local";
    Ok(Deployment {
        containers,
        aliases: vec![(service.to_owned(), broker.to_owned())],
        service_urls: vec![format!("pulsar://{service}:6650")],
    })
}

fn pod(spec: &Value, name: &str, host: &str) -> Result<Container> {
    let container = &spec["containers"][0];
    let mut environment: Vec<(String, String)> = Vec::new();
    // As in Kubernetes, `$(NAME)` refers to an earlier variable.
    let expand = |value: String, earlier: &[(String, String)]| {
        (earlier.iter()).fold(value, |value, (key, it)| {
            value.replace(&format!("$({key})"), it)
        })
    };
    for variable in items(&container["env"]) {
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("metadata.name") => name,
            _ => variable["value"]
                .as_str()
                .context("a variable is not a string")?,
        };
        let value = expand(value.to_owned(), &environment);
        environment.push((text(&variable["name"]), value));
    }
    let port = |name: &Value| {
        let found = items(&container["ports"])
            .iter()
            .find(|it| it["name"] == *name);
        let found = found.with_context(|| format!("a probe names the unknown port {name:?}"));
        found.map(|port| text(&port["containerPort"]))
    };
    let mut probes = Vec::new();
    for probe in ["startupProbe", "readinessProbe", "livenessProbe"].map(|it| &container[it]) {
        let (http, tcp) = (&probe["httpGet"], &probe["tcpSocket"]);
        if !http.is_null() {
            probes.push(Probe::Http(port(&http["port"])?, text(&http["path"])));
        } else if !tcp.is_null() {
            probes.push(Probe::Tcp(port(&tcp["port"])?));
        }
    }
    let command = texts(&container["command"]);
    check_image(&container["image"], &command)?;
    Ok(Container {
        host: host.to_owned(),
        command: command
            .into_iter()
            .map(|it| expand(it, &environment))
            .collect(),
        environment,
        mounts: items(&container["volumeMounts"])
            .iter()
            .map(|it| text(&it["mountPath"]))
            .collect(),
        after: Vec::new(),
        probes,
        is_job: false,
    })
}
