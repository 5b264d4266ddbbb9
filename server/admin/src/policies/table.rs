//! What the admin API makes of a row of the policy table: permissions, and the check of a value.

use crate::authorization::Permission;
use crate::http::json::{coerce_bool, coerce_integer};
use hulse_resources::policy_table::{Field, Policy, Shape};
use serde_json::{Map, Number, Value};

/// The permissions to read and to change a policy.
pub fn permissions(policy: &Policy, on_topic: bool) -> (Permission, Permission) {
    match policy.permission {
        "" => (Permission::TenantAdmin, Permission::TenantAdmin),
        name @ "DELAYED_DELIVERY" if !on_topic => {
            (Permission::ReadPolicy(name), Permission::Superuser)
        }
        name => (Permission::ReadPolicy(name), Permission::WritePolicy(name)),
    }
}

/// Whether a policy is a single number or switch.
pub fn is_scalar(policy: &Policy) -> bool {
    !policy.is_checked_apart
        && matches!(policy.shape, Shape::Switch | Shape::Int(_) | Shape::Long(_))
}

/// The error message if the value is a negative count.
pub fn negative_error(policy: &Policy, value: &Value, on_topic: bool) -> Option<String> {
    let route = policy
        .route(on_topic)
        .filter(|_| is_scalar(policy) && value.as_i64().is_some_and(|it| it < 0))?;
    Some((route.below_zero).map_or_else(
        || format!("{} must be 0 or more", route.path),
        str::to_owned,
    ))
}

/// Validates a policy's value and converts it to the stored format.
pub fn coerce_policy(policy: &Policy, value: Value) -> Result<Value, String> {
    match (policy.is_checked_apart, policy.shape) {
        (false, shape) | (true, shape @ Shape::Long(_)) => coerce(policy.field, shape, value),
        (true, Shape::Map) => Ok(coerce_offload_numbers(value)),
        (true, _) => Ok(value),
    }
}

/// An offload policy has no list of its fields, so their names tell which are integers.
fn coerce_offload_numbers(mut policy: Value) -> Value {
    let endings = ["InBytes", "InSeconds", "InMillis", "Threads", "Rounds"];
    for (name, value) in policy.as_object_mut().into_iter().flatten() {
        if endings.iter().any(|it| name.ends_with(it)) {
            *value = coerce_integer(value.take());
        }
    }
    policy
}

/// Converts the value of the field `name` to a shape, or describes the mismatch.
pub fn coerce(name: &str, shape: Shape, value: Value) -> Result<Value, String> {
    let mismatch = |value: &Value| {
        Err(format!(
            "{value} does not match the expected format {}",
            shape.template()
        ))
    };
    match (shape, value) {
        (Shape::Switch, value) => match coerce_bool(value) {
            value @ Value::Bool(_) => Ok(value),
            other => mismatch(&other),
        },
        (Shape::Fraction, value) => {
            let parsed = || value.as_str()?.trim().parse().ok();
            match value.as_f64().or_else(parsed).and_then(Number::from_f64) {
                Some(number) => Ok(number.into()),
                None => mismatch(&value),
            }
        }
        (Shape::Int(_) | Shape::Long(_), value) => {
            let value = coerce_integer(value);
            match value.as_i64() {
                Some(number)
                    if matches!(shape, Shape::Long(_)) || i32::try_from(number).is_ok() =>
                {
                    Ok(value)
                }
                None if !value.is_u64() => mismatch(&value),
                _ => Err(out_of_range(name, &value)),
            }
        }
        (Shape::Text, value @ Value::String(_)) => Ok(value),
        // By name or by ordinal.
        (Shape::Choice(known), value) => {
            let name = value.as_str().map(str::trim);
            let mut known = known.split('|').zip(0_u64..);
            match known.find(|(known, ordinal)| name == Some(*known) || value == *ordinal) {
                Some((known, _)) => Ok(known.into()),
                None => mismatch(&value),
            }
        }
        (Shape::List(item), Value::Array(values)) => values
            .into_iter()
            .map(|value| coerce(name, *item, value))
            .collect(),
        (Shape::Fields(fields), Value::Object(given)) => {
            coerce_fields(fields, given).map(Value::Object)
        }
        (_, value) => mismatch(&value),
    }
}

fn out_of_range(name: &str, value: &Value) -> String {
    format!("{name} is out of range: {value} (maximum {})", i32::MAX)
}

/// Whether a field must be given. `earlier` holds the fields that sort before it.
fn is_required(name: &str, earlier: &Map<String, Value>) -> bool {
    match name {
        "retentionTimeInMinutes" | "retentionSizeInMB" => true,
        "maxInactiveDurationSeconds" => earlier.get("deleteWhileInactive") == Some(&true.into()),
        _ => false,
    }
}

/// Coerces each field and fills in defaults. Missing names stay absent.
fn coerce_fields(
    fields: &[Field],
    mut given: Map<String, Value>,
) -> Result<Map<String, Value>, String> {
    let (mut all, mut fields) = (Map::new(), Vec::from_iter(fields));
    fields.sort_by_key(|it| it.name);
    for &Field { name, shape, .. } in fields {
        let value = match given.remove(name).filter(|value| !value.is_null()) {
            Some(value) => coerce(name, shape, value)?,
            None if is_required(name, &all) => {
                return Err(format!(
                    "{name} is required: its default of 0 would delete data"
                ));
            }
            None if matches!(shape, Shape::Text | Shape::Choice(_)) => continue,
            None => shape.template(),
        };
        all.insert(name.to_owned(), value);
    }
    Ok(all)
}

#[cfg(test)]
mod tests;
