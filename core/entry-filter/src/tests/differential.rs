//! Compares results with the CEL interpreter on randomly generated expressions.

use super::{eval, message};
use crate::Filter;
use cel::{Context, Program, Value};
use proptest::prelude::*;
use std::collections::HashMap;

/// Strings chosen to often match each other or parse as numbers.
const TEXTS: [&str; 7] = ["", "a", "ab", "ba", "é", "1", "-12"];

fn text() -> impl Strategy<Value = String> {
    let literal = prop::sample::select(&TEXTS[..]).prop_map(|text| format!("'{text}'"));
    let named = prop::sample::select(vec!["key", "properties.a", "properties['b c']"]);
    prop_oneof![literal, named.prop_map(str::to_owned)]
}

fn number() -> impl Strategy<Value = String> {
    let leaf = prop_oneof![
        (-3i64..4).prop_map(|number| format!("({number})")),
        text().prop_map(|text| format!("int({text})")),
        text().prop_map(|text| format!("size({text})")),
    ];
    leaf.prop_recursive(2, 6, 2, |inner| {
        let operator = prop::sample::select(vec!["+", "-", "*", "/", "%"]);
        (inner.clone(), operator, inner).prop_map(|(a, op, b)| format!("({a} {op} {b})"))
    })
}

fn expression() -> impl Strategy<Value = String> {
    let compared = prop::sample::select(vec!["==", "!=", "<", "<=", ">", ">="]);
    let tested = prop::sample::select(vec!["startsWith", "endsWith", "contains", "matches"]);
    let leaf = prop_oneof![
        (text(), compared.clone(), text()).prop_map(|(a, op, b)| format!("{a} {op} {b}")),
        (number(), compared, number()).prop_map(|(a, op, b)| format!("{a} {op} {b}")),
        (text(), tested, prop::sample::select(&TEXTS[..]))
            .prop_map(|(a, op, b)| format!("{a}.{op}('{b}')")),
        text().prop_map(|text| format!("{text} in ['a', '1']")),
        Just("has(properties.a)".to_owned()),
        Just("'b c' in properties".to_owned()),
    ];
    leaf.prop_recursive(4, 24, 2, |inner| {
        prop_oneof![
            inner.clone().prop_map(|one| format!("!({one})")),
            (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("({a}) && ({b})")),
            (inner.clone(), inner).prop_map(|(a, b)| format!("({a}) || ({b})")),
        ]
    })
}

fn interpreted(expression: &str, key: &str, a: &str, b: &str) -> Option<bool> {
    let mut context = Context::default();
    let pairs = [("a", a), ("b c", b)].map(|(name, value)| (name.to_owned(), value.to_owned()));
    context.add_variable_from_value("properties", HashMap::from(pairs));
    context.add_variable_from_value("key", key.to_owned());
    match Program::compile(expression).unwrap().execute(&context) {
        Ok(Value::Bool(value)) => Some(value),
        Ok(other) => panic!("{expression}: {other:?}"),
        Err(_) => None,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn results_match_cel_interpreter(
        question in expression(),
        key in prop::sample::select(&TEXTS[..]),
        a in prop::sample::select(&TEXTS[..]),
        b in prop::sample::select(&TEXTS[..]),
    ) {
        prop_assume!(question.len() <= crate::TEXT_BYTES_MAX);
        let entry = message(key, &[("a", a), ("b c", b)]);
        let expected = interpreted(&question, key, a, b);
        prop_assert_eq!(eval(&question, &entry), expected, "{}", question);
    }

    #[test]
    fn arbitrary_text_does_not_panic(parts in prop::collection::vec(prop::sample::select(vec![
        "key", "properties", ".", "a", "'", "\"", "(", ")", "[", "]", "{", "}", "==", "!", "-", "1", "0x", "1e999", "u",
        " in ", "&&", "||", "?", ":", ",", "has", "all", "map", "matches", "size", "int", "\\", "\\u", "é", "\n", "b'",
        "r'", "null", "99999999999999999999", "//",
    ]), 0..60)) {
        drop(Filter::parse(&parts.concat()));
    }
}
