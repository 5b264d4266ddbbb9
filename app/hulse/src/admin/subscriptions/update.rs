//! `hulse subscriptions update`.

use super::properties::{NewProperties, Setting};
use super::{Names, encoded, parts_with, path};
use crate::admin::api::Api;
use crate::admin::report::{Report, members};
use crate::admin::target::topic_path;
use crate::admin::{AdminError, Result};
use crate::exit;
use clap::Args;
use reqwest::Method;
use serde_json::Value;

#[derive(Args)]
pub struct Changes {
    #[command(flatten)]
    properties: NewProperties,
    /// Remove a property; the others stay
    #[arg(long = "remove-property", value_name = "KEY")]
    removed: Vec<String>,
    /// Remove a part of the dead-letter or backoff policy
    #[arg(long = "remove-setting", value_name = "NAME", value_enum)]
    removed_settings: Vec<Setting>,
    /// Whether its position is replicated to the topic's other clusters
    #[arg(long)]
    replicated: Option<bool>,
}

/// The same, with the policy as properties.
struct Update {
    properties: Vec<(String, String)>,
    removed: Vec<String>,
    replicated: Option<bool>,
}

impl Changes {
    pub fn run(self, api: &Api, names: Names) -> Result<Report> {
        let properties = self.properties.into_pairs()?;
        let mut removed = self.removed;
        for key in self.removed_settings.into_iter().map(Setting::key) {
            if properties.iter().any(|(set, _)| set == key) {
                return Err(AdminError::usage(format!("{key} is both set and removed")));
            }
            removed.push(key.to_owned());
        }
        if properties.is_empty() && removed.is_empty() && self.replicated.is_none() {
            let text =
                "a change is required, such as --property or --max-deliveries; --help lists them";
            return Err(AdminError::usage(text));
        }
        let update = Update {
            properties,
            removed,
            replicated: self.replicated,
        };
        update.run(api, names)
    }
}

impl Update {
    fn run(&self, api: &Api, names: Names) -> Result<Report> {
        let (topic, name) = (names.topic.find(api)?, names.subscription);
        let subject = format!("subscription '{name}' of {}", topic.name);
        let mut parts = Vec::new();
        for part in parts_with(api, &topic, &name)? {
            let path = format!("{}/subscription/{}", topic_path(&part)?, encoded(&name)?);
            parts.push((api.get(&format!("{path}/properties"))?, path));
        }
        // Only a request for the whole topic also reaches the partitions that are being added.
        let are_alike = parts.iter().all(|(found, _)| *found == parts[0].0);
        if are_alike && parts.len() == topic.parts().len() {
            parts = vec![(parts[0].0.clone(), path(&topic, &name)?)];
        }
        let is_absent = |key: &&String| parts.iter().all(|(it, _)| it.get(key).is_none());
        if let Some(key) = self.removed.iter().find(is_absent) {
            return Err(AdminError::new(
                exit::NOT_FOUND,
                format!("{subject} has no property '{key}'"),
            ));
        }
        for (changed, (properties, path)) in parts.iter().enumerate() {
            self.apply(api, path, properties)
                .map_err(|error| match changed {
                    0 => error,
                    _ => AdminError::new(
                        error.exit_code(),
                        format!("done for {changed} of {} partitions: {error}", parts.len()),
                    ),
                })?;
        }
        Ok(Report::done(format!("updated {subject}")))
    }

    fn apply(&self, api: &Api, path: &str, before: &Value) -> Result<()> {
        if !self.properties.is_empty() || !self.removed.is_empty() {
            // The route replaces all properties.
            let kept = members(before).filter(|(key, _)| !self.removed.contains(key));
            let mut all = Value::from_iter(kept.map(|(key, value)| (key, value.clone())));
            for (key, value) in &self.properties {
                all[key] = value.as_str().into();
            }
            api.send(Method::PUT, &format!("{path}/properties"), &all)?;
        }
        if let Some(is_replicated) = self.replicated {
            api.send(
                Method::POST,
                &format!("{path}/replicatedSubscriptionStatus"),
                &is_replicated.into(),
            )?;
        }
        Ok(())
    }
}
