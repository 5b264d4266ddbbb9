//! What a subscription can receive of an entry, asked without delivering it.

use crate::TopicSettings;
use crate::dispatch::Dispatcher;
use crate::dispatch::permits::{Disposition, compute_cost};
use bytes::Bytes;
use hulse_entry_filter::{Filter, evaluate};
use hulse_hash_ranges::KeyHasher;
use hulse_model::AckSet;
use std::sync::Arc;

/// All that decides which stored messages are meant for a subscription. The default selects what a
/// plain reader receives.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Selection {
    /// Returned dead letters are addressed to one durable subscription.
    durable_name: Option<Arc<str>>,
    filters: Vec<Filter>,
    /// The hash ranges of a reader that wants only some keys.
    hash_ranges: Vec<(i32, i32)>,
}

impl Dispatcher {
    pub fn selection(&self, settings: &TopicSettings) -> Selection {
        // The consumers of a Key_Shared subscription divide the keys, but leave none out.
        let has_ranges = !self.mode.is_shared() && self.mode.hasher(&self.consumers).is_some();
        Selection {
            durable_name: self.cursor().is_durable().then(|| Arc::clone(&self.name)),
            filters: self.filters.all(settings).cloned().collect(),
            hash_ranges: match self.consumers.first() {
                Some(reader) if has_ranges => reader.hash_ranges.clone(),
                _ => Vec::new(),
            },
        }
    }
}

impl Selection {
    /// Whether it leaves out messages that a plain reader receives.
    pub fn is_narrow(&self) -> bool {
        !self.filters.is_empty() || !self.hash_ranges.is_empty()
    }

    /// The index of the last selected message of an entry, which is 0 unless that is a batch. `kept` is
    /// what compaction has left of the batch. Adds the effort of the filters to `work`.
    pub fn last_index(&self, entry: &Bytes, kept: Option<AckSet>, work: &mut usize) -> Option<u32> {
        let hasher = (!self.hash_ranges.is_empty()).then_some(KeyHasher::Range);
        let name = self.durable_name.as_deref().unwrap_or_default();
        let Disposition::Deliver(cost) = compute_cost(entry, kept, hasher, name) else {
            return None;
        };
        let has_hash = |(first, last): &(i32, i32)| (*first..=*last).contains(&cost.hash.into());
        if hasher.is_some() && !self.hash_ranges.iter().any(has_hash) {
            return None;
        }
        let mut selected = cost.ack_set;
        if !self.filters.is_empty() {
            let result = evaluate(self.filters.iter(), entry, selected.as_ref());
            *work += result.work;
            selected = result.remaining.or(selected);
        }
        (0..cost.batch_size).rfind(|index| selected.as_ref().is_none_or(|set| set.contains(*index)))
    }
}
