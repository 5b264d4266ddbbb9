//! Evaluates the conjunction of several filters on the messages of an entry.

use crate::Filter;
use crate::tree::{EvalContext, EvalError, WorkBudget};
use bytes::Bytes;
use hulse_model::AckSet;
use hulse_pulsar_wire::attributes::{Attribute, MetadataView, batch_metadata};
use hulse_pulsar_wire::compression::decompress;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use std::borrow::Cow;

/// Work budget per entry, about one millisecond. Messages left when it runs out are accepted.
const WORK_MAX: usize = 1 << 20;

/// Maximum uncompressed size of a batch that is decompressed for filtering, in bytes. Clients limit
/// batches to 128 KB by default.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Cost of locating one message in a batch.
const MESSAGE_COST: usize = 64;

/// Fixed cost of reading one property, in addition to its length.
const PROPERTY_COST: usize = 16;

/// The result of filtering an entry. Messages outside `wanted` are not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FilterResult {
    /// Number of messages evaluated.
    pub evaluated: u32,
    /// Number of messages rejected.
    pub rejected: u32,
    /// Number of messages on which a filter failed. They are accepted.
    pub failed: u32,
    /// The messages left to deliver. `None` if no message was rejected, empty if all were.
    pub remaining: Option<AckSet>,
    /// Work spent, in units of about one nanosecond.
    pub work: usize,
}

/// Evaluates the filters on an entry. `wanted` selects the messages of a batch to evaluate (`None`
/// for all). Markers and malformed entries are skipped. An unreadable batch (encrypted, corrupt or
/// very large) may contain matching messages, so all of its messages count as failed.
#[must_use]
pub fn evaluate<'a>(
    filters: impl Iterator<Item = &'a Filter> + Clone,
    entry: &Bytes,
    wanted: Option<&AckSet>,
) -> FilterResult {
    let headers = EntryHeaders::parse(entry).ok();
    let found = headers.and_then(|headers| Some((headers, peek(headers.metadata).ok()?)));
    let Some((headers, metadata)) = found.filter(|(_, found)| found.marker_type.is_none()) else {
        return FilterResult::default();
    };
    let work = WorkBudget::new(WORK_MAX);
    let result = match metadata.num_messages_in_batch {
        Some(_) => {
            let count = metadata.message_count();
            let batch = uncompressed_payload(&metadata, headers.payload, &work);
            batch
                .and_then(|batch| evaluate_batch(filters, &batch, count, wanted, &work))
                .unwrap_or_else(|| {
                    FilterResult::failed(wanted.map_or(count, |wanted| wanted.count_within(count)))
                })
        }
        None => match are_all_true(filters, MetadataView::from_entry(headers.metadata), &work) {
            Ok(is_accepted) => FilterResult {
                evaluated: 1,
                rejected: u32::from(!is_accepted),
                remaining: (!is_accepted).then(AckSet::default),
                ..FilterResult::default()
            },
            Err(EvalError) => FilterResult::failed(1),
        },
    };
    FilterResult {
        work: WORK_MAX - work.remaining(),
        ..result
    }
}

impl FilterResult {
    fn failed(messages: u32) -> FilterResult {
        FilterResult {
            evaluated: messages,
            failed: messages,
            ..FilterResult::default()
        }
    }
}

/// Returns `None` if the payload is encrypted, too large or cannot be decompressed.
fn uncompressed_payload<'a>(
    metadata: &MetadataPeek<'_>,
    payload: &'a [u8],
    work: &WorkBudget,
) -> Option<Cow<'a, [u8]>> {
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

/// Returns `None` if the payload is not a valid batch of `count` messages.
fn evaluate_batch<'a>(
    filters: impl Iterator<Item = &'a Filter> + Clone,
    batch: &[u8],
    count: u32,
    wanted: Option<&AckSet>,
    work: &WorkBudget,
) -> Option<FilterResult> {
    if count as usize > batch.len() {
        return None;
    }
    let mut result = FilterResult::default();
    let mut remaining = None;
    let mut found = batch_metadata(batch);
    for index in 0..count {
        let message = found.next()??;
        if wanted.is_some_and(|wanted| !wanted.contains(index)) {
            continue;
        }
        result.evaluated += 1;
        let is_accepted = work.spend(MESSAGE_COST);
        match is_accepted.and_then(|()| are_all_true(filters.clone(), message, work)) {
            Ok(true) => {}
            Ok(false) => {
                result.rejected += 1;
                let full = || wanted.cloned().unwrap_or_else(|| AckSet::full(count));
                remaining.get_or_insert_with(full).clear(index);
            }
            Err(EvalError) => result.failed += 1,
        }
    }
    result.remaining = remaining;
    Some(result)
}

/// A filter that rejects the message takes precedence over one that fails.
fn are_all_true<'a>(
    filters: impl Iterator<Item = &'a Filter>,
    message: MetadataView<'_>,
    work: &WorkBudget,
) -> Result<bool, EvalError> {
    let mut all = Ok(true);
    for filter in filters {
        match is_true(filter, message, work) {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            Err(EvalError) => all = Err(EvalError),
        }
    }
    all
}

fn is_true(
    filter: &Filter,
    message: MetadataView<'_>,
    work: &WorkBudget,
) -> Result<bool, EvalError> {
    let compiled = &*filter.0;
    let mut key = "";
    // Most expressions use only a few properties, which avoids an allocation.
    let mut inline = [None; 8];
    let mut heap = Vec::new();
    let properties = match inline.get_mut(..compiled.names.len()) {
        Some(inline) => inline,
        None => {
            heap.resize(compiled.names.len(), None);
            &mut heap[..]
        }
    };
    for attribute in message.attributes() {
        match attribute.map_err(|_| EvalError)? {
            Attribute::Key(found) => key = found,
            Attribute::Property(name, value) => {
                let bytes = name.len() + value.len();
                work.spend(PROPERTY_COST + properties.len() + bytes)?;
                let mut slots = compiled.names.iter().zip(&mut *properties);
                if let Some((_, slot)) = slots.find(|(known, _)| *known == name) {
                    *slot = Some(value);
                }
            }
        }
    }
    compiled.node.is_true(&EvalContext {
        key,
        properties,
        work,
    })
}
