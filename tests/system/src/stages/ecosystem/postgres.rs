//! Runs a PostgreSQL server with logical decoding on loopback.

use super::Missing;
use crate::support::eventually;
use anyhow::{Context, Result};
use hulse_test_servers::{Process, free_port, signal};
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, run_checked};

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65534;

/// A server whose user `postgres` needs no password. It is stopped and deleted on drop.
pub struct Postgres {
    pub port: u16,
    psql: PathBuf,
    process: Process,
    _directory: TempDir,
}

impl Postgres {
    /// Returns when it answers queries.
    pub fn start() -> Result<Postgres> {
        let directory = tempfile::tempdir()?;
        let binary = prepare::postgres(&directory.path().join("programs"));
        let binary = binary.context(Missing("PostgreSQL"))?;
        let is_root = directory.path().metadata()?.uid() == 0;
        if is_root {
            chown(&directory, Some(NOBODY), Some(NOBODY))?;
        }
        let program = |name| {
            let mut command = Command::new(binary.with_file_name(name));
            command.current_dir(&directory).args(["-D", "data"]);
            if is_root {
                command.uid(NOBODY).gid(NOBODY);
            }
            command
        };
        let options = [
            "--username=postgres",
            "--auth=trust",
            "--encoding=UTF8",
            "--no-locale",
            "--no-sync",
        ];
        run_checked(program("initdb").args(options), LONG_TIMEOUT)?;
        let (mut server, port) = (program("postgres"), free_port()?);
        server.args(["-h", "127.0.0.1", "-p", &port.to_string(), "-k", ""]);
        server.args(["--wal_level=logical", "--log_min_messages=fatal"]);
        let postgres = Postgres {
            port,
            psql: binary.with_file_name("psql"),
            process: Process::spawn(&mut server)?,
            _directory: directory,
        };
        let version = eventually(|| postgres.run("SHOW server_version"))?;
        println!("PostgreSQL {}", version.trim());
        Ok(postgres)
    }

    /// Runs statements in one transaction, and returns the rows of the last.
    pub fn run(&self, sql: &str) -> Result<String> {
        let url = format!("postgresql://postgres@127.0.0.1:{}/postgres", self.port);
        let mut psql = Command::new(&self.psql);
        psql.args(["--no-psqlrc", "--tuples-only", "--command", sql, &url]);
        run_checked(&mut psql, LONG_TIMEOUT)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // Unlike SIGKILL, this also frees its shared memory.
        signal(self.process.pid(), "QUIT").ok();
        self.process.wait().ok();
    }
}
