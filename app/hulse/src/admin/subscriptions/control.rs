//! The commands that only Hulse has: `pause`, `resume`, `release`, `redrive` and `skip --message-id`.

use super::{Names, encoded, parts_with};
use crate::admin::api::{Api, Consent, segment};
use crate::admin::report::{Report, items};
use crate::admin::target::{Topic, topic_path};
use crate::admin::{AdminError, Result};
use crate::exit;
use hulse_model::TopicName;
use reqwest::Method;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// A redrive that has not advanced for this long is explained instead of awaited.
const PATIENCE: Duration = Duration::from_secs(5);

/// A subscription that exists.
pub struct Control<'a> {
    api: &'a Api,
    topic: TopicName,
    name: String,
    /// The partitions that have it.
    parts: Vec<TopicName>,
}

impl<'a> Control<'a> {
    pub fn find(api: &'a Api, names: Names) -> Result<Control<'a>> {
        let (topic, name) = (names.topic.find(api)?, names.subscription);
        Ok(Control {
            api,
            parts: parts_with(api, &topic, &name)?,
            topic: topic.name,
            name,
        })
    }

    fn subject(&self) -> String {
        format!("subscription '{}' of {}", self.name, self.topic)
    }

    fn post(&self, topic: &TopicName, route: &str, query: Option<(&str, &str)>) -> Result<Value> {
        let query = query.map_or(Ok(String::new()), |(key, value)| {
            segment(value).map(|value| format!("?{key}={value}"))
        })?;
        let path = format!(
            "{}/subscription/{}/{route}{query}",
            hulse_path("control", topic)?,
            encoded(&self.name)?
        );
        self.api.call(Method::POST, &path)
    }

    fn post_to_parts(&self, route: &str) -> Result<()> {
        self.parts
            .iter()
            .try_for_each(|part| self.post(part, route, None).map(drop))
    }

    pub fn pause(&self, is_paused: bool) -> Result<Report> {
        let route = if is_paused { "pause" } else { "resume" };
        self.post_to_parts(route)?;
        Ok(Report::done(format!("{route}d {}", self.subject())))
    }

    pub fn skip(&self, id: &str, consent: &Consent) -> Result<Report> {
        let what = format!("message {id} of {}", self.subject());
        self.api.confirm(consent, &format!("skip {what}"))?;
        self.post(&self.topic, "skip", Some(("message", id)))?;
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
            Some(id) => drop(self.post(&self.topic, "release", Some(("message", &id)))?),
            None => self.post_to_parts("release")?,
        }
        Ok(Report::done(format!(
            "released {what} of {}",
            self.subject()
        )))
    }

    /// Starts the redrive, and waits while it advances.
    pub fn redrive(&self, from: Option<String>, consent: &Consent) -> Result<Report> {
        self.api.confirm(
            consent,
            &format!("return the dead letters to {}", self.subject()),
        )?;
        let started = self.post(
            &self.topic,
            "redrive",
            from.as_deref().map(|from| ("from", from)),
        )?;
        let from = TopicName::parse(started["topic"].as_str().unwrap_or_default());
        let from = Topic::find(
            self.api,
            from.map_err(|error| AdminError::new(exit::FAILED, error.to_string()))?,
        )?;
        let cursor = started["subscription"].as_str().unwrap_or_default();
        let (mut left, mut advanced_at) = (u64::MAX, Instant::now());
        while advanced_at.elapsed() < PATIENCE {
            let stats = from.stats(self.api)?["subscriptions"][cursor].take();
            match stats["msgBacklog"].as_u64().unwrap_or(0) {
                0 => {
                    let count = stats["msgMovedCounter"].as_u64().unwrap_or(0);
                    let text = format!(
                        "returned {} from {} to {}",
                        crate::output::counted(count, "dead letter"),
                        from.name,
                        self.subject()
                    );
                    let text = if count > 0 {
                        text
                    } else {
                        text + ": none that is new names this subscription, or all subscriptions of their topic have acknowledged them"
                    };
                    return Ok(
                        Report::new(json!({"from": from.name, "returned": count})).text(&text)
                    );
                }
                backlog if backlog < left => (left, advanced_at) = (backlog, Instant::now()),
                _ => {}
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        let reasons = self.api.get(&format!(
            "{}?subscription={}",
            hulse_path("why", &from.name)?,
            segment(cursor)?
        ))?;
        let reason = items(&reasons)
            .iter()
            .find(|it| it["reason"] != "caught-up" && it["reason"] != "after-redrive");
        let reason = reason
            .and_then(|it| it["text"].as_str())
            .unwrap_or("no reason is known");
        let from = from.name;
        let text = format!(
            "the redrive waits with a backlog of {left}: {reason}; it goes on until subscription '{cursor}' of {from} is deleted"
        );
        Err(AdminError::new(exit::FAILED, text))
    }
}

fn hulse_path(route: &str, topic: &TopicName) -> Result<String> {
    Ok(format!("/hulse/{route}/{}", topic_path(topic)?))
}
