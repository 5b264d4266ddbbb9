//! The known ways in which a backlog stays for good. The operator ends each as the manual says, so that
//! the run goes on to its other checks.

use super::topics::items;
use crate::client::{self, Client, admin};
use crate::world::World;
use crate::{operator, outcome};
use hulse_reference_model::{CHUNK_TIMEOUT, Known, Log, SubscriptionKind};
use serde_json::Value;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// By this time a broker has abandoned the incomplete messages of its own producers.
pub const PATIENCE: Duration = CHUNK_TIMEOUT.saturating_mul(2);

const TERMINATED_DESTINATION: Known = Known::exception(
    "TerminatedDestination",
    "A terminated topic refuses the messages of other sites. Their backlog stays there, and counts towards a quota.",
);

const TERMINATED_REGION: Known = Known::exception(
    "TerminatedRegion",
    "A terminated topic takes no markers, so a replicated subscription stays behind in the regions without its consumer, and fills their quota.",
);

const QUOTA_AWAITS_SNAPSHOT: Known = Known::pin(
    "QuotaAwaitsSnapshot",
    "A replicated subscription fills the quota of a region without its consumer. Only a new message starts the snapshot that would move it.",
);

const RELAYED_INCOMPLETE: Known = Known::pin(
    "RelayedIncomplete",
    "Only later messages of its source show that a relayed chunked message will not be continued.",
);

/// Unacknowledged entries of a subscription or a replicator.
pub struct Backlog {
    pub log: Log,
    pub cursor: String,
    pub entries: u64,
}

impl std::fmt::Display for Backlog {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Backlog {
            log,
            cursor,
            entries,
        } = self;
        write!(formatter, "{cursor} on {log} has a backlog of {entries}")
    }
}

/// One line of `hulse why`.
struct Reason {
    log: Log,
    /// The name in quotes in what it is about.
    subject: String,
    /// A message's position.
    message: String,
    text: String,
}

impl Reason {
    fn is_about(&self, log: Log, cursor: &str) -> bool {
        self.log == log
            && (self.subject == cursor
                || cursor.strip_prefix("pulsar.repl.") == Some(&self.subject))
    }

    fn is_relayed_incomplete(&self, world: &World) -> bool {
        self.text.contains("whose producer has not sent the rest")
            && world.model(|model| model.may_have_relayed_part(self.log))
    }

    /// The cursor whose backlog exceeds the quota.
    fn over_quota(&self) -> Option<&str> {
        let rest = self
            .text
            .strip_prefix("producers are rejected until subscription '")?;
        rest.split('\'').next()
    }

    fn report(&self, known: Known) {
        let text = format!(
            "{}, {} {}: {}",
            self.log, self.subject, self.message, self.text
        );
        outcome::violated("backlog does not drain", text, Some(known));
    }
}

/// Ends the stalls that have a known cause.
pub async fn relieve(
    client: &Rc<Client>,
    logs: &[Log],
    backlogs: &[Backlog],
) -> Result<(), String> {
    let world = client.world;
    let reasons = read_reasons(world, logs).await?;
    let mut awaiting_messages = Vec::new();
    for reason in &reasons {
        let log = reason.log;
        if reason.is_relayed_incomplete(world) {
            reason.report(RELAYED_INCOMPLETE);
            if is_terminated_anywhere(world, log.topic) {
                // The model is not told, so the message is lost if it was whole after all.
                let request = format!(
                    "POST /hulse/control/persistent/{}/subscription/{}/skip?message={}",
                    log.name(),
                    reason.subject,
                    reason.message
                );
                admin::call(world, log.site, &request, Value::Null).await;
            }
            awaiting_messages.push(log);
        } else if let Some(cursor) = reason.over_quota()
            && let Some(known) = explain_quota(world, log, cursor, &reasons)
        {
            reason.report(known);
            if known == QUOTA_AWAITS_SNAPSHOT {
                awaiting_messages.push(log);
            } else {
                operator::clear_backlog(world, log, cursor).await;
            }
        }
    }
    // A new message must not end another stall of the topic as well.
    let is_explained = |backlog: &Backlog| {
        let mut own = reasons
            .iter()
            .filter(|reason| reason.is_about(backlog.log, &backlog.cursor));
        let is_link = destination(world, backlog.log, &backlog.cursor).is_some();
        own.any(|reason| reason.is_relayed_incomplete(world))
            || (is_link
                && reasons.iter().any(|reason| {
                    reason.log.topic == backlog.log.topic && reason.over_quota().is_some()
                }))
    };
    for source in logs {
        let is_awaited = awaiting_messages
            .iter()
            .any(|log| log.topic == source.topic && log.site != source.site);
        let mut of_topic = backlogs
            .iter()
            .filter(|backlog| backlog.log.topic == source.topic);
        if is_awaited && of_topic.all(is_explained) {
            client::send_one(client, *source);
        }
    }
    sleep(Duration::from_secs(1)).await;
    Ok(())
}

/// Why nobody drains the backlog with which a cursor fills a log's quota.
fn explain_quota(world: &World, log: Log, cursor: &str, reasons: &[Reason]) -> Option<Known> {
    if let Some(site) = destination(world, log, cursor) {
        let is_terminated = world.model(|model| model.may_be_terminated(site, log.topic));
        return is_terminated.then_some(TERMINATED_DESTINATION);
    }
    let subscriptions = world.model(|model| model.subscriptions());
    let is_replicated = subscriptions
        .iter()
        .any(|one| one.name == cursor && one.is_replicated);
    let is_unused = reasons
        .iter()
        .any(|reason| reason.is_about(log, cursor) && reason.text == "no consumer is connected");
    if !is_replicated || !is_unused {
        None
    } else if is_terminated_anywhere(world, log.topic) {
        Some(TERMINATED_REGION)
    } else {
        Some(QUOTA_AWAITS_SNAPSHOT)
    }
}

/// The site to which a cursor's entries go, unless they go to an application.
fn destination(world: &World, log: Log, cursor: &str) -> Option<usize> {
    if let Some(remote) = cursor.strip_prefix("pulsar.repl.") {
        return Some(world.remote_site(remote));
    }
    let number = world.model(|model| model.find_subscription(log, cursor))?;
    match world.model(|model| model.subscriptions()[number].kind) {
        SubscriptionKind::Edge => world.plan.edge(),
        _ => None,
    }
}

pub fn is_terminated_anywhere(world: &World, topic: usize) -> bool {
    (0..world.sites.len()).any(|site| world.model(|model| model.may_be_terminated(site, topic)))
}

async fn read_reasons(world: &World, logs: &[Log]) -> Result<Vec<Reason>, String> {
    let mut reasons = Vec::new();
    for &log in logs {
        let path = format!("/hulse/why/persistent/{}", log.name());
        for line in items(&admin::get(world, log.site, &path).await?) {
            let field = |name| line[name].as_str().unwrap_or_default();
            reasons.push(Reason {
                log,
                subject: field("about")
                    .split('\'')
                    .nth(1)
                    .unwrap_or_default()
                    .to_owned(),
                message: field("message").to_owned(),
                text: field("text").to_owned(),
            });
        }
    }
    Ok(reasons)
}
