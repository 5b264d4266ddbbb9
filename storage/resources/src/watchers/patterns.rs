//! The compiled patterns of all watchers, and each tenant's share of them.

use crate::pattern::TopicPattern;
use std::collections::BTreeMap;

/// A tenant gets another pattern only while that leaves as many free as it then has. So the first gets half,
/// and something is left for the next.
#[derive(Debug)]
pub(super) struct Patterns {
    max: usize,
    count: usize,
    /// Each tenant's patterns by their text.
    by_tenant: BTreeMap<String, BTreeMap<String, Watched>>,
}

#[derive(Debug)]
struct Watched {
    pattern: TopicPattern,
    watchers: usize,
}

impl Patterns {
    pub fn new(max: usize) -> Patterns {
        Patterns {
            max,
            count: 0,
            by_tenant: BTreeMap::new(),
        }
    }

    /// Adds a watcher of a pattern, and returns the shared copy. `None` if the tenant has its share.
    pub fn acquire(&mut self, tenant: &str, pattern: TopicPattern) -> Option<TopicPattern> {
        let mut own_count = 0;
        if let Some(own) = self.by_tenant.get_mut(tenant) {
            if let Some(watched) = own.get_mut(pattern.text()) {
                watched.watchers += 1;
                return Some(watched.pattern.clone());
            }
            own_count = own.len();
        }
        let must_stay_free = if own_count > 0 { own_count + 1 } else { 0 };
        if self.count + 1 + must_stay_free > self.max {
            return None;
        }
        self.count += 1;
        let watched = Watched {
            pattern: pattern.clone(),
            watchers: 1,
        };
        let own = self.by_tenant.entry(tenant.to_owned()).or_default();
        own.insert(pattern.text().to_owned(), watched);
        Some(pattern)
    }

    pub fn release(&mut self, tenant: &str, pattern: &TopicPattern) {
        let Some(own) = self.by_tenant.get_mut(tenant) else {
            return;
        };
        let Some(watched) = own.get_mut(pattern.text()) else {
            return;
        };
        watched.watchers -= 1;
        if watched.watchers == 0 {
            own.remove(pattern.text());
            self.count -= 1;
        }
        if own.is_empty() {
            self.by_tenant.remove(tenant);
        }
    }
}
