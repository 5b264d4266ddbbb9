//! What is wrong with a cluster's storage, for `hulse cluster status` and the brokers' health check.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use hulse_bookkeeper_wire::recovery_keys::{RESTORE_PENDING, restore_path};
use hulse_bookkeeper_wire::registration::DISK_STALLED;
use hulse_metadata_store::Expect;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::bookies::{Bookie, Bookies, State};
use crate::connections::Connections;
use crate::{Error, PlacementPolicy, Settings, Store, marks, restore};

/// How long a bookie gets to give its identity.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a sample of the bookies gets before all are asked.
const SAMPLE_TIMEOUT: Duration = Duration::from_millis(250);

/// A condition that an operator should know of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// A name for programs.
    pub kind: &'static str,
    /// Whether topics cannot take messages, now or from their next ledger on.
    pub blocks_writes: bool,
    /// The cause and the remedy.
    pub message: String,
}

impl Problem {
    /// The metadata store refuses writes, or does not answer.
    #[must_use]
    pub fn unwritable_store(message: String) -> Problem {
        problem("metadataStoreNotWritable", true, message)
    }

    /// The problem as a JSON object.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({"kind": self.kind, "blocksWrites": self.blocks_writes, "message": self.message})
    }
}

fn problem(kind: &'static str, blocks_writes: bool, message: String) -> Problem {
    Problem {
        kind,
        blocks_writes,
        message,
    }
}

/// Tries a write whose condition cannot hold, which a full store refuses all the same.
async fn of_metadata_store(store: &Store) -> Option<Problem> {
    let (path, expect) = (restore_path(store.root()), Expect::Version(1 << 30));
    let error = store.write(&path, Bytes::new(), expect).await.err()?;
    let message = match error {
        hulse_metadata_store::MetadataError::Io(_, reason) => reason,
        error => error.to_string(),
    };
    Some(Problem::unwritable_store(message))
}

/// The problems that block writes. `pulsar` is the store of the topics, which may be another one.
pub async fn blocking(
    [store, pulsar]: [&Store; 2],
    bookies: &Bookies,
    policies: &[PlacementPolicy],
) -> Result<Vec<Problem>, Error> {
    if let Some(evidence) = restore::evidence(store).await? {
        let message = format!("{RESTORE_PENDING} ({evidence})");
        return Ok(vec![problem("restorePending", true, message)]);
    }
    let unwritable = tokio::join!(of_metadata_store(store), of_metadata_store(pulsar));
    let mut found = Vec::from_iter(unwritable.0.or(unwritable.1));
    let mut writable = Vec::from_iter(bookies.iter().map(|(_, bookie)| bookie));
    let members = writable.len();
    writable.retain(|bookie| bookie.state == State::Writable);
    let mut shortage = policies
        .iter()
        .find_map(|policy| policy.shortage(&writable, members));
    if writable.is_empty() && policies.is_empty() {
        shortage = Some("a writable one, found 0".to_owned());
    }
    if let Some(needed) = shortage {
        let message = format!("not enough bookies: a new ledger needs {needed}");
        found.push(problem("notEnoughBookies", true, message));
    }
    Ok(found)
}

/// The problem that too few writable bookies answer this process, although enough are registered. Ends
/// as soon as enough have answered.
pub async fn of_connections(
    store: &Store,
    settings: &Settings,
    bookies: &Bookies,
    policy: &PlacementPolicy,
) -> Result<Option<Problem>, Error> {
    let writable = bookies.iter().filter(|(_, it)| it.state == State::Writable);
    let (mut writable, random) = (Vec::from_iter(writable), RandomState::new());
    let candidates = Vec::from_iter(writable.iter().map(|(_, bookie)| *bookie));
    let needed = policy.working_bookies_min();
    // Every broker asks for each scrape of its metrics, so a sample comes first.
    if writable.len() > needed {
        writable.sort_by_cached_key(|(id, _)| random.hash_one(id));
        let sample = &writable[..needed];
        let probes = probe(store, settings, sample.iter().copied())?;
        if let Ok(answers) = tokio::time::timeout(SAMPLE_TIMEOUT, probes.join_all()).await {
            let answering = answers.iter().filter(|it| it.problem.is_none());
            let answering = Vec::from_iter(answering.filter_map(|it| bookies.get(&it.id)));
            if policy.can_write_to(&answering, &candidates) {
                return Ok(None);
            }
        }
    }
    let mut probes = probe(store, settings, writable.into_iter())?;
    let (mut answering, mut failures) = (Vec::new(), Vec::new());
    while !policy.can_write_to(&answering, &candidates) {
        match probes.join_next().await {
            Some(Ok(Answer { id, problem: None })) => answering.extend(bookies.get(&id)),
            Some(Ok(Answer { problem, .. })) => failures.extend(problem.map(|it| it.message)),
            Some(Err(error)) => failures.push(error.to_string()),
            None => {
                failures.sort();
                let racks = match policy.enforced_racks {
                    count @ 2.. => format!(" with {count} racks in every write quorum"),
                    _ => String::new(),
                };
                let message = format!(
                    "not enough bookies: a write needs {needed} writable ones{racks}, and {} answer; {}",
                    answering.len(),
                    failures.join("; ")
                );
                return Ok(Some(problem("notEnoughBookies", true, message)));
            }
        }
    }
    Ok(None)
}

/// What a bookie has said to a [`probe`].
pub(crate) struct Answer {
    id: String,
    /// `None` if it has given the identity of its registration.
    pub(crate) problem: Option<Problem>,
}

/// Asks the registered bookies for their identities.
pub(crate) fn probe<'a>(
    store: &Store,
    settings: &Settings,
    bookies: impl Iterator<Item = (&'a str, &'a Bookie)>,
) -> Result<JoinSet<Answer>, Error> {
    let mut probes = JoinSet::new();
    for (id, bookie) in bookies {
        let Some(address) = bookie.address.clone() else {
            continue;
        };
        let connections = Connections::new(store, settings)?;
        let (id, expected) = (id.to_owned(), bookie.identity.clone());
        probes.spawn(async move {
            let answer =
                tokio::time::timeout(IDENTITY_TIMEOUT, connections.identify(&address)).await;
            let (kind, text) = match answer
                .unwrap_or_else(|_| Err(format!("no answer within {IDENTITY_TIMEOUT:?}")))
            {
                Ok((_, identity)) if identity == expected => return Answer { id, problem: None },
                Ok((_, other)) => (
                    "bookieAddressConflict",
                    format!(
                        "{} answers there",
                        other.as_deref().unwrap_or("another bookie")
                    ),
                ),
                Err(reason) => (
                    "bookieUnreachable",
                    format!("cannot be reached there from here: {reason}"),
                ),
            };
            let message = format!("bookie {id} has registered {address}, but {text}");
            let problem = Some(problem(kind, false, message));
            Answer { id, problem }
        });
    }
    Ok(probes)
}

/// The problems of single bookies and ledgers. Asks every bookie for its identity.
pub async fn others(
    store: &Store,
    settings: &Settings,
    bookies: &Bookies,
) -> Result<Vec<Problem>, Error> {
    let mut found = Vec::new();
    let mut add = |kind, message| found.push(problem(kind, false, message));
    let has_racks = bookies.iter().any(|(_, it)| it.rack.is_some());
    for (id, bookie) in bookies.iter() {
        let reason = bookie
            .read_only_reason
            .as_deref()
            .unwrap_or("its log says why");
        match bookie.state {
            State::Writable => {}
            State::ReadOnly if reason == DISK_STALLED => add(
                "bookieDiskStalled",
                format!("bookie {id} takes no entries: {reason}"),
            ),
            State::ReadOnly => add(
                "bookieReadOnly",
                format!("bookie {id} is read-only: {reason}"),
            ),
            State::Down => add("bookieDown", format!("bookie {id} is down")),
        }
        if let Some(warning) = &bookie.certificate_warning {
            add("credentialsExpiring", format!("bookie {id}: {warning}"));
        }
        if bookie.is_rebuilding {
            let text =
                "has a new or restored disk, and lacks entries until it has copied them back";
            add("bookieRebuilding", format!("bookie {id} {text}"));
        }
        if has_racks && bookie.rack.is_none() && bookie.state != State::Down {
            add(
                "bookieWithoutRack",
                format!("bookie {id} has no rack, but others have one"),
            );
        }
        let Some(address) = &bookie.address else {
            continue;
        };
        if let Some(rival) = bookies.rival(id).filter(|rival| id < *rival) {
            let message = format!("bookies {id} and {rival} have both registered {address}");
            add("bookieAddressConflict", message);
        }
    }
    let answers = probe(store, settings, bookies.iter())?.join_all().await;
    for Problem { kind, message, .. } in answers.into_iter().filter_map(|it| it.problem) {
        add(kind, message);
    }
    let count = marks::list(store).await?.len();
    if count > 0 {
        let message = format!(
            "ledgers with lost, damaged or misplaced copies: {count}; `hulse cluster check` has the details"
        );
        add("underReplicated", message);
    }
    Ok(found)
}
