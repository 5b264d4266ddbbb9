//! The policy table as the command line and the console see it: names, routes, units, what a
//! policy does, and what means that it is unset.

mod fields;
mod meanings;

pub use fields::{Unit, short_name};

pub use hulse_resources::policy_table::Encoding;

use axum::http::Method;
use hulse_resources::policy_table::{POLICIES, Policy, Shape, Source, Unset};
use meanings::{GROUPS, Meaning};
use serde_json::{Value, json};

const QUOTA_ACTIONS: &str = "producer_request_hold|producer_exception|consumer_backlog_eviction";

/// The two backlog quotas: Pulsar's type, the name, the field of the limit and its default's key.
const QUOTAS: [[&str; 4]; 2] = [
    [
        "destination_storage",
        "backlog-quota",
        "limitSize",
        "backlogQuotaDefaultLimitBytes",
    ],
    [
        "message_age",
        "backlog-quota-age",
        "limitTime",
        "backlogQuotaDefaultLimitSecond",
    ],
];

/// A row of the table, or one of the two quotas that share a row.
#[derive(Clone, Copy)]
pub struct Entry {
    policy: &'static Policy,
    quota: Option<&'static [&'static str; 4]>,
}

impl Entry {
    /// Every policy.
    pub fn all() -> impl Iterator<Item = Entry> {
        POLICIES.iter().flat_map(|policy| {
            let quotas = match policy.field {
                "backlog_quota_map" => QUOTAS.iter().map(Some).collect(),
                _ => vec![None],
            };
            quotas.into_iter().map(move |quota| Entry { policy, quota })
        })
    }

    /// Takes the name, or Pulsar's at either level, in any case and with any dashes.
    pub fn find(text: &str) -> Option<Entry> {
        let plain = |name: &str| name.replace(['-', '_'], "").to_lowercase();
        Entry::all().find(|it| {
            let names = [&it.name(), it.policy.path(false), it.policy.path(true)];
            (names.iter()).any(|name| !name.is_empty() && plain(name) == plain(text))
        })
    }

    /// Pulsar's route in lower case with dashes.
    pub fn name(self) -> String {
        if let Some([_, name, ..]) = self.quota {
            return (*name).to_owned();
        }
        let route = self.read_route(false).unwrap_or(self.policy.path(true));
        let (mut name, mut is_in_word) = (String::new(), false);
        for letter in route.chars() {
            name.extend((is_in_word && letter.is_uppercase()).then_some('-'));
            name.push(letter.to_ascii_lowercase());
            is_in_word = letter.is_lowercase();
        }
        name
    }

    /// The heading under which it is listed.
    pub fn group(self) -> &'static str {
        self.meaning().1
    }

    /// What it does, in whole sentences.
    pub fn description(self) -> &'static str {
        self.meaning().2.description
    }

    /// Its place in the list, its group and its meaning.
    fn meaning(self) -> (usize, &'static str, Meaning) {
        let name = self.name();
        (GROUPS.iter())
            .flat_map(|(group, all)| all.iter().map(move |it| (*group, *it)))
            .enumerate()
            .find_map(|(order, (group, it))| (it.name == name).then_some((order, group, it)))
            .unwrap_or((0, "", meanings::policy("", "")))
    }

    /// The name that tells the unit of a single value.
    pub fn field(self) -> &'static str {
        self.policy.field
    }

    /// Whether namespaces have it.
    pub fn is_on_namespaces(self) -> bool {
        self.read_route(false).is_some()
    }

    /// Whether topics have it.
    pub fn is_on_topics(self) -> bool {
        self.read_route(true).is_some()
    }

    /// The shape of the value.
    pub fn template(self) -> Value {
        match self.quota {
            Some([.., limit, _]) => json!({*limit: 0, "policy": QUOTA_ACTIONS}),
            None => self.policy.shape.template(),
        }
    }

    /// The value of a field that no level has, if leaving it out is harmless. Null is absent.
    pub fn field_default(self, field: &str) -> Option<Value> {
        match field {
            "topicType" => Some("non-partitioned".into()),
            "defaultNumPartitions" => Some(Value::Null),
            _ if field.contains("Throttling") => Some(json!(-1)),
            "ratePeriodInSecond" => Some(json!(1)),
            "relativeToPublishRate" => Some(json!(false)),
            _ => None,
        }
    }

    /// The last segment of the route that reads it, if the level has the policy.
    pub fn read_route(self, is_topic: bool) -> Option<&'static str> {
        Some(self.policy.route(is_topic)?.path)
    }

    /// What follows the path of the namespace or topic.
    ///
    /// # Errors
    /// The level does not have the policy.
    pub fn write_route(self, is_topic: bool) -> Result<String, String> {
        match (self.quota, self.read_route(is_topic)) {
            (Some([kind, ..]), _) => Ok(format!("/backlogQuota?backlogQuotaType={kind}")),
            (None, Some(route)) => Ok(format!("/{route}")),
            (None, None) => Err(match is_topic {
                true => format!("{} is a policy of namespaces only", self.name()),
                false => format!("{} is a policy of topics only", self.name()),
            }),
        }
    }

    /// The method that sets it.
    pub fn method(self, is_topic: bool) -> Method {
        match self.methods(is_topic).contains(&"PUT") {
            true => Method::PUT,
            false => Method::POST,
        }
    }

    /// How that request carries the value.
    pub fn encoding(self, is_topic: bool) -> Encoding {
        (self.policy.route(is_topic)).map_or(Encoding::Json, |it| it.encoding)
    }

    /// The route to delete, or the route and the default to set where Pulsar has no deletion.
    ///
    /// # Errors
    /// The level does not have the policy, or always has a value.
    pub fn removal(self, is_topic: bool) -> Result<(String, Option<Value>), String> {
        let route = self.write_route(is_topic)?;
        if self.methods(is_topic).contains(&"DELETE") {
            return Ok((route, None));
        }
        match self.policy.field {
            "offload_policies" => Ok(("/removeOffloadPolicies".to_owned(), None)),
            "replication_clusters" | "schema_auto_update_compatibility_strategy" => Err(format!(
                "{} of a namespace cannot be removed; set another value",
                self.name()
            )),
            _ => Ok((route, Some(self.initial()))),
        }
    }

    /// This policy's part of a response.
    pub fn extract(self, mut response: Value) -> Value {
        match (self.quota, response.as_object_mut()) {
            (Some([kind, ..]), Some(quotas)) => quotas.remove(*kind).unwrap_or_default(),
            _ => response,
        }
    }

    /// Whether a level answers this when it has no value.
    pub fn is_unset(self, value: &Value, is_topic: bool) -> bool {
        self.unset_values(is_topic).contains(value)
    }

    fn unset_values(self, is_topic: bool) -> [Value; 6] {
        let initial = match is_topic {
            true => json!((self.policy.unset == Unset::False).then_some(false)),
            false => self.initial(),
        };
        let undefined = json!("UNDEFINED");
        [
            Value::Null,
            json!([]),
            json!({}),
            json!(""),
            undefined,
            initial,
        ]
    }

    /// The value that the broker's settings give.
    pub fn broker_default(self, settings: &Value) -> Value {
        let setting = |key: &str| setting_text(settings, key);
        let stores = ["metadataStoreUrl", "zookeeperServers"].map(setting);
        let is_clustered = stores.iter().flatten().any(|it| !it.is_empty());
        let Some([.., limit, key]) = self.quota else {
            let value = self.policy.of_broker(is_clustered, &setting);
            return if value.is_null() {
                self.initial()
            } else {
                value
            };
        };
        let read = |key| Source::Key(key).resolve(is_clustered, &setting);
        let value = match read("backlogQuotaDefaultLimitGB").as_f64() {
            Some(gigabytes) if gigabytes > 0.0 && *limit == "limitSize" => {
                Value::from((gigabytes * f64::from(1_u32 << 30)) as i64)
            }
            _ => read(key),
        };
        json!({*limit: value, "policy": read("backlogQuotaDefaultRetentionPolicy")})
    }

    /// The same, with the settings that Pulsar's `?applied=true` leaves out.
    fn configured(self, settings: &Value) -> Value {
        let setting = |key: &str| setting_text(settings, key);
        let read = |key: &'static str| Source::Key(key).resolve(false, &setting);
        match (self.meaning().2.keys, self.policy.shape) {
            ([], _) => self.broker_default(settings),
            (keys, Shape::Fields(fields)) => (fields.iter().zip(keys))
                .map(|(field, key)| (field.name, read(key)))
                .collect(),
            ([key, ..], _) => read(key),
        }
    }

    /// The settings that give the broker's value.
    fn keys(self) -> Vec<&'static str> {
        let mut sources = vec![self.policy.broker, self.quota.map(|it| Source::Key(it[3]))];
        if let Shape::Fields(fields) = self.policy.shape {
            sources.extend(fields.iter().map(|it| it.broker));
        }
        let keys = sources.into_iter().filter_map(|source| match source? {
            Source::Key(keys) | Source::OneOf(keys) | Source::InCluster(keys, _) => Some(keys),
            Source::Number(_) => None,
        });
        (keys.flat_map(|it| it.split('|')))
            .chain(self.meaning().2.keys.iter().copied())
            .collect()
    }

    /// Everything above, for the console.
    pub(crate) fn to_json(self, settings: Option<&Value>) -> Value {
        let (order, group, meaning) = self.meaning();
        let level = |is_topic| {
            let removal = self.removal(is_topic).ok();
            Some(json!({
                "read": self.read_route(is_topic)?,
                "write": self.write_route(is_topic).ok()?,
                "method": self.method(is_topic).as_str(),
                "encoding": self.encoding(is_topic),
                "removal": removal.map(|(route, value)| json!({"route": route, "value": value})),
                "unset": self.unset_values(is_topic),
            }))
        };
        let field = |name: Option<&str>, template: &Value| {
            let default = name.and_then(|it| self.field_default(it));
            let label = name.map_or("", short_name);
            let special = meaning.special.iter().find(|it| it[0] == label);
            let word = |index: usize| special.map(|it| it[index]).filter(|it| !it.is_empty());
            json!({
                "name": name,
                "label": name.map(short_name),
                "template": template,
                "unit": Unit::of(name.unwrap_or(self.field())),
                "default": default,
                "zero": word(1),
                "negative": word(2),
            })
        };
        let fields = match self.template() {
            Value::Object(all) => all
                .iter()
                .map(|(it, shape)| field(Some(it), shape))
                .collect(),
            single => vec![field(None, &single)],
        };
        json!({
            "name": self.name(),
            "quota": self.quota.map(|it| it[0]),
            "fields": fields,
            "namespace": level(false),
            "topic": level(true),
            "broker": settings.map(|it| self.broker_default(it)),
            "configured": settings.map(|it| self.configured(it)),
            "settings": self.keys(),
            "order": order,
            "group": group,
            "description": meaning.description,
            "absent": meaning.absent,
        })
    }

    /// What a new namespace has, for the policies that are never absent.
    fn initial(self) -> Value {
        serde_json::from_str(self.policy.initial).unwrap_or_default()
    }

    fn methods(self, is_topic: bool) -> &'static [&'static str] {
        self.policy.route(is_topic).map_or(&[], |it| it.writes)
    }
}

fn setting_text(settings: &Value, key: &str) -> Option<String> {
    match &settings[key] {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

#[cfg(test)]
mod tests;
