//! Which messages of an entry several filters choose, all of them together.

use crate::Filter;
use crate::tree::{Failed, Scene, Work};
use bytes::Bytes;
use hulse_compression::decompress;
use hulse_model::AckSet;
use hulse_pulsar_wire::described::{Described, Saying, singles};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use std::borrow::Cow;

/// What judging one entry may cost: about a millisecond. Messages that are left then count as chosen.
const WORK_MAX: usize = 1 << 20;

/// Batches that are larger without compression are not looked into, bytes. Clients close theirs at 128 KB, unless told
/// otherwise.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Finding one message in a batch.
const MESSAGE_COSTS: usize = 64;

/// Reading one property, beside its bytes.
const PROPERTY_COSTS: usize = 16;

/// What became of an entry's messages. Those that were not asked about are not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// Messages that were judged.
    pub judged: u32,
    /// Those that nobody wants.
    pub rejected: u32,
    /// Those that some filter could not judge: they count as chosen.
    pub failed: u32,
    /// What is left of the entry, message by message. `None`: no message was rejected. Empty: all were.
    pub left: Option<AckSet>,
    /// What it cost. A unit is about a nanosecond.
    pub work: usize,
}

/// Judges an entry; `wanted`: the messages of a batch that are asked about (`None`: all). A marker, and what is no entry
/// at all, is nothing to judge. A batch that cannot be looked into (encrypted, damaged, very large) may hold what is
/// wanted: all of it counts as failed.
#[must_use]
pub fn choose<'a>(
    filters: impl Iterator<Item = &'a Filter> + Clone,
    entry: &Bytes,
    wanted: Option<&AckSet>,
) -> Choice {
    let headers = EntryHeaders::parse(entry).ok();
    let found = headers.and_then(|headers| Some((headers, peek(headers.metadata).ok()?)));
    let Some((headers, metadata)) = found.filter(|(_, found)| found.marker_type.is_none()) else {
        return Choice::default();
    };
    let work = Work::new(WORK_MAX);
    let choice = match metadata.num_messages_in_batch {
        Some(_) => {
            let count = metadata.message_count();
            let batch = plain(&metadata, headers.payload, &work);
            batch
                .and_then(|batch| choose_in_batch(filters, &batch, count, wanted, &work))
                .unwrap_or_else(|| {
                    Choice::failed(wanted.map_or(count, |wanted| wanted.count_within(count)))
                })
        }
        None => match are_all_true(filters, Described::entry(headers.metadata), &work) {
            Ok(is_wanted) => Choice {
                judged: 1,
                rejected: u32::from(!is_wanted),
                left: (!is_wanted).then(AckSet::default),
                ..Choice::default()
            },
            Err(Failed) => Choice::failed(1),
        },
    };
    Choice {
        work: WORK_MAX - work.left(),
        ..choice
    }
}

impl Choice {
    fn failed(messages: u32) -> Choice {
        Choice {
            judged: messages,
            failed: messages,
            ..Choice::default()
        }
    }
}

/// The payload as it was before compression, if it can be had.
fn plain<'a>(metadata: &MetadataPeek<'_>, payload: &'a [u8], work: &Work) -> Option<Cow<'a, [u8]>> {
    let size = metadata.uncompressed_size as usize;
    match metadata.known_compression()? {
        _ if metadata.encrypted => None,
        hulse_pulsar_wire::proto::CompressionType::None => Some(payload.into()),
        _ if size > BATCH_BYTES_MAX => None,
        codec => {
            work.spend(size / 2).ok()?;
            decompress(codec, payload, size).ok().map(Cow::Owned)
        }
    }
}

/// `None`: it is no batch of so many messages.
fn choose_in_batch<'a>(
    filters: impl Iterator<Item = &'a Filter> + Clone,
    batch: &[u8],
    count: u32,
    wanted: Option<&AckSet>,
    work: &Work,
) -> Option<Choice> {
    if count as usize > batch.len() {
        return None;
    }
    let mut choice = Choice::default();
    let mut left = None;
    let mut found = singles(batch);
    for index in 0..count {
        let message = found.next()??;
        if wanted.is_some_and(|wanted| !wanted.contains(index)) {
            continue;
        }
        choice.judged += 1;
        let is_wanted = work.spend(MESSAGE_COSTS);
        match is_wanted.and_then(|()| are_all_true(filters.clone(), message, work)) {
            Ok(true) => {}
            Ok(false) => {
                choice.rejected += 1;
                let full = || wanted.cloned().unwrap_or_else(|| AckSet::full(count));
                left.get_or_insert_with(full).clear(index);
            }
            Err(Failed) => choice.failed += 1,
        }
    }
    choice.left = left;
    Some(choice)
}

/// One that says no decides, also where another one fails.
fn are_all_true<'a>(
    filters: impl Iterator<Item = &'a Filter>,
    message: Described<'_>,
    work: &Work,
) -> Result<bool, Failed> {
    let mut all = Ok(true);
    for filter in filters {
        match is_true(filter, message, work) {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            Err(Failed) => all = Err(Failed),
        }
    }
    all
}

fn is_true(filter: &Filter, message: Described<'_>, work: &Work) -> Result<bool, Failed> {
    let compiled = &*filter.0;
    let mut key = "";
    // Of a thousand characters few name more than some properties.
    let mut few = [None; 8];
    let mut many = Vec::new();
    let properties = match few.get_mut(..compiled.names.len()) {
        Some(few) => few,
        None => {
            many.resize(compiled.names.len(), None);
            &mut many[..]
        }
    };
    for saying in message.sayings() {
        match saying.map_err(|_| Failed)? {
            Saying::Key(found) => key = found,
            Saying::Property(name, value) => {
                let bytes = name.len() + value.len();
                work.spend(PROPERTY_COSTS + properties.len() + bytes)?;
                let mut places = compiled.names.iter().zip(&mut *properties);
                if let Some((_, place)) = places.find(|(known, _)| *known == name) {
                    *place = Some(value);
                }
            }
        }
    }
    compiled.node.is_true(&Scene {
        key,
        properties,
        work,
    })
}
