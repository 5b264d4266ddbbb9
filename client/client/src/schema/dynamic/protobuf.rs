//! The messages of a `PROTOBUF_NATIVE` schema from and to JSON.

use super::{number, parse_json, shortened, whole_float, widened};
use crate::schema::SchemaError;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use prost_reflect::prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor,
    Value as Field,
};
use serde_json::{Value, json};

pub fn parse(definition: &[u8]) -> Result<MessageDescriptor, SchemaError> {
    let json = parse_json(definition)?;
    let text = |field: &str| json[field].as_str().unwrap_or_default();
    let files = (BASE64_STANDARD.decode(text("fileDescriptorSet"))).map_err(SchemaError::new)?;
    let pool = DescriptorPool::decode(files.as_slice()).map_err(SchemaError::new)?;
    let root = pool.get_message_by_name(text("rootMessageTypeName"));
    root.ok_or_else(|| SchemaError::new("the schema lacks its root message"))
}

pub fn decode(root: &MessageDescriptor, payload: &[u8]) -> Result<Value, SchemaError> {
    let message = DynamicMessage::decode(root.clone(), payload).map_err(SchemaError::new)?;
    Ok(object(&message))
}

fn object(message: &DynamicMessage) -> Value {
    let fields = message.fields();
    fields
        .map(|(it, value)| (it.name().to_owned(), convert(value, &it.kind())))
        .collect()
}

fn convert(value: &Field, kind: &Kind) -> Value {
    match value {
        Field::Bool(it) => json!(it),
        Field::I32(it) => json!(it),
        Field::I64(it) => json!(it),
        Field::U32(it) => json!(it),
        Field::U64(it) => json!(it),
        Field::F32(it) => number(widened(*it)),
        Field::F64(it) => number(*it),
        Field::String(it) => json!(it),
        Field::Bytes(it) => BASE64_STANDARD.encode(it).into(),
        Field::EnumNumber(number) => match kind.as_enum().and_then(|it| it.get_value(*number)) {
            Some(known) => known.name().into(),
            None => json!(number),
        },
        Field::Message(it) => object(it),
        Field::List(all) => all.iter().map(|it| convert(it, kind)).collect(),
        Field::Map(all) => {
            let of_values = kind
                .as_message()
                .map(|it| it.map_entry_value_field().kind());
            let name = |key: &MapKey| match key {
                MapKey::String(text) => text.clone(),
                other => convert(&other.clone().into(), kind).to_string(),
            };
            let kind = of_values.as_ref().unwrap_or(kind);
            all.iter()
                .map(|(key, it)| (name(key), convert(it, kind)))
                .collect()
        }
    }
}

pub fn encode(root: &MessageDescriptor, text: &[u8]) -> Result<Bytes, SchemaError> {
    let json = parse_json(text)?;
    let message = message(root, &json).map_err(SchemaError::new)?;
    Ok(message.encode_to_vec().into())
}

fn message(descriptor: &MessageDescriptor, json: &Value) -> Result<DynamicMessage, String> {
    let given = json.as_object();
    let given = given.ok_or_else(|| format!("{} is not an object", shortened(json)))?;
    let mut message = DynamicMessage::new(descriptor.clone());
    for (name, json) in given.iter().filter(|(_, it)| !it.is_null()) {
        let found = descriptor.get_field_by_name(name);
        let found = found.or_else(|| descriptor.get_field_by_json_name(name));
        let found = found.ok_or_else(|| format!("the schema has no field '{name}'"))?;
        // Setting it would clear the other.
        if let Some(choice) = found.containing_oneof()
            && choice.fields().any(|it| message.has_field(&it))
        {
            return Err(format!("'{}' takes only one field", choice.name()));
        }
        let value = field(&found, json).map_err(|cause| format!("field '{name}': {cause}"))?;
        (message.try_set_field(&found, value)).map_err(|error| error.to_string())?;
    }
    let is_missing = |it: &FieldDescriptor| it.is_required() && !message.has_field(it);
    match descriptor.fields().find(is_missing) {
        Some(it) => Err(format!("field '{}': it is missing", it.name())),
        None => Ok(message),
    }
}

fn field(descriptor: &FieldDescriptor, json: &Value) -> Result<Field, String> {
    match (descriptor.kind(), json) {
        (Kind::Message(entry), Value::Object(all)) if descriptor.is_map() => {
            let (of_keys, of_values) = (entry.map_entry_key_field(), entry.map_entry_value_field());
            let entry = |(key, value): (&String, &Value)| {
                let key = match of_keys.kind() {
                    Kind::String => json!(key),
                    _ => key.parse().unwrap_or_else(|_| json!(key)),
                };
                let key = single(&of_keys.kind(), &key)?.into_map_key();
                Ok((key.ok_or("invalid key")?, single(&of_values.kind(), value)?))
            };
            all.iter()
                .map(entry)
                .collect::<Result<_, _>>()
                .map(Field::Map)
        }
        (kind, Value::Array(all)) if descriptor.is_list() => {
            let items = all.iter().map(|it| single(&kind, it));
            items.collect::<Result<_, _>>().map(Field::List)
        }
        _ if descriptor.is_list() || descriptor.is_map() => {
            Err(format!("{} is not a list or a map", shortened(json)))
        }
        (kind, _) => single(&kind, json),
    }
}

fn single(kind: &Kind, json: &Value) -> Result<Field, String> {
    let int64 = || json.as_i64().or_else(|| whole_float(json));
    let int32 = || int64()?.try_into().ok();
    let uint64 = || json.as_u64().or_else(|| int64()?.try_into().ok());
    // JSON has no number for NaN and the infinities, so they are words.
    let not_finite = || {
        let word = json.as_str().filter(|it| !it.contains(char::is_numeric))?;
        word.parse::<f64>().ok()
    };
    let value = match kind {
        Kind::Message(descriptor) => return message(descriptor, json).map(Field::Message),
        Kind::Double => json.as_f64().or_else(not_finite).map(Field::F64),
        Kind::Float => (json.as_f64().map(|it| it as f32))
            .filter(|it| it.is_finite())
            .or_else(|| not_finite().map(|it| it as f32))
            .map(Field::F32),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => int32().map(Field::I32),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => int64().map(Field::I64),
        Kind::Uint32 | Kind::Fixed32 => uint64().and_then(|it| it.try_into().ok()).map(Field::U32),
        Kind::Uint64 | Kind::Fixed64 => uint64().map(Field::U64),
        Kind::Bool => json.as_bool().map(Field::Bool),
        Kind::String => json.as_str().map(|it| Field::String(it.to_owned())),
        Kind::Bytes => {
            let bytes = json.as_str().and_then(|it| BASE64_STANDARD.decode(it).ok());
            bytes.map(|it| Field::Bytes(it.into()))
        }
        Kind::Enum(known) => {
            let named = json.as_str().and_then(|it| known.get_value_by_name(it));
            named
                .map(|it| it.number())
                .or_else(int32)
                .map(Field::EnumNumber)
        }
    };
    value.ok_or_else(|| format!("{} is not a valid {kind:?}", shortened(json)))
}
