//! One namespace isolation policy: which brokers may own which namespaces.

use hulse_model::NamespaceName;
use hulse_resources::pattern::TopicPattern;
use serde_json::Value;

/// Why an isolation policy is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct IsolationError(String);

/// Pulsar's `NamespaceIsolationData`, with its Java regular expressions compiled.
#[derive(Clone, Debug)]
pub struct IsolationPolicy {
    namespaces: Vec<TopicPattern>,
    primary: Vec<TopicPattern>,
    secondary: Vec<TopicPattern>,
    /// With fewer available primary brokers, the secondary brokers are used too.
    pub(crate) primaries_min: usize,
    /// A primary broker is available below this CPU usage in percent, and always if it is 100.
    usage_threshold: f64,
}

impl IsolationPolicy {
    /// Compiles a policy.
    ///
    /// # Errors
    ///
    /// A pattern or a failover parameter is invalid.
    pub fn parse(policy: &Value) -> Result<IsolationPolicy, IsolationError> {
        let patterns = |field: &str| {
            let compile = |pattern: &Value| {
                let text = pattern.as_str().ok_or_else(|| "not a string".to_owned());
                text.and_then(|it| TopicPattern::parse(it).map_err(|error| error.to_string()))
                    .map_err(|why| {
                        IsolationError(format!("invalid {field} regex {pattern}: {why}"))
                    })
            };
            let list = policy[field].as_array().into_iter().flatten();
            list.map(compile).collect::<Result<Vec<_>, _>>()
        };
        let parameter = |name: &str| {
            let text = policy["auto_failover_policy"]["parameters"][name].as_str();
            let number = text.and_then(|it| it.parse::<i32>().ok());
            number.ok_or_else(|| IsolationError(format!("the parameter {name} must be an integer")))
        };
        Ok(IsolationPolicy {
            namespaces: patterns("namespaces")?,
            primary: patterns("primary")?,
            secondary: patterns("secondary")?,
            primaries_min: usize::try_from(parameter("min_limit")?).unwrap_or(0),
            usage_threshold: parameter("usage_threshold")?.into(),
        })
    }

    /// Whether the policy applies to a namespace.
    pub fn covers(&self, namespace: &NamespaceName) -> bool {
        matches_any(&self.namespaces, namespace.as_str())
    }

    /// Whether the broker with this id is a primary broker.
    pub fn is_primary(&self, broker: &str) -> bool {
        matches_any(&self.primary, host(broker))
    }

    /// Whether the broker with this id is a secondary broker.
    pub fn is_secondary(&self, broker: &str) -> bool {
        matches_any(&self.secondary, host(broker))
    }

    pub(crate) fn is_available(&self, cpu_percent: f64) -> bool {
        self.usage_threshold >= 100.0 || cpu_percent < self.usage_threshold
    }
}

/// Policies match the host of a broker's id, without the port.
fn host(id: &str) -> &str {
    id.rsplit_once(':').map_or(id, |it| it.0)
}

fn matches_any(patterns: &[TopicPattern], text: &str) -> bool {
    patterns.iter().any(|it| it.matches_text(text))
}
