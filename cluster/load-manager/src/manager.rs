//! The load manager's state and inputs. `placement.rs` and `shedding.rs` make its decisions.

use crate::broker::Broker;
use crate::load::Load;
use crate::policies::Policies;
use crate::shedding::History;
use crate::{LoadReport, Settings};
use hulse_model::{Bundle, Instant};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the load of a bundle that no report lists is remembered.
const UNLISTED_TIME: Duration = Duration::from_secs(10 * 60);

/// Chooses the owners of bundles.
#[derive(Debug)]
pub struct LoadManager {
    pub(crate) settings: Settings,
    pub(crate) brokers: BTreeMap<String, Broker>,
    pub(crate) policies: Policies,
    /// The last load of bundles that were released or whose owner failed, and since when.
    pub(crate) unlisted: BTreeMap<Bundle, (Load, Instant)>,
    pub(crate) shedding: History,
    expired_at: Instant,
}

impl LoadManager {
    /// A load manager that knows no brokers.
    pub fn new(settings: Settings) -> LoadManager {
        LoadManager {
            settings,
            brokers: BTreeMap::new(),
            policies: Policies::default(),
            unlisted: BTreeMap::new(),
            shedding: History::default(),
            expired_at: Instant::default(),
        }
    }

    /// Replaces the settings.
    pub fn change_settings(&mut self, settings: Settings) {
        self.settings = settings;
    }

    /// Adds a broker or replaces its report.
    pub fn update_broker(&mut self, now: Instant, id: &str, report: &LoadReport) {
        let broker = self.brokers.entry(id.to_owned()).or_default();
        let released = broker.update(report);
        self.remember(now, released);
    }

    /// Removes a broker whose registration is gone.
    pub fn remove_broker(&mut self, now: Instant, id: &str) {
        if let Some(broker) = self.brokers.remove(id) {
            self.remember(now, broker.into_bundles());
        }
    }

    /// Takes the new value of a cluster, local policy or resource quota node, or `None` if it
    /// was deleted. Nodes that do not affect placement are ignored.
    pub fn metadata_changed(&mut self, cluster: &str, path: &str, value: Option<&[u8]>) {
        self.policies.update(cluster, path, value);
    }

    fn remember(&mut self, now: Instant, bundles: BTreeMap<Bundle, Load>) {
        let dated = bundles.into_iter().map(|it| (it.0, (it.1, now)));
        self.unlisted.extend(dated);
        self.expire(now);
    }

    /// Drops old corrections and estimates, at most once per second.
    pub(crate) fn expire(&mut self, now: Instant) {
        if now.since(self.expired_at) >= Duration::from_secs(1) {
            self.expired_at = now;
            self.brokers.values_mut().for_each(|it| it.expire(now));
            self.unlisted
                .retain(|_, it| now.since(it.1) < UNLISTED_TIME);
        }
    }

    /// Counts a bundle on a broker until that broker's reports do.
    pub(crate) fn assign(&mut self, now: Instant, bundle: &Bundle, to: &str, load: Load) {
        if let Some(broker) = self.brokers.get_mut(to) {
            broker.add(now, bundle, load);
        }
    }
}
