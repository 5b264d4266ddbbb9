//! Asks the shards about their topics, without loading any.

use super::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_broker::handle::{OffloadCounters, ReplicationStats, Warnings};
use hulse_model::{NamespaceName, TopicName};
use hulse_schema_registry::NamespaceMetrics;
use hulse_shard::{
    DetailedTopicStats, PublishLatency, ShardRequest, ShardResponse, TopicStatsEntry,
};
use hulse_topic_log::Stats as LogStats;
use std::collections::BTreeMap;

impl BrokerFacade {
    pub fn shard_count(&self) -> usize {
        self.0.context.inboxes.len()
    }

    /// Whether a standalone broker keeps its data in NATS JetStream.
    pub fn is_on_jetstream(&self) -> bool {
        !self.configuration("hulse.storage").is_empty()
    }

    /// Pings every shard and the journal, so that the check fails if any of them is stuck.
    pub async fn check_health(&self) -> ApiResult<()> {
        for shard in 0..self.shard_count() {
            self.ask(shard, |id| ShardRequest::Ping { id }).await?;
        }
        if !self.0.context.ping_ledger_store().await {
            let reason = match self.cluster() {
                Some(_) => "the BookKeeper client did not respond",
                None if self.is_on_jetstream() => "NATS JetStream did not respond",
                None => "the journal did not respond; check whether the disk is stalled",
            };
            return Err(ApiError::new(503, reason));
        }
        self.check_joined()
    }

    /// See [`hulse_broker::StorageHealth::problems`].
    pub async fn storage_problems(&self, is_thorough: bool) -> Vec<serde_json::Value> {
        match &self.0.storage_health {
            Some(health) => health.problems(is_thorough).await,
            None => Vec::new(),
        }
    }

    /// Fails while a broker of a cluster cannot own bundles.
    pub fn check_joined(&self) -> ApiResult<()> {
        if self.cluster().is_some_and(|cluster| !cluster.is_joined()) {
            let reason = "the broker is not registered; check its connection to the metadata store";
            return Err(ApiError::new(503, reason));
        }
        Ok(())
    }

    /// Checks all backlog quotas now. Unresponsive shards are skipped.
    pub async fn check_backlog_quotas(&self) {
        for shard in 0..self.shard_count() {
            let request = |id| ShardRequest::CheckBacklogs { id };
            drop(self.ask(shard, request).await);
        }
    }

    /// The publish latency over all shards. Unresponsive shards are skipped.
    pub async fn publish_latency(&self) -> PublishLatency {
        let mut all = PublishLatency::default();
        for shard in 0..self.shard_count() {
            let response = self
                .ask(shard, |id| ShardRequest::PublishLatency { id })
                .await;
            if let Ok(ShardResponse::PublishLatency { latency, .. }) = response {
                all.merge(&latency);
            }
        }
        all
    }

    /// The metrics of the shards' schema registries. Unresponsive shards are skipped.
    pub async fn schema_metrics(&self) -> BTreeMap<NamespaceName, NamespaceMetrics> {
        let mut all: BTreeMap<NamespaceName, NamespaceMetrics> = BTreeMap::new();
        for shard in 0..self.shard_count() {
            let response = self
                .ask(shard, |id| ShardRequest::SchemaMetrics { id })
                .await;
            if let Ok(ShardResponse::SchemaMetrics { namespaces, .. }) = response {
                for (namespace, metrics) in namespaces {
                    all.entry(namespace).or_default().merge(&metrics);
                }
            }
        }
        all
    }

    /// The counters of the BookKeeper client. `None` in standalone.
    pub fn replication_stats(&self) -> Option<ReplicationStats> {
        self.0.context.replication_stats()
    }

    /// The warnings that this broker has seen.
    pub fn warning_log(&self) -> &Warnings {
        &self.0.context.warnings
    }

    /// The counters of tiered storage. `None` until a store has been used.
    pub fn offload_counters(&self) -> Option<&OffloadCounters> {
        self.0.context.offloader.counters()
    }

    /// The names of the topics that are in memory.
    pub async fn loaded_topics(&self) -> ApiResult<Vec<TopicName>> {
        let mut all = Vec::new();
        for shard in 0..self.shard_count() {
            let request = |id| ShardRequest::LoadedTopics { id };
            match self.ask(shard, request).await? {
                ShardResponse::LoadedTopics { topics, .. } => all.extend(topics),
                _ => return Err(no_response(shard)),
            }
        }
        Ok(all)
    }

    /// The topics of this broker whose last load has failed, each with the reason.
    pub async fn unloadable_topics(&self) -> ApiResult<Vec<(TopicName, String)>> {
        let mut all = Vec::new();
        for shard in 0..self.shard_count() {
            match self
                .ask(shard, |id| ShardRequest::Unloadable { id })
                .await?
            {
                ShardResponse::Unloadable { topics, .. } => all.extend(topics),
                _ => return Err(no_response(shard)),
            }
        }
        Ok(all)
    }

    /// The names of the topics that are loaded or have retained stats, by namespace.
    pub async fn known_topics(&self) -> ApiResult<BTreeMap<NamespaceName, Vec<TopicName>>> {
        let mut all: BTreeMap<NamespaceName, Vec<TopicName>> = BTreeMap::new();
        for shard in 0..self.shard_count() {
            let mut last = None;
            loop {
                let request = |id| ShardRequest::KnownTopics { id, last };
                let ShardResponse::KnownTopics { topics, .. } = self.ask(shard, request).await?
                else {
                    return Err(no_response(shard));
                };
                last = topics.last().cloned();
                if last.is_none() {
                    break;
                }
                for topic in topics {
                    let namespace = topic.namespace().clone();
                    all.entry(namespace).or_default().push(topic);
                }
            }
        }
        Ok(all)
    }

    /// The names of a namespace's non-persistent topics that are in use on this broker.
    pub(super) async fn local_non_persistent_topics(
        &self,
        namespace: &NamespaceName,
    ) -> ApiResult<Vec<String>> {
        let names = self.0.context.non_persistent_topics(namespace).await;
        names.ok_or_else(|| ApiError::new(503, "a shard did not respond in time"))
    }

    /// A topic's detailed stats, or `None` if it is not loaded.
    pub async fn stats_if_loaded(
        &self,
        topic: &TopicName,
    ) -> ApiResult<Option<Box<DetailedTopicStats>>> {
        let (shard, topic) = (self.0.context.shard_of(topic), topic.clone());
        let request = |id| ShardRequest::Topic { id, topic };
        match self.ask(shard, request).await? {
            ShardResponse::Topic { stats, .. } => Ok(stats),
            _ => Err(no_response(shard)),
        }
    }

    /// The stats of a shard's next topics after `last`. The final page has the shard's log stats.
    pub async fn stats_page(
        &self,
        shard: usize,
        last: Option<TopicName>,
    ) -> ApiResult<(Vec<TopicStatsEntry>, Option<LogStats>)> {
        let request = |id| ShardRequest::Stats { id, last };
        match self.ask(shard, request).await? {
            ShardResponse::Stats { topics, logs, .. } => Ok((topics, logs)),
            _ => Err(no_response(shard)),
        }
    }

    /// Takes some topics of one shard out of `remaining` and returns their stats, a page at most.
    pub async fn take_stats(
        &self,
        remaining: &mut Vec<TopicName>,
    ) -> ApiResult<Vec<TopicStatsEntry>> {
        let shard_of = |topic: &TopicName| self.0.context.shard_of(topic);
        let shard = remaining.first().map_or(0, shard_of);
        let of_shard = remaining.extract_if(.., |topic| shard_of(topic) == shard);
        let mut asked: Vec<TopicName> = of_shard.collect();
        let topics = asked.clone();
        let request = |id| ShardRequest::StatsOf { id, topics };
        let ShardResponse::Stats { topics, .. } = self.ask(shard, request).await? else {
            return Err(no_response(shard));
        };
        let last = topics.last().map(|last| &last.topic);
        if let Some(index) = asked.iter().position(|topic| Some(topic) == last) {
            remaining.splice(..0, asked.split_off(index + 1));
        }
        Ok(topics)
    }

    async fn ask(
        &self,
        shard: usize,
        request: impl FnOnce(u64) -> ShardRequest,
    ) -> ApiResult<ShardResponse> {
        let context = &self.0.context;
        let inbox = context
            .inboxes
            .get(shard)
            .ok_or_else(|| no_response(shard))?;
        let response = context.shard_client.request(inbox, request).await;
        response.ok_or_else(|| no_response(shard))
    }
}

fn no_response(shard: usize) -> ApiError {
    ApiError::new(503, format!("shard {shard} did not respond in time"))
}
