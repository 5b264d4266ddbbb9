//! A Kubernetes API server with its controllers. In place of a kubelet, [`Kubernetes::sync`] runs the pods in
//! Podman.

use super::podman::Podman;
use crate::stages::deploy::{items, text, texts};
use crate::support::eventually;
use anyhow::{Result, bail};
use hulse_test_servers::Server;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, run_checked};

/// The pods' gateway, where they reach the API server.
const GATEWAY: &str = "10.89.200.1";

const CONFIGURATION: &str = "clusters: [{name: it, cluster: {server: 'https://127.0.0.1:6443', tls-server-name: kubernetes, certificate-authority: apiserver.crt}}]
users: [{name: it, user: {token: test}}]
contexts: [{name: it, context: {cluster: it, user: it}}]
current-context: it";

const STORAGE_CLASS: &str = "apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: volumes, annotations: {storageclass.kubernetes.io/is-default-class: 'true'}}
provisioner: test
allowVolumeExpansion: true";

pub struct Kubernetes<'a> {
    podman: &'a Podman,
    directory: PathBuf,
    kubectl: PathBuf,
    servers: Vec<Server>,
}

impl<'a> Kubernetes<'a> {
    pub fn start(podman: &'a Podman) -> Result<Kubernetes<'a>> {
        let directory = podman.directory().join("kubernetes");
        std::fs::create_dir(&directory)?;
        for (name, text) in [
            ("config", CONFIGURATION),
            ("tokens", "test,test,test,system:masters"),
            ("class.yaml", STORAGE_CLASS),
        ] {
            std::fs::write(directory.join(name), text)?;
        }
        let mut key = Command::new("openssl");
        run_checked(
            key.args(["genrsa", "-out", "accounts.key"])
                .current_dir(&directory),
            LONG_TIMEOUT,
        )?;
        podman.run(&format!(
            "podman network create --subnet=10.89.200.0/24 --gateway={GATEWAY} pods"
        ))?;
        let mut it = Kubernetes {
            podman,
            directory,
            kubectl: prepare::kubernetes_tool("kubectl")?,
            servers: Vec::new(),
        };
        it.spawn(prepare::etcd_program()?, "--listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379")?;
        it.spawn(
            prepare::kubernetes_tool("kube-apiserver")?,
            &format!(
                "--etcd-servers=http://127.0.0.1:2379 --advertise-address={GATEWAY} --endpoint-reconciler-type=none \
                 --cert-dir=. --token-auth-file=tokens --authorization-mode=RBAC --service-account-issuer=test \
                 --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key"
            ),
        )?;
        eventually(|| it.kubectl("get namespace default"))?;
        it.kubectl("apply --filename=class.yaml")?;
        it.spawn(
            prepare::kubernetes_tool("kube-controller-manager")?,
            "--kubeconfig=config --secure-port=0 --leader-elect=false \
             --controllers=statefulset,job,serviceaccount,garbagecollector,disruption,namespace",
        )?;
        Ok(it)
    }

    fn spawn(&mut self, program: PathBuf, options: &str) -> Result<()> {
        let mut command = self.podman.command("env");
        command
            .arg("--chdir")
            .arg(&self.directory)
            .arg(&program)
            .args(options.split_whitespace());
        self.servers
            .push(Server::of_command(command, program.display().to_string())?);
        Ok(())
    }

    /// Runs a client of the API server.
    pub fn client(&self, program: &Path, line: &str) -> Result<String> {
        let mut command = self.podman.command(program);
        command
            .args(line.split_whitespace())
            .env("KUBECONFIG", self.directory.join("config"));
        run_checked(
            command
                .env("HOME", &self.directory)
                .current_dir(&self.directory),
            LONG_TIMEOUT,
        )
    }

    pub fn kubectl(&self, line: &str) -> Result<String> {
        self.client(&self.kubectl, line)
    }

    pub fn get(&self, what: &str) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.kubectl(&format!("get {what} --output=json"))?,
        )?)
    }

    /// The object may have been deleted meanwhile.
    fn set_status(&self, kind: &str, object: &Value, status: &Value) {
        let (name, patch) = (
            text(&object["metadata"]["name"]),
            json!({"metadata": {"uid": object["metadata"]["uid"]}, "status": status}),
        );
        drop(self.kubectl(&format!(
            "patch {kind} {name} --subresource=status --type=merge --patch={patch}"
        )));
    }

    /// Binds the claims, stops the containers of deleted pods, starts those of new ones, and reports their state.
    /// A container has its pod's uid as its name.
    pub fn sync(&self) -> Result<()> {
        for claim in items(&self.get("pvc")?["items"])
            .iter()
            .filter(|it| it["status"]["phase"] != "Bound")
        {
            self.set_status(
                "pvc",
                claim,
                &json!({"phase": "Bound", "capacity": claim["spec"]["resources"]["requests"]}),
            );
        }
        let (pods, containers) = (
            self.get("pods")?,
            self.podman
                .run("podman ps --all --filter=label=pod --format={{.Names}}")?,
        );
        let mut containers = BTreeSet::from_iter(containers.lines());
        let pods = items(&pods["items"])
            .iter()
            .map(|pod| (pod, containers.remove(&*text(&pod["metadata"]["uid"]))));
        let pods = Vec::from_iter(pods);
        for deleted in containers {
            self.podman
                .run(&format!("podman rm --force --time=70 {deleted}"))?;
        }
        for (pod, has_started) in pods {
            let is_ready = items(&pod["status"]["conditions"])
                .iter()
                .any(|it| it["type"] == "Ready" && it["status"] == "True");
            if !has_started {
                self.start_pod(pod)?;
            } else if !is_ready && pod["status"]["phase"] != "Succeeded" {
                self.probe(pod)?;
            }
        }
        Ok(())
    }

    fn start_pod(&self, pod: &Value) -> Result<()> {
        let (name, uid, spec) = (
            text(&pod["metadata"]["name"]),
            text(&pod["metadata"]["uid"]),
            &pod["spec"],
        );
        let (container, mut run) = (&spec["containers"][0], self.podman.command("podman"));
        run.args([
            "run",
            "--detach",
            "--pull=never",
            "--label=pod",
            "--network=pods",
            "--name",
            &uid,
        ]);
        run.args([
            "--user",
            &text(&spec["securityContext"]["runAsUser"]),
            "--cap-drop=all",
            "--read-only",
            "--read-only-tmpfs=false",
        ]);
        let services = self.get("services")?;
        for service in items(&services["items"]) {
            let (selector, domain) = (
                service["spec"]["selector"].as_object(),
                text(&service["metadata"]["name"]) + ".default.svc.cluster.local",
            );
            if selector.is_some_and(|all| {
                all.iter()
                    .all(|(label, value)| pod["metadata"]["labels"][label] == *value)
            }) {
                run.args([
                    format!("--network-alias={domain}"),
                    format!("--network-alias={name}.{domain}"),
                ]);
            }
        }
        // In these charts, `$(…)` refers to no other variable.
        let expand = |value: &str| value.replace("$(POD_NAME)", &name);
        for variable in items(&container["env"]) {
            run.arg(format!(
                "--env={}={}",
                text(&variable["name"]),
                expand(variable["value"].as_str().unwrap_or(&name))
            ));
        }
        for mount in items(&container["volumeMounts"]) {
            let volume = items(&spec["volumes"])
                .iter()
                .find(|it| it["name"] == mount["name"]);
            let source =
                match volume.and_then(|it| it["persistentVolumeClaim"]["claimName"].as_str()) {
                    Some(claim) => claim.to_owned(),
                    None => self.service_account(&text(&spec["serviceAccountName"]))?,
                };
            run.arg(format!("--volume={source}:{}:U", text(&mount["mountPath"])));
        }
        run.args([
            format!("--env=KUBERNETES_SERVICE_HOST={GATEWAY}"),
            "--env=KUBERNETES_SERVICE_PORT=6443".to_owned(),
        ]);
        run.arg(text(&container["image"]))
            .args(texts(&container["command"]).iter().map(|it| expand(it)));
        run_checked(&mut run, LONG_TIMEOUT)?;
        // Otherwise the bridge takes a pod's address, and loses it with that pod: the others cannot reach the DNS server then.
        let bridge = self
            .podman
            .run("podman network inspect pods --format={{.NetworkInterface}}")?;
        self.podman
            .run(&format!("ip link set {bridge} address 02:00:00:00:00:01"))
            .map(drop)
    }

    /// Prints the state of the pods, and the end of their logs.
    pub fn describe(&self) -> Result<()> {
        println!("{}", self.kubectl("get pods,jobs,pvc")?);
        for pod in items(&self.get("pods")?["items"]) {
            let log = self.podman.log(&text(&pod["metadata"]["uid"]));
            println!("{}:\n{log}", pod["metadata"]["name"]);
        }
        Ok(())
    }

    /// A directory with its token.
    fn service_account(&self, name: &str) -> Result<String> {
        let directory = self.directory.join(name);
        std::fs::create_dir_all(&directory)?;
        std::fs::write(
            directory.join("token"),
            self.kubectl(&format!("create token {name}"))?,
        )?;
        std::fs::write(directory.join("namespace"), "default")?;
        std::fs::copy(
            self.directory.join("apiserver.crt"),
            directory.join("ca.crt"),
        )?;
        Ok(directory.display().to_string())
    }

    fn probe(&self, pod: &Value) -> Result<()> {
        let (uid, container) = (text(&pod["metadata"]["uid"]), &pod["spec"]["containers"][0]);
        let found = self.podman.inspect(&uid)?;
        let (is_running, request) = (
            found["State"]["Running"] == true,
            &container["readinessProbe"]["httpGet"],
        );
        if !is_running && found["State"]["ExitCode"] == 0 {
            self.set_status("pod", pod, &json!({"phase": "Succeeded"}));
        } else if !is_running && pod["spec"]["restartPolicy"] == "Never" {
            bail!(
                "{} has failed:\n{}",
                pod["metadata"]["name"],
                self.podman.log(&uid)
            );
        } else if !is_running {
            println!(
                "restarting {}:\n{}",
                pod["metadata"]["name"],
                self.podman.log(&uid)
            );
            self.podman.run(&format!("podman start {uid}"))?;
        } else if let Some(port) = items(&container["ports"])
            .iter()
            .find(|it| it["name"] == request["port"])
        {
            let address = text(&found["NetworkSettings"]["Networks"]["pods"]["IPAddress"]);
            let url = format!(
                "http://{address}:{}{}",
                port["containerPort"],
                text(&request["path"])
            );
            if self
                .podman
                .run(&format!("curl -fsS --max-time 5 {url}"))
                .is_ok()
            {
                self.set_status("pod", pod, &json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}));
            }
        }
        Ok(())
    }
}
