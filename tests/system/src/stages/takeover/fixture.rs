//! A stopped cluster in one file, and its model: JSON in Zstandard, with bytes in base64. It is
//! loaded into etcd and Hulse's bookies, with its open ledgers still open.

use super::model::{Model, link_remote};
use super::servers::{REMOTE, Servers};
use crate::support::cluster::initialize;
use crate::support::pulsar::REFERENCE;
use anyhow::{Context, Result, anyhow};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hulse_bookkeeper_client::BookieConnection;
use hulse_bookkeeper_wire::registration::Address;
use hulse_bookkeeper_wire::{Digester, EncodedEntry, EntryHeader, MasterKey, Request, metadata};
use hulse_model::metadata::{Expect, KeyKind};
use hulse_model::paths::ledgers::{ROOT, ledger_path, short_ids};
use hulse_model::paths::{TAKEOVER, TOPIC_POLICIES};
use hulse_test_servers::{Metadata, MetadataKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use xtask::workspace::Workspace;

const ROOTS: [&str; 5] = [
    "/admin",
    "/managed-ledgers",
    "/schemas",
    TAKEOVER,
    TOPIC_POLICIES,
];
const FRAME_BYTES_MAX: usize = 6 * 1024 * 1024;

/// The settings that the stored data depends on.
const KEPT_SETTINGS: [&str; 1] = ["managedLedgerPassword="];

#[derive(Default, Serialize, Deserialize)]
struct Fixture {
    settings: Vec<String>,
    nodes: BTreeMap<String, String>,
    /// The metadata of each ledger, and the bodies of its entries.
    ledgers: BTreeMap<i64, (String, Vec<String>)>,
    objects: BTreeMap<String, String>,
    model: Model,
}

pub fn path(workspace: &Workspace, name: &str) -> PathBuf {
    workspace
        .root
        .join(format!("server/takeover/tests/fixtures/{name}.json.zst"))
}

fn connect(bookie: &str) -> Result<BookieConnection> {
    Ok(BookieConnection::new(
        Address::from_bookie_id(bookie).context("no address")?,
        None,
        FRAME_BYTES_MAX,
    ))
}

fn digester(ledger: &metadata::LedgerMetadataFormat) -> Result<Digester> {
    Ok(Digester::new(
        metadata::digest_type(ledger).context("no digest type")?,
        ledger.password(),
    ))
}

/// Stores a cluster whose every bookie has every entry.
pub fn save(servers: &Servers<'_>, model: &Model, name: &str) -> Result<()> {
    let settings = servers
        .settings
        .iter()
        .filter(|it| KEPT_SETTINGS.iter().any(|key| it.starts_with(key)));
    let mut fixture = Fixture {
        model: model.clone(),
        settings: settings.cloned().collect(),
        ..Fixture::default()
    };
    servers.runtime.block_on(async {
        let (store, mut paths) = (&servers.store, ROOTS.map(str::to_owned).to_vec());
        while let Some(path) = paths.pop() {
            let children = store.children(&path).await?;
            let is_log = hulse_model::paths::topic_of_log(&path).is_some();
            if let Some((value, _)) = store
                .get(&path)
                .await?
                .filter(|(value, _)| is_log || !value.is_empty())
            {
                fixture.nodes.insert(path.clone(), STANDARD.encode(value));
            }
            paths.extend(children.iter().map(|it| format!("{path}/{it}")));
        }
        let mut bookie = connect(servers.bookies[0].address())?;
        for ledger in hulse_auto_recovery::ledger::ids(store).await? {
            let (value, _) = store
                .get(&ledger_path(ledger))
                .await?
                .context("a ledger has vanished")?;
            let (digester, mut bodies) = (
                digester(&metadata::decode(&value).map_err(|it| anyhow!(it))?)?,
                Vec::new(),
            );
            let read = |entry| {
                [Request::Read {
                    ledger,
                    entry,
                    fence: None,
                    high_priority: false,
                }]
            };
            while let Ok(stored) = bookie.exchange(&read(bodies.len() as i64)).await?.remove(0) {
                bodies.push(
                    STANDARD.encode(digester.verify(stored).context("an entry is damaged")?.1),
                );
            }
            fixture
                .ledgers
                .insert(ledger, (STANDARD.encode(value), bodies));
        }
        anyhow::Ok(())
    })?;
    let file = servers.directory.join("object");
    for key in servers.minio.objects() {
        servers
            .minio
            .curl(&key, &["--output", &file.to_string_lossy()])?;
        fixture
            .objects
            .insert(key, STANDARD.encode(std::fs::read(&file)?));
    }
    let file = path(servers.workspace, name);
    std::fs::create_dir_all(file.parent().context("no parent")?)?;
    Ok(std::fs::write(
        file,
        zstd::encode_all(&serde_json::to_vec(&fixture)?[..], 19)?,
    )?)
}

pub fn load<'a>(workspace: &'a Workspace, name: &str) -> Result<(Servers<'a>, Model)> {
    let mut fixture: Fixture = serde_json::from_slice(&zstd::decode_all(std::fs::File::open(
        path(workspace, name),
    )?)?)?;
    let (hulse, metadata) = (workspace.hulse()?, Metadata::start(MetadataKind::Etcd, 1)?);
    initialize(&hulse, &metadata)?;
    let bookies = metadata.start_hulse_bookies(&hulse, 2, &["hulse.segmentSizeMb=1"])?;
    let mut servers = Servers::new(workspace, REFERENCE, metadata, bookies)?;
    servers.settings.append(&mut fixture.settings);
    servers.write_configuration()?;
    let remote = link_remote(&mut servers)?;
    fixture.nodes.insert(
        format!("/admin/clusters/{REMOTE}"),
        STANDARD.encode(remote.to_string()),
    );
    for topic in &mut fixture.model.topics {
        topic.replicated.0 = topic.replicated.1;
    }
    servers.runtime.block_on(async {
        let (store, addresses) = (
            &servers.store,
            Vec::from_iter(servers.bookies.iter().map(|it| it.address().to_owned())),
        );
        for (path, value) in &fixture.nodes {
            store
                .write(path, STANDARD.decode(value)?.into(), Expect::Anything)
                .await?;
        }
        let mut connections = addresses
            .iter()
            .map(|it| connect(it))
            .collect::<Result<Vec<_>>>()?;
        for (&ledger, (value, bodies)) in &fixture.ledgers {
            let mut stored =
                metadata::decode(&STANDARD.decode(value)?).map_err(|it| anyhow!(it))?;
            for segment in &mut stored.segment {
                segment.ensemble_member = addresses[..segment.ensemble_member.len()].to_vec();
            }
            store
                .write(
                    &ledger_path(ledger),
                    metadata::encode(&stored),
                    Expect::Absent,
                )
                .await?;
            let (digester, mut length, mut adds) = (digester(&stored)?, 0, Vec::new());
            for (entry, body) in (0..).zip(bodies) {
                let body = Bytes::from(STANDARD.decode(body)?);
                length += body.len() as u64;
                let entry: EncodedEntry = digester.encode(
                    EntryHeader {
                        ledger,
                        entry,
                        last_confirmed: entry - 1,
                        length,
                    },
                    body,
                );
                adds.push(Request::Add {
                    master_key: MasterKey::new(stored.password()),
                    entry,
                    recovery: true,
                    high_priority: false,
                });
            }
            for connection in &mut connections {
                connection
                    .exchange(&adds)
                    .await?
                    .into_iter()
                    .try_for_each(|it| it.map(drop))
                    .map_err(|it| anyhow!("ledger {ledger}: {it}"))?;
            }
        }
        // New ledgers get higher ids.
        for _ in 0..=fixture.ledgers.keys().max().copied().unwrap_or(0) {
            store
                .put(
                    &format!("{}/ID-", short_ids(ROOT)),
                    Bytes::new(),
                    Expect::Anything,
                    KeyKind::EphemeralSequential,
                )
                .await?;
        }
        anyhow::Ok(())
    })?;
    let file = servers.directory.join("object");
    for (key, value) in &fixture.objects {
        std::fs::write(&file, STANDARD.decode(value)?)?;
        servers
            .minio
            .curl(key, &["--upload-file", &file.to_string_lossy()])?;
    }
    Ok((servers, fixture.model))
}
