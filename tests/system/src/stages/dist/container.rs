//! Runs commands in the unpacked image, without a container engine.

use anyhow::{Context, Result};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::dist::image::blob_path;
use xtask::run::untar;

/// Makes `unshare` isolate a process as a container runtime does, except for the network.
pub const NAMESPACES: [&str; 6] = [
    "--map-user=10000",
    "--map-group=0",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
];

/// The image's files and configuration. All commands share the files.
pub struct Container {
    /// The root of its file system.
    pub root: PathBuf,
    config: Value,
}

impl Container {
    /// Unpacks the image into an empty directory.
    pub fn unpack(package: &Path, directory: &Path) -> Result<Container> {
        untar(package, directory)?;
        let read = |path: &str| -> Result<Value> {
            Ok(serde_json::from_slice(&std::fs::read(
                directory.join(path),
            )?)?)
        };
        let manifest = read(&blob_path(&read("index.json")?["manifests"][0]))?;
        let root = directory.join("root");
        // A container runtime provides these.
        for name in ["proc", "dev"] {
            std::fs::create_dir_all(root.join(name))?;
        }
        std::os::unix::fs::symlink("/proc/self/fd", root.join("dev/fd"))?;
        let layers = manifest["layers"].as_array();
        for layer in layers.context("the image has no layers")? {
            untar(&directory.join(blob_path(layer)), &root)?;
        }
        let config = read(&blob_path(&manifest["config"]))?["config"].take();
        Ok(Container { root, config })
    }

    /// A list of the image's configuration, such as `Cmd`.
    pub fn list(&self, field: &str) -> Vec<&str> {
        let items = self.config[field].as_array().into_iter().flatten();
        items.filter_map(Value::as_str).collect()
    }

    /// A command with the image's user, directory and environment.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut unshare = Command::new("unshare");
        unshare.args(NAMESPACES).arg("--root").arg(&self.root);
        unshare.arg("--wd").args(self.config["WorkingDir"].as_str());
        let variables = self.list("Env").into_iter();
        unshare.args(words).env_clear();
        unshare.envs(variables.filter_map(|it| it.split_once('=')));
        unshare
    }
}
