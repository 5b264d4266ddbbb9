//! The resource that a request's path names. All path segments are decoded here.
//!
//! axum's `Path` is not used: it cannot tell `+` from `%2B`, and in a topic name `+` is a space.

use super::error::{ApiError, ApiResult};
use hulse_model::name::{ENCODED_NAME_BYTES_MAX, url_decode, url_encode};
use hulse_model::{Domain, NamespaceName, TopicName};
use std::str::FromStr;

/// The tenant, namespace, topic and subscription that a path names, and its other parameters.
#[derive(Clone, Debug, Default)]
pub struct Target {
    domain: Option<Domain>,
    namespace: Option<NamespaceName>,
    topic: Option<TopicName>,
    /// The decoded parameters by name.
    parameters: Vec<(String, String)>,
}

impl Target {
    /// Reads the parameters of a `path` that matches the route's `template`.
    pub(super) fn parse(template: &str, path: &str) -> ApiResult<Target> {
        let mut target = Target::default();
        let mut previous = "";
        for (pattern, segment) in template.split('/').zip(path.split('/')) {
            match pattern {
                "persistent" | "non-persistent" | "{topic-domain}" => {
                    target.domain = Some(parse_domain(segment)?);
                }
                _ if pattern.starts_with('{') => {
                    let name = pattern.trim_matches(['{', '}']);
                    let value = decode(previous, name, segment)?;
                    target.parameters.push((name.to_owned(), value));
                }
                _ => {}
            }
            previous = pattern;
        }
        let names = ["cluster", "tenant", "namespace"].map(|name| target.parameter(name).len());
        check_length("Name", names.iter().sum())?;
        let (tenant, namespace) = (target.parameter("tenant"), target.parameter("namespace"));
        if let Some(local) = target.find("topic") {
            // Schema paths have no domain.
            let domain = target.domain.unwrap_or(Domain::Persistent);
            let topic = TopicName::from_parts(domain, tenant, namespace, local);
            let topic = topic.map_err(|error| ApiError::new(412, error.to_string()))?;
            if let Some(name) = target.subscription() {
                let bytes = topic.persistence_name().len() + 1 + url_encode(name).len();
                check_length("Subscription name, URL-encoded and with its topic,", bytes)?;
            }
            target.namespace = Some(topic.namespace().clone());
            target.topic = Some(topic);
        } else if target.find("namespace").is_some() {
            let namespace = NamespaceName::new(tenant, namespace);
            let invalid = |_| ApiError::new(412, "Namespace name is not valid");
            target.namespace = Some(namespace.map_err(invalid)?);
        }
        Ok(target)
    }

    /// The tenant.
    pub fn tenant(&self) -> Option<&str> {
        self.find("tenant")
    }

    /// The namespace.
    pub fn namespace(&self) -> Option<&NamespaceName> {
        self.namespace.as_ref()
    }

    /// The range of the namespace's bundle.
    pub fn bundle(&self) -> Option<&str> {
        self.find("bundle")
    }

    /// The topic domain.
    pub fn domain(&self) -> Option<Domain> {
        self.domain
    }

    /// The topic.
    pub fn topic(&self) -> Option<&TopicName> {
        self.topic.as_ref()
    }

    /// The subscription.
    pub fn subscription(&self) -> Option<&str> {
        self.find("subName").or(self.find("subscription"))
    }

    /// A decoded path parameter, or "" if the route has none of this name.
    pub(crate) fn parameter(&self, name: &str) -> &str {
        self.find(name).unwrap_or_default()
    }

    /// A numeric path parameter. Pulsar returns 404 if it is not a number.
    pub(crate) fn number<T: FromStr>(&self, name: &str) -> ApiResult<T> {
        let text = self.parameter(name);
        let invalid = || format!("'{text}' is not a valid number for this path");
        text.parse().map_err(|_| ApiError::new(404, invalid()))
    }

    fn find(&self, name: &str) -> Option<&str> {
        let found = self.parameters.iter().find(|(found, _)| found == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// Names must fit in a metadata path.
fn check_length(subject: &str, bytes: usize) -> ApiResult<()> {
    if bytes > ENCODED_NAME_BYTES_MAX {
        let text = format!(
            "{subject} of {bytes} bytes is too long: at most {ENCODED_NAME_BYTES_MAX} are allowed"
        );
        return Err(ApiError::new(412, text));
    }
    Ok(())
}

fn parse_domain(segment: &str) -> ApiResult<Domain> {
    match segment {
        "persistent" => Ok(Domain::Persistent),
        "non-persistent" => Ok(Domain::NonPersistent),
        other => Err(ApiError::new(
            412,
            format!("Invalid topic domain '{other}': expected persistent or non-persistent"),
        )),
    }
}

/// Decodes a segment as Pulsar does, which differs by route. `previous` is the part of the template
/// before the parameter.
fn decode(previous: &str, parameter: &str, segment: &str) -> ApiResult<String> {
    let percent_decoded = || url_decode(&segment.replace('+', "%2B"));
    let (decoded, status) = match (previous, parameter) {
        // Clients encode this name twice: `team/app` arrives as `team%252Fapp`. A name such as
        // `100%` that cannot be decoded again was encoded only once.
        ("subscription", "subName") => {
            let twice = |once: String| url_decode(&once).unwrap_or(once);
            (percent_decoded().map(twice), 412)
        }
        // Form encoding, in which `+` is a space.
        (_, "topic" | "subName") => (url_decode(segment), 412),
        (_, "key" | "value" | "role" | "subscription") => (percent_decoded(), 400),
        // The rules for names and numbers reject what is not decoded.
        _ => return Ok(percent_decoded().unwrap_or_else(|| segment.to_owned())),
    };
    decoded.ok_or_else(|| ApiError::new(status, format!("'{segment}' is not URL-encoded")))
}
