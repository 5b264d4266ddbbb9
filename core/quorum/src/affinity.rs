//! The groups of bookies that a ledger may use. A ledger keeps them in its metadata, in Pulsar's
//! form, so that replacements follow them too.

use hulse_bookkeeper_wire::metadata::LedgerMetadataFormat;
use hulse_model::NamespaceName;
use serde_json::{Value, json};

const METADATA_KEY: &str = "EnsemblePlacementPolicyConfig";
const POLICY_CLASS: &str =
    "org.apache.pulsar.bookie.rackawareness.IsolatedBookieEnsemblePlacementPolicy";
const PROPERTIES: [&str; 2] = ["isolationBookieGroups", "secondaryIsolationBookieGroups"];
const POLICY_FIELDS: [&str; 2] = [
    "bookkeeperAffinityGroupPrimary",
    "bookkeeperAffinityGroupSecondary",
];

/// The custom metadata whose values start with the owner's namespace, perhaps after a domain.
const OWNER_KEYS: [&str; 3] = [
    "pulsar/managed-ledger",
    "pulsar/compactedTopic",
    "pulsar/schemaId",
];

/// Two lists of group names, separated by commas. The default allows every bookie.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Affinity {
    /// The groups to use.
    pub primary: String,
    /// The groups to use when those have too few bookies.
    pub secondary: String,
}

impl Affinity {
    /// The affinity that a ledger was created with.
    #[must_use]
    pub fn of_ledger(metadata: &LedgerMetadataFormat) -> Affinity {
        let stored = metadata
            .custom_metadata
            .iter()
            .find(|it| it.key() == METADATA_KEY);
        let stored = stored.and_then(|it| serde_json::from_slice::<Value>(it.value()).ok());
        Affinity::read(&stored.unwrap_or_default()["properties"], PROPERTIES).unwrap_or_default()
    }

    /// The affinity in a namespace's local policies.
    pub(crate) fn of_policies(stored: &[u8]) -> serde_json::Result<Option<Affinity>> {
        let policies: Value = serde_json::from_slice(stored)?;
        Ok(Affinity::read(
            &policies["bookieAffinityGroup"],
            POLICY_FIELDS,
        ))
    }

    fn read(object: &Value, fields: [&str; 2]) -> Option<Affinity> {
        let [primary, secondary] = fields.map(|it| object[it].as_str().unwrap_or("").to_owned());
        Some(Affinity { primary, secondary }).filter(Affinity::is_set)
    }

    pub(crate) fn is_set(&self) -> bool {
        !self.primary.is_empty()
    }

    pub(crate) fn to_metadata(&self) -> Option<(String, Vec<u8>)> {
        self.is_set().then(|| {
            let properties = json!({PROPERTIES[0]: self.primary, PROPERTIES[1]: self.secondary});
            let value = json!({"policyClass": POLICY_CLASS, "properties": properties});
            (METADATA_KEY.to_owned(), value.to_string().into_bytes())
        })
    }

    /// The order in which bookies of these groups are chosen: primary, secondary, and those without a
    /// group. `None` for a bookie that belongs to others.
    #[must_use]
    pub fn rank(&self, groups: &[String]) -> Option<usize> {
        let names = |list: &str| {
            list.split(',')
                .map(str::trim)
                .any(|name| name == "*" || groups.iter().any(|it| it == name))
        };
        let tiers = [
            !self.is_set() || names(&self.primary),
            names(&self.secondary),
            groups.is_empty(),
        ];
        tiers.into_iter().position(|is_in| is_in)
    }
}

/// The namespace that a new ledger is for.
pub(crate) fn namespace_of(custom: &[(String, Vec<u8>)]) -> Option<NamespaceName> {
    let (_, owner) = custom
        .iter()
        .find(|(key, _)| OWNER_KEYS.contains(&key.as_str()))?;
    let mut names = str::from_utf8(owner)
        .ok()?
        .trim_start_matches("persistent://")
        .split('/');
    NamespaceName::new(names.next()?, names.next()?).ok()
}
