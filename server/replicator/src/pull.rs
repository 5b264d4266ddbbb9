//! The edge link's pulled topics: finds the remote topics that match, and runs a puller for each.
//!
//! A puller that fails is dropped, and the next search finds its topic again.

mod held_chunks;
mod puller;

use crate::Context;
use crate::links::{Links, failure, partition_count};
use crate::settings::in_namespace;
use bytes::Bytes;
use hulse_events::SessionEvent;
use hulse_events::replication::matches_wildcard;
use hulse_model::{Instant, TopicName};
use hulse_pulsar_wire::client::{ClientError, ClientEvent};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandGetTopicsOfNamespace, CommandMessage};
use puller::Puller;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often new topics and partitions are looked for.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);

const PARTITIONS_MAX: u32 = 10_000;

const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Pull {
    next_search: Option<Instant>,
    /// The pattern of each request in flight.
    searches: BTreeMap<u64, TopicName>,
    pullers: BTreeMap<u64, Puller>,
    /// The remote topics and partitions that have a puller.
    sources: BTreeSet<TopicName>,
    /// The pullers that may have acknowledgements to send.
    changed: BTreeSet<u64>,
    /// The last error of each pattern and source, so that a repeated one is logged once.
    errors: BTreeMap<TopicName, String>,
}

impl Pull {
    pub fn owns(&self, id: u64) -> bool {
        self.pullers.contains_key(&id) || self.searches.contains_key(&id)
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.next_search
    }

    /// Asks for the topics of each pattern. Only a wildcard needs the right to list a namespace.
    pub fn discover(&mut self, links: &mut Links, ctx: &mut Context<'_>) {
        self.next_search = Some(ctx.now.instant.after(SEARCH_INTERVAL));
        let edge = &ctx.settings.edge;
        for pattern in &edge.pull_topics {
            let Ok(remote) = edge.remote_name(pattern) else {
                continue;
            };
            if self.searches.values().any(|other| other == pattern) {
                continue;
            }
            let token = ctx.next_id();
            let list = |request_id| {
                Cmd::GetTopicsOfNamespace(CommandGetTopicsOfNamespace {
                    request_id: Some(request_id),
                    namespace: Some(remote.namespace().to_string()),
                    ..Default::default()
                })
            };
            let is_sent = match has_wildcard(pattern) {
                true => links.pool.call(ctx.now, None, token, list).is_ok(),
                false => links.request_partitions(token, remote.as_str(), true, ctx),
            };
            if is_sent {
                self.searches.insert(token, pattern.clone());
            }
        }
    }

    /// Drops everything, because the pool was replaced.
    pub fn restart(&mut self, links: &mut Links, ctx: &mut Context<'_>) {
        for puller in std::mem::take(self).pullers.into_values() {
            puller.end(links, ctx);
        }
    }

    pub fn flush(&mut self, links: &mut Links, ctx: &mut Context<'_>) {
        if self.next_search.is_some_and(|at| at <= ctx.now.instant) {
            self.discover(links, ctx);
        }
        for id in std::mem::take(&mut self.changed) {
            if let Some(puller) = self.pullers.get_mut(&id)
                && puller.acknowledge(links, ctx)
            {
                self.errors.remove(&puller.source);
            }
        }
    }

    /// Keeps the bytes of a MESSAGE, since the pool's event has only decoded metadata.
    pub fn keep_entry(&mut self, message: &CommandMessage, entry: Bytes) {
        if let Some(puller) = self.pullers.get_mut(&message.consumer_id()) {
            puller.keep_entry(message, entry);
        }
    }

    pub fn handle_local_event(
        &mut self,
        id: u64,
        event: SessionEvent,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) {
        if let Some(puller) = self.pullers.get_mut(&id) {
            let result = puller.handle_local_event(event, links, ctx);
            self.finish_step(id, result, links, ctx);
        }
    }

    pub fn handle_remote_event(
        &mut self,
        id: u64,
        event: ClientEvent,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) {
        if let Some(puller) = self.pullers.get_mut(&id) {
            let result = puller.handle_remote_event(event, links, ctx);
            self.finish_step(id, result, links, ctx);
        } else if let (Some(pattern), ClientEvent::Response { result, .. }) =
            (self.searches.remove(&id), event)
        {
            match sources_of(&pattern, result, ctx) {
                Ok(sources) => self.start_pullers(&pattern, sources, ctx),
                Err(reason) => self.report(&pattern, reason, ctx),
            }
        }
    }

    fn start_pullers(
        &mut self,
        pattern: &TopicName,
        sources: Vec<TopicName>,
        ctx: &mut Context<'_>,
    ) {
        for source in sources {
            if let Ok(target) = in_namespace(&source, pattern.namespace())
                && matches_wildcard(pattern.as_str(), target.as_str())
                && !target.local().starts_with("__")
                && self.sources.insert(source.clone())
            {
                let id = ctx.next_id();
                let puller = Puller::start(id, (source, target), has_wildcard(pattern), ctx);
                self.pullers.insert(id, puller);
            }
        }
    }

    fn finish_step(
        &mut self,
        id: u64,
        result: Result<(), String>,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) {
        self.changed.insert(id);
        if let Err(reason) = result
            && let Some(puller) = self.pullers.remove(&id)
        {
            self.sources.remove(&puller.source);
            self.report(&puller.source, reason, ctx);
            puller.end(links, ctx);
        }
    }

    fn report(&mut self, topic: &TopicName, reason: String, ctx: &mut Context<'_>) {
        let retry_at = Some(ctx.now.instant.after(RETRY_DELAY));
        self.next_search = Instant::earliest(&[self.next_search, retry_at]);
        if self.errors.get(topic) != Some(&reason) {
            ctx.report(
                topic,
                &format!("the edge link cannot pull it: {reason}; trying again"),
            );
            self.errors.insert(topic.clone(), reason);
        }
    }
}

fn has_wildcard(pattern: &TopicName) -> bool {
    pattern.local().contains('*')
}

/// The remote topics and partitions in the response to a search.
fn sources_of(
    pattern: &TopicName,
    result: Result<Box<Cmd>, ClientError>,
    ctx: &Context<'_>,
) -> Result<Vec<TopicName>, String> {
    if has_wildcard(pattern) {
        return match result.map(|response| *response) {
            Ok(Cmd::GetTopicsOfNamespaceResponse(response)) => {
                let names = response.topics.iter();
                Ok(names
                    .filter_map(|name| TopicName::parse(name).ok())
                    .collect())
            }
            other => Err(failure("to list the namespace", other)),
        };
    }
    let remote = ctx.settings.edge.remote_name(pattern);
    let remote = remote.map_err(|error| error.to_string())?;
    match partition_count(result)? {
        None => Err(format!("{remote} does not exist on the remote")),
        Some(0) => Ok(vec![remote]),
        Some(count @ ..=PARTITIONS_MAX) => Ok(remote.partitions(count).collect()),
        Some(count) => Err(format!(
            "it has {count} partitions, more than {PARTITIONS_MAX}"
        )),
    }
}
