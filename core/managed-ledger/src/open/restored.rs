//! The first open after a restore of the metadata store. The list is as old as the backup, and the
//! object store has the copies that were made since, and lacks those that were deleted.

use super::OpeningStep;
use crate::context::{Caller, Context, Effect};
use crate::formats::compacted;
use crate::formats::ledger_list::ListedLedger;
use crate::formats::offloaded_copy::{Location, ObsoleteCopy, OffloadedCopy};
use crate::offload::strays::complete_copy;
use crate::offload::{FoundCopy, OffloadError, OffloadReply, OffloadRequest};
use crate::procedure::Procedure;
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreReply::Offload;
use hulse_model::Now;

/// The list property with the first ledger that the backup had not trimmed.
pub(crate) const PROPERTY: &str = "hulse.restored";

impl ManagedLedger {
    /// Goes on to recover the ledgers, at once unless the list was restored.
    pub(super) fn find_copies(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(first) = compacted::ledger_in(&self.list, PROPERTY) else {
            return self.recover_ledgers(now, effects);
        };
        if let Phase::Opening(opening) = &mut self.phase {
            opening.follows_restore = true;
        }
        let Some(like) = self.objects_to_list(now) else {
            compacted::set(&mut self.list, PROPERTY, None);
            return self.recover_ledgers(now, effects);
        };
        // Ledgers leave the bookies in order. While the first is there, no message is only in the store.
        let has_first = (self.list.ledgers.first())
            .is_some_and(|listed| listed.ledger == first && listed.copy.is_none());
        let must_be_complete = !has_first;
        let (location, like) = (like.copy.location.clone(), Box::new(like));
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let procedure = Procedure::begin(&mut ctx, Caller::Log, async move |stores| {
            let request = |op_id| OffloadRequest::Find {
                op_id,
                like,
                must_be_complete,
            };
            let call = stores.call(request, |reply| match reply {
                Offload(OffloadReply::Found { result, .. }) => Some(result),
                _ => None,
            });
            Ok((location, call.await?))
        });
        self.set_opening_step(OpeningStep::Copies(procedure));
    }

    pub(super) fn on_copies_found(
        &mut self,
        now: Now,
        result: Result<(Location, Vec<FoundCopy>), OffloadError>,
        effects: &mut Vec<Effect>,
    ) {
        match result {
            Ok((location, found)) => self.take_copies(&location, found, now),
            // It stays marked, so the next open looks again.
            Err(_) if self.settings.skip_missing_entries => {
                return self.recover_ledgers(now, effects);
            }
            Err(error) => {
                let subject = format!(
                    "{}: after a restore, its offloaded ledgers must be listed (or set autoSkipNonRecoverableData=true)",
                    self.topic
                );
                return self.fail_to_open(error.to_log_error(&subject), effects);
            }
        }
        compacted::set(&mut self.list, PROPERTY, None);
        self.schedule_second_listing(now);
        self.recover_ledgers(now, effects);
    }

    fn take_copies(&mut self, location: &Location, mut found: Vec<FoundCopy>, now: Now) {
        let (prefix, first) = (
            self.copy_prefix(),
            compacted::ledger_in(&self.list, PROPERTY),
        );
        let list = &mut self.list;
        list.remember_highest();
        list.ledgers.retain_mut(|listed| {
            let exists = |id| {
                found
                    .iter()
                    .any(|it| (it.ledger, it.id) == (listed.ledger, id) && it.size.is_some())
            };
            let is_gone = |it: &mut Box<OffloadedCopy>| {
                it.is_complete && it.id.0 == prefix && it.location == *location && !exists(it.id)
            };
            listed
                .copy
                .take_if(is_gone)
                .is_none_or(|gone| !gone.is_local_deleted)
        });
        found.sort_unstable_by_key(|it| std::cmp::Reverse(it.id));
        for FoundCopy { ledger, id, size } in found {
            let mut new = OffloadedCopy {
                is_complete: size.is_some(),
                ..complete_copy(id, location, now)
            };
            let at = list.ledgers.binary_search_by_key(&ledger, |it| it.ledger);
            let old = at.ok().and_then(|at| list.ledgers[at].copy.as_deref());
            let is_obsolete = list
                .obsolete_copies
                .iter()
                .any(|it| (it.ledger, it.copy.id) == (ledger, id));
            if is_obsolete
                || old.is_some_and(|it| it.id == id && (it.is_complete || size.is_none()))
            {
                continue;
            }
            let obsolete = |copy| ObsoleteCopy {
                ledger,
                copy,
                was_deleted: false,
            };
            let is_wanted = Some(ledger) >= first && old.is_none_or(|it| !it.is_complete);
            let Some((entries, bytes)) = size.filter(|_| is_wanted) else {
                list.obsolete_copies.push(obsolete(new));
                continue;
            };
            let at = at.unwrap_or_else(|at| {
                list.ledgers.insert(at, ListedLedger::open(ledger));
                at
            });
            let listed = &mut list.ledgers[at];
            // The bookies' ledger may be shorter, or gone.
            if listed.entries != entries {
                (listed.entries, listed.size, listed.messages) =
                    (entries, bytes.cast_signed(), None);
                (listed.closed_at_ms, new.is_local_deleted) = (new.timestamp_ms, true);
                self.dropped.push(ledger);
            }
            let replaced = listed.copy.replace(Box::new(new)).filter(|it| it.id != id);
            list.obsolete_copies
                .extend(replaced.map(|it| obsolete(*it)));
        }
    }
}
