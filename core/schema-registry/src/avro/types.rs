//! An Avro schema as a graph of types, in which references are resolved and names are numbers.
//!
//! Parsing takes time and memory in proportion to the definition, which `apache-avro`'s parser
//! does not. It also accepts everything that [`super::validate`] does.

use serde_json::Value;
use std::collections::BTreeMap;

/// The most characters of a name in a message.
const SHOWN_CHARS_MAX: usize = 200;

/// A string in [`Symbols`].
pub(super) type Symbol = usize;

/// A type in a [`Graph`].
pub(super) type TypeId = usize;

/// The strings of the schemas that are being compared.
#[derive(Default)]
pub(super) struct Symbols<'a> {
    numbers: BTreeMap<&'a str, Symbol>,
    texts: Vec<&'a str>,
}

impl<'a> Symbols<'a> {
    pub fn intern(&mut self, text: &'a str) -> Symbol {
        *self.numbers.entry(text).or_insert_with(|| {
            self.texts.push(text);
            self.texts.len() - 1
        })
    }

    pub fn find(&self, text: &str) -> Option<Symbol> {
        self.numbers.get(text).copied()
    }

    pub fn text(&self, symbol: Symbol) -> &'a str {
        self.texts.get(symbol).copied().unwrap_or_default()
    }

    /// The text for a message.
    pub fn show(&self, symbol: Symbol) -> String {
        self.text(symbol).chars().take(SHOWN_CHARS_MAX).collect()
    }

    /// Resolves a name that may contain its own namespace.
    pub fn name(&mut self, text: &'a str, enclosing: Symbol) -> Name {
        let (namespace, local) = match text.rsplit_once('.') {
            Some((namespace, local)) => (self.intern(namespace), local),
            None => (enclosing, text),
        };
        let local = self.intern(local);
        Name { local, namespace }
    }
}

/// The full name of a record, enum or fixed type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub local: Symbol,
    pub namespace: Symbol,
}

/// The primitive types. [`Kind::Primitive`] is an index.
pub(super) static PRIMITIVES: [&str; 8] = [
    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
];

/// What distinguishes the branches of a union.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Primitive(usize),
    Array,
    Map,
    Union,
    Record(Name),
    Enum(Name),
    Fixed(Name),
}

/// A type without its logical type, which does not affect compatibility in Java.
#[derive(Clone)]
pub(super) struct Type<'a> {
    pub kind: Kind,
    /// The element type of an array or map, or the branches of a union.
    pub parts: Vec<TypeId>,
    pub fields: Vec<Field<'a>>,
    /// The symbols of an enum.
    pub symbols: Vec<Symbol>,
    /// The size of a fixed type.
    pub size: u64,
}

#[derive(Clone)]
pub(super) struct Field<'a> {
    pub name: Symbol,
    pub type_id: TypeId,
    pub default: Option<&'a Value>,
}

impl<'a> Type<'a> {
    const fn new(kind: Kind) -> Type<'a> {
        Type {
            kind,
            parts: Vec::new(),
            fields: Vec::new(),
            symbols: Vec::new(),
            size: 0,
        }
    }
}

/// A parsed schema.
#[derive(Clone, Default)]
pub(super) struct Graph<'a> {
    pub root: TypeId,
    types: Vec<Type<'a>>,
    /// The name of a type, by alias.
    aliases: BTreeMap<Name, Name>,
    /// The name of a field, by record and alias.
    field_aliases: BTreeMap<(Name, Symbol), Symbol>,
}

impl<'a> Graph<'a> {
    /// Parses a valid definition.
    pub fn parse(definition: &'a Value, symbols: &mut Symbols<'a>) -> Graph<'a> {
        let mut parser = Parser {
            graph: Graph::default(),
            no_namespace: symbols.intern(""),
            symbols,
            defined: BTreeMap::new(),
            references: BTreeMap::new(),
        };
        parser.graph.root = parser.parse(definition, parser.no_namespace);
        parser.link()
    }

    pub fn get(&self, id: TypeId) -> &Type<'a> {
        static NULL: Type<'static> = Type::new(Kind::Primitive(0));
        self.types.get(id).unwrap_or(&NULL)
    }

    pub fn types(&self) -> impl Iterator<Item = (TypeId, &Type<'a>)> {
        self.types.iter().enumerate()
    }

    /// Renames types and fields for which `reader` has aliases.
    pub fn with_aliases_of(&self, reader: &Graph<'_>) -> Graph<'a> {
        let mut renamed = self.clone();
        for one in &mut renamed.types {
            if let Kind::Record(name) | Kind::Enum(name) | Kind::Fixed(name) = &mut one.kind {
                *name = reader.aliases.get(name).copied().unwrap_or(*name);
                for field in &mut one.fields {
                    let alias = reader.field_aliases.get(&(*name, field.name));
                    field.name = alias.copied().unwrap_or(field.name);
                }
            }
        }
        renamed
    }
}

struct Parser<'a, 's> {
    graph: Graph<'a>,
    symbols: &'s mut Symbols<'a>,
    no_namespace: Symbol,
    defined: BTreeMap<Name, TypeId>,
    /// Placeholders, with the names that they refer to.
    references: BTreeMap<TypeId, Name>,
}

impl<'a> Parser<'a, '_> {
    /// The JSON parser has limited the depth of the recursion.
    fn parse(&mut self, value: &'a Value, namespace: Symbol) -> TypeId {
        let type_name = value.get("type").unwrap_or(value).as_str();
        let (kind, parts) = match (value, type_name.unwrap_or_default()) {
            (Value::Array(branches), _) => (Kind::Union, branches.iter().collect()),
            (Value::Object(_), "array") => (Kind::Array, Vec::from_iter(value.get("items"))),
            (Value::Object(_), "map") => (Kind::Map, Vec::from_iter(value.get("values"))),
            (Value::Object(_), "record" | "error") => {
                return self.define(value, namespace, Kind::Record);
            }
            (Value::Object(_), "enum") => return self.define(value, namespace, Kind::Enum),
            (Value::Object(_), "fixed") => return self.define(value, namespace, Kind::Fixed),
            (_, text) => {
                let primitive = PRIMITIVES.iter().position(|name| *name == text);
                if primitive.is_none() {
                    let name = self.symbols.name(text, namespace);
                    self.references.insert(self.graph.types.len(), name);
                }
                (Kind::Primitive(primitive.unwrap_or(0)), Vec::new())
            }
        };
        let parts = parts
            .into_iter()
            .map(|part| self.parse(part, namespace))
            .collect();
        self.add(Type {
            parts,
            ..Type::new(kind)
        })
    }

    fn add(&mut self, new: Type<'a>) -> TypeId {
        self.graph.types.push(new);
        self.graph.types.len() - 1
    }

    fn define(&mut self, value: &'a Value, enclosing: Symbol, kind: fn(Name) -> Kind) -> TypeId {
        let namespace = text(value, "namespace").map_or(enclosing, |own| self.symbols.intern(own));
        let name = self
            .symbols
            .name(text(value, "name").unwrap_or_default(), namespace);
        for alias in texts(value, "aliases") {
            let alias = self.symbols.name(alias, name.namespace);
            self.graph.aliases.insert(alias, name);
        }
        let mut new = Type::new(kind(name));
        match new.kind {
            Kind::Record(_) => {
                let fields = list(value, "fields");
                new.fields = fields.map(|field| self.field(field, name)).collect();
            }
            Kind::Enum(_) => {
                let symbols = texts(value, "symbols");
                new.symbols = symbols.map(|symbol| self.symbols.intern(symbol)).collect();
            }
            _ => new.size = value.get("size").and_then(Value::as_u64).unwrap_or(0),
        }
        let id = self.add(new);
        self.defined.entry(name).or_insert(id);
        id
    }

    fn field(&mut self, value: &'a Value, record: Name) -> Field<'a> {
        let name = self.symbols.intern(text(value, "name").unwrap_or_default());
        for alias in texts(value, "aliases") {
            let alias = self.symbols.intern(alias);
            self.graph.field_aliases.insert((record, alias), name);
        }
        Field {
            name,
            type_id: self.parse(value.get("type").unwrap_or(&Value::Null), record.namespace),
            default: value.get("default"),
        }
    }

    /// Replaces the placeholders. A name that is not defined in its namespace is looked up without
    /// a namespace, and then in any.
    fn link(mut self) -> Graph<'a> {
        let target = |name: &Name| {
            let in_namespace = |namespace| Name { namespace, ..*name };
            let mut any = self
                .defined
                .range(in_namespace(0)..=in_namespace(Symbol::MAX));
            let found = self.defined.get(name);
            let found = found.or_else(|| self.defined.get(&in_namespace(self.no_namespace)));
            found.or_else(|| any.next().map(|(_, id)| id)).copied()
        };
        for one in &mut self.graph.types {
            let of_fields = one.fields.iter_mut().map(|field| &mut field.type_id);
            for id in one.parts.iter_mut().chain(of_fields) {
                *id = self.references.get(id).and_then(target).unwrap_or(*id);
            }
        }
        self.graph
    }
}

pub(super) fn text<'a>(value: &'a Value, key: &str) -> Option<&'a str> {
    value.get(key)?.as_str()
}

pub(super) fn list<'a>(value: &'a Value, key: &str) -> std::slice::Iter<'a, Value> {
    let found = value.get(key).and_then(Value::as_array);
    found.map_or(&[][..], Vec::as_slice).iter()
}

fn texts<'a>(value: &'a Value, key: &'static str) -> impl Iterator<Item = &'a str> {
    list(value, key).filter_map(Value::as_str)
}
