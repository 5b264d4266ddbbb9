//! What is done to subscriptions of all topics of a namespace, or of one of its bundles.

use crate::http::Pages;
use crate::http::answer::Answer;
use hulse_events::{RefusalCode, TopicTask};
use hulse_model::name::url_decode;
use hulse_model::{NamespaceName, TopicName};

impl Pages {
    /// The answer to a path below a namespace; `None`: it is none of these.
    pub(super) async fn subscriptions_page(
        &self,
        method: &str,
        namespace: &NamespaceName,
        rest: &[&str],
    ) -> Option<Answer> {
        let (bundle, what) = match rest {
            [bundle, what @ ..] if bundle.starts_with("0x") => (Some(*bundle), what),
            what => (None, what),
        };
        let (name, is_to_end) = match (method, what) {
            ("POST", ["clearBacklog"]) => (None, false),
            ("POST", ["clearBacklog", name]) => (Some(url_decode(name)?), false),
            ("POST", ["unsubscribe", name]) => (Some(url_decode(name)?), true),
            _ => return None,
        };
        let topics = match self.topics_of_bundle(namespace, bundle).await {
            Ok(topics) => topics,
            Err(answer) => return Some(answer),
        };
        let mut refused = None;
        // One that cannot keeps no other from it.
        for topic in topics {
            let done = match &name {
                Some(name) if is_to_end => self.end_subscription(&topic, name).await,
                name => self.skip_all(&topic, name.as_deref()).await,
            };
            refused = refused.or(done.err());
        }
        Some(refused.unwrap_or_else(|| Answer::nothing(204)))
    }

    async fn topics_of_bundle(
        &self,
        namespace: &NamespaceName,
        bundle: Option<&str>,
    ) -> Result<Vec<TopicName>, Answer> {
        let mut names = self.stored(namespace, "").await?;
        if let Some(bundle) = bundle {
            self.expect_bundle(namespace, bundle).await?;
            names = self.in_bundle(namespace, bundle, names).await?;
        }
        let topics = names.iter().filter_map(|name| TopicName::parse(name).ok());
        Ok(topics.collect())
    }

    /// The subscription ends, if the topic has it.
    async fn end_subscription(&self, topic: &TopicName, name: &str) -> Result<(), Answer> {
        let task = TopicTask::Unsubscribe {
            subscription: name.to_owned(),
            force: false,
        };
        match self.finder.task(topic, task).await {
            Err(no) if !is_missing(no.code) => Err(Answer::of_topic(topic, &no)),
            _ => Ok(()),
        }
    }

    /// All subscriptions of a topic go to its end, or only one, if the topic has it.
    pub(crate) async fn skip_all(
        &self,
        topic: &TopicName,
        only: Option<&str>,
    ) -> Result<(), Answer> {
        let names = match only {
            Some(name) => vec![name.to_owned()],
            None => {
                let subscriptions = self.close_figures(topic).await?.stats.subscriptions;
                let names = subscriptions.into_iter().map(|found| found.name);
                names.collect()
            }
        };
        for subscription in names {
            let entries = None;
            let task = TopicTask::Skip {
                subscription,
                entries,
            };
            match self.finder.task(topic, task).await {
                // It may be gone meanwhile.
                Err(no) if !is_missing(no.code) => return Err(Answer::of_topic(topic, &no)),
                _ => {}
            }
        }
        Ok(())
    }
}

fn is_missing(code: RefusalCode) -> bool {
    matches!(
        code,
        RefusalCode::SubscriptionNotFound | RefusalCode::TopicNotFound
    )
}
