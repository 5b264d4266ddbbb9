//! Acquires and releases bundles, and keeps the topics of all other bundles from opening.

use crate::leases::{Leases, under_lease};
use crate::{Shard, ShardOutputs, ShardResponse, Work};
use hulse_events::{
    BrokerError, ErrorCode, LogError, LogRequest, ToSession, ToTopic, TopicCommand,
};
use hulse_model::metadata::MetadataRequest;
use hulse_model::{Bundle, Domain, Instant, Now, TopicName, paths};
use hulse_topic_manager::{ManagerEffect, ManagerInput, rejection};
use std::time::Duration;

/// How long a release waits for its topics to save their state. Those that are still open then are
/// dropped: confirmed writes are safe, but messages may be redelivered.
pub const RELEASE_TIMEOUT: Duration = Duration::from_secs(8);

/// A release that waits for topics to close.
#[derive(Debug)]
pub(crate) struct Release {
    /// The requests to respond to.
    requests: Vec<u64>,
    pub(crate) deadline: Instant,
    /// The topics that may still be loaded.
    topics: Vec<TopicName>,
    /// Lookups that arrived meanwhile. They would keep a closed topic in memory.
    lookups: Vec<ToTopic>,
}

impl Shard {
    /// Whether this broker may open the topic.
    pub(crate) fn owns(&self, topic: &TopicName) -> bool {
        !self.requires_leases || self.leases.holds(topic)
    }

    pub(crate) fn acquire_bundle(
        &mut self,
        now: Now,
        bundle: Bundle,
        lease: String,
        outputs: &mut ShardOutputs,
    ) {
        match self.leases.get_mut(&bundle) {
            Some(held) if held.path == lease => return,
            // Another broker may have owned the bundle between the two leases.
            Some(_) => self.drop_bundle(now, &bundle, outputs),
            None => {}
        }
        self.scan
            .rescan(now, &bundle.namespace, None, &[bundle.range]);
        self.leases.insert(bundle, lease);
    }

    pub(crate) fn release_bundle(
        &mut self,
        now: Now,
        id: u64,
        bundle: Bundle,
        save: bool,
        outputs: &mut ShardOutputs,
    ) {
        let Some(lease) = self.leases.get_mut(&bundle).filter(|_| save) else {
            self.drop_bundle(now, &bundle, outputs);
            return outputs.responses.push(ShardResponse::Pong { id });
        };
        lease.is_releasing = true;
        let topics = self.close_topics(now, &bundle, outputs);
        let release = self.releases.entry(bundle).or_insert(Release {
            requests: Vec::new(),
            deadline: now.instant.after(RELEASE_TIMEOUT),
            topics,
            lookups: Vec::new(),
        });
        release.requests.push(id);
    }

    /// Completes the releases whose topics have closed or whose time is up.
    pub(crate) fn finish_releases(&mut self, now: Now, outputs: &mut ShardOutputs) {
        let mut finished = Vec::new();
        for (bundle, release) in &mut self.releases {
            let is_unloaded = |topic: &mut TopicName| self.manager.topic(topic).is_none();
            while release.topics.pop_if(is_unloaded).is_some() {}
            if release.topics.is_empty() || release.deadline <= now.instant {
                finished.push(bundle.clone());
            }
        }
        for bundle in finished {
            self.drop_bundle(now, &bundle, outputs);
        }
    }

    /// Gives up a bundle now, without using storage, and forgets its topics.
    pub(crate) fn drop_bundle(&mut self, now: Now, bundle: &Bundle, outputs: &mut ShardOutputs) {
        if self.leases.get_mut(bundle).is_none() {
            return;
        }
        self.leases.remove(bundle);
        let leases = &self.leases;
        let is_lost = |topic: &TopicName| bundle.contains(topic) && leases.of(topic).is_none();
        self.logs.abandon(now, is_lost, &mut self.log_effects);
        let waiting = self.policy_loader.cancel(is_lost);
        self.route_log_effects(outputs);
        for (topic, request) in waiting {
            let error = LogError::Fenced(topic.to_string());
            self.fail_log_request(topic, request, &error);
        }
        self.drain_work(now, outputs);
        self.close_topics(now, bundle, outputs);
        self.drain_work(now, outputs);
        let leases = &self.leases;
        self.manager
            .forget(bundle, |topic| leases.of(topic).is_none());
        self.count_unloaded_traffic();
        if let Some(release) = self.releases.remove(bundle) {
            let requests = release.requests.into_iter();
            let responses = requests.map(|id| ShardResponse::Pong { id });
            outputs.responses.extend(responses);
            for lookup in release.lookups {
                self.handle_command(now, lookup, outputs);
            }
            self.drain_work(now, outputs);
        }
    }

    /// Starts closing the bundle's topics that no other lease covers, and returns them.
    fn close_topics(
        &mut self,
        now: Now,
        bundle: &Bundle,
        outputs: &mut ShardOutputs,
    ) -> Vec<TopicName> {
        let leases = &self.leases;
        let is_leaving = |topic: &TopicName| bundle.contains(topic) && !leases.holds(topic);
        let topics = self
            .manager
            .release(now, is_leaving, &mut self.manager_effects);
        self.route_manager_effects(outputs);
        self.scan.cancel(bundle);
        topics
    }

    /// Returns the command unless it has to wait or needs a topic that this broker does not own.
    pub(crate) fn admit_command(
        &mut self,
        command: ToTopic,
        outputs: &mut ShardOutputs,
    ) -> Option<ToTopic> {
        let ToTopic { topic, session, .. } = &command;
        match &command.command {
            TopicCommand::FindTopic { .. } if !self.owns(topic) => {
                let mut releases = self.releases.iter_mut();
                match releases.find(|(bundle, _)| bundle.contains(topic)) {
                    Some((_, release)) => release.lookups.push(command),
                    None => return Some(command),
                }
            }
            TopicCommand::Prepare { .. }
            | TopicCommand::DeleteTopic { .. }
            | TopicCommand::Admin { .. }
            | TopicCommand::AddProducer(_)
            | TopicCommand::AddConsumer(_)
                if !self.owns(topic) =>
            {
                let text = format!("{topic} is not served by this broker: redo the lookup");
                let error = BrokerError::new(ErrorCode::ServiceNotReady, text);
                let event = rejection(&command.command, error);
                let session = *session;
                let event = event.map(|event| ManagerEffect::Event(ToSession { session, event }));
                self.manager_effects.extend(event);
                self.route_manager_effects(outputs);
            }
            _ => return Some(command),
        }
        None
    }

    /// The one check before a log is opened or deleted: the lease is held and the policies are
    /// current. Returns the request if it can run now.
    pub(crate) fn admit_log_request(
        &mut self,
        topic: TopicName,
        request: LogRequest,
        outputs: &mut ShardOutputs,
    ) -> Option<(TopicName, LogRequest)> {
        let needs_policies = match request {
            LogRequest::Open { .. } | LogRequest::OpenToDelete => true,
            // This is the last resort for a topic that cannot be opened.
            LogRequest::DeleteUnopened => false,
            // A non-persistent topic has no log, and loads as soon as it is found.
            LogRequest::Find { .. } | LogRequest::FindAndCount { .. }
                if topic.domain() == Domain::NonPersistent && self.owns(&topic) =>
            {
                true
            }
            _ => return Some((topic, request)),
        };
        if !self.owns(&topic) {
            let error = LogError::Fenced(topic.to_string());
            self.fail_log_request(topic, request, &error);
        } else if needs_policies {
            self.policy_loader
                .load(topic, request, &mut outputs.metadata);
        } else {
            return Some((topic, request));
        }
        None
    }

    /// Runs a request that has waited for its topic's policies.
    pub(crate) fn resume_log_request(
        &mut self,
        now: Now,
        topic: TopicName,
        mut request: LogRequest,
        outputs: &mut ShardOutputs,
    ) {
        let Some(lease) = self.leases.of(&topic).filter(|lease| !lease.is_releasing) else {
            let error = LogError::Fenced(topic.to_string());
            return self.fail_log_request(topic, request, &error);
        };
        // The topic decided with the policies that it had before.
        if let LogRequest::Open { create } = &mut request
            && topic.partition().is_none()
        {
            let settings = self.manager.settings_for(&topic);
            *create &= settings.auto_create_topics && settings.migrated_to.is_none();
        }
        let effects = &mut self.log_effects;
        match request {
            LogRequest::Open { .. } | LogRequest::OpenToDelete => {
                self.logs
                    .open_as(now, &topic, &request, &lease.path, effects)
            }
            request => self.logs.handle_request(now, &topic, request, effects),
        }
        self.route_log_effects(outputs);
    }

    pub(crate) fn fail_log_request(
        &mut self,
        topic: TopicName,
        request: LogRequest,
        error: &LogError,
    ) {
        let reply = hulse_topic_log::error_reply(request, error);
        let input = reply.map(|reply| ManagerInput::LogReply { topic, reply });
        self.work.extend(input.map(Work::Manager));
    }
}

/// Makes a write to a managed ledger or cursor node conditional on its topic's lease.
pub(crate) fn fence_log_write(leases: &Leases, write: MetadataRequest) -> MetadataRequest {
    let path = write.path();
    let parent = || paths::topic_of_log(path.rsplit_once('/')?.0);
    let topic = paths::topic_of_log(path).or_else(parent);
    // Invariant: a log opens only under a lease and is abandoned when the lease is removed.
    let lease = topic.and_then(|topic| leases.of(&topic));
    let lease = lease.unwrap_or_else(|| panic!("no lease covers the write to {path}"));
    under_lease(&lease.path, write)
}
