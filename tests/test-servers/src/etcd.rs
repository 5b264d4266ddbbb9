//! What an operator does with `etcdctl`, through etcd's JSON gateway.

use crate::metadata::{Metadata, MetadataKind, Options, spawn_etcd};
use crate::network::{exchange, free_port, http_get};
use crate::server::all_ready;
use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

impl Metadata {
    /// Starts a single etcd with a quota of 4 MB, cheap password checks and further flags.
    pub fn start_small_etcd(flags: &[&str]) -> Result<Metadata> {
        let flags = [&["--quota-backend-bytes=4000000", "--bcrypt-cost=4"], flags].concat();
        let ports = [[free_port()?, free_port()?, 0]];
        let server = spawn_etcd(0, &ports, Options::default(), &flags)?;
        let url = format!("etcd:http://{}", server.address());
        let servers = all_ready(vec![server])?;
        Ok(Metadata::of_servers(MetadataKind::Etcd, url, servers))
    }

    /// Overwrites one key until its history exceeds the quota and etcd raises its alarm.
    pub fn fill(&self) -> Result<()> {
        let (key, value) = (STANDARD.encode("/filler"), STANDARD.encode([0; 100_000]));
        let put = format!(r#"{{"key":"{key}","value":"{value}"}}"#);
        for _ in 0..10_000 {
            match self.post("kv/put", &put, "") {
                Err(error) if error.to_string().contains("space exceeded") => {
                    // A write that crosses the quota raises the alarm in the background.
                    if self.alarms()?.contains("NOSPACE") {
                        return Ok(());
                    }
                }
                result => drop(result?),
            }
        }
        bail!("etcd did not reach its quota")
    }

    /// Compacts and defragments etcd, and disarms its alarm.
    pub fn free_space(&self) -> Result<()> {
        let status = self.post("maintenance/status", "{}", "")?;
        let (revision, member) = (field(&status, "revision")?, field(&status, "member_id")?);
        let compact = format!(r#"{{"revision":"{revision}","physical":true}}"#);
        self.post("kv/compaction", &compact, "")?;
        self.post("maintenance/defragment", "{}", "")?;
        let disarm = format!(r#"{{"action":2,"memberID":"{member}","alarm":1}}"#);
        self.post("maintenance/alarm", &disarm, "").map(drop)
    }

    /// Turns authentication on. The user may read and write the keys that begin with `/`.
    pub fn require_user(&self, user: &str, password: &str) -> Result<()> {
        let (first, end) = (STANDARD.encode("/"), STANDARD.encode("0"));
        let permission = format!(r#"{{"permType":2,"key":"{first}","range_end":"{end}"}}"#);
        for (name, password) in [("root", "root"), (user, password)] {
            for (call, body) in [
                (
                    "user/add",
                    format!(r#""name":"{name}","password":{password:?}"#),
                ),
                ("role/add", format!(r#""name":"{name}""#)),
                (
                    "role/grant",
                    format!(r#""name":"{name}","perm":{permission}"#),
                ),
                ("user/grant", format!(r#""user":"{name}","role":"{name}""#)),
            ] {
                self.post(&format!("auth/{call}"), &format!("{{{body}}}"), "")?;
            }
        }
        self.post("auth/enable", "{}", "").map(drop)
    }

    /// Sets a user's password, which revokes the user's tokens even if it is the same.
    pub fn set_password(&self, user: &str, password: &str) -> Result<()> {
        let root = r#"{"name":"root","password":"root"}"#;
        let response = self.post("auth/authenticate", root, "")?;
        let header = format!("Authorization: {}\r\n", field(&response, "token")?);
        let body = format!(r#"{{"name":"{user}","password":{password:?}}}"#);
        self.post("auth/user/changepw", &body, &header).map(drop)
    }

    /// How many reads, writes and transactions the first server has been sent.
    pub fn requests(&self) -> Result<u64> {
        let metrics = http_get(&self.addresses()[0], "/metrics").context("etcd has no metrics")?;
        let calls = metrics.lines().filter(|line| {
            line.starts_with("grpc_server_started_total{") && line.contains("etcdserverpb.KV")
        });
        let count = |line: &str| line.rsplit(' ').next()?.parse::<f64>().ok();
        Ok(calls.filter_map(count).sum::<f64>() as u64)
    }

    fn alarms(&self) -> Result<String> {
        self.post("maintenance/alarm", "{}", "")
    }

    fn post(&self, call: &str, body: &str, headers: &str) -> Result<String> {
        let (address, length) = (&self.addresses()[0], body.len());
        let headers = format!("Host: {address}\r\n{headers}Content-Length: {length}");
        let request = format!("POST /v3/{call} HTTP/1.0\r\n{headers}\r\n\r\n{body}");
        let response = exchange(address, &request)?;
        ensure!(
            response.split(' ').nth(1) == Some("200"),
            "{call}: {response}"
        );
        Ok(response)
    }
}

/// A string field of a JSON response.
fn field<'a>(response: &'a str, name: &str) -> Result<&'a str> {
    let rest = response.split_once(&format!("\"{name}\":"));
    let value = rest.and_then(|(_, rest)| rest.split('"').nth(1));
    value.with_context(|| format!("no {name} in {response}"))
}
