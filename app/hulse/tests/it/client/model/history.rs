//! What the pods have received, and the rules that it must follow.

use super::scenario::Scenario;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Default)]
struct Record {
    deliveries: u32,
    failures: u32,
    is_handled: bool,
}

pub struct History<'a> {
    scenario: &'a Scenario,
    cause_of_duplicates: Option<&'static str>,
    is_ordered: bool,
    records: Vec<Record>,
    /// By key, the highest number so far.
    last: BTreeMap<u32, u32>,
    received: u32,
    progress: u64,
    duplicates: u32,
}

impl History<'_> {
    pub fn new(scenario: &Scenario, is_hulse: bool) -> History<'_> {
        History {
            scenario,
            cause_of_duplicates: scenario.cause_of_duplicates(is_hulse),
            is_ordered: scenario.keeps_key_order(is_hulse),
            records: vec![Record::default(); scenario.count as usize],
            last: BTreeMap::new(),
            received: 0,
            progress: 0,
            duplicates: 0,
        }
    }

    /// Records a delivery, and returns whether the application is to fail it.
    pub fn receive(&mut self, number: u32) -> bool {
        let (scenario, record) = (self.scenario, &mut self.records[number as usize]);
        if record.deliveries == 0 {
            self.received += 1;
            let last = self.last.insert(scenario.key(number), number);
            assert!(
                !self.is_ordered || last < Some(number),
                "{number} came after {last:?}"
            );
        }
        record.deliveries += 1;
        if record.is_handled || record.deliveries > record.failures + 1 {
            assert!(
                self.cause_of_duplicates.is_some(),
                "{number} came again without a cause"
            );
            self.duplicates += 1;
        }
        let fails = record.failures < scenario.failures_of(number);
        self.progress += u64::from(!fails && !record.is_handled);
        record.failures += u32::from(fails);
        record.is_handled |= !fails;
        fails
    }

    /// After a seek to the start, every message must be handled again.
    pub fn restart(&mut self) {
        self.records.iter_mut().for_each(|it| it.is_handled = false);
    }

    /// The different messages so far.
    pub fn received(&self) -> u32 {
        self.received
    }

    /// Rises whenever a message is handled that was not.
    pub fn progress(&self) -> u64 {
        self.progress
    }

    /// The messages that were not handled, and cannot be dead letters either.
    fn unhandled(&self) -> impl Iterator<Item = u32> {
        let may_be_dead = |it: &Record| it.failures > 0 && self.scenario.has_dead_letters;
        let records = (0..).zip(&self.records);
        records
            .filter_map(move |(number, it)| (!it.is_handled && !may_be_dead(it)).then_some(number))
    }

    pub fn is_complete(&self) -> bool {
        self.unhandled().next().is_none()
    }

    pub fn missing(&self) -> String {
        let first = Vec::from_iter(self.unhandled().take(10));
        format!("{} are not handled: {first:?}", self.unhandled().count())
    }

    /// Checks what the clusters hold once every message has its receipt.
    pub fn check_stored(&self, clusters: &[Vec<u32>]) {
        let stored = BTreeSet::from_iter(clusters.iter().flatten());
        let lost = Vec::from_iter((0..self.scenario.count).filter(|it| !stored.contains(it)));
        assert!(
            lost.is_empty(),
            "confirmed, but whole in no cluster: {lost:?}"
        );
        for numbers in clusters {
            let (mut seen, mut last) = (BTreeSet::new(), BTreeMap::new());
            for number in numbers.iter().filter(|it| seen.insert(**it)) {
                let last = last.insert(self.scenario.key(*number), number);
                assert!(last < Some(number), "{number} is stored after {last:?}");
            }
        }
    }

    /// Checks the outcome once the backlog is gone, and describes it.
    pub fn check(&self, dead_letters: &[u32]) -> String {
        let dead = BTreeSet::from_iter(dead_letters);
        for (number, record) in (0..).zip(&self.records) {
            match dead.contains(&number) {
                true => assert!(
                    record.failures > 0,
                    "{number} is a dead letter but never failed"
                ),
                false => assert!(
                    record.is_handled,
                    "{number} is acknowledged but was not handled"
                ),
            }
        }
        let cause = self.cause_of_duplicates;
        assert!(
            cause.is_some() || dead.len() == dead_letters.len(),
            "{dead_letters:?}"
        );
        format!(
            "{} dead letters; {} duplicates ({cause:?})",
            dead.len(),
            self.duplicates
        )
    }
}
