//! Backups of a metadata store with one server, as the manual describes them.

use crate::metadata::Metadata;
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// A snapshot of etcd, or a copy of ZooKeeper's data directory.
pub struct Backup(TempDir);

impl Metadata {
    /// Backs up the running store. `etcdctl` is used only for etcd.
    pub fn back_up(&self, etcdctl: &Path) -> Result<Backup> {
        let (server, backup) = (&self.servers[0], Backup(TempDir::new()?));
        let mut command = Command::new("cp");
        if self.url().starts_with("etcd:") {
            command = Command::new(etcdctl);
            command.arg(format!("--endpoints=http://{}", server.address()));
            command.args(["snapshot", "save"]);
        } else {
            command.arg("-R").arg(server.directory().join("data"));
        }
        run(command.arg(backup.0.path().join("backup")))?;
        Ok(backup)
    }

    /// Kills the server, and starts it on the backup.
    pub fn restore(&mut self, etcdctl: &Path, backup: &Backup) -> Result<()> {
        let is_etcd = self.url().starts_with("etcd:");
        let (server, backup) = (&mut self.servers[0], backup.0.path().join("backup"));
        server.kill()?;
        let data = server.directory().join("data");
        std::fs::remove_dir_all(&data)?;
        let mut command = Command::new("cp");
        if is_etcd {
            command = Command::new(etcdctl);
            let flags = server.command().get_args().filter_map(|it| it.to_str());
            let member = flags.filter(|it| it.starts_with("--name") || it.starts_with("--initial"));
            command.args(["snapshot", "restore"]).arg(backup);
            command.args(member).arg("--data-dir");
        } else {
            command.arg("-R").arg(backup);
        }
        run(command.arg(data))?;
        server.restart()
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {errors}");
    Ok(())
}
