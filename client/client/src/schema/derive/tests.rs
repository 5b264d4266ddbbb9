//! `cargo xtask test client` checks a derived schema against the matching Java class.

use crate::schema::{Json, Schema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "shop.Order")]
struct Order {
    order_id: u32,
    #[serde(skip_serializing_if = "is_zero")]
    discount: i16,
    #[serde(skip)]
    _cache: u128,
    #[serde(rename(serialize = "written"))]
    read: bool,
    #[serde(flatten)]
    address: Address,
    status: Status,
    history: Vec<Option<Status>>,
    parts: BTreeMap<u8, Order>,
    parent: Option<Box<Order>>,
    weight: Weight,
    region: Region,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Address {
    city: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Weight(f32);

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
enum Status {
    #[default]
    Open,
    /// Documented.
    Paid,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Region {
    #[default]
    NorthEast,
}

fn is_zero(number: &i16) -> bool {
    *number == 0
}

#[test]
fn the_definition_describes_what_serde_writes() {
    let info = Json::<Order>::derive().unwrap().info().unwrap();
    let definition: Value = serde_json::from_slice(info.definition()).unwrap();
    let fields = definition["fields"].as_array().unwrap().iter();
    let types: Value = fields
        .map(|it| (it["name"].as_str().unwrap(), it["type"].clone()))
        .collect();
    let status =
        json!({"type": "enum", "name": "Status", "namespace": "shop", "symbols": ["OPEN", "PAID"]});
    let expected = json!({
        "city": ["null", "string"],
        "discount": ["null", "int"],
        "history": ["null", {"type": "array", "items": ["null", status]}],
        "orderId": "long",
        "parent": ["null", "shop.Order"],
        "parts": ["null", {"type": "map", "values": "shop.Order"}],
        "region": ["null", "string"],
        "status": ["null", "shop.Status"],
        "weight": "float",
        "written": "boolean",
    });
    assert_eq!(types, expected);
    let avro = apache_avro::Schema::parse(definition).unwrap();
    let written = serde_json::to_value(Order::default()).unwrap();
    let written = apache_avro::types::Value::try_from(written).unwrap();
    written.resolve(&avro).unwrap();
}

#[test]
#[expect(dead_code, reason = "only the types are used")]
fn what_avro_cannot_describe_is_an_error_that_names_the_field() {
    #[derive(JsonSchema)]
    struct Holder<T> {
        field: T,
    }
    #[derive(JsonSchema)]
    enum Shape {
        Point,
        Circle(f32),
    }
    #[derive(JsonSchema)]
    #[serde(rename_all = "kebab-case")]
    struct Kebab {
        order_id: i32,
    }
    #[derive(JsonSchema)]
    struct Open {
        id: i32,
        #[serde(flatten)]
        rest: BTreeMap<String, i32>,
    }
    #[derive(JsonSchema)]
    struct Endless(Vec<Endless>);

    for error in [
        Json::<Holder<Shape>>::derive().unwrap_err(),
        Json::<Holder<(i32, bool)>>::derive().unwrap_err(),
        Json::<Holder<Value>>::derive().unwrap_err(),
        Json::<Holder<BTreeMap<String, Value>>>::derive().unwrap_err(),
        Json::<Holder<u128>>::derive().unwrap_err(),
        Json::<Holder<Kebab>>::derive().unwrap_err(),
        Json::<Holder<Open>>::derive().unwrap_err(),
        Json::<Holder<Endless>>::derive().unwrap_err(),
    ] {
        assert!(error.to_string().contains("Holder: field: "), "{error}");
    }
}
