//! The known ways in which a backlog stays for good. The operator ends each as the manual says, so that
//! the run goes on to its other checks.

use super::topics::items;
use crate::client::admin;
use crate::world::World;
use crate::{operator, outcome};
use hulse_reference_model::{CHUNK_TIMEOUT, Known, Log, SubscriptionKind};
use std::time::Duration;
use tokio::time::sleep;

/// By this time a broker has abandoned its incomplete messages.
pub const PATIENCE: Duration = CHUNK_TIMEOUT.saturating_mul(2);

const TERMINATED_DESTINATION: Known = Known::exception(
    "TerminatedDestination",
    "A terminated topic refuses the messages of other sites. Their backlog stays there, and counts towards a quota.",
);

const TERMINATED_REGION: Known = Known::exception(
    "TerminatedRegion",
    "A terminated topic takes no markers, so a replicated subscription stays behind in the regions without its consumer, and fills their quota.",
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
pub async fn relieve(world: &'static World, logs: &[Log]) -> Result<(), String> {
    let reasons = read_reasons(world, logs).await?;
    for reason in &reasons {
        if let Some(cursor) = reason.over_quota()
            && let Some(known) = explain_quota(world, reason.log, cursor, &reasons)
        {
            reason.report(known);
            operator::clear_backlog(world, reason.log, cursor).await;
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
    (is_replicated && is_unused && is_terminated_anywhere(world, log.topic))
        .then_some(TERMINATED_REGION)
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
