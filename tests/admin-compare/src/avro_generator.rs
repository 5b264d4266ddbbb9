//! Generates valid Avro schemas and changes to them from a seed.

use hulse_io::Rng;
use hulse_sim_io::SimRng;
use serde_json::{Value, json};

const PRIMITIVES: [&str; 8] = [
    "int", "long", "float", "double", "string", "bytes", "boolean", "null",
];
const NAMESPACES: [&str; 2] = ["a", "a.b"];

/// A generated schema.
#[derive(Clone, Debug)]
pub struct Schema(Node);

#[derive(Clone, Debug)]
enum Node {
    Primitive(&'static str),
    /// A decimal with this precision.
    Decimal(usize),
    Array(Box<Node>),
    Map(Box<Node>),
    Union(Vec<Node>),
    Named(Named),
    /// An optional reference to the root record.
    Recursive,
    /// A reference to the type of the previous field, if that has a name.
    Previous,
}

#[derive(Clone, Debug)]
struct Named {
    name: String,
    namespace: &'static str,
    aliases: Vec<String>,
    body: Body,
}

#[derive(Clone, Debug)]
enum Body {
    Record(Vec<Field>),
    Enum {
        symbols: Vec<String>,
        has_default: bool,
    },
    Fixed(usize),
}

#[derive(Clone, Debug)]
struct Field {
    name: String,
    aliases: Vec<String>,
    node: Node,
    has_default: bool,
}

/// A seeded source of schemas.
#[derive(Debug)]
pub struct Generator {
    rng: SimRng,
    names: usize,
}

impl Generator {
    /// The same seed gives the same schemas.
    #[must_use]
    pub fn new(seed: u64) -> Generator {
        Generator {
            rng: SimRng::new(seed),
            names: 0,
        }
    }

    /// A new record.
    pub fn schema(&mut self) -> Schema {
        Schema(self.record(2))
    }

    /// The schema after one or two changes.
    pub fn change(&mut self, schema: &Schema) -> Schema {
        let mut changed = schema.clone();
        while changed.to_json() == schema.to_json() {
            for _ in 0..=self.below(2) {
                if let Node::Named(root) = &mut changed.0 {
                    self.change_named(root);
                }
            }
        }
        changed
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.rng.below(limit as u64)).unwrap_or(0)
    }

    fn name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    fn named(&mut self, body: Body) -> Node {
        Node::Named(Named {
            name: self.name("T"),
            namespace: NAMESPACES[self.below(2)],
            aliases: Vec::new(),
            body,
        })
    }

    fn record(&mut self, depth: usize) -> Node {
        let fields = (0..=self.below(3)).map(|_| self.field(depth)).collect();
        self.named(Body::Record(fields))
    }

    fn field(&mut self, depth: usize) -> Field {
        Field {
            name: self.name("f"),
            aliases: Vec::new(),
            node: self.node(depth),
            has_default: self.rng.chance(2, 3),
        }
    }

    fn node(&mut self, depth: usize) -> Node {
        match self.below(if depth == 0 { 8 } else { 18 }) {
            0..=3 => Node::Primitive(PRIMITIVES[self.below(8)]),
            4 | 5 => {
                let symbols = (0..=self.below(3)).map(|_| self.name("S")).collect();
                let has_default = self.rng.chance(1, 3);
                self.named(Body::Enum {
                    symbols,
                    has_default,
                })
            }
            6 => self.named(Body::Fixed(2)),
            7 => Node::Decimal(4),
            8 => Node::Array(Box::new(self.node(depth - 1))),
            9 => Node::Map(Box::new(self.node(depth - 1))),
            10 => Node::Recursive,
            11 => Node::Previous,
            12 | 13 => self.record(depth - 1),
            14 => Node::Union(vec![Node::Primitive("null"), self.record(depth - 1)]),
            15 => Node::Union(vec![self.record(depth - 1), self.record(depth - 1)]),
            _ => Node::Union(
                (0..2 + self.below(2))
                    .map(|_| self.node(depth - 1))
                    .collect(),
            ),
        }
    }

    fn change_node(&mut self, node: &mut Node) {
        match (self.below(10), &mut *node) {
            (0, _) => *node = self.node(1),
            (1, Node::Union(branches)) => *node = branches[self.below(branches.len())].clone(),
            (2, Node::Union(branches)) => branches.reverse(),
            (3, Node::Union(branches)) => branches.push(self.node(1)),
            (4, Node::Union(branches)) if branches.len() > 1 => drop(branches.pop()),
            (_, Node::Union(branches)) => {
                let at = self.below(branches.len());
                self.change_node(&mut branches[at]);
            }
            (1, _) => *node = Node::Union(vec![Node::Primitive("null"), node.clone()]),
            (_, Node::Array(element) | Node::Map(element)) => self.change_node(element),
            (_, Node::Named(named)) => self.change_named(named),
            (_, Node::Decimal(precision)) => *precision += 1,
            (_, Node::Primitive("string")) => *node = Node::Primitive("bytes"),
            _ => *node = Node::Primitive(PRIMITIVES[self.below(5)]),
        }
    }

    fn change_named(&mut self, named: &mut Named) {
        let old_name = named.full_name();
        match (self.below(10), &mut named.body) {
            (0, _) => named.name = self.name("T"),
            (1, _) => named.namespace = NAMESPACES[usize::from(named.namespace == NAMESPACES[0])],
            (2, _) => {
                named.name = self.name("T");
                named.aliases.push(old_name);
            }
            (_, Body::Record(fields)) => self.change_fields(fields),
            (3, Body::Enum { has_default, .. }) => *has_default = !*has_default,
            (4..=6, Body::Enum { symbols, .. }) if symbols.len() > 1 => drop(symbols.remove(0)),
            (_, Body::Enum { symbols, .. }) => symbols.push(self.name("S")),
            (_, Body::Fixed(size)) => *size += 1,
        }
    }

    fn change_fields(&mut self, fields: &mut Vec<Field>) {
        let at = self.below(fields.len());
        match self.below(14) {
            0 | 1 => fields.insert(at, self.field(1)),
            2 if fields.len() > 1 => drop(fields.remove(at)),
            3 => fields.reverse(),
            4 => fields[at].has_default = !fields[at].has_default,
            5 => fields[at].name = self.name("f"),
            6 | 7 => {
                let old_name = std::mem::replace(&mut fields[at].name, self.name("f"));
                fields[at].aliases.push(old_name);
            }
            _ => self.change_node(&mut fields[at].node),
        }
    }
}

impl Schema {
    /// The definition.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let root = match &self.0 {
            Node::Named(root) => root.full_name(),
            _ => String::new(),
        };
        self.0.render(&root).0
    }
}

impl Node {
    /// The definition, and a value for a default.
    fn render(&self, root: &str) -> (Value, Value) {
        match self {
            Node::Primitive("null") => (json!("null"), Value::Null),
            Node::Primitive("boolean") => (json!("boolean"), json!(true)),
            Node::Primitive(name @ ("string" | "bytes")) => (json!(name), json!("x")),
            Node::Primitive(name) => (json!(name), json!(1)),
            Node::Previous => (json!("int"), json!(1)),
            Node::Decimal(precision) => (
                json!({"type": "bytes", "logicalType": "decimal", "precision": precision}),
                json!("x"),
            ),
            Node::Array(element) => {
                let (items, value) = element.render(root);
                (json!({"type": "array", "items": items}), json!([value]))
            }
            Node::Map(element) => {
                let (values, value) = element.render(root);
                (
                    json!({"type": "map", "values": values}),
                    json!({"k": value}),
                )
            }
            Node::Recursive => (json!(["null", root]), Value::Null),
            Node::Union(branches) => render_union(branches, root),
            Node::Named(named) => named.render(root),
        }
    }
}

/// Flattens nested unions and drops repeated types, which Avro forbids.
fn render_union(branches: &[Node], root: &str) -> (Value, Value) {
    let key = |branch: &Value| {
        branch
            .get("name")
            .or(branch.get("type"))
            .unwrap_or(branch)
            .clone()
    };
    let (mut all, mut first_value) = (Vec::new(), None);
    for (definition, value) in branches.iter().map(|branch| branch.render(root)) {
        first_value.get_or_insert(value);
        let flattened = match definition {
            Value::Array(nested) => nested,
            other => vec![other],
        };
        for branch in flattened {
            if all.iter().all(|known| key(known) != key(&branch)) {
                all.push(branch);
            }
        }
    }
    (all.into(), first_value.unwrap_or_default())
}

impl Named {
    fn full_name(&self) -> String {
        format!("{}.{}", self.namespace, self.name)
    }

    fn render(&self, root: &str) -> (Value, Value) {
        let (mut definition, value) = match &self.body {
            Body::Record(fields) => render_record(fields, root),
            Body::Enum {
                symbols,
                has_default,
            } => {
                let mut definition = json!({"type": "enum", "symbols": symbols});
                if *has_default {
                    definition["default"] = json!(symbols[0]);
                }
                (definition, json!(symbols[0]))
            }
            Body::Fixed(size) => (
                json!({"type": "fixed", "size": size}),
                json!("x".repeat(*size)),
            ),
        };
        definition["name"] = json!(self.name);
        definition["namespace"] = json!(self.namespace);
        if !self.aliases.is_empty() {
            definition["aliases"] = json!(self.aliases);
        }
        (definition, value)
    }
}

fn render_record(fields: &[Field], root: &str) -> (Value, Value) {
    let (mut definitions, mut values) = (Vec::new(), json!({}));
    let mut previous: Option<&Node> = None;
    for field in fields {
        let (kind, value) = match (&field.node, previous.replace(&field.node)) {
            (Node::Previous, Some(Node::Named(named))) => {
                (json!(named.full_name()), named.render(root).1)
            }
            (node, _) => node.render(root),
        };
        let mut definition = json!({"name": field.name, "type": kind});
        if field.has_default {
            definition["default"] = value.clone();
        }
        if !field.aliases.is_empty() {
            definition["aliases"] = json!(field.aliases);
        }
        definitions.push(definition);
        values[&field.name] = value;
    }
    (json!({"type": "record", "fields": definitions}), values)
}
