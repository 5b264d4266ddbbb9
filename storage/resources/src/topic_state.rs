//! Reads and changes the [`TopicState`] of topics. Its node exists from before the first write of a
//! deletion or expansion until after the last, so brokers find interrupted ones without a scan.

use crate::paths;
use crate::topics::{self, is_marked};
use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject};
use bytes::Bytes;
use hulse_events::topic_state::{Deletion, TopicState};
use hulse_metadata_store::Condition;
use hulse_model::TopicName;
use hulse_model::name::{url_decode, url_encode};
use serde_json::json;

/// Lists the topics whose operation is not running. It reads no partition record, so a damaged one
/// does not hold up the other topics.
pub fn list_interrupted(view: &mut View) -> Result<Vec<TopicName>, Halt> {
    let mut found = Vec::new();
    for leaf in view.children(paths::DELETIONS)? {
        let topic = url_decode(&leaf).and_then(|name| TopicName::parse(&name).ok());
        let Some(topic) = topic else { continue };
        // The lease is read first: a completed operation releases it after removing the state.
        if view.children(&paths::topic_leases(&topic))?.is_empty()
            && view.node(&own_path(&topic))?.is_some()
        {
            found.push(topic);
        }
    }
    Ok(found)
}

/// Older releases also wrote a node for a single partition.
fn own_path(topic: &TopicName) -> String {
    format!("{}/{}", paths::DELETIONS, url_encode(topic.as_str()))
}

/// The state of a topic and the version of its node, unless it is active.
pub(crate) fn read(view: &mut View, topic: &TopicName) -> Result<Option<(TopicState, i64)>, Halt> {
    let node = view.node(&own_path(topic))?;
    // Older releases wrote an empty node for a deletion.
    Ok(node.map(|(value, version)| (serde_json::from_slice(&value).unwrap_or_default(), version)))
}

/// The state as it applies to the topic that has the name now, or `None` if it is active.
pub fn get(view: &mut View, topic: &TopicName) -> Result<Option<TopicState>, Halt> {
    let Some((mut state, _)) = read(view, topic)? else {
        return Ok(None);
    };
    let current = incarnation(view, topic)?;
    if state.deletion.is_some() && current.is_some() && current != state.incarnation {
        state = TopicState {
            deletion: Some(Deletion::Closing),
            ..TopicState::default()
        };
    } else if state.deletion.is_none()
        && topics::partitioned(view, topic)?.is_some_and(|it| is_marked(&it.record))
    {
        // Older releases decided a deletion with Pulsar's flag, but checked an inactive topic after that.
        state.deletion = Some(if state.inactive {
            Deletion::Closing
        } else {
            Deletion::Deleting
        });
    }
    Ok(Some(state))
}

fn incarnation(view: &mut View, topic: &TopicName) -> Result<Option<u64>, Halt> {
    let nodes = [paths::partitioned(topic), paths::log(topic)].map(|path| view.with_stat(&path));
    let [partitioned, log] = nodes;
    Ok(partitioned?.or(log?).map(|(_, stat)| stat.incarnation))
}

/// Changes the state. An active topic loses its node.
pub(crate) fn write(
    view: &mut View,
    topic: &TopicName,
    update: impl FnOnce(&mut TopicState),
) -> Result<Vec<Write>, Halt> {
    let (state, version) = read(view, topic)?.unzip();
    let mut state = state.unwrap_or_default();
    update(&mut state);
    let (path, value) = (own_path(topic), Bytes::from(json!(state).to_string()));
    Ok(Vec::from_iter(
        match (version, state == TopicState::default()) {
            (None, true) => None,
            (None, false) => Some(Write::new(path, value)),
            (Some(version), true) => Some(Write::delete(path, version)),
            (Some(version), false) => Some(Write::update(path, version, value)),
        },
    ))
}

/// The condition for creating anything under the name of a topic or its partition.
pub(crate) fn check_open(view: &mut View, topic: &TopicName) -> Result<Condition, Halt> {
    let base = topics::parent_of(topic).unwrap_or_else(|| topic.clone());
    if read(view, &base)?.is_some_and(|(state, _)| state.deletion.is_some()) {
        return reject(
            ResourceErrorKind::Unavailable,
            format!("Topic {base} is being deleted; try again"),
        );
    }
    view.unchanged(paths::topic_state(topic))
}

/// Starts a deletion, or continues one. A forced one is decided at once. Responds with the state.
pub fn begin_deletion(
    view: &mut View,
    topic: &TopicName,
    force: bool,
    inactive: bool,
) -> Result<Outcome<TopicState>, Halt> {
    crate::topic_policies::check_not_held(view, topic.namespace(), Some(topic))?;
    let mut state = get(view, topic)?.unwrap_or_default();
    state.force |= force;
    state.incarnation = incarnation(view, topic)?;
    if state.deletion != Some(Deletion::Deleting) {
        state.deletion = Some(if force {
            Deletion::Deleting
        } else {
            Deletion::Closing
        });
        state.inactive = inactive;
    }
    let writes = write(view, topic, |stored| *stored = state)?;
    Ok(change(writes)?.with_response(state))
}

/// Makes a topic deleting.
pub fn decide_deletion(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    let (deletion, incarnation) = (Some(Deletion::Deleting), incarnation(view, topic)?);
    change(write(view, topic, |state| {
        *state = TopicState {
            deletion,
            incarnation,
            ..*state
        }
    })?)
}

/// Reopens a closing topic. An unfinished expansion goes on.
pub fn cancel_deletion(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    change(write(view, topic, |state| {
        *state = TopicState {
            partitions: state.partitions,
            ..TopicState::default()
        }
    })?)
}

/// Removes the state after a deletion or expansion.
pub fn clear(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    change(write(view, topic, |state| *state = TopicState::default())?)
}

/// A topic's partitions at one moment. Two values differ if an expansion has run between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partitioning {
    all_partitions: u32,
    record_version: Option<i64>,
    /// The version of the state, if it is that of an interrupted expansion.
    expansion_version: Option<i64>,
}

impl Partitioning {
    /// Includes those of an interrupted expansion. 0 if the topic is not partitioned.
    pub fn all_partitions(self) -> u32 {
        self.all_partitions
    }

    /// Whether an interrupted expansion has yet to be resumed.
    pub fn has_interrupted_expansion(self) -> bool {
        self.expansion_version.is_some()
    }
}

/// `None` while an expansion is running.
pub fn settled_partitioning(
    view: &mut View,
    topic: &TopicName,
) -> Result<Option<Partitioning>, Halt> {
    // The state is read first: an expansion removes it after it has updated the record.
    let expansion = read(view, topic)?.filter(|(state, _)| state.partitions.is_some());
    if expansion.is_some() && !view.children(&paths::topic_leases(topic))?.is_empty() {
        return Ok(None);
    }
    Ok(Some(Partitioning {
        all_partitions: topics::all_partitions(view, topic)?,
        record_version: topics::partitioned(view, topic)?.map(|found| found.version),
        expansion_version: expansion.map(|(_, version)| version),
    }))
}

/// The target count of an unfinished expansion, or 0 if there is none.
pub(crate) fn target_partitions(view: &mut View, topic: &TopicName) -> Result<u32, Halt> {
    Ok(read(view, topic)?
        .and_then(|(state, _)| state.partitions)
        .unwrap_or(0))
}
