//! Value types: parsing, bounds and equivalence.

use std::ops::RangeInclusive;

/// The type of a key's value, from the table's `type` column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`, in any case.
    Bool,
    /// A 32-bit integer.
    Int,
    /// A 64-bit integer.
    Long,
    /// A floating-point number.
    Decimal,
    /// A TCP port. An empty value means the listener is disabled.
    Port,
    /// One of a fixed set of words, case-insensitive.
    Choice,
    /// An unordered, comma-separated list.
    List,
    /// Any text.
    Text,
    /// Any text; masked in output.
    Secret,
}

/// A parsed, valid value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum TypedValue<'a> {
    /// A boolean.
    Bool(bool),
    /// An integer or a port.
    Integer(i64),
    /// A floating-point number.
    Decimal(f64),
    /// Any other value, as written.
    Text(&'a str),
}

impl Kind {
    /// Parses a name from the table's `type` column.
    pub fn from_name(name: &str) -> Option<Kind> {
        Some(match name {
            "switch" => Kind::Bool,
            "int" => Kind::Int,
            "long" => Kind::Long,
            "decimal" => Kind::Decimal,
            "port" => Kind::Port,
            "choice" => Kind::Choice,
            "list" => Kind::List,
            "text" => Kind::Text,
            "secret" => Kind::Secret,
            _ => return None,
        })
    }

    /// Parses `text`. Returns `None` if it is invalid for this type or for the table column
    /// `allowed`.
    pub fn parse<'a>(self, text: &'a str, allowed: &str) -> Option<TypedValue<'a>> {
        match self {
            Kind::Bool => parse_bool(text).map(TypedValue::Bool),
            Kind::Int | Kind::Long | Kind::Port => {
                let number = text.parse().ok()?;
                let fits = self.bounds(allowed).contains(&number);
                fits.then_some(TypedValue::Integer(number))
            }
            Kind::Decimal => parse_decimal(text).map(TypedValue::Decimal),
            Kind::Choice => allowed
                .split('|')
                .any(|word| word.eq_ignore_ascii_case(text))
                .then_some(TypedValue::Text(text)),
            Kind::List if !allowed.is_empty() => {
                let is_known = |word: &str| allowed.split('|').any(|known| known == word);
                let known = list_items(text).into_iter().all(is_known);
                known.then_some(TypedValue::Text(text))
            }
            Kind::List | Kind::Text | Kind::Secret => Some(TypedValue::Text(text)),
        }
    }

    /// The integer range in `allowed`, such as `1..86400 seconds`, defaulting to the range of the
    /// type.
    fn bounds(self, allowed: &str) -> RangeInclusive<i64> {
        let (min, max) = match self {
            Kind::Port => (0, i64::from(u16::MAX)),
            Kind::Int => (i64::from(i32::MIN), i64::from(i32::MAX)),
            _ => (i64::MIN, i64::MAX),
        };
        let range = allowed.split(' ').next().unwrap_or_default();
        let (from, to) = range.split_once("..").unwrap_or_default();
        from.parse().unwrap_or(min)..=to.parse().unwrap_or(max)
    }

    /// Describes the valid values, to follow "expected ".
    pub fn expected(self, allowed: &str) -> String {
        match self {
            Kind::Bool => "true or false".to_owned(),
            Kind::Port => "a port number from 0 (any free port) to 65535".to_owned(),
            Kind::Int | Kind::Long => {
                let bounds = self.bounds(allowed);
                let unit = allowed.split_once(' ').map_or("numbers", |(_, unit)| unit);
                format!("whole {unit} from {} to {}", bounds.start(), bounds.end())
            }
            Kind::Decimal => "a number".to_owned(),
            Kind::Choice => format!("one of {}", allowed.replace('|', ", ")),
            Kind::List if !allowed.is_empty() => {
                format!("some of {}", allowed.replace('|', ", "))
            }
            Kind::List => "a comma-separated list".to_owned(),
            Kind::Text if !allowed.is_empty() => allowed.to_owned(),
            Kind::Text | Kind::Secret => "text".to_owned(),
        }
    }

    /// Whether two valid values mean the same.
    pub fn is_equivalent(self, left: &str, right: &str) -> bool {
        match self {
            Kind::Bool | Kind::Choice => left.eq_ignore_ascii_case(right),
            Kind::Int | Kind::Long | Kind::Port => {
                left == right
                    || parse_integer(left)
                        .is_some_and(|number| parse_integer(right) == Some(number))
            }
            Kind::Decimal => {
                left == right
                    || parse_decimal(left)
                        .is_some_and(|number| parse_decimal(right) == Some(number))
            }
            Kind::List => list_items(left) == list_items(right),
            Kind::Text | Kind::Secret => left == right,
        }
    }

    /// Whether `text` matches `pattern`, which is a value or an upper bound such as `..0`.
    pub fn matches(self, text: &str, pattern: &str) -> bool {
        match pattern.strip_prefix("..").and_then(parse_integer) {
            Some(max) => parse_integer(text).is_some_and(|number| number <= max),
            None => self.is_equivalent(text, pattern),
        }
    }
}

fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" => Some(true),
        "false" => Some(false),
        _ => None,
    }
}

fn parse_integer(text: &str) -> Option<i64> {
    text.parse().ok()
}

/// Accepts Java's `d` and `f` suffixes. Rejects non-finite numbers.
fn parse_decimal(text: &str) -> Option<f64> {
    let bare = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    bare.parse().ok().filter(|number: &f64| number.is_finite())
}

/// The items of a list, sorted and deduplicated.
fn list_items(text: &str) -> Vec<&str> {
    let mut list_items: Vec<&str> = text
        .split(',')
        .map(str::trim)
        .filter(|word| !word.is_empty())
        .collect();
    list_items.sort_unstable();
    list_items.dedup();
    list_items
}

#[cfg(test)]
mod tests;
