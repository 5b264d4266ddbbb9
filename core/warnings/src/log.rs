//! The warnings that one broker has seen. They are kept in memory only.

mod shares;

use crate::{Code, Observation, Warning};
use hulse_model::{Instant, NamespaceName, Now, TopicName, WallTime};
use shares::Shares;
use std::collections::BTreeMap;
use std::time::Duration;

const RECORDS_MAX: usize = 2000;

/// The most subscriptions and clients with one code on one topic. A further one replaces the oldest.
const RECORDS_PER_CODE_MAX: usize = 10;

/// A warning is forgotten this long after it was last seen.
const LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);

const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// One code on one topic, for one subscription and client name.
#[derive(Clone, Debug)]
pub struct Record {
    warning: Warning,
    first_seen: Now,
    last_seen: Now,
}

impl Record {
    /// With the latest address and detail, and the sum of the counts.
    #[must_use]
    pub fn warning(&self) -> &Warning {
        &self.warning
    }

    /// When it was first raised.
    #[must_use]
    pub fn first_seen(&self) -> WallTime {
        self.first_seen.wall
    }

    /// When it was last raised.
    #[must_use]
    pub fn last_seen(&self) -> WallTime {
        self.last_seen.wall
    }

    fn has_expired(&self, now: Instant) -> bool {
        self.last_seen.instant.after(LIFETIME) <= now
    }

    fn is_shown(&self, now: Instant) -> bool {
        let shown_from = self.first_seen.instant.after(self.warning.code.delay());
        shown_from <= now && !self.has_expired(now)
    }

    fn is_same(&self, other: &Warning) -> bool {
        self.warning.code == other.code
            && self.warning.subscription == other.subscription
            && self.warning.client_name() == other.client_name()
    }

    fn is_covered_by(&self, withdrawn: &Warning) -> bool {
        let own = &self.warning;
        own.code == withdrawn.code
            && (withdrawn.subscription.is_none() || withdrawn.subscription == own.subscription)
            && (withdrawn.client.is_none() || withdrawn.client_name() == own.client_name())
    }
}

/// A bounded set of records, without those that a policy silences.
#[derive(Debug, Default)]
pub struct WarningLog {
    topics: BTreeMap<TopicName, Vec<Record>>,
    shares: Shares,
    /// By the name of a namespace, or of a topic without its partition suffix.
    silenced: BTreeMap<String, Vec<Code>>,
    next_sweep: Option<Instant>,
}

impl WarningLog {
    /// Applies what a topic or a session has reported.
    pub fn apply(&mut self, topic: &TopicName, observation: Observation, now: Now) {
        match observation {
            Observation::Raised(warning) => self.raise(topic, warning, now),
            Observation::Withdrawn(warning) => {
                self.remove_from(topic, |record| record.is_covered_by(&warning));
            }
            Observation::TopicDeleted => self.remove_from(topic, |_| true),
        }
    }

    /// The records to show, by topic.
    pub fn records(&self, now: Instant) -> impl Iterator<Item = (&TopicName, &Record)> {
        self.topics.iter().flat_map(move |(topic, records)| {
            let shown = records.iter().filter(move |record| record.is_shown(now));
            shown.map(move |record| (topic, record))
        })
    }

    /// Sets the policy of a namespace or topic, and drops the records that it silences. A topic's policy
    /// replaces its namespace's. Unknown names are of another release.
    pub fn set_silenced(&mut self, namespace_or_topic: &str, names: Option<&[String]>) {
        let previous = self.silenced.remove(namespace_or_topic);
        if let Some(names) = names {
            let mut codes = Code::ALL.to_vec();
            codes.retain(|code| names.iter().any(|name| name == code.name()));
            self.silenced.insert(namespace_or_topic.to_owned(), codes);
        }
        if previous.as_ref() != self.silenced.get(namespace_or_topic) {
            for topic in Vec::from_iter(self.topics.keys().cloned()) {
                let silenced = self.silenced_on(&topic).to_vec();
                self.remove_from(&topic, |record| silenced.contains(&record.warning.code));
            }
        }
    }

    /// Drops a deleted namespace's records, so that a new namespace with that name does not show its clients.
    pub fn forget_namespace(&mut self, namespace: &NamespaceName) {
        self.remove_all(|topic, _| topic.namespace() == namespace);
    }

    fn silenced_on(&self, topic: &TopicName) -> &[Code] {
        let own = self.silenced.get(topic.base());
        let codes = own.or_else(|| self.silenced.get(topic.namespace().as_str()));
        codes.map_or(&[], Vec::as_slice)
    }

    fn raise(&mut self, topic: &TopicName, mut warning: Warning, now: Now) {
        if self.silenced_on(topic).contains(&warning.code) {
            return;
        }
        if self.next_sweep.is_none_or(|at| at <= now.instant) {
            self.next_sweep = Some(now.instant.after(SWEEP_INTERVAL));
            self.remove_all(|_, record| record.has_expired(now.instant));
        }
        let mut records = self.topics.get_mut(topic).into_iter().flatten();
        if let Some(record) = records.find(|record| record.is_same(&warning)) {
            warning.count = warning.count.saturating_add(record.warning.count);
            record.warning = warning;
            record.last_seen = now;
        } else if self.make_room(topic, warning.code) {
            self.shares.add(tenant_of(topic), warning.code);
            self.topics.entry(topic.clone()).or_default().push(Record {
                warning,
                first_seen: now,
                last_seen: now,
            });
        }
    }

    /// Returns whether a new record may be added.
    fn make_room(&mut self, topic: &TopicName, code: Code) -> bool {
        let records = self.topics.get(topic).into_iter().flatten();
        if records.filter(|it| it.warning.code == code).count() >= RECORDS_PER_CODE_MAX {
            self.remove_oldest(topic, code);
        }
        if self.shares.total() < RECORDS_MAX {
            return true;
        }
        let Some((tenant, code)) = self.shares.must_yield_to(tenant_of(topic), code) else {
            return false;
        };
        let of_tenant = self.topics.iter().filter(|(it, _)| tenant_of(it) == tenant);
        let oldest = of_tenant
            .filter_map(|(topic, records)| Some((oldest_time(records, code)?, topic)))
            .min();
        if let Some((_, topic)) = oldest {
            self.remove_oldest(&topic.clone(), code);
        }
        true
    }

    fn remove_oldest(&mut self, topic: &TopicName, code: Code) {
        let mut oldest = self.topics.get(topic).and_then(|it| oldest_time(it, code));
        self.remove_from(topic, |record| {
            let is_oldest = |time: &mut Instant| *time == record.last_seen.instant;
            record.warning.code == code && oldest.take_if(is_oldest).is_some()
        });
    }

    fn remove_from(&mut self, topic: &TopicName, mut matches: impl FnMut(&Record) -> bool) {
        let Some(records) = self.topics.get_mut(topic) else {
            return;
        };
        for removed in records.extract_if(.., |record| matches(record)) {
            self.shares.remove(tenant_of(topic), removed.warning.code);
        }
        if records.is_empty() {
            self.topics.remove(topic);
        }
    }

    fn remove_all(&mut self, matches: impl Fn(&TopicName, &Record) -> bool) {
        self.topics.retain(|topic, records| {
            for removed in records.extract_if(.., |record| matches(topic, record)) {
                self.shares.remove(tenant_of(topic), removed.warning.code);
            }
            !records.is_empty()
        });
    }
}

fn tenant_of(topic: &TopicName) -> &str {
    topic.namespace().tenant()
}

fn oldest_time(records: &[Record], code: Code) -> Option<Instant> {
    let with_code = records.iter().filter(|record| record.warning.code == code);
    with_code.map(|record| record.last_seen.instant).min()
}

#[cfg(test)]
mod tests;
