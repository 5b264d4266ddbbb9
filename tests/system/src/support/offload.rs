//! Tests and benchmarks of tiered storage against a real MinIO: what they share.

use super::admin::call_url;
use super::eventually;
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Minio, Process, Proxy};
use serde_json::Value;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use xtask::run::{LONG_TIMEOUT, run_checked};

/// The messages of a ledger that is uploaded in three parts.
pub const LARGE: Messages = Messages {
    count: 340,
    bytes: 50_000,
};

/// The bytes after which an upload of [`LARGE`] is held: more than a part, and less than all.
const HOLD_AFTER_BYTES: usize = 12_000_000;

/// Broker settings for a store at `address`. The explicit credentials keep the broker from looking
/// for others.
pub fn settings(address: &str) -> Vec<String> {
    vec![
        "managedLedgerOffloadDriver=aws-s3".to_owned(),
        format!("s3ManagedLedgerOffloadServiceEndpoint=http://{address}"),
        format!("s3ManagedLedgerOffloadBucket={}", Minio::BUCKET),
        format!("s3ManagedLedgerOffloadCredentialId={}", Minio::KEY_ID),
        format!("s3ManagedLedgerOffloadCredentialSecret={}", Minio::SECRET),
        "managedLedgerOffloadDeletionLagMs=0".to_owned(),
        "defaultRetentionTimeInMinutes=-1".to_owned(),
        "defaultRetentionSizeInMB=-1".to_owned(),
    ]
}

/// Calls `start`, and returns once the upload that it starts is held up in the middle.
pub fn hold_upload(minio: &Minio, proxy: &Proxy, start: impl FnOnce() -> Result<()>) -> Result<()> {
    proxy.black_hole_after(HOLD_AFTER_BYTES);
    start()?;
    eventually(|| {
        ensure!(proxy.is_black_hole(), "the upload has not started");
        Ok(())
    })?;
    ensure!(
        minio.open_uploads() == 1,
        "{} open uploads",
        minio.open_uploads()
    );
    Ok(())
}

/// Waits until the store has this many objects and no unfinished upload.
pub fn wait_for_objects(minio: &Minio, count: usize) -> Result<()> {
    eventually(|| {
        let (objects, uploads) = (minio.objects(), minio.open_uploads());
        ensure!(
            objects.len() == count && uploads == 0,
            "{uploads} open uploads and the objects {objects:?}, instead of {count} objects"
        );
        Ok(())
    })
}

/// Numbered messages of equal size.
#[derive(Clone, Copy)]
pub struct Messages {
    /// How many.
    pub count: usize,
    /// The size of each, at least 10.
    pub bytes: usize,
}

impl Messages {
    fn lines(self) -> impl Iterator<Item = String> {
        (0..self.count).map(move |number| format!("{number:09} ").repeat(self.bytes / 10) + "\n")
    }

    /// Fails unless `text` has exactly these messages, a line each.
    pub fn check(self, text: &str) -> Result<()> {
        let expected: String = self.lines().collect();
        let count = text.lines().count();
        ensure!(
            text == expected,
            "got {count} messages that differ from the {} sent",
            self.count
        );
        Ok(())
    }
}

/// A topic, through the command line and the admin API of one broker.
pub struct Topic {
    hulse: PathBuf,
    url: String,
    http: String,
    /// `TENANT/NAMESPACE/TOPIC`
    name: String,
}

impl Topic {
    /// `name` is `TENANT/NAMESPACE/TOPIC`.
    pub fn new(hulse: &Path, url: &str, http: &str, name: &str) -> Topic {
        Topic {
            hulse: hulse.to_owned(),
            url: url.to_owned(),
            http: http.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Calls a route below the topic's path.
    pub fn call(&self, method: &str, route: &str, body: &str) -> Result<Value> {
        let url = format!("{}/admin/v2/persistent/{}{route}", self.http, self.name);
        call_url(url, method, body)
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(&self.hulse);
        command.args([
            verb,
            &format!("persistent://{}", self.name),
            "--url",
            &self.url,
        ]);
        command
    }

    /// Publishes the messages and seals their ledger.
    pub fn fill(&self, messages: Messages) -> Result<()> {
        let mut command = self.command("produce");
        let mut producer = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::null()))?;
        let mut input = BufWriter::new(producer.child.stdin.take().context("no standard input")?);
        (messages.lines()).try_for_each(|line| input.write_all(line.as_bytes()))?;
        input.flush()?;
        drop(input);
        ensure!(producer.wait()?.success(), "hulse produce failed");
        self.call("PUT", "/unload", "").map(drop)
    }

    /// Reads the topic from its start through a new subscription, and compares the messages.
    pub fn expect(&self, subscription: &str, messages: Messages) -> Result<()> {
        let mut command = self.command("consume");
        command.args([
            "-s",
            subscription,
            "-p",
            "earliest",
            "-n",
            &messages.count.to_string(),
        ]);
        messages.check(&run_checked(&mut command, LONG_TIMEOUT)?)
    }

    /// Starts offloading all sealed ledgers.
    pub fn offload(&self) -> Result<()> {
        let last = format!(r#"{{"ledgerId":{},"entryId":0}}"#, i64::MAX);
        self.call("PUT", "/offload", &last).map(drop)
    }

    /// Waits for the end of the offload request, which must have this status. Returns its error.
    pub fn wait_for_status(&self, expected: &str) -> Result<String> {
        let status = eventually(|| {
            let status = self.call("GET", "/offload", "")?;
            ensure!(status["status"] != "RUNNING", "the offload still runs");
            Ok(status)
        })?;
        ensure!(
            status["status"] == expected,
            "expected {expected}, got {status}"
        );
        Ok(status["lastError"].as_str().unwrap_or_default().to_owned())
    }

    /// Waits until all of the topic's data is offloaded, and its local copies are deleted.
    pub fn wait_until_offloaded(&self) -> Result<()> {
        eventually(|| {
            let stats = self.call("GET", "/stats", "")?;
            let (offloaded, all) = (&stats["offloadedStorageSize"], &stats["storageSize"]);
            ensure!(offloaded == all, "{offloaded} of {all} bytes are offloaded");
            let ledgers = self.call("GET", "/internal-info", "")?["ledgers"].take();
            let mut all = ledgers.as_array().into_iter().flatten();
            ensure!(all.all(|one| one["bookkeeperDeleted"] == true), "{ledgers}");
            Ok(())
        })
    }

    /// Waits until `hulse why` reports an unreadable entry with this text.
    pub fn wait_until_stalled(&self, cause: &str) -> Result<()> {
        let url = format!("{}/hulse/why/persistent/{}", self.http, self.name);
        eventually(|| {
            let reasons = call_url(url.clone(), "GET", "")?;
            let is_stalled = |one: &Value| {
                one["reason"] == "unreadable" && one["text"].to_string().contains(cause)
            };
            let mut all = reasons.as_array().into_iter().flatten();
            ensure!(all.any(is_stalled), "no reason has '{cause}': {reasons}");
            Ok(())
        })
    }
}
