//! Schema types.

/// The protocol's number for raw bytes. Most clients send no schema instead, but Go's `BytesSchema`
/// registers this one.
pub const NONE: i32 = 0;
/// The protocol's number for "use the topic's schema"; only consumers send it.
pub const AUTO_CONSUME: i32 = 21;

/// The protocol's number for string schemas.
pub const STRING: i32 = 1;
pub(crate) const JSON: i32 = 2;
const PROTOBUF: i32 = 3;
pub(crate) const AVRO: i32 = 4;
pub(crate) const KEY_VALUE: i32 = 15;
pub(crate) const PROTOBUF_NATIVE: i32 = 20;
/// The definitions are in another registry, and each message has its `schema_id`.
pub(crate) const EXTERNAL: i32 = 22;

/// Pulsar's names, by the protocol's numbers.
const NAMES: [&str; 21] = [
    "NONE",
    "STRING",
    "JSON",
    "PROTOBUF",
    "AVRO",
    "BOOLEAN",
    "INT8",
    "INT16",
    "INT32",
    "INT64",
    "FLOAT",
    "DOUBLE",
    "DATE",
    "TIME",
    "TIMESTAMP",
    "KEY_VALUE",
    "INSTANT",
    "LOCAL_DATE",
    "LOCAL_TIME",
    "LOCAL_DATE_TIME",
    "PROTOBUF_NATIVE",
];

/// The name of a type as Pulsar writes it.
#[must_use]
pub fn kind_name(kind: i32) -> &'static str {
    let name = usize::try_from(kind).ok().and_then(|at| NAMES.get(at));
    match (name, kind) {
        (Some(name), _) => name,
        (None, AUTO_CONSUME) => "AUTO_CONSUME",
        (None, EXTERNAL) => "EXTERNAL",
        (None, _) => "unknown",
    }
}

/// Looks up a type by name. `None` if the name is unknown or topics cannot have that type.
#[must_use]
pub fn kind_of(name: &str) -> Option<i32> {
    // Pulsar stores BYTES as NONE.
    if name == "BYTES" {
        return Some(NONE);
    }
    if name == "EXTERNAL" {
        return Some(EXTERNAL);
    }
    let at = NAMES.iter().position(|known| *known == name)?;
    i32::try_from(at).ok()
}

/// Whether definitions of this type are Avro schemas in JSON.
pub(crate) fn is_avro(kind: i32) -> bool {
    matches!(kind, JSON | PROTOBUF | AVRO)
}
