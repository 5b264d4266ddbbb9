//! The table of policies. A row says how a policy is stored, what its value looks like, which routes
//! set it, and how it is enforced. The admin API, the command line and the console all follow it.

mod rows;

pub use rows::POLICIES;

use hulse_events::Policies;
use serde_json::Value;

/// The form of a value.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    /// False unless it is given.
    Switch,
    /// A number of 32 bits, and its value if it is left out. Pulsar's tools could not read a larger one.
    Int(i64),
    /// The same with 64 bits.
    Long(i64),
    /// A number with a fraction.
    Fraction,
    /// Any name.
    Text,
    /// One of the names between the bars.
    Choice(&'static str),
    /// An array.
    List(&'static Shape),
    /// An object.
    Fields(&'static [Field]),
    /// An object with any fields.
    Map,
    /// The two backlog quotas, by Pulsar's type.
    Quotas,
}

/// A field of an object.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// Pulsar's name.
    pub name: &'static str,
    /// The name that people write.
    pub label: &'static str,
    /// Its form.
    pub shape: Shape,
    /// Its value on the broker's level.
    pub broker: Option<Source>,
}

/// Where the broker's level takes a value from.
#[derive(Clone, Copy, Debug)]
pub enum Source {
    /// The first of the configuration keys between the bars that has a value.
    Key(&'static str),
    /// A list with the value of this key.
    OneOf(&'static str),
    /// A constant.
    Number(i64),
    /// This key in a cluster, and the constant on a standalone broker.
    InCluster(&'static str, i64),
}

/// How a request carries a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Encoding {
    /// As the body.
    Json,
    /// As the body, without quotes.
    Text,
    /// As a parameter with the name of the route.
    Query,
    /// As the last segment.
    Path,
    /// Setting it means true, and deleting it false.
    Flag,
}

/// A policy's route on one level.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The last segment.
    pub path: &'static str,
    /// The HTTP methods that set or remove it.
    pub writes: &'static [&'static str],
    /// How they carry the value.
    pub encoding: Encoding,
    /// Pulsar's error for a negative count, if it is not the usual one.
    pub below_zero: Option<&'static str>,
}

/// What a request without a value does to a topic's policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EmptyBody {
    /// It removes the policy.
    Removes,
    /// It changes nothing.
    Keeps,
    /// It is an error.
    Refused,
}

/// Pulsar's response for a topic without the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unset {
    /// 200 without a body.
    Blank,
    /// 204.
    NoContent,
    /// The same, or `[]` if the topic has other policies.
    NoContentOrList,
    /// `{}`.
    EmptyMap,
    /// `false`.
    False,
}

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// The field in the stored policies.
    pub field: &'static str,
    /// Whether that field has a value for each cluster.
    pub is_by_cluster: bool,
    /// Pulsar's `PolicyName`; empty if only a tenant's administrators have access.
    pub permission: &'static str,
    /// The form of its value.
    pub shape: Shape,
    /// Whether the admin API checks a value with code of its own, instead of by the shape.
    pub is_checked_apart: bool,
    /// Its route, if namespaces have it.
    pub namespace: Option<Route>,
    /// Its route, if topics have it.
    pub topic: Option<Route>,
    /// See [`EmptyBody`].
    pub empty_body: EmptyBody,
    /// See [`Unset`].
    pub unset: Unset,
    /// The value on the broker's level, unless the fields have theirs.
    pub broker: Option<Source>,
    /// The JSON that a new namespace has, for a policy that is never absent.
    pub initial: &'static str,
    /// Whether it has an effect.
    pub is_enforced: bool,
    /// Applies a stored value that is not null.
    pub(crate) apply: fn(&mut Policies, &Value),
}

const fn field(name: &'static str, label: &'static str, shape: Shape) -> Field {
    Field {
        name,
        label,
        shape,
        broker: None,
    }
}

impl Field {
    const fn broker(self, default: Source) -> Field {
        Field {
            broker: Some(default),
            ..self
        }
    }
}

const fn route(path: &'static str, writes: &'static [&'static str]) -> Route {
    Route {
        path,
        writes,
        encoding: Encoding::Json,
        below_zero: None,
    }
}

impl Route {
    const fn encoding(self, encoding: Encoding) -> Route {
        Route { encoding, ..self }
    }

    const fn below_zero(self, error: &'static str) -> Route {
        Route {
            below_zero: Some(error),
            ..self
        }
    }
}

const fn policy(field: &'static str, permission: &'static str, shape: Shape) -> Policy {
    Policy {
        field,
        is_by_cluster: false,
        permission,
        shape,
        is_checked_apart: false,
        namespace: None,
        topic: None,
        empty_body: EmptyBody::Removes,
        unset: Unset::Blank,
        broker: None,
        initial: "null",
        is_enforced: false,
        apply: |_, _| {},
    }
}

impl Policy {
    const fn by_cluster(self) -> Policy {
        Policy {
            is_by_cluster: true,
            ..self
        }
    }

    const fn checked_apart(self) -> Policy {
        Policy {
            is_checked_apart: true,
            ..self
        }
    }

    const fn namespace(self, route: Route) -> Policy {
        Policy {
            namespace: Some(route),
            ..self
        }
    }

    const fn topic(self, route: Route, empty_body: EmptyBody, unset: Unset) -> Policy {
        Policy {
            topic: Some(route),
            empty_body,
            unset,
            ..self
        }
    }

    const fn broker(self, default: Source) -> Policy {
        Policy {
            broker: Some(default),
            ..self
        }
    }

    const fn initial(self, initial: &'static str) -> Policy {
        Policy { initial, ..self }
    }

    const fn enforce(self, apply: fn(&mut Policies, &Value)) -> Policy {
        Policy {
            apply,
            is_enforced: true,
            ..self
        }
    }

    /// For a policy that `enforced` reads together with others.
    const fn enforced_apart(self) -> Policy {
        Policy {
            is_enforced: true,
            ..self
        }
    }

    /// The policies that topics or namespaces have, each with its route.
    pub fn of_level(is_topic: bool) -> impl Iterator<Item = (&'static Policy, Route)> {
        (POLICIES.iter()).filter_map(move |it| Some((it, it.route(is_topic)?)))
    }

    /// Finds a namespace's policy by its stored field.
    #[must_use]
    pub fn by_field(field: &str) -> Option<&'static Policy> {
        (POLICIES.iter()).find(|it| it.field == field && it.namespace.is_some())
    }

    /// The last segment of its route on a level, or nothing.
    #[must_use]
    pub fn path(&self, is_topic: bool) -> &'static str {
        self.route(is_topic).map_or("", |it| it.path)
    }

    /// Its route on the level of topics or of namespaces.
    #[must_use]
    pub fn route(&self, is_topic: bool) -> Option<Route> {
        if is_topic { self.topic } else { self.namespace }
    }

    /// The value that the broker's settings give, or null if the policy has no such level.
    pub fn of_broker(&self, is_clustered: bool, setting: &dyn Fn(&str) -> Option<String>) -> Value {
        let resolve = |default: Option<Source>| Some(default?.resolve(is_clustered, setting));
        let value = match self.shape {
            Shape::Fields(fields) => (fields.iter())
                .map(|it| Some((it.name, resolve(it.broker)?)))
                .collect(),
            _ => resolve(self.broker),
        };
        value.unwrap_or_default()
    }
}

impl Source {
    /// Its value, with the given settings.
    pub fn resolve(self, is_clustered: bool, setting: &dyn Fn(&str) -> Option<String>) -> Value {
        let read = |keys: &str| {
            let value = keys
                .split('|')
                .filter_map(setting)
                .find(|it| !it.is_empty());
            let value = value.unwrap_or_default();
            serde_json::from_str(&value).unwrap_or_else(|_| Value::from(value))
        };
        match self {
            Source::Key(keys) => read(keys),
            Source::OneOf(key) => Value::Array(vec![read(key)]),
            Source::InCluster(key, _) if is_clustered => read(key),
            Source::Number(number) | Source::InCluster(_, number) => number.into(),
        }
    }
}

impl Shape {
    /// A value of this form in which nothing is given. A string lists the names that it may be.
    #[must_use]
    pub fn template(self) -> Value {
        match self {
            Shape::Switch => false.into(),
            Shape::Int(number) | Shape::Long(number) => number.into(),
            Shape::Fraction => 0.0.into(),
            Shape::Text => "".into(),
            Shape::Choice(names) => names.into(),
            Shape::List(item) => Value::Array(vec![item.template()]),
            Shape::Fields(fields) => fields
                .iter()
                .map(|it| (it.name, it.shape.template()))
                .collect(),
            Shape::Map | Shape::Quotas => Value::Object(serde_json::Map::new()),
        }
    }
}
