//! Decides whether data written with one Avro schema can be read with another, with the verdicts
//! of Java Avro's `SchemaValidator`, which Pulsar uses.
//!
//! `apache-avro` decides which primitive types are promoted. Its verdicts on named types and unions
//! differ from Java's (see `resolution_tests.rs`), so these rules replace them:
//!
//! - The reader's aliases rename the writer's types and fields first.
//! - Records match whatever their names. Enums and fixed types need the same unqualified name.
//! - Enum symbols are not compared.
//! - Every branch of a writer's union must be readable, and by the one branch that Java selects.
//!
//! Each pair of types is visited once, so recursive schemas need no recursion here.

use super::types::{Field, Graph, Kind, PRIMITIVES, Symbol, Symbols, Type, TypeId};
use apache_avro::Schema;
use apache_avro::schema_compatibility::SchemaCompatibility;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;

/// The most types and fields that one comparison visits.
const STEPS_MAX: usize = 300_000;

/// The deepest nesting of a default value, and of renamed records in unions.
const DEPTH_MAX: usize = 64;

/// The most fields in the path of a message.
const SHOWN_FIELDS_MAX: usize = 16;

/// A type of the writer and a type of the reader.
type Pair = (TypeId, TypeId);

/// An index into [`Resolver::paths`], or `None` at the root.
type Path = Option<usize>;

/// A limit was reached.
struct TooComplex;

/// Why a type cannot be read, without regard to the types within it.
#[derive(Clone, Copy)]
enum Mismatch {
    Type,
    Name,
    Size,
    NoBranch,
    NoDefault(Symbol),
    InvalidDefault(Symbol),
    /// An alias gives two of the writer's fields this name.
    Ambiguous(Symbol),
}

/// Checks that `reader` can read what `writer` wrote, and adds the steps taken to `work`. The error
/// names the field and the rule.
pub(crate) fn can_read(writer: &Value, reader: &Value, work: &mut usize) -> Result<(), String> {
    let mut symbols = Symbols::default();
    let reader = Graph::parse(reader, &mut symbols);
    let writer = Graph::parse(writer, &mut symbols).with_aliases_of(&reader);
    let mut resolver = Resolver::new(&writer, &reader, &symbols);
    let result = resolver.run();
    *work += resolver.steps;
    match result {
        Ok(None) => Ok(()),
        Ok(Some(problem)) => Err(problem),
        Err(TooComplex) => Err(format!(
            "the schemas are too complex to compare: the limits are {STEPS_MAX} steps, and \
             {DEPTH_MAX} levels of default values or renamed records"
        )),
    }
}

struct Resolver<'a> {
    writer: &'a Graph<'a>,
    reader: &'a Graph<'a>,
    symbols: &'a Symbols<'a>,
    /// The branches of the reader's unions, by union and kind.
    branches: BTreeMap<(TypeId, Kind), TypeId>,
    /// The fields that were entered, each with the path to its record.
    paths: Vec<(Path, Symbol)>,
    /// The results of [`Resolver::is_similar`].
    similar: BTreeMap<Pair, bool>,
    /// Pairs that [`Resolver::is_equivalent`] has confirmed.
    equivalent: BTreeSet<Pair>,
    steps: usize,
}

impl<'a> Resolver<'a> {
    fn new(writer: &'a Graph<'a>, reader: &'a Graph<'a>, symbols: &'a Symbols<'a>) -> Resolver<'a> {
        let mut branches = BTreeMap::new();
        for (union, one) in reader.types().filter(|(_, one)| one.kind == Kind::Union) {
            for branch in &one.parts {
                branches.insert((union, reader.get(*branch).kind), *branch);
            }
        }
        Resolver {
            writer,
            reader,
            symbols,
            branches,
            paths: Vec::new(),
            similar: BTreeMap::new(),
            equivalent: BTreeSet::new(),
            steps: 0,
        }
    }

    fn spend(&mut self, steps: usize) -> Result<(), TooComplex> {
        self.steps += steps;
        (self.steps <= STEPS_MAX).then_some(()).ok_or(TooComplex)
    }

    /// Returns the types of a pair, and pays for a pass over the fields of both.
    fn visit(&mut self, pair: Pair) -> Result<(&'a Type<'a>, &'a Type<'a>), TooComplex> {
        let (written, read) = (self.writer.get(pair.0), self.reader.get(pair.1));
        self.spend(1 + written.fields.len() + read.fields.len())?;
        Ok((written, read))
    }

    /// Returns the problem that is nearest to the root, if there is one.
    fn run(&mut self) -> Result<Option<String>, TooComplex> {
        let mut queue = VecDeque::from([((self.writer.root, self.reader.root), None)]);
        let mut seen = BTreeSet::new();
        while let Some((pair, path)) = queue.pop_front() {
            if !seen.insert(pair) {
                continue;
            }
            if let Some(mismatch) = self.mismatch(pair, 0)? {
                return Ok(Some(self.describe(pair, path, mismatch)));
            }
            let (written, read) = (self.writer.get(pair.0), self.reader.get(pair.1));
            match (written.kind, read.kind) {
                (Kind::Union, _) => {
                    self.spend(written.parts.len())?;
                    let has_branch = |id: &TypeId| {
                        self.branches
                            .contains_key(&(pair.1, self.writer.get(*id).kind))
                    };
                    if written.parts.iter().all(has_branch) || !self.is_equivalent(pair)? {
                        queue.extend(written.parts.iter().map(|id| ((*id, pair.1), path)));
                    }
                }
                (_, Kind::Union) => {
                    let branch = self.select_branch(pair, 0)?;
                    queue.extend(branch.map(|branch| ((pair.0, branch), path)));
                }
                _ => {
                    queue.extend(parts(written, read).map(|elements| (elements, path)));
                    for (field, written) in match_fields(written, read) {
                        if let Some(written) = written {
                            queue.push_back(((written, field.type_id), Some(self.paths.len())));
                            self.paths.push((path, field.name));
                        }
                    }
                }
            }
        }
        Ok(None)
    }

    fn mismatch(&mut self, pair: Pair, depth: usize) -> Result<Option<Mismatch>, TooComplex> {
        let (written, read) = self.visit(pair)?;
        Ok(match (written.kind, read.kind) {
            (Kind::Union, _) | (Kind::Array, Kind::Array) | (Kind::Map, Kind::Map) => None,
            (_, Kind::Union) => {
                let branch = self.select_branch(pair, depth)?;
                branch.is_none().then_some(Mismatch::NoBranch)
            }
            (Kind::Record(_), Kind::Record(_)) => self.field_mismatch(written, read)?,
            (Kind::Enum(old), Kind::Enum(new)) | (Kind::Fixed(old), Kind::Fixed(new)) => {
                let other_size = (written.size != read.size).then_some(Mismatch::Size);
                (old.local != new.local)
                    .then_some(Mismatch::Name)
                    .or(other_size)
            }
            (old, new) => (old != new && !is_promotion(old, new)).then_some(Mismatch::Type),
        })
    }

    fn field_mismatch(
        &mut self,
        written: &'a Type<'a>,
        read: &'a Type<'a>,
    ) -> Result<Option<Mismatch>, TooComplex> {
        let mut names = BTreeSet::new();
        if let Some(field) = written
            .fields
            .iter()
            .find(|field| !names.insert(field.name))
        {
            return Ok(Some(Mismatch::Ambiguous(field.name)));
        }
        for field in read
            .fields
            .iter()
            .filter(|field| !names.contains(&field.name))
        {
            let Some(default) = field.default else {
                return Ok(Some(Mismatch::NoDefault(field.name)));
            };
            if !self.is_value_of(field.type_id, default, 0)? {
                return Ok(Some(Mismatch::InvalidDefault(field.name)));
            }
        }
        Ok(None)
    }

    /// The branch of the reader's union that reads a type: the one of the same kind and full name,
    /// or else a similar record, preferably with the same unqualified name, or else a promotion.
    fn select_branch(
        &mut self,
        (id, union): Pair,
        depth: usize,
    ) -> Result<Option<TypeId>, TooComplex> {
        let kind = self.writer.get(id).kind;
        if let Some(exact) = self.branches.get(&(union, kind)) {
            return Ok(Some(*exact));
        }
        let mut selected = None;
        for &branch in &self.reader.get(union).parts {
            self.spend(1)?;
            let is_better = match (kind, self.reader.get(branch).kind) {
                (Kind::Record(old), Kind::Record(new)) => {
                    (selected.is_none() || old.local == new.local)
                        && self.is_similar((id, branch), depth + 1)?
                }
                (old, new) => selected.is_none() && is_promotion(old, new),
            };
            if is_better {
                selected = Some(branch);
            }
        }
        Ok(selected)
    }

    /// Whether neither two records nor their fields mismatch. Deeper levels do not count.
    fn is_similar(&mut self, pair: Pair, depth: usize) -> Result<bool, TooComplex> {
        if let Some(known) = self.similar.get(&pair) {
            return Ok(*known);
        }
        if depth > DEPTH_MAX {
            return Err(TooComplex);
        }
        // A record that contains itself is similar unless another field says otherwise.
        self.similar.insert(pair, true);
        let mut is_similar = self.mismatch(pair, depth)?.is_none();
        for (field, written) in match_fields(self.writer.get(pair.0), self.reader.get(pair.1)) {
            if let Some(written) = written {
                is_similar =
                    is_similar && self.mismatch((written, field.type_id), depth)?.is_none();
            }
        }
        self.similar.insert(pair, is_similar);
        Ok(is_similar)
    }

    /// Whether two types differ at most in namespaces and defaults. Java reads such unions branch
    /// by branch.
    fn is_equivalent(&mut self, root: Pair) -> Result<bool, TooComplex> {
        let (mut stack, mut seen) = (vec![root], BTreeSet::new());
        while let Some(pair) = stack.pop() {
            if self.equivalent.contains(&pair) || !seen.insert(pair) {
                continue;
            }
            let (written, read) = self.visit(pair)?;
            self.spend(written.parts.len() + written.symbols.len())?;
            let local_name = |kind| match kind {
                Kind::Record(name) | Kind::Enum(name) | Kind::Fixed(name) => Some(name.local),
                Kind::Primitive(index) => Some(index),
                Kind::Array | Kind::Map | Kind::Union => None,
            };
            let outline = |of: &Type<'_>| {
                let lengths = (of.parts.len(), of.fields.len(), of.size);
                (discriminant(&of.kind), local_name(of.kind), lengths)
            };
            let fields = written.fields.iter().zip(&read.fields);
            if outline(written) != outline(read)
                || written.symbols != read.symbols
                || fields.clone().any(|(old, new)| old.name != new.name)
            {
                return Ok(false);
            }
            stack.extend(parts(written, read));
            stack.extend(fields.map(|(old, new)| (old.type_id, new.type_id)));
        }
        self.equivalent.extend(seen);
        Ok(true)
    }

    /// Whether a default is a value of one of the reader's types.
    fn is_value_of(&mut self, id: TypeId, value: &Value, depth: usize) -> Result<bool, TooComplex> {
        let expected = self.reader.get(id);
        self.spend(1 + expected.symbols.len() + value.as_str().map_or(0, |text| text.len() / 64))?;
        if depth > DEPTH_MAX {
            return Err(TooComplex);
        }
        let element = expected.parts.first().copied().unwrap_or_default();
        let within: Box<dyn Iterator<Item = (TypeId, Option<&Value>)>> =
            match (expected.kind, value) {
                (Kind::Primitive(_), _) => return Ok(is_primitive_value(expected.kind, value)),
                (Kind::Fixed(_), _) => return Ok(value.is_string()),
                (Kind::Enum(_), Value::String(text)) => {
                    return Ok(self
                        .symbols
                        .find(text)
                        .is_some_and(|symbol| expected.symbols.contains(&symbol)));
                }
                // A union's default belongs to its first branch.
                (Kind::Union, _) if !expected.parts.is_empty() => {
                    Box::new([(element, Some(value))].into_iter())
                }
                (Kind::Array, Value::Array(items)) => {
                    Box::new(items.iter().map(move |item| (element, Some(item))))
                }
                (Kind::Map, Value::Object(map)) => {
                    Box::new(map.values().map(move |item| (element, Some(item))))
                }
                (Kind::Record(_), Value::Object(map)) => {
                    let symbols = self.symbols;
                    Box::new(expected.fields.iter().map(move |field| {
                        (
                            field.type_id,
                            map.get(symbols.text(field.name)).or(field.default),
                        )
                    }))
                }
                _ => return Ok(false),
            };
        for (id, value) in within {
            match value {
                Some(value) if self.is_value_of(id, value, depth + 1)? => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    fn describe(&self, pair: Pair, path: Path, mismatch: Mismatch) -> String {
        let (written, read) = (self.writer.get(pair.0), self.reader.get(pair.1));
        let (old, new) = (self.show(written.kind), self.show(read.kind));
        let (field, rule) = match mismatch {
            Mismatch::Type => (None, format!("{old} cannot be read as {new}")),
            Mismatch::Name => (
                None,
                format!("{old} cannot be read as {new}, which has no alias for that name"),
            ),
            Mismatch::Size => {
                let (from, to) = (written.size, read.size);
                (
                    None,
                    format!("{old} of {from} bytes cannot be read as one of {to} bytes"),
                )
            }
            Mismatch::NoBranch => (
                None,
                format!("{old} matches no branch of the reader's union"),
            ),
            Mismatch::NoDefault(field) => (
                Some(field),
                "it is not written, and the reader has no default for it".to_owned(),
            ),
            Mismatch::InvalidDefault(field) => (
                Some(field),
                "it is not written, and the reader's default is not of its type".to_owned(),
            ),
            Mismatch::Ambiguous(field) => (
                Some(field),
                "two written fields have its name or one of its aliases".to_owned(),
            ),
        };
        let step = |path: Path| self.paths.get(path?);
        let outwards = std::iter::successors(step(path), |(parent, _)| step(*parent));
        let names = field.into_iter().chain(outwards.map(|(_, name)| *name));
        let mut names: Vec<String> = names
            .take(SHOWN_FIELDS_MAX)
            .map(|name| self.symbols.show(name))
            .collect();
        names.reverse();
        match names.is_empty() {
            true => rule,
            false => format!("field '{}': {rule}", names.join(".")),
        }
    }

    fn show(&self, kind: Kind) -> String {
        let (word, name) = match kind {
            Kind::Primitive(index) => (PRIMITIVES.get(index).map_or("", |(name, _)| *name), None),
            Kind::Array => ("array", None),
            Kind::Map => ("map", None),
            Kind::Union => ("union", None),
            Kind::Record(name) => ("record", Some(name)),
            Kind::Enum(name) => ("enum", Some(name)),
            Kind::Fixed(name) => ("fixed", Some(name)),
        };
        let Some(name) = name else {
            return word.to_owned();
        };
        let (namespace, local) = (
            self.symbols.show(name.namespace),
            self.symbols.show(name.local),
        );
        let dot = if namespace.is_empty() { "" } else { "." };
        format!("{word} {namespace}{dot}{local}")
    }
}

fn parts<'a>(written: &'a Type<'a>, read: &'a Type<'a>) -> impl Iterator<Item = Pair> {
    written
        .parts
        .iter()
        .copied()
        .zip(read.parts.iter().copied())
}

/// The reader's fields, each with the type of the writer's field of the same name.
fn match_fields<'a>(
    written: &'a Type<'a>,
    read: &'a Type<'a>,
) -> impl Iterator<Item = (&'a Field<'a>, Option<TypeId>)> {
    let by_name = written
        .fields
        .iter()
        .map(|field| (field.name, field.type_id));
    let by_name: BTreeMap<Symbol, TypeId> = by_name.collect();
    read.fields
        .iter()
        .map(move |field| (field, by_name.get(&field.name).copied()))
}

fn primitive(kind: Kind) -> Option<&'static Schema> {
    match kind {
        Kind::Primitive(index) => PRIMITIVES.get(index).map(|(_, schema)| schema),
        _ => None,
    }
}

fn is_promotion(written: Kind, read: Kind) -> bool {
    let both = primitive(written).zip(primitive(read));
    both.is_some_and(|(written, read)| SchemaCompatibility::can_read(written, read).is_ok())
}

fn is_primitive_value(kind: Kind, value: &Value) -> bool {
    match (primitive(kind), value) {
        // Java accepts text such as "NaN".
        (Some(Schema::Float | Schema::Double), Value::String(text)) => text.parse::<f64>().is_ok(),
        (Some(Schema::Null), Value::Null)
        | (Some(Schema::Boolean), Value::Bool(_))
        | (Some(Schema::Int | Schema::Long | Schema::Float | Schema::Double), Value::Number(_))
        | (Some(Schema::Bytes | Schema::String), Value::String(_)) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests;
