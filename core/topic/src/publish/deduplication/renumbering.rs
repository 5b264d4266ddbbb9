//! Tells a resent message from a new one to which the C++ client has given a used sequence id.
//!
//! That client, which Python and Node.js wrap, continues after the broker's last sequence id at each
//! reconnect, until it has a receipt or that id is not -1. It overlooks the ids of its pending messages:
//!
//! ```text
//! pending 0 1 2 3 4    the broker has stored 0 1, and reports 1
//! sent    0 1 2 3 4    2 3 4 5 …
//!         resent       new
//! ```
//!
//! The broker cannot report a higher id instead, because applications resume from it. So it notes
//! where the client may start again, and lets the ids step back to just there. A resent message is
//! then recognized by its publish time. Only the first producer of a name is affected.
//!
//! Sends that fail in the client use up ids which the broker never sees. A restart then looks exactly like an
//! application that repeats its own ids. Applications that rely on that name their producers, so the entries
//! of an unnamed one are stored in doubt.

use hulse_checkpoint::RecordNumber;
use hulse_events::AddProducer;
use hulse_model::Instant;
use hulse_pulsar_wire::checksum::crc32c;
use std::ops::RangeInclusive;

const CPP_PREFIX: &str = "Pulsar-CPP";

/// Whether a producer's library is the C++ client. Up to 3.1 it announces only a number.
pub(super) fn may_renumber(add: &AddProducer) -> bool {
    let version = &add.client_version;
    version.starts_with(CPP_PREFIX) || version.starts_with(|first: char| first.is_ascii_digit())
}

/// An entry as its producer has numbered it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Numbered {
    /// For a batch, the id of its first or its last message, depending on the client's version.
    pub id: i64,
    pub messages: i64,
    pub published_ms: i64,
}

impl Numbered {
    /// Whether it can be the first that a library has numbered.
    fn includes_zero(self) -> bool {
        (0..self.messages).contains(&self.id)
    }
}

/// The entries that have been accepted.
#[derive(Clone, Debug)]
struct Accepted {
    first: Numbered,
    last: Numbered,
    steps_back: i64,
    latest_ms: i64,
    /// The ids that were published at that time, after and before a step back.
    latest_ids: [RangeInclusive<i64>; 2],
}

impl Accepted {
    fn add(accepted: &mut Option<Accepted>, entry: Numbered) {
        let only = entry.id..=entry.id;
        let Some(accepted) = accepted else {
            *accepted = Some(Accepted {
                first: entry,
                last: entry,
                steps_back: 0,
                latest_ms: entry.published_ms,
                latest_ids: [only.clone(), only],
            });
            return;
        };
        let steps_back = entry.id <= accepted.last.id;
        let [current, earlier] = &mut accepted.latest_ids;
        if entry.published_ms > accepted.latest_ms {
            accepted.latest_ms = entry.published_ms;
            (*current, *earlier) = (only.clone(), only);
        } else if steps_back {
            *earlier = std::mem::replace(current, only);
        } else {
            *current = *current.start()..=entry.id;
        }
        accepted.steps_back += i64::from(steps_back);
        accepted.last = entry;
    }

    fn contains(&self, entry: Numbered) -> bool {
        if entry.published_ms == self.latest_ms {
            self.latest_ids.iter().any(|ids| ids.contains(&entry.id))
        } else {
            entry.published_ms < self.latest_ms
        }
    }
}

/// What is known of the ids of a name's first producer.
#[derive(Debug, Default)]
pub(super) struct Renumbering {
    pushed: Option<Accepted>,
    persisted: Option<Accepted>,
    /// Each of these reconnects can cause one step back.
    reconnects: i64,
    /// The producer has reconnected while nothing was stored.
    restarts_at_zero: bool,
    /// The id after the first other one that a reconnect has reported.
    restart: Option<i64>,
    /// The checksum of the payload that first had that id. A producer that does not resend its first
    /// entry has probably had a receipt, so the same payload again is its application's duplicate.
    restart_payload: Option<u32>,
    /// The producer has resent its first entry or a chunk, or may have before the topic was loaded.
    may_lack_receipt: bool,
    /// The producer is unnamed, so its ids may step back to any that follows a restart.
    stores_in_doubt: bool,
    /// An entry was accepted since the last connect, so no later one is resent.
    is_past_resends: bool,
    /// The snapshot that has the latest reconnect.
    pub record: RecordNumber,
    /// `None` while the producer is connected.
    pub disconnected_at: Option<Instant>,
}

impl Renumbering {
    /// Notes a reconnect that will report this id. Returns whether there is anything new to store.
    pub fn note_reconnect(&mut self, epoch: u64, last_sequence_id: Option<i64>) -> bool {
        let reconnects = i64::try_from(epoch).unwrap_or(i64::MAX);
        match last_sequence_id {
            None if reconnects > self.reconnects => self.restarts_at_zero = true,
            Some(last) if self.restart.is_none() => self.restart = Some(last.saturating_add(1)),
            _ => return false,
        }
        self.reconnects = self.reconnects.max(reconnects);
        true
    }

    pub fn on_connected(&mut self, add: &AddProducer) {
        // A library that announces only a number may be Java, which never renumbers.
        self.stores_in_doubt =
            !add.user_provided_name && add.client_version.starts_with(CPP_PREFIX);
        self.is_past_resends = false;
        self.disconnected_at = None;
    }

    pub fn on_chunk_resent(&mut self) {
        self.may_lack_receipt = true;
    }

    /// Whether the first id shows that the application sets the ids.
    pub fn is_ruled_out(&self, entry: Numbered) -> bool {
        let first = self
            .pushed
            .as_ref()
            .map_or(entry, |accepted| accepted.first);
        !self.stores_in_doubt && !self.restarts_at_zero && !first.includes_zero()
    }

    /// Looks at a published entry, and returns whether it is new even if its id is not.
    pub fn is_new(&mut self, entry: Numbered, payload: &[u8]) -> bool {
        let Some(accepted) = &self.pushed else {
            return false;
        };
        if !self.is_past_resends && accepted.contains(entry) {
            self.may_lack_receipt |= entry == accepted.first;
            return false;
        }
        if entry.id > accepted.last.id {
            if self.restart == Some(entry.id) {
                self.restart_payload.get_or_insert_with(|| crc32c(payload));
            }
            return true;
        }
        if accepted.steps_back >= self.reconnects {
            return false;
        }
        let follows_restart =
            self.restarts_at_zero || self.restart.is_some_and(|start| start <= entry.id);
        if self.stores_in_doubt && follows_restart {
            return true;
        }
        // The first messages with the new ids may have joined the previous batch.
        let reach = accepted.last.messages + entry.messages - 1;
        let starts_at = |start: i64| (start..start.saturating_add(reach)).contains(&entry.id);
        if self.restarts_at_zero && starts_at(0) {
            return true;
        }
        let is_restart = self.restart.is_some_and(starts_at)
            && (self.may_lack_receipt || self.restart_payload != Some(crc32c(payload)));
        if !is_restart {
            // Only an application steps back elsewhere, and its replay must not pass for a restart.
            self.reconnects = 0;
        }
        is_restart
    }

    pub fn record_pushed(&mut self, entry: Numbered) {
        Accepted::add(&mut self.pushed, entry);
        self.is_past_resends = true;
    }

    pub fn record_persisted(&mut self, entry: Numbered) {
        Accepted::add(&mut self.persisted, entry);
    }

    pub fn reset_to_persisted(&mut self) {
        self.pushed.clone_from(&self.persisted);
    }

    /// The stored form.
    pub fn to_numbers(&self) -> Vec<i64> {
        let mut numbers = vec![
            self.reconnects,
            self.restarts_at_zero.into(),
            self.restart.unwrap_or(-1),
        ];
        if let Some(accepted) = &self.persisted {
            for entry in [accepted.first, accepted.last] {
                numbers.extend([entry.id, entry.messages, entry.published_ms]);
            }
            numbers.extend([accepted.steps_back, accepted.latest_ms]);
            for ids in &accepted.latest_ids {
                numbers.extend([ids.start(), ids.end()]);
            }
        }
        numbers
    }

    pub fn from_numbers(numbers: &[i64], now: Instant) -> Option<Renumbering> {
        let (&[reconnects, restarts_at_zero, restart], rest) = numbers.split_first_chunk()?;
        let persisted = read_accepted(rest);
        Some(Renumbering {
            pushed: persisted.clone(),
            persisted,
            reconnects,
            restarts_at_zero: restarts_at_zero != 0,
            restart: (restart >= 0).then_some(restart),
            may_lack_receipt: restart >= 0,
            disconnected_at: Some(now),
            ..Renumbering::default()
        })
    }
}

fn read_accepted(numbers: &[i64]) -> Option<Accepted> {
    let mut numbers = numbers.iter().copied();
    let mut next = || numbers.next();
    let mut entry = || {
        Some(Numbered {
            id: next()?,
            messages: next()?,
            published_ms: next()?,
        })
    };
    Some(Accepted {
        first: entry()?,
        last: entry()?,
        steps_back: next()?,
        latest_ms: next()?,
        latest_ids: [next()?..=next()?, next()?..=next()?],
    })
}
