//! The container image, laid out like Apache Pulsar's. The archive is an OCI image layout with an
//! additional `manifest.json` for `docker load` before Docker 25.

use super::archive::{Archive, EXECUTABLE, REGULAR, gzip};
use super::platform::Platform;
use super::{Distribution, VERSION, system_files};
use crate::generate::configuration;
use crate::workspace::Workspace;
use anyhow::Result;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::path::Path;

/// The user of Pulsar's image, so that volumes prepared for it are writable.
const USER: u64 = 10_000;

/// The scripts in `/pulsar/bin`. The source of `NAME.py` is the shell script `NAME.sh`.
const SCRIPTS: [&str; 7] = [
    "apply-config-from-env-with-prefix.py",
    "apply-config-from-env.py",
    "bookkeeper",
    "environment.sh",
    "gen-yml-from-env.py",
    "pulsar",
    "watch-znode.py",
];

/// The scripts of Pulsar's image that fail here, and say what to use instead.
const UNSUPPORTED_SCRIPTS: [&str; 5] = [
    "generate-zookeeper-config.sh",
    "pulsar-daemon",
    "pulsar-perf",
    "pulsar-shell",
    "pulsar-zookeeper-ruok.sh",
];

const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

/// Returns the image archive.
pub fn build(workspace: &Workspace, distribution: &Distribution) -> Result<Vec<u8>> {
    let level = distribution.compression;
    let mut files = file_system(workspace, &distribution.hulse)?;
    distribution.add_licenses(workspace, &mut files, "usr/share/doc/hulse")?;
    let layer = files.to_tar()?;
    let config = json!({
        "architecture": Platform::find(None)?.debian_architecture(),
        "os": "linux",
        "config": {
            "User": format!("{USER}:0"),
            "WorkingDir": "/pulsar",
            "Env": ["PATH=/usr/bin:/pulsar/bin", "HOME=/pulsar"],
            "Cmd": ["bin/pulsar", "standalone"],
            "ExposedPorts": {"6650/tcp": {}, "8080/tcp": {}},
            "Labels": {
                "org.opencontainers.image.title": "Hulse",
                "org.opencontainers.image.version": VERSION,
            },
        },
        "rootfs": {"type": "layers", "diff_ids": [digest(&layer)]},
        // Podman builds on an image only if each layer has an entry.
        "history": [{"created": "2020-01-01T00:00:00Z", "created_by": "cargo xtask dist"}],
    });
    let mut image = Archive::default();
    let config = add_blob(
        &mut image,
        "application/vnd.oci.image.config.v1+json",
        config.to_string().into(),
    );
    let layer = add_blob(
        &mut image,
        "application/vnd.oci.image.layer.v1.tar+gzip",
        gzip(&layer, level)?,
    );
    let tag = format!("hulse:{VERSION}");
    let docker =
        json!([{"Config": blob_path(&config), "RepoTags": [tag], "Layers": [blob_path(&layer)]}]);
    let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": config, "layers": [layer]});
    let mut manifest = add_blob(&mut image, MANIFEST_TYPE, manifest.to_string().into());
    manifest["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/{tag}"),
        "org.opencontainers.image.ref.name": tag,
    });
    for (name, content) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        (
            "index.json",
            json!({"schemaVersion": 2, "manifests": [manifest]}),
        ),
        ("manifest.json", docker),
    ] {
        image.file(name, REGULAR, content.to_string());
    }
    image.to_tar()
}

fn file_system(workspace: &Workspace, hulse: &Path) -> Result<Archive> {
    let mut files = Archive::default();
    system_files::add(&mut files, hulse)?;
    files.copy("usr/bin/hulse", EXECUTABLE, hulse)?;
    files.copy(
        "usr/share/doc/hulse/copyright",
        REGULAR,
        &workspace.root.join("LICENSE"),
    )?;
    let scripts = workspace.root.join("xtask/packaging/image");
    for name in SCRIPTS {
        let source = scripts.join(name.replace(".py", ".sh"));
        files.copy(format!("pulsar/bin/{name}"), EXECUTABLE, &source)?;
    }
    for path in ["pulsar/bin/pulsar-admin", "pulsar/bin/pulsar-client"] {
        files.copy(path, EXECUTABLE, &scripts.join("pulsar-tool"))?;
    }
    let source = workspace.root.join("xtask/packaging/client.conf");
    files.copy("pulsar/conf/client.conf", REGULAR, &source)?;
    for name in UNSUPPORTED_SCRIPTS {
        let source = scripts.join("unsupported");
        files.copy(format!("pulsar/bin/{name}"), EXECUTABLE, &source)?;
    }
    files.copy("usr/bin/nslookup", EXECUTABLE, &scripts.join("nslookup"))?;
    for path in ["pulsar/conf/pulsar_env.sh", "pulsar/conf/bkenv.sh"] {
        files.file(path, REGULAR, "# Variables for the scripts in bin/.\n");
    }
    for path in ["pulsar/conf/standalone.conf", "pulsar/conf/broker.conf"] {
        files.file(path, REGULAR, configuration::template(workspace)?);
    }
    let template = configuration::bookie_template(workspace)?;
    files.file("pulsar/conf/bookkeeper.conf", REGULAR, template);
    files.directory("pulsar/data", EXECUTABLE);
    files.directory("pulsar/logs", EXECUTABLE);
    files.give_to("pulsar", USER);
    let users = format!("root:x:0:0::/:/bin/bash\npulsar:x:{USER}:0::/pulsar:/bin/bash\n");
    files.file("etc/passwd", REGULAR, users);
    files.file("etc/group", REGULAR, "root:x:0:\n");
    Ok(files)
}

/// Adds a blob and returns its descriptor.
fn add_blob(image: &mut Archive, media_type: &str, bytes: Vec<u8>) -> Value {
    let descriptor =
        json!({"mediaType": media_type, "digest": digest(&bytes), "size": bytes.len()});
    image.file(blob_path(&descriptor), REGULAR, bytes);
    descriptor
}

/// The path of a descriptor's blob in the archive.
pub fn blob_path(descriptor: &Value) -> String {
    let digest = descriptor["digest"].as_str().unwrap_or_default();
    format!("blobs/{}", digest.replace(':', "/"))
}

pub(super) fn digest(bytes: &[u8]) -> String {
    let hash = Sha256::digest(bytes);
    let digits: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{digits}")
}
