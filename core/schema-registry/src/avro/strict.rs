//! The rules of Avro 1.11's Java parser beyond [`super::validate`]. A version that breaks one would
//! lock Java clients out of the topic. `definitions.tsv` has Pulsar's verdicts.
//!
//! As in Pulsar, the defaults of fields need not suit their types.

use super::types::{Name, Symbol, Symbols, list, text};
use super::{check_names, is_primitive, simple_name};
use regex_automata::meta::Regex;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The length of Java's longest array.
const FIXED_BYTES_MAX: u64 = 0x7fff_fff7;

/// Java tests the general category of each UTF-16 unit.
static NAME: LazyLock<Regex> =
    LazyLock::new(|| regex(r"^[_\p{L}&&\x00-\uFFFF][_\p{L}\p{Nd}&&\x00-\uFFFF]*$"));

/// What `Double.parseDouble` accepts.
static DOUBLE: LazyLock<Regex> = LazyLock::new(|| {
    let digits = |digit: &str| format!(r"({digit}+\.?{digit}*|\.{digit}+)");
    let (decimal, hex) = (digits("[0-9]"), digits("[0-9a-f]"));
    let finite = format!("(?i:({decimal}(e[+-]?[0-9]+)?|0x{hex}p[+-]?[0-9]+)[fd]?)");
    regex(&format!(
        r"^[\x00- ]*[+-]?(NaN|Infinity|{finite})[\x00- ]*$"
    ))
});

#[expect(clippy::expect_used, reason = "the patterns are constants")]
fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("Invariant: the pattern is valid")
}

/// Checks a definition that has passed [`super::validate`].
pub(crate) fn check(definition: &Value) -> Result<(), String> {
    let mut symbols = Symbols::default();
    let no_namespace = symbols.intern("");
    let mut checker = Checker {
        symbols,
        no_namespace,
        defined: BTreeSet::new(),
    };
    checker.schema(definition, no_namespace).map(drop)
}

struct Checker<'a> {
    symbols: Symbols<'a>,
    no_namespace: Symbol,
    defined: BTreeSet<Name>,
}

impl<'a> Checker<'a> {
    /// Returns the name that must be unique within a union.
    fn schema(&mut self, value: &'a Value, namespace: Symbol) -> Result<Name, String> {
        let kind = text(value, "type").or(value.as_str()).unwrap_or("union");
        match (value, kind) {
            (Value::Array(branches), _) => {
                let mut names = BTreeSet::new();
                for branch in branches {
                    let name = self.schema(branch, namespace)?;
                    if !names.insert(name) {
                        return Err(format!("a union holds '{}' twice", self.show(name)));
                    }
                }
            }
            (Value::Object(_), "record" | "error" | "enum" | "fixed") => {
                return self.named_type(value, kind, namespace);
            }
            (Value::Object(_), "array") => _ = self.schema(part(value, "items"), namespace)?,
            (Value::Object(_), "map") => _ = self.schema(part(value, "values"), namespace)?,
            _ if is_primitive(kind) => {}
            _ => {
                let name = self.symbols.name(kind, namespace);
                // `"A"` also finds a type without a namespace, but `{"type": "A"}` does not.
                let outer = (value.is_string()).then(|| self.symbols.name(kind, self.no_namespace));
                let mut names = std::iter::once(name).chain(outer);
                let found = names.find(|name| self.defined.contains(name));
                return found
                    .ok_or_else(|| format!("'{}' is not defined before its use", self.show(name)));
            }
        }
        Ok(self.symbols.name(kind, self.no_namespace))
    }

    fn named_type(
        &mut self,
        value: &'a Value,
        kind: &str,
        enclosing: Symbol,
    ) -> Result<Name, String> {
        let namespace = text(value, "namespace").map_or(enclosing, |own| self.symbols.intern(own));
        let name = (self.symbols).name(text(value, "name").unwrap_or_default(), namespace);
        let local = self.symbols.text(name.local);
        check_name(local)?;
        if name.namespace == self.no_namespace && is_primitive(local) {
            return Err(format!("'{local}' is the name of a primitive type"));
        }
        if !self.defined.insert(name) {
            let name = self.show(name);
            return Err(format!(
                "'{name}' is defined twice: refer to it by name the second time"
            ));
        }
        for alias in aliases(value)? {
            check_name(simple_name(alias))?;
        }
        match kind {
            "enum" => {
                let symbols = || list(value, "symbols").filter_map(Value::as_str);
                symbols().try_for_each(check_name)?;
                if text(value, "default").is_some_and(|default| symbols().all(|it| it != default)) {
                    return Err(format!(
                        "the default of enum '{local}' is not one of its symbols"
                    ));
                }
            }
            "fixed" if part(value, "size").as_u64() > Some(FIXED_BYTES_MAX) => {
                return Err(format!("the size of '{local}' exceeds {FIXED_BYTES_MAX}"));
            }
            "fixed" => {}
            _ => {
                for field in list(value, "fields") {
                    check_field(field)?;
                    self.schema(part(field, "type"), name.namespace)?;
                }
            }
        }
        Ok(name)
    }

    fn show(&self, name: Name) -> String {
        let parts = [name.namespace, name.local].map(|part| self.symbols.show(part));
        parts.join(".").trim_start_matches('.').to_owned()
    }
}

fn check_field(field: &Value) -> Result<(), String> {
    let name = text(field, "name").unwrap_or_default();
    check_name(name)?;
    aliases(field)?;
    let order = field
        .get("order")
        .map(|order| order.as_str().unwrap_or_default().to_lowercase());
    if !matches!(
        order.as_deref(),
        None | Some("ascending" | "descending" | "ignore")
    ) {
        return Err(format!(
            "the order of field '{name}' is not ascending, descending or ignore"
        ));
    }
    let kind = text(field, "type").or(text(part(field, "type"), "type"));
    match (kind, text(field, "default")) {
        (Some("float" | "double"), Some(default)) if !DOUBLE.is_match(default) => {
            Err(format!("the default of field '{name}' is not a number"))
        }
        _ => Ok(()),
    }
}

fn check_name(name: &str) -> Result<(), String> {
    check_names([Some(name)].into_iter())?;
    match name.is_ascii() || NAME.is_match(name) {
        true => Ok(()),
        false => Err(format!(
            "'{name}' has a character that Java does not allow in a name"
        )),
    }
}

fn aliases(value: &Value) -> Result<Vec<&str>, String> {
    let Some(aliases) = value.get("aliases") else {
        return Ok(Vec::new());
    };
    let texts = aliases
        .as_array()
        .and_then(|all| all.iter().map(Value::as_str).collect());
    texts.ok_or_else(|| {
        format!(
            "the aliases of {} are not a list of strings",
            part(value, "name")
        )
    })
}

fn part<'a>(value: &'a Value, key: &str) -> &'a Value {
    value.get(key).unwrap_or(&Value::Null)
}
