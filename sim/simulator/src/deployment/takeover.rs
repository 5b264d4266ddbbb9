//! `hulse takeover`, as a process on a host of its own.

use super::metadata_client::MetadataClient;
use super::{Site, host, programs, settings};
use crate::plan::Plan;
use hulse_metadata_store::MetadataStore;
use hulse_sim_os::Process;
use hulse_takeover::{Command, Event, Finding, FindingKind, LedgerStores, Settings, Takeover};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// A command that has been started.
pub struct TakeoverProcess {
    pub process: Process,
    findings: Arc<Mutex<Vec<Finding>>>,
    /// Set when it has ended by itself.
    error: Arc<OnceLock<Option<String>>>,
}

impl TakeoverProcess {
    pub fn start(plan: &Plan, sites: &[Site], site: &Site, command: Command) -> TakeoverProcess {
        let mut settings = Settings {
            broker: settings::broker(plan, sites, &site.machines[0]),
            client: settings::bookie_client(plan),
            has_effect: hulse_admin::has_effect,
        };
        hulse_cluster_operations::broker::fit_messages(&mut settings.client, &settings.broker);
        let server = site.metadata.clone().expect("the site is a cluster");
        let (findings, error) = (Arc::default(), Arc::new(OnceLock::new()));
        let shared = (Arc::clone(&findings), Arc::clone(&error));
        let process = programs::spawn(site.command_host(), move || async move {
            let client = MetadataClient::connect(server);
            let found = execute(client.clone(), settings, command, shared.0).await;
            client.close();
            shared.1.get_or_init(|| found);
            Ok(())
        });
        TakeoverProcess {
            process,
            findings,
            error,
        }
    }

    /// Waits for its refusals and its error. Returns `None` if it was killed.
    pub async fn problems(&self) -> Option<Vec<String>> {
        while self.process.is_alive() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let error = self.error.get()?.clone();
        Some(
            self.findings(FindingKind::Refusal)
                .into_iter()
                .chain(error)
                .collect(),
        )
    }

    /// What it has reported so far.
    pub fn findings(&self, kind: FindingKind) -> Vec<String> {
        let all = self.findings.lock().expect("a panic ends the run");
        let found = all.iter().filter(|it| it.kind == kind);
        found
            .map(|it| format!("{}: {}", it.subject, it.text))
            .collect()
    }
}

impl Site {
    /// Where `hulse takeover` runs.
    pub fn command_host(&self) -> std::net::Ipv4Addr {
        host(20 * (self.number + 1) + 18)
    }
}

async fn execute(
    store: Arc<dyn MetadataStore>,
    settings: Settings,
    command: Command,
    findings: Arc<Mutex<Vec<Finding>>>,
) -> Option<String> {
    let on_event = Box::new(move |event| {
        if let Event::Finding(finding) = event {
            trace!("{finding:?}");
            findings.lock().expect("a panic ends the run").push(finding);
        }
    });
    let result = async {
        let ledgers = LedgerStores::start(&store, &settings.client, None).await?;
        let stores = [Arc::clone(&store), Arc::clone(&store)];
        let takeover = Takeover::new(stores, ledgers, settings, on_event).await?;
        takeover.execute(command).await
    };
    result.await.err().map(|it| format!("{it:#}"))
}
