//! Deletes a namespace, by force with all that it contains.

use super::lease::Lease;
use super::sharing::belongs_to;
use super::{Condition, LeasedTopic, Sharing, Workflows};
use crate::http::error::{ApiError, ApiResult};
use hulse_events::AdminOp;
use hulse_model::name::url_decode;
use hulse_model::{NamespaceName, TopicName, paths};
use hulse_resources::{namespaces, policies, topic_policies};
use std::time::Duration;

/// Other brokers create topics until they have seen the namespace's `deleted` flag.
const ATTEMPTS: usize = 10;
const RETRY_DELAY: Duration = Duration::from_millis(200);

impl Workflows {
    /// The checks that precede any change.
    pub async fn check_namespace_deletion(
        &self,
        namespace: &NamespaceName,
        force: bool,
    ) -> ApiResult<()> {
        self.broker.protect_coordinators(namespace, None).await?;
        let settings = self.broker.current_settings();
        if force && !settings.allows_forced_namespace_deletion {
            return Err(ApiError::new(
                405,
                "Broker doesn't allow forced deletion of namespaces",
            ));
        }
        match self.broker.sharing(namespace).await {
            Ok(Sharing::Own) => {}
            Ok(Sharing::Shared) => {
                let text = format!(
                    "Cannot delete the global namespace {namespace}. There are still more than one replication clusters configured."
                );
                return Err(ApiError::new(412, text));
            }
            Ok(Sharing::Foreign(clusters)) => return Err(belongs_to(namespace, &clusters)),
            Err(error) if error.is_not_found() && !force => {
                let text = format!("Namespace {namespace} does not exist.");
                return Err(ApiError::new(404, text));
            }
            // A namespace whose policies are damaged can still be deleted once it is empty.
            Err(error) if error.status() == 500 && !force => {}
            Err(error) => return Err(error),
        }
        if force {
            self.broker
                .read_metadata(|view| topic_policies::check_not_held(view, namespace, None))
                .await?;
        }
        Ok(())
    }

    pub async fn delete_namespace(&self, namespace: &NamespaceName, force: bool) -> ApiResult<()> {
        self.check_namespace_deletion(namespace, force).await?;
        let busy = format!("Namespace {namespace} is being deleted; try again");
        let parent = paths::namespace_leases(namespace);
        let lease = Lease::acquire(&self.broker, &parent, None, busy).await?;
        let result = match force {
            true => self.delete_by_force(namespace, &lease).await,
            false => self.delete_empty(namespace, &lease).await,
        };
        lease.release().await;
        result
    }

    /// Opens the namespaces again whose forced deletion has lost its lease. Its caller got no success, and a
    /// restored backup must not delete anything.
    pub(super) async fn reopen_namespaces(&self) -> ApiResult<()> {
        for namespace in self.broker.all_namespaces().await? {
            // Another cluster may be deleting one that is not this cluster's alone.
            let is_marked = async || {
                let is_deleted = self.broker.namespace_policy(&namespace, "deleted").await;
                matches!(is_deleted, Ok(true))
                    && matches!(self.broker.sharing(&namespace).await, Ok(Sharing::Own))
            };
            let parent = paths::namespace_leases(&namespace);
            if is_marked().await
                && let Ok(lease) = Lease::acquire(&self.broker, &parent, None, String::new()).await
            {
                if is_marked().await {
                    mark_deleted(&namespace, false, &lease).await?;
                    tracing::warn!(
                        "the deletion of the namespace {namespace} was interrupted; what is left of it is open again"
                    );
                }
                lease.release().await;
            }
        }
        Ok(())
    }

    async fn delete_by_force(&self, namespace: &NamespaceName, lease: &Lease) -> ApiResult<()> {
        let mark = |deleted| mark_deleted(namespace, deleted, lease);
        mark(true).await?;
        tracing::info!("deleting the namespace {namespace} with all its topics");
        let mut attempts = 1..ATTEMPTS;
        while let Err(error) = self.delete_with_contents(namespace, lease).await {
            if !matches!(error.status(), 409 | 503) || attempts.next().is_none() {
                tracing::warn!("the deletion of the namespace {namespace} failed: {error}");
                drop(mark(false).await);
                return Err(error);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        tracing::info!("deleted the namespace {namespace}");
        Ok(())
    }

    async fn delete_with_contents(
        &self,
        namespace: &NamespaceName,
        lease: &Lease,
    ) -> ApiResult<()> {
        let broker = &self.broker;
        for persistent in [true, false] {
            let topics = broker.partitioned_topics(namespace, persistent).await?;
            self.delete_all(topics, true, lease).await?;
        }
        let mut names = broker.persistent_topics(namespace, true).await?;
        names.extend(broker.non_persistent_topics(namespace).await?);
        let topics = names
            .iter()
            .flat_map(|name| TopicName::parse(name))
            .collect();
        self.delete_all(topics, false, lease).await?;
        self.delete_empty(namespace, lease).await
    }

    async fn delete_all(
        &self,
        topics: Vec<TopicName>,
        are_partitioned: bool,
        lease: &Lease,
    ) -> ApiResult<()> {
        let delete = |topic| async move {
            let leased = LeasedTopic::acquire_within(&self.broker, topic, Some(lease)).await?;
            let result = leased.delete_on_request(are_partitioned, true).await;
            leased.release().await;
            match result {
                Err(error) if error.is_not_found() => Ok(()),
                result => result,
            }
        };
        self.broker.try_each(&topics, delete).await.map(drop)
    }

    async fn delete_empty(&self, namespace: &NamespaceName, lease: &Lease) -> ApiResult<()> {
        // The metadata store does not know the non-persistent topics that clients created.
        let names = self.broker.non_persistent_topics(namespace).await?;
        for topic in names.iter().flat_map(|name| TopicName::parse(name)) {
            if self.broker.is_in_use(&topic).await? {
                return Err(ApiError::new(409, "Cannot delete non empty namespace"));
            }
            match self.broker.execute(&topic, AdminOp::Unload).await {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        self.delete_system_topics(namespace, lease).await?;
        self.delete_schemas(namespace, lease).await?;
        lease
            .change(|view| namespaces::delete(view, namespace))
            .await
    }

    /// Apache Pulsar leaves them, and listings hide them. They stay if there is any other topic.
    async fn delete_system_topics(
        &self,
        namespace: &NamespaceName,
        lease: &Lease,
    ) -> ApiResult<()> {
        let partitioned = self.broker.partitioned_topics(namespace, true).await?;
        let names = self.broker.persistent_topics(namespace, true).await?;
        let mut topics = Vec::from_iter(names.iter().flat_map(|name| TopicName::parse(name)));
        if topics
            .iter()
            .chain(&partitioned)
            .all(|it| hulse_resources::is_system_topic(it.local()))
        {
            topics.retain(|it| it.partition().is_none());
            self.delete_all(partitioned, true, lease).await?;
            self.delete_all(topics, false, lease).await?;
        }
        Ok(())
    }

    /// A schema can exist without its topic, and must not pass to the next owner of the name. It
    /// stays if the namespace does, because it has topics.
    async fn delete_schemas(&self, namespace: &NamespaceName, lease: &Lease) -> ApiResult<()> {
        let broker = &self.broker;
        let schemas = paths::schema(namespace.as_str());
        let leaves = broker.metadata_children(&schemas).await?;
        let names = leaves.iter().filter_map(|(leaf, _)| url_decode(leaf));
        let topics: Vec<TopicName> = names
            .flat_map(|local| TopicName::parse(&format!("persistent://{namespace}/{local}")))
            .collect();
        if topics.is_empty() {
            return Ok(());
        }
        broker
            .read_metadata(|view| namespaces::check_empty(view, namespace))
            .await?;
        let delete = |topic| async move {
            let leased = LeasedTopic::acquire_within(broker, topic, Some(lease)).await?;
            let result = leased.delete_if(Condition::Empty).await;
            leased.release().await;
            result
        };
        broker.try_each(&topics, delete).await.map(drop)
    }
}

async fn mark_deleted(namespace: &NamespaceName, deleted: bool, lease: &Lease) -> ApiResult<()> {
    lease
        .change(|view| policies::set(view, namespace, "deleted", &deleted.into()))
        .await
}
