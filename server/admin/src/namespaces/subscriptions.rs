//! Clear-backlog and unsubscribe for all topics of a namespace or bundle.

use crate::HttpApi;
use crate::response::HttpResponse;
use hulse_events::{AdminOp, ErrorCode};
use hulse_model::name::url_decode;
use hulse_model::{NamespaceName, TopicName};

impl HttpApi {
    /// Routes a path under a namespace. Returns `None` if nothing matches.
    pub(super) async fn route_namespace_subscriptions(
        &self,
        method: &str,
        namespace: &NamespaceName,
        rest: &[&str],
    ) -> Option<HttpResponse> {
        let (bundle, action) = match rest {
            [bundle, action @ ..] if bundle.starts_with("0x") => (Some(*bundle), action),
            action => (None, action),
        };
        let (name, is_unsubscribe) = match (method, action) {
            ("POST", ["clearBacklog"]) => (None, false),
            ("POST", ["clearBacklog", name]) => (Some(url_decode(name)?), false),
            ("POST", ["unsubscribe", name]) => (Some(url_decode(name)?), true),
            _ => return None,
        };
        let topics = match self.topics_of_bundle(namespace, bundle).await {
            Ok(topics) => topics,
            Err(response) => return Some(response),
        };
        let mut first_error = None;
        // A failure on one topic does not stop the others.
        for topic in topics {
            let result = match &name {
                Some(name) if is_unsubscribe => self.unsubscribe_if_exists(&topic, name).await,
                name => self.skip_all(&topic, name.as_deref()).await,
            };
            first_error = first_error.or(result.err());
        }
        Some(first_error.unwrap_or_else(|| HttpResponse::empty(204)))
    }

    async fn topics_of_bundle(
        &self,
        namespace: &NamespaceName,
        bundle: Option<&str>,
    ) -> Result<Vec<TopicName>, HttpResponse> {
        let mut names = self.persistent_topics(namespace, "").await?;
        if let Some(bundle) = bundle {
            self.validate_bundle(namespace, bundle).await?;
            names = self.topics_in_bundle(namespace, bundle, names).await?;
        }
        let topics = names.iter().filter_map(|name| TopicName::parse(name).ok());
        Ok(topics.collect())
    }

    async fn unsubscribe_if_exists(
        &self,
        topic: &TopicName,
        name: &str,
    ) -> Result<(), HttpResponse> {
        let op = AdminOp::Unsubscribe {
            subscription: name.to_owned(),
            force: false,
        };
        match self.topic_admin.execute(topic, op).await {
            Err(error) if !is_missing(error.code) => {
                Err(HttpResponse::from_topic_error(topic, &error))
            }
            _ => Ok(()),
        }
    }

    /// Clears the backlog of all subscriptions, or of `only` if it exists.
    pub(crate) async fn skip_all(
        &self,
        topic: &TopicName,
        only: Option<&str>,
    ) -> Result<(), HttpResponse> {
        let names = match only {
            Some(name) => vec![name.to_owned()],
            None => {
                let subscriptions = self.detailed_stats(topic).await?.stats.subscriptions;
                let names = subscriptions.into_iter().map(|found| found.name);
                names.collect()
            }
        };
        for subscription in names {
            let entries = None;
            let op = AdminOp::Skip {
                subscription,
                entries,
            };
            match self.topic_admin.execute(topic, op).await {
                // The subscription or topic may have been deleted concurrently.
                Err(error) if !is_missing(error.code) => {
                    return Err(HttpResponse::from_topic_error(topic, &error));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn is_missing(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::SubscriptionNotFound | ErrorCode::TopicNotFound
    )
}
