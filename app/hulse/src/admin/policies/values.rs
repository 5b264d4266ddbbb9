//! Policy values as people write them, such as `time=7d size=10GiB`, and as Pulsar's JSON.

use crate::admin::report::{cell, members};
use crate::units::{exact_duration, exact_size, parse_duration, parse_size};
use hulse_admin::catalog::{Entry, Unit, short_name};
use hulse_model::number;
use serde_json::{Map, Value, json};

/// Shown instead of a secret.
const HIDDEN: &str = "(hidden)";

/// A bare number other than 0 and -1 is refused where Pulsar's unit would surprise.
fn parse_number(unit: Unit, text: &str) -> Result<Value, String> {
    let (amount, step) = match (unit, number::whole::<i64>(text)) {
        _ if text == "unlimited" => return Ok(json!(-1)),
        (_, Some(number @ -1..=0)) | (Unit::Count | Unit::Bytes(1), Some(number)) => {
            return Ok(json!(number));
        }
        (Unit::Count, None) => return Err("expected a whole number".to_owned()),
        (Unit::Millis(step), _) => (parse_duration(text)?.as_millis(), step),
        // Rounding up keeps more.
        (Unit::Bytes(step), _) => (
            u128::from(parse_size(text)?).next_multiple_of(step.into()),
            step,
        ),
    };
    match i64::try_from(amount / u128::from(step)) {
        Ok(number) if amount.is_multiple_of(step.into()) => Ok(json!(number)),
        Ok(_) => Err(format!("expected a multiple of {}", format_number(unit, 1))),
        Err(_) => Err("it is too large".to_owned()),
    }
}

fn format_number(unit: Unit, number: u64) -> String {
    match unit {
        Unit::Millis(step) => exact_duration(number.saturating_mul(step)),
        Unit::Bytes(step) => exact_size(number.saturating_mul(step)),
        Unit::Count => number.to_string(),
    }
}

/// Converts the words of a command line to Pulsar's JSON, with only the fields that they give.
pub fn parse(entry: Entry, words: &[String]) -> Result<Value, String> {
    let template = entry.template();
    let value = match words {
        [text] if is_json(&template, text) => parse_json(entry, text),
        _ => parse_words(entry, &template, words).and_then(|it| check_fields(&template, it)),
    };
    value.map_err(|cause| format!("{cause}; {} takes {}", entry.name(), syntax(entry)))
}

fn is_json(template: &Value, text: &str) -> bool {
    match template {
        // A name may begin with anything.
        Value::String(_) => text
            .parse()
            .is_ok_and(|it: Value| it.is_object() || it.is_string()),
        _ => text.trim_start().starts_with(['{', '[']),
    }
}

/// Takes Pulsar's JSON, alone or as `get --json` prints it.
fn parse_json(entry: Entry, text: &str) -> Result<Value, String> {
    let mut value: Value = text
        .parse()
        .map_err(|error| format!("invalid JSON: {error}"))?;
    if value["policy"] == entry.name() {
        value = value["value"].take();
    }
    let template = entry.template();
    if std::mem::discriminant(&value) != std::mem::discriminant(&template) {
        return Err(format!("invalid value {value}"));
    }
    match entry.field() {
        "backlog_quota_map" => parse_quota(entry, value),
        _ => check_fields(&template, value),
    }
}

/// The broker prints both limits and the older name `limit` for either type of quota, and may print
/// both types together.
fn parse_quota(entry: Entry, mut quota: Value) -> Result<Value, String> {
    if members(&quota).any(|(_, it)| it.is_object()) {
        quota = entry.extract(quota);
    }
    let fields = quota
        .as_object_mut()
        .ok_or("the JSON has no quota of this type")?;
    if let Some(size) = fields.remove("limit") {
        fields.entry("limitSize").or_insert(size);
    }
    let template = entry.template();
    // The other type's limit has no effect, so on its own it is a mistake.
    match members(&template).all(|(field, _)| field == "policy" || fields.contains_key(field)) {
        true => check_fields(
            &json!({"limitSize": 0, "limitTime": 0, "policy": ""}),
            quota,
        ),
        false => check_fields(&template, quota),
    }
}

fn check_fields(template: &Value, value: Value) -> Result<Value, String> {
    let fields = template.as_object().filter(|it| !it.is_empty());
    let unknown = members(&value).find(|(it, _)| fields.is_some_and(|all| !all.contains_key(*it)));
    match unknown {
        Some((field, _)) => Err(format!("there is no field {field}")),
        None => Ok(value),
    }
}

fn parse_words(entry: Entry, template: &Value, words: &[String]) -> Result<Value, String> {
    match (template, words) {
        // What `get` prints may be given as one word. An only field, such as a filter, keeps its spaces.
        (Value::Object(fields), [text]) if fields.len() != 1 => {
            parse_fields(fields, &split_fields(text))
        }
        (Value::Object(fields), _) => parse_fields(fields, words),
        (Value::Array(item), _) => {
            let names = words.iter().flat_map(|word| word.split(','));
            names.map(|name| parse_one("", &item[0], name)).collect()
        }
        (_, [text]) => parse_one(entry.field(), template, text),
        _ => Err("there are too many values".to_owned()),
    }
}

/// Splits before each `NAME=`, so that a value keeps its spaces.
fn split_fields(text: &str) -> Vec<String> {
    let mut fields: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match fields.last_mut() {
            Some(last) if !word.contains('=') => *last = format!("{last} {word}"),
            _ => fields.push(word.to_owned()),
        }
    }
    fields
}

fn parse_fields(fields: &Map<String, Value>, words: &[String]) -> Result<Value, String> {
    let mut given = Map::new();
    for word in words {
        let (name, text) = match (word.split_once('='), fields.keys().next()) {
            (Some(pair), _) => pair,
            (None, Some(only)) if fields.len() == 1 => (only.as_str(), word.as_str()),
            _ => return Err(format!("'{word}' is not FIELD=VALUE")),
        };
        let mut known = fields.iter();
        let (field, value) = match known.find(|(it, _)| *it == name || short_name(it) == name) {
            Some((field, template)) => (field.as_str(), parse_one(field, template, text)?),
            // An offload policy's extra configuration is an object.
            None if matches!(Unit::of(name), Unit::Count) => {
                let object = text.parse().ok().filter(Value::is_object);
                (name, object.unwrap_or_else(|| text.into()))
            }
            None => (name, parse_one(name, &json!(0), text)?),
        };
        if text == HIDDEN {
            return Err(format!(
                "{HIDDEN} only stands for a secret: give {name} itself"
            ));
        }
        if given.insert(field.to_owned(), value).is_some() {
            return Err(format!("{name} is given twice"));
        }
    }
    Ok(given.into())
}

fn parse_one(field: &str, template: &Value, text: &str) -> Result<Value, String> {
    let plain = |name: &str| name.replace('-', "_").to_lowercase();
    let value = match template {
        Value::Bool(_) => {
            (text.parse().map(Value::Bool)).map_err(|_| "expected true or false".to_owned())
        }
        Value::Number(number) if number.is_f64() => {
            let number = text.parse().ok().and_then(serde_json::Number::from_f64);
            number
                .map(Value::Number)
                .ok_or_else(|| "expected a number".to_owned())
        }
        Value::Number(_) => parse_number(Unit::of(field), text),
        Value::String(known) if !known.is_empty() => {
            let found = known.split('|').find(|name| plain(name) == plain(text));
            found
                .map(Value::from)
                .ok_or_else(|| "it is not known".to_owned())
        }
        _ => Ok(text.into()),
    };
    value.map_err(|cause| format!("invalid value '{text}': {cause}"))
}

/// A value in the form that `parse` takes.
pub fn format(entry: Entry, value: &Value) -> String {
    let template = entry.template();
    let one = |field: &str, value: &Value| match value.as_u64() {
        Some(number) => format_number(Unit::of(field), number),
        None => cell(value),
    };
    if !value.is_object() {
        return one(entry.field(), value);
    }
    let is_shown = |(field, value): &(&String, &Value)| {
        // `set` would take the `-` of an empty field for its value.
        cell(value) != "-" && (template == json!({}) || template.get(field).is_some())
    };
    let fields = members(value).filter(is_shown).map(|(field, value)| {
        let is_secret = field.contains("Secret") || field.contains("Credential");
        let text = if is_secret {
            HIDDEN.to_owned()
        } else {
            one(field, value)
        };
        format!("{}={text}", short_name(field))
    });
    cell(&Vec::from_iter(fields).join(" ").into())
}

/// The form of a policy's value, such as `size=SIZE time=DURATION`.
pub fn syntax(entry: Entry) -> String {
    fn describe(field: &str, template: &Value) -> String {
        match template {
            Value::Bool(_) => "true|false".to_owned(),
            Value::Number(_) => match Unit::of(field) {
                Unit::Millis(_) => "DURATION".to_owned(),
                Unit::Bytes(_) => "SIZE".to_owned(),
                Unit::Count => "N".to_owned(),
            },
            Value::Array(item) => format!("{},…", describe(field, &item[0])),
            Value::Object(fields) if fields.is_empty() => "FIELD=VALUE…".to_owned(),
            Value::Object(fields) => {
                let all = fields
                    .iter()
                    .map(|(it, value)| format!("{}={}", short_name(it), describe(it, value)));
                Vec::from_iter(all).join(" ")
            }
            Value::String(known) if !known.is_empty() => known.clone(),
            _ => "NAME".to_owned(),
        }
    }
    describe(entry.field(), &entry.template())
}
