//! Topics and namespaces as arguments, and their REST paths.

use super::api::{Api, segment};
use super::error::unless;
use super::{AdminError, Result};
use crate::exit;
use hulse_model::{NamespaceName, TopicName};
use serde_json::Value;
use std::fmt;

/// `TENANT/NAMESPACE` is a namespace, and any other name a topic.
#[derive(Clone)]
pub enum Target {
    Namespace(NamespaceName),
    Topic(TopicName),
}

impl Target {
    pub fn parse(text: &str) -> Result<Target> {
        Ok(match text.matches('/').count() {
            1 => Target::Namespace(NamespaceName::parse(text)?),
            _ => Target::Topic(TopicName::parse(text)?),
        })
    }

    /// Its path. Fails unless it exists.
    pub fn find(&self, api: &Api) -> Result<String> {
        match self {
            Target::Namespace(name) => namespace_path(name),
            Target::Topic(name) => Ok(Target::find_topic(api, name)?.path),
        }
    }

    /// Finds a topic. If it is missing and has a tenant's name, the error shows how to write a namespace.
    pub fn find_topic(api: &Api, name: &TopicName) -> Result<Topic> {
        Topic::find(api, name.clone()).map_err(|error| {
            let word = name.local();
            let is_tenant = error.exit_code() == exit::NOT_FOUND
                && TopicName::parse(word).as_ref() == Ok(name)
                && segment(word).is_ok_and(|it| api.get(&format!("namespaces/{it}")).is_ok());
            if !is_tenant {
                return error;
            }
            let hint = format!("{word} is a tenant, and a namespace is written {word}/NAMESPACE");
            AdminError::new(exit::NOT_FOUND, format!("{error}; {hint}"))
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Namespace(name) => name.fmt(f),
            Target::Topic(name) => name.fmt(f),
        }
    }
}

/// A topic that exists. Several routes would create one that does not.
pub struct Topic {
    pub name: TopicName,
    pub path: String,
    /// 0 if it is not partitioned.
    pub partitions: u32,
}

impl Topic {
    pub fn find(api: &Api, name: TopicName) -> Result<Topic> {
        let path = topic_path(&name)?;
        let found = api.get(&format!("{path}/partitions?checkAllowAutoCreation=false"));
        let Some(found) = unless(exit::NOT_FOUND, found)? else {
            let text = format!("topic {name} does not exist");
            return Err(AdminError::new(exit::NOT_FOUND, text));
        };
        Ok(Topic {
            name,
            path,
            partitions: partition_count(&found),
        })
    }

    /// Pulsar's statistics, over all partitions.
    pub fn stats(&self, api: &Api) -> Result<Value> {
        api.get(&match self.partitions {
            0 => format!("{}/stats?getPreciseBacklog=true", self.path),
            _ => format!("{}/partitioned-stats?getPreciseBacklog=true", self.path),
        })
    }

    /// Its partitions, or itself.
    pub fn parts(&self) -> Vec<TopicName> {
        match self.partitions {
            0 => vec![self.name.clone()],
            count => self.name.partitions(count).collect(),
        }
    }
}

pub fn partition_count(metadata: &Value) -> u32 {
    let count = metadata["partitions"].as_u64();
    count.and_then(|it| it.try_into().ok()).unwrap_or(0)
}

/// `TENANT/NAMESPACE`, encoded.
pub fn encoded(name: &NamespaceName) -> Result<String> {
    Ok(format!(
        "{}/{}",
        segment(name.tenant())?,
        segment(name.local())?
    ))
}

pub fn namespace_path(name: &NamespaceName) -> Result<String> {
    Ok(format!("namespaces/{}", encoded(name)?))
}

pub fn topic_path(name: &TopicName) -> Result<String> {
    let (domain, namespace) = (name.domain().as_str(), encoded(name.namespace())?);
    Ok(format!("{domain}/{namespace}/{}", segment(name.local())?))
}
