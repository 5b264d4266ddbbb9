//! What a ledger says about itself. Hulse's bookies keep the `pulsar/` keys of its custom metadata as
//! a label, from which a restore of the metadata store finds the ledgers that are newer than the backup.
//!
//! ```text
//! managed-ledger NAME, birth B               entries
//! managed-ledger NAME, cursor CURSOR, birth B
//! compactedTopic TOPIC, birth B
//!
//! B = when the log was created / the version of its list / its last sealed entry / empty ledgers
//!     / the tag of its cluster / the partition count of its topic / its open ledger
//! ```
//!
//! The fields after the second can be empty, and older releases end earlier.

use hulse_model::hash::murmur3_32;
use hulse_model::{Position, TopicName};

/// A bookie cuts a label at 512 bytes, or up to three earlier.
const UNCUT_BYTES_MAX: usize = 509;

/// What the rest of a label leaves for the names of a log and a cursor.
const NAME_BYTES_MAX: usize = 415;

/// Whether bookies may cut the labels of this cursor's ledgers.
#[must_use]
pub fn are_names_too_long(topic: &TopicName, cursor: &str) -> bool {
    topic.persistence_name().len() + cursor.len() > NAME_BYTES_MAX
}

/// What a ledger holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contents {
    /// A topic's entries.
    Entries,
    /// The cursor of this name.
    Cursor(String),
    /// A compacted view.
    Compacted,
}

/// The state of a log when it created a ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Birth {
    /// Tells the log from others of its name.
    pub log_created_ms: u64,
    /// Is higher for every later owner.
    pub list_version: i64,
    /// Where an earlier ledger really ends. Bookies may have more entries, which were never confirmed.
    pub last_sealed: Option<Position>,
    /// The [`cluster_tag`] of its broker. Clusters can share bookies.
    pub cluster: Option<u32>,
    /// The partition count of its topic when the log was first loaded, or 0.
    pub partitions: u32,
    /// The ledger of entries that was not sealed yet. A busy log creates the next one before it seals that.
    pub open_ledger: Option<i64>,
}

/// Stands for the name of a cluster in labels, which have little room.
#[must_use]
pub fn cluster_tag(name: &str) -> u32 {
    murmur3_32(name.as_bytes())
}

/// A parsed label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    /// The persistence name of its topic.
    pub log: String,
    /// What it holds.
    pub contents: Contents,
    /// When it was created.
    pub birth: Birth,
    /// The ledgers just before it that the log has dropped without a confirmed entry. Bookies may have
    /// entries of them, which their producers have sent again.
    pub empty_ledgers: Vec<i64>,
}

impl Label {
    /// `None` for other ledgers, those of older versions, and a label that may be cut off.
    #[must_use]
    pub fn parse(label: &str) -> Option<Label> {
        let (subject, birth) = Some(label)
            .filter(|it| it.len() < UNCUT_BYTES_MAX)?
            .rsplit_once(", birth ")?;
        let (log, contents) = match subject.split_once(' ')? {
            ("compactedTopic", topic) => (
                TopicName::parse(topic).ok()?.persistence_name(),
                Contents::Compacted,
            ),
            ("managed-ledger", rest) => match rest.split_once(", cursor ") {
                Some((log, cursor)) => (log.to_owned(), Contents::Cursor(cursor.to_owned())),
                None => (rest.to_owned(), Contents::Entries),
            },
            _ => return None,
        };
        let mut fields = birth.split('/');
        let log_created_ms = fields.next()?.parse().ok()?;
        let list_version = fields.next()?.parse().ok()?;
        let last_sealed = fields.next().and_then(|text| {
            let (ledger, entry) = text.split_once(':')?;
            Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
        });
        let empty_ledgers = fields.next().unwrap_or_default().split('+');
        let cluster = fields.next().unwrap_or_default();
        let partitions = fields.next().unwrap_or_default();
        let open_ledger = fields.next().unwrap_or_default();
        let birth = Birth {
            log_created_ms,
            list_version,
            last_sealed,
            cluster: u32::from_str_radix(cluster, 16).ok(),
            partitions: partitions.parse().unwrap_or(0),
            open_ledger: open_ledger.parse().ok(),
        };
        Some(Label {
            log,
            contents,
            birth,
            empty_ledgers: empty_ledgers.filter_map(|id| id.parse().ok()).collect(),
        })
    }
}

/// The custom metadata of a new ledger, with Pulsar's keys.
pub(crate) fn custom_metadata(
    topic: &TopicName,
    contents: Contents,
    birth: Birth,
    empty_ledgers: &[i64],
) -> Vec<(String, Vec<u8>)> {
    let (component, key, name) = match contents {
        Contents::Compacted => (
            "compacted-ledger",
            "pulsar/compactedTopic",
            topic.to_string(),
        ),
        _ => (
            "managed-ledger",
            "pulsar/managed-ledger",
            topic.persistence_name(),
        ),
    };
    let mut pairs = vec![
        ("application", "pulsar".to_owned()),
        ("component", component.to_owned()),
        (key, name),
    ];
    if let Contents::Cursor(cursor) = contents {
        pairs.push(("pulsar/cursor", cursor));
    }
    let last_sealed = birth
        .last_sealed
        .map_or_else(String::new, |last| last.to_string());
    let empty_ledgers = Vec::from_iter(empty_ledgers.iter().map(i64::to_string)).join("+");
    let (created, version) = (birth.log_created_ms, birth.list_version);
    let cluster = birth
        .cluster
        .map_or_else(String::new, |tag| format!("{tag:x}"));
    let partitions = match birth.partitions {
        0 => String::new(),
        count => count.to_string(),
    };
    let open = birth
        .open_ledger
        .map_or_else(String::new, |ledger| ledger.to_string());
    let fields =
        format!("{created}/{version}/{last_sealed}/{empty_ledgers}/{cluster}/{partitions}/{open}");
    pairs.push(("pulsar/birth", fields.trim_end_matches('/').to_owned()));
    Vec::from_iter(
        pairs
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value.into_bytes())),
    )
}
