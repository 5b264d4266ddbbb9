//! The routes below `/hulse/control`, and the commands `pause`, `resume`, `release` and `skip --message-id`.

use super::{Names, encoded, parts_with};
use crate::admin::Result;
use crate::admin::api::{Api, Consent, segment};
use crate::admin::report::Report;
use crate::admin::target::topic_path;
use hulse_model::TopicName;
use reqwest::Method;
use serde_json::Value;

/// A subscription.
pub struct Control<'a> {
    pub api: &'a Api,
    topic: TopicName,
    name: String,
    /// The partitions that have it, or the topic if they all do.
    parts: Vec<TopicName>,
}

impl<'a> Control<'a> {
    pub fn find(api: &'a Api, names: Names) -> Result<Control<'a>> {
        let (topic, name) = (names.topic.find(api)?, names.subscription);
        let mut parts = parts_with(api, &topic, &name)?;
        // Only a request for the whole topic also reaches the partitions that are being added.
        if parts == topic.parts() {
            parts = vec![topic.name.clone()];
        }
        Ok(Control {
            api,
            parts,
            topic: topic.name,
            name,
        })
    }

    /// A subscription that may have been deleted, with its topic. Its dead letters outlast both.
    pub fn of_any(api: &'a Api, names: Names) -> Control<'a> {
        Control {
            api,
            topic: names.topic.get(),
            name: names.subscription,
            parts: Vec::new(),
        }
    }

    pub fn subject(&self) -> String {
        format!("subscription '{}' of {}", self.name, self.topic)
    }

    /// Calls a route of the subscription, with those parameters that have a value.
    pub fn call(
        &self,
        method: Method,
        route: &str,
        query: &[(&str, Option<String>)],
    ) -> Result<Value> {
        let mut path = self.path(&self.topic, route)?;
        let mut separator = '?';
        for (key, value) in query {
            if let Some(value) = value {
                path += &format!("{separator}{key}={}", segment(value)?);
                separator = '&';
            }
        }
        self.api.call(method, &path)
    }

    fn path(&self, topic: &TopicName, route: &str) -> Result<String> {
        let topic = hulse_path("control", topic)?;
        Ok(format!(
            "{topic}/subscription/{}/{route}",
            encoded(&self.name)?
        ))
    }

    fn post_to_parts(&self, route: &str) -> Result<()> {
        for part in &self.parts {
            self.api.call(Method::POST, &self.path(part, route)?)?;
        }
        Ok(())
    }

    pub fn pause(&self, is_paused: bool) -> Result<Report> {
        let route = if is_paused { "pause" } else { "resume" };
        self.post_to_parts(route)?;
        Ok(Report::done(format!("{route}d {}", self.subject())))
    }

    pub fn skip(&self, id: &str, consent: &Consent) -> Result<Report> {
        let what = format!("message {id} of {}", self.subject());
        self.api.confirm(consent, &format!("skip {what}"))?;
        self.call(Method::POST, "skip", &[("message", Some(id.to_owned()))])?;
        Ok(Report::done(format!("skipped {what}")))
    }

    pub fn release(&self, id: Option<String>, consent: &Consent) -> Result<Report> {
        let what = id
            .as_ref()
            .map_or("all delayed and backed-off messages".to_owned(), |id| {
                format!("message {id}")
            });
        self.api
            .confirm(consent, &format!("release {what} of {}", self.subject()))?;
        match id {
            Some(id) => drop(self.call(Method::POST, "release", &[("message", Some(id))])?),
            None => self.post_to_parts("release")?,
        }
        Ok(Report::done(format!(
            "released {what} of {}",
            self.subject()
        )))
    }
}

pub fn hulse_path(route: &str, topic: &TopicName) -> Result<String> {
    Ok(format!("/hulse/{route}/{}", topic_path(topic)?))
}
