//! How long something is kept, as namespaces and topics say it. When that changes, those who sleep have to look again.

use hulse_events::{BacklogQuota, Policies, Retention};
use std::collections::BTreeMap;
use std::time::Duration;

/// What was said last, by the name of the namespace or topic; of those who say something.
#[derive(Debug, Default)]
pub(crate) struct AllTerms(BTreeMap<String, Terms>);

#[derive(Debug, Default, PartialEq)]
struct Terms {
    message_ttl: Option<Duration>,
    retention: Option<Retention>,
    backlog_bytes: Option<BacklogQuota>,
    backlog_age: Option<BacklogQuota>,
}

impl AllTerms {
    /// These policies hold now. Whether they say something else than before of how long something is kept.
    pub(crate) fn change(&mut self, whose: &str, policies: &Policies) -> bool {
        let terms = Terms {
            message_ttl: policies.message_ttl,
            retention: policies.retention,
            backlog_bytes: policies.backlog_bytes,
            backlog_age: policies.backlog_age,
        };
        if terms == Terms::default() {
            return self.0.remove(whose).is_some();
        }
        let is_new = self.0.get(whose) != Some(&terms);
        if is_new {
            self.0.insert(whose.to_owned(), terms);
        }
        is_new
    }
}
