//! Topic deletion: one write of the topic's state, and a cleanup that any broker can repeat.

use super::{LeasedTopic, Workflows};
use crate::facade::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_events::topic_state::{Deletion, TopicState};
use hulse_events::{AdminOp, ErrorCode, SchemaRequest, schema_owner};
use hulse_model::{Domain, TopicName, paths};
use hulse_resources::{permissions, topic_policies, topic_state, topics};
use hulse_schema_registry::registry::schema_id;

/// When a topic is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Always,
    /// It has no producers or consumers.
    Unused,
    /// It has reported its inactivity, and has not been used since.
    Inactive,
    /// Neither it nor a partition has a log.
    Empty,
}

impl Workflows {
    /// Deletes a topic, one partition, or a partitioned topic with all its partitions. Requires `force`
    /// if it has producers or consumers.
    pub async fn delete_topic(
        &self,
        topic: &TopicName,
        with_partitions: bool,
        force: bool,
    ) -> ApiResult<()> {
        self.broker
            .protect_coordinators(topic.namespace(), Some(topic))
            .await?;
        let leased = LeasedTopic::acquire(&self.broker, topic).await?;
        let result = leased.delete_on_request(with_partitions, force).await;
        leased.release().await;
        result
    }
}

impl BrokerFacade {
    /// Fails if the topic is inherited from Apache Pulsar, and the takeover is not finished.
    pub(crate) async fn check_not_held(&self, topic: &TopicName) -> ApiResult<()> {
        self.read_metadata(|view| {
            topic_policies::check_not_held(view, topic.namespace(), Some(topic))
        })
        .await
    }
}

impl LeasedTopic {
    pub(crate) async fn delete_on_request(
        &self,
        is_partitioned: bool,
        force: bool,
    ) -> ApiResult<()> {
        let (broker, topic) = (&self.broker, &self.topic);
        broker
            .read_metadata(|view| topics::check_kind(view, topic, is_partitioned))
            .await?;
        broker.check_not_held(topic).await?;
        if topic.partition().is_some() {
            // Only its log is its own, and a load completes the deletion of that.
            return broker.delete_topic(topic, force, self.lease.path()).await;
        }
        let missing = match is_partitioned {
            true => None,
            false => broker
                .partition_count(topic, false)
                .await
                .err()
                .filter(ApiError::is_not_found),
        };
        if is_partitioned && !force {
            // A refusal should not unload the other partitions.
            broker
                .try_each(&self.logs().await?, |log| self.check_unused(log))
                .await?;
        }
        // A missing topic may still have schemas and policies. They are deleted, as in Pulsar, unless
        // partitions use them.
        match (missing, force) {
            (None, true) => self.delete(Condition::Always).await,
            (None, false) => self.delete(Condition::Unused).await,
            (Some(_), _) => {
                if !self.has_logs_under(topic).await? {
                    self.delete_if(Condition::Empty).await?;
                }
                Err(ApiError::topic_not_found(topic))
            }
        }
    }

    /// Whether `base` or any partition of it has a log. Clients can create partitions that no metadata
    /// counts, so this lists the namespace.
    async fn has_logs_under(&self, base: &TopicName) -> ApiResult<bool> {
        let list = self
            .broker
            .read_metadata(|view| topics::list(view, base.namespace(), true, false));
        let mut names = list.await?;
        names.retain(|name| name.starts_with(base.as_str()));
        let mut topics = names.iter().flat_map(|name| TopicName::parse(name));
        Ok(topics.any(|topic| topic.base() == base.as_str()))
    }

    /// Like `delete`, but returns false if the condition does not hold.
    pub(crate) async fn delete_if(&self, condition: Condition) -> ApiResult<bool> {
        match self.delete(condition).await {
            Err(error) if error.status() == 412 => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Fails with 412, and leaves the topic whole, if the condition does not hold.
    async fn delete(&self, condition: Condition) -> ApiResult<()> {
        let (topic, lease) = (&self.topic, &self.lease);
        let (force, inactive) = (
            condition == Condition::Always,
            condition == Condition::Inactive,
        );
        let begin = lease.change(|view| topic_state::begin_deletion(view, topic, force, inactive));
        let state = begin.await?;
        if state.deletion == Some(Deletion::Closing) {
            if let Err(error) = self.close(condition).await {
                // If this fails too, it is repeated when the lease has ended.
                drop(self.cancel_deletion().await);
                return Err(error);
            }
            lease
                .change(|view| topic_state::decide_deletion(view, topic))
                .await?;
        }
        self.clean_up(state).await
    }

    /// Confirms the condition. It then holds for good, because no log of a closing topic is opened.
    async fn close(&self, condition: Condition) -> ApiResult<()> {
        if condition == Condition::Empty {
            return self.check_no_logs().await;
        }
        let must_be_inactive = condition == Condition::Inactive;
        let unload = |log| async move {
            let op = AdminOp::UnloadUnused { must_be_inactive };
            match self.broker.execute_leased(log, op, self.lease.path()).await {
                // An owner of an older release does not know the request. It checks again when it deletes.
                Err(error) if error.has_code(ErrorCode::UnknownError) && !must_be_inactive => {
                    self.check_unused(log).await
                }
                Err(error) if error.has_code(ErrorCode::NotAllowedError) => {
                    Err(error.with_status(412))
                }
                Err(error) if error.is_not_found() => Ok(()),
                result => result,
            }
        };
        self.broker.try_each(&self.logs().await?, unload).await?;
        if must_be_inactive && self.topic.domain() == Domain::NonPersistent {
            // An admin may have created it since its clients loaded it.
            self.check_no_logs().await?;
        }
        Ok(())
    }

    async fn check_no_logs(&self) -> ApiResult<()> {
        let has_logs = self
            .broker
            .read_metadata(|view| topics::has_logs(view, &self.topic));
        match has_logs.await? {
            true => Err(ApiError::new(412, format!("Topic {} exists", self.topic))),
            false => Ok(()),
        }
    }

    async fn check_unused(&self, log: &TopicName) -> ApiResult<()> {
        match self.broker.is_in_use(log).await? {
            true => Err(ApiError::new(
                412,
                "Topic has active producers/subscriptions",
            )),
            false => Ok(()),
        }
    }

    pub(super) async fn cancel_deletion(&self) -> ApiResult<()> {
        self.lease
            .change(|view| topic_state::cancel_deletion(view, &self.topic))
            .await
    }

    /// Removes all that belongs to a deleting topic, and last its state.
    pub(crate) async fn clean_up(&self, state: TopicState) -> ApiResult<()> {
        let (topic, lease) = (&self.topic, &self.lease);
        // For other clusters on the same configuration store, and for older releases.
        lease
            .change(|view| topics::mark_partitioned_deleted(view, topic, true))
            .await?;
        // An older release lets clients into a closing non-persistent topic, and they have nothing to lose.
        let force = state.force || self.topic.domain() == Domain::NonPersistent;
        let delete = |log| async move {
            match self.broker.delete_topic(log, force, lease.path()).await {
                Err(error) if error.is_missing_topic() => Ok(()),
                // The deletion stands, so this must not look like a refusal.
                Err(error) if error.status() < 500 => Err(error.with_status(503)),
                result => result,
            }
        };
        self.broker.try_each(&self.logs().await?, delete).await?;
        if !self.are_schemas_shared(state).await? {
            self.delete_schemas().await?;
        }
        if !state.inactive {
            lease
                .change(|view| permissions::delete_topic(view, topic))
                .await?;
        }
        for step in [
            topic_policies::delete_with_hold,
            topics::record_deleted_name,
            topics::delete_node,
            topic_state::clear,
        ] {
            lease.change(|view| step(view, topic)).await?;
        }
        Ok(())
    }

    /// The partitions, or the topic itself.
    async fn logs(&self) -> ApiResult<Vec<TopicName>> {
        let count = self
            .broker
            .read_metadata(|view| topics::all_partitions(view, &self.topic));
        Ok(match count.await? {
            0 => vec![self.topic.clone()],
            count => self.topic.partitions(count).collect(),
        })
    }

    /// Whether another topic's messages may name the schemas of this deleted one.
    async fn are_schemas_shared(&self, state: TopicState) -> ApiResult<bool> {
        let Ok(owner) = schema_owner(&self.topic) else {
            return Ok(false);
        };
        if self.goes_with_namespace {
            return Ok(false);
        }
        let locator = paths::schema(&schema_id(&owner));
        if self.broker.metadata_value(&locator).await?.is_none() {
            return Ok(false);
        }
        if state.inactive && self.has_non_persistent_namesake().await? {
            return Ok(true);
        }
        self.has_logs_under(&owner).await
    }

    async fn has_non_persistent_namesake(&self) -> ApiResult<bool> {
        let Some(name) = self.topic.as_str().strip_prefix("persistent://") else {
            return Ok(false);
        };
        let Ok(namesake) = TopicName::parse(&format!("non-persistent://{name}")) else {
            return Ok(false);
        };
        match self.broker.partition_count(&namesake, false).await {
            Ok(_) => Ok(true),
            // It is missing, or such topics are disabled.
            Err(error) if error.status() < 500 => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// A non-persistent topic leaves the schemas to a persistent one of its name.
    async fn delete_schemas(&self) -> ApiResult<()> {
        let owner = schema_owner(&self.topic)
            .ok()
            .filter(|owner| *owner != self.topic);
        let absent = owner
            .iter()
            .flat_map(|it| [paths::log(it), paths::partitioned(it)])
            .collect();
        let lease = self.lease.path().to_owned();
        self.broker
            .schema(&self.topic, SchemaRequest::Purge { lease, absent })
            .await
            .map(drop)
    }
}
