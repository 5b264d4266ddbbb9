//! MinIO, an S3-compatible object store.

use crate::network::{free_port, http_get};
use crate::script;
use crate::server::Server;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A MinIO server with one bucket.
pub struct Minio {
    /// The process.
    pub server: Server,
    data: PathBuf,
}

impl Minio {
    /// The name of the bucket.
    pub const BUCKET: &str = "ledgers";
    /// The access key id.
    pub const KEY_ID: &str = "test-key-id";
    /// The secret access key.
    pub const SECRET: &str = "test-key-secret";

    /// Starts the program `binary` and creates the bucket.
    pub fn start(binary: &Path) -> Result<Minio> {
        let directory = script::directory("minio")?;
        let (data, address) = (
            directory.path().join("data"),
            format!("127.0.0.1:{}", free_port()?),
        );
        let mut command = Command::new(binary);
        command.args(["server", "--quiet", "--address", &address]);
        command.arg(&data).env("HOME", directory.path()).envs([
            ("MINIO_ROOT_USER", Minio::KEY_ID),
            ("MINIO_ROOT_PASSWORD", Minio::SECRET),
            ("MINIO_BROWSER", "off"),
            ("MINIO_UPDATE", "off"),
        ]);
        let probed = address.clone();
        let is_ready = move |_: &str| http_get(&probed, "/minio/health/cluster").is_some();
        let mut server =
            Server::spawn(command, directory, address, Vec::new(), Box::new(is_ready))?;
        server.wait_until_ready()?;
        let minio = Minio { server, data };
        minio.curl("", &["--request", "PUT", "--retry", "5"])?;
        Ok(minio)
    }

    /// `http://127.0.0.1:PORT`
    pub fn url(&self) -> String {
        format!("http://{}", self.server.address())
    }

    /// Sends a signed request for an object, or for the bucket if `key` is empty.
    pub fn curl(&self, key: &str, arguments: &[&str]) -> Result<()> {
        let url = format!("{}/{}/{key}", self.url(), Minio::BUCKET);
        let output = Command::new("curl")
            .args(["--silent", "--show-error", "--fail", "--noproxy", "*"])
            .args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user"])
            .arg(format!("{}:{}", Minio::KEY_ID, Minio::SECRET))
            .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
            .args(arguments)
            .arg(&url)
            .output()
            .context("curl could not be run")?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{url}: {errors}");
        Ok(())
    }

    /// The sorted keys in the bucket, as MinIO's disk has them.
    pub fn objects(&self) -> Vec<String> {
        let names = children(&self.data.join(Minio::BUCKET)).into_iter();
        let names = names.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
        names.collect()
    }

    /// The number of multipart uploads that are neither complete nor aborted.
    pub fn open_uploads(&self) -> usize {
        let objects = children(&self.data.join(".minio.sys/multipart"));
        objects.iter().map(|object| children(object).len()).sum()
    }
}

fn children(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}
