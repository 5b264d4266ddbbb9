//! Appends and their confirmations, in runs. A run finds its log and updates its timers once.

use super::{Effect, TopicLogs};
use hulse_events::LogRequest;
use hulse_ledger_store::LedgerReply;
use hulse_managed_ledger::StoreReply;
use hulse_model::{Now, TopicName};

impl TopicLogs {
    /// Like [`TopicLogs::handle_request`] for each of a topic's `Append` requests.
    pub fn handle_appends(
        &mut self,
        now: Now,
        topic: &TopicName,
        appends: impl Iterator<Item = LogRequest>,
        effects: &mut Vec<Effect>,
    ) {
        match self.numbers.get(topic).copied() {
            Some(number) => self.append(now, number, appends, effects),
            None => appends.for_each(|append| self.handle_request(now, topic, append, effects)),
        }
    }

    pub(super) fn append(
        &mut self,
        now: Now,
        number: u32,
        appends: impl IntoIterator<Item = LogRequest>,
        effects: &mut Vec<Effect>,
    ) {
        self.drive_log(number, effects, |log, out| {
            for mut append in appends {
                let LogRequest::Append { body, messages, .. } = &mut append else {
                    unreachable!("Invariant: the run has only appends");
                };
                log.machine.add_entry_metadata(now, body, *messages);
                log.bodies.push_back(body.clone());
                log.machine.handle(now, append, out);
            }
        });
    }

    /// Like [`TopicLogs::handle_ledger`] for each reply. They must all confirm appends to `ledger`. They are
    /// consumed also if no log writes to that.
    pub fn handle_confirmations(
        &mut self,
        now: Now,
        ledger: i64,
        mut replies: impl Iterator<Item = LedgerReply>,
        effects: &mut Vec<Effect>,
    ) {
        self.cache.set_time(now.instant);
        if let Some(number) = self.writers.get(&ledger).copied() {
            self.drive(number, effects, |machine, out| {
                for reply in replies.by_ref() {
                    machine.handle_reply(now, StoreReply::Ledger(reply), out);
                }
            });
        }
        replies.for_each(drop);
        self.set_cache_timer(effects);
    }
}
