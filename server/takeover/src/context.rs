//! The stores and settings of a command, and what one pass over the cluster shares.

use crate::ledgers::{Ledgers, Writer};
use crate::report::{Event, Finding, FindingKind};
use anyhow::Result;
use hulse_auto_recovery::Store;
use hulse_broker::handle::topic_settings;
use hulse_broker::{BrokerSettings, dynamic_configuration};
use hulse_events::Policies;
use hulse_ledger_store::LedgerStore;
use hulse_metadata_store::MetadataClient;
use hulse_metadata_store::MetadataStore;
use hulse_model::ledger::Quorum;
use hulse_model::{WallTime, paths};
use hulse_topic::TopicSettings;
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The most ledgers that are read whole at a time. Each takes a few megabytes.
const BULK_READS_MAX: usize = 4;

/// The brokers' configuration.
pub struct Settings {
    /// The brokers' settings.
    pub broker: BrokerSettings,
    /// Those of their BookKeeper client.
    pub client: hulse_bookkeeper_client::Settings,
    /// Whether a stored policy has an effect on such a broker.
    pub has_effect: fn(&BrokerSettings, &str, &Value) -> bool,
}

/// The ledger stores of a cluster.
pub struct LedgerStores {
    /// The store as the brokers use it.
    pub own: Arc<dyn LedgerStore>,
    /// The same with an empty password, which Pulsar expects of compacted ledgers and schemas.
    pub without_password: Arc<dyn LedgerStore>,
}

impl LedgerStores {
    /// Starts clients of the bookies that are registered in `metadata`.
    ///
    /// # Errors
    /// The settings are invalid, the store fails, or the ledgers have an unsupported layout.
    pub async fn start(
        metadata: &Arc<dyn MetadataStore>,
        settings: &hulse_bookkeeper_client::Settings,
        tls: Option<&hulse_util::tls::ClientSettings>,
    ) -> Result<LedgerStores> {
        let start =
            |settings| hulse_bookkeeper_client::start_with_tls(Arc::clone(metadata), settings, tls);
        let plain = hulse_bookkeeper_client::Settings {
            password: Vec::new(),
            ..settings.clone()
        };
        Ok(LedgerStores {
            own: start(settings.clone()).await?,
            without_password: start(plain).await?,
        })
    }
}

/// A cluster on which commands run.
pub struct Takeover {
    pub(crate) metadata: MetadataClient,
    pub(crate) ledgers: Ledgers,
    pub(crate) settings: Settings,
    on_event: RefCell<Box<dyn FnMut(Event)>>,
}

impl Takeover {
    /// Takes Pulsar's and BookKeeper's metadata stores, and applies the stored dynamic configuration.
    ///
    /// # Errors
    /// The store fails, or has no cluster of the configured name.
    pub async fn new(
        [pulsar, bookkeeper]: [Arc<dyn MetadataStore>; 2],
        stores: LedgerStores,
        mut settings: Settings,
        mut on_event: Box<dyn FnMut(Event)>,
    ) -> Result<Takeover> {
        let metadata = MetadataClient::new(pulsar);
        let cluster = &settings.broker.cluster;
        anyhow::ensure!(
            metadata.get(&paths::cluster(cluster)).await?.is_some(),
            "the metadata store has no cluster named {cluster:?}: check clusterName and metadataStoreUrl"
        );
        let stored = metadata.get(paths::DYNAMIC_CONFIGURATION).await?;
        let stored: Value = stored
            .and_then(|(value, _)| serde_json::from_slice(&value).ok())
            .unwrap_or_default();
        for (key, value) in stored.as_object().into_iter().flatten() {
            let text = match dynamic_configuration::set(
                &mut settings.broker,
                key,
                value.as_str().unwrap_or_default(),
            ) {
                Ok(accepted) if accepted.has_effect => continue,
                Ok(_) => format!("{key} has no effect on Hulse"),
                Err(reason) => format!("Hulse ignores {key}: {reason}"),
            };
            let subject = "the dynamic configuration".to_owned();
            on_event(Event::Finding(Finding {
                kind: FindingKind::Unenforced,
                subject,
                text,
            }));
        }
        settings.broker.ledgers.is_clustered = true;
        let bookkeeper = Store::new(bookkeeper, &settings.client.ledgers_root);
        let ledgers = Ledgers::new(bookkeeper, &stores, &settings.broker);
        Ok(Takeover {
            metadata,
            ledgers,
            settings,
            on_event: RefCell::new(on_event),
        })
    }

    pub(crate) fn report(&self, kind: FindingKind, subject: impl Display, text: impl Display) {
        let (subject, text) = (subject.to_string(), format!("{text:#}"));
        self.on_event.borrow_mut()(Event::Finding(Finding {
            kind,
            subject,
            text,
        }));
    }

    pub(crate) fn progress(&self, step: &'static str, done: u64) {
        self.on_event.borrow_mut()(Event::Progress { step, done });
    }
}

/// Whose brokers get the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Hulse,
    Pulsar,
}

/// What a pass does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Reads everything that the conversion reads, and changes nothing.
    Check,
    /// The same without the reads that grow with the data.
    Survey,
    /// Fences open ledgers, and writes new ones with this tag.
    Convert(String),
}

/// The counts of a pass.
#[derive(Default)]
pub(crate) struct Counts {
    pub topics: Cell<u64>,
    pub subscriptions: Cell<u64>,
    pub refusals: Cell<u64>,
    /// The nodes that change.
    pub changes: Cell<u64>,
    /// The ledgers that must be recovered or created.
    pub ledgers: Cell<u64>,
}

/// One pass over all topics.
pub(crate) struct Pass<'a> {
    pub cluster: &'a Takeover,
    pub target: Target,
    pub mode: Mode,
    pub now: WallTime,
    pub counts: Counts,
    pub bulk_reads: Semaphore,
    /// Reports what expires, because Pulsar or the hold has kept it.
    pub reports_expiry: bool,
    said_once: RefCell<BTreeSet<&'static str>>,
}

impl Pass<'_> {
    pub fn new(cluster: &Takeover, target: Target, mode: Mode) -> Pass<'_> {
        let since_1970 = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        Pass {
            cluster,
            target,
            mode,
            now: WallTime(since_1970.as_millis() as u64),
            counts: Counts::default(),
            bulk_reads: Semaphore::new(BULK_READS_MAX),
            reports_expiry: false,
            said_once: RefCell::default(),
        }
    }

    pub fn is_converting(&self) -> bool {
        matches!(self.mode, Mode::Convert(_))
    }

    pub fn broker(&self) -> &BrokerSettings {
        &self.cluster.settings.broker
    }

    /// The value of a key that only Apache Pulsar uses.
    pub fn setting(&self, key: &str) -> Option<&str> {
        let found = self
            .broker()
            .configuration
            .iter()
            .find(|(name, _)| name == key);
        found.map(|(_, value)| value.as_str())
    }

    /// The largest entry that the bookies take.
    pub fn entry_bytes_max(&self) -> usize {
        self.cluster.settings.client.frame_bytes_max - 10 * 1024
    }

    pub fn refuse(&self, subject: impl Display, text: impl Display) {
        self.counts.refusals.update(|count| count + 1);
        self.cluster.report(FindingKind::Refusal, subject, text);
    }

    /// Reports a finding, unless the survey before this pass has done so.
    pub fn note(&self, kind: FindingKind, subject: impl Display, text: impl Display) {
        if !self.is_converting() {
            self.cluster.report(kind, subject, text);
        }
    }

    /// Warns of something that one change of the configuration solves for all topics.
    pub fn warn_once(&self, text: &'static str) {
        if self.said_once.borrow_mut().insert(text) {
            self.note(FindingKind::Warning, "the configuration", text);
        }
    }

    /// The number of a ledger's entries, and their bytes. Only a conversion closes an open ledger.
    pub async fn end_of(&self, ledger: i64) -> Result<(i64, u64)> {
        if self.is_converting() {
            return self.cluster.ledgers.recover(ledger).await;
        }
        let (end, is_open) = self.cluster.ledgers.peek_end(ledger).await?;
        self.counts
            .ledgers
            .update(|count| count + u64::from(is_open));
        Ok(end)
    }

    /// Whether a ledger is missing, and the brokers may go on without it. Fails if they may not.
    pub async fn is_given_up(&self, ledger: i64) -> Result<bool> {
        if self.cluster.ledgers.describe(&[ledger]).await?[0].is_some() {
            return Ok(false);
        }
        anyhow::ensure!(
            self.broker().topics.skip_unreadable_entries,
            "ledger {ledger} does not exist. To go on without it, set autoSkipNonRecoverableData=true"
        );
        Ok(true)
    }

    /// A new ledger. Only a conversion stores it.
    pub async fn create_ledger(
        &self,
        quorum: Option<Quorum>,
        has_password: bool,
    ) -> Result<Writer> {
        self.counts.ledgers.update(|count| count + 1);
        match &self.mode {
            Mode::Convert(tag) => self.cluster.ledgers.create(tag, quorum, has_password).await,
            _ => Ok(Writer::discarding()),
        }
    }

    /// The settings of a topic with these policies of its namespace and its own.
    pub fn settings_under(
        &self,
        [namespace, topic]: [&Policies; 2],
    ) -> (TopicSettings, Arc<hulse_managed_ledger::Settings>) {
        let log = hulse_topic_log::with_policies(&self.broker().ledgers, namespace);
        (
            topic_settings(self.broker())
                .with_policies(namespace)
                .with_policies(topic),
            hulse_topic_log::with_policies(&log, topic),
        )
    }
}
