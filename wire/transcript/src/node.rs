//! Parser for names and values: `NAME a=1 b="text" c={d=2} e=[1 2]`.

use thiserror::Error;

/// Maximum nesting of groups and lists. Protocol commands need three levels.
const DEPTH_MAX: u32 = 16;

/// A transcript parse error.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TextError {
    /// A syntax error.
    #[error("expected {expected} at {rest:?}")]
    Expected {
        /// A description of the expected input.
        expected: &'static str,
        /// The start of the actual input.
        rest: String,
    },
    /// The protocol has no such command.
    #[error("unknown command {0}")]
    NoSuchCommand(String),
    /// The message has no such field.
    #[error("{message} has no field {field}")]
    NoSuchField {
        /// The message.
        message: String,
        /// The field.
        field: String,
    },
    /// The value does not match the field's type.
    #[error("{value} is not a valid value for {field} of type {kind}")]
    BadValue {
        /// The field.
        field: String,
        /// The field's type.
        kind: String,
        /// The value found.
        value: String,
    },
}

impl TextError {
    fn expected(expected: &'static str, rest: &str) -> TextError {
        let rest = rest.chars().take(40).collect();
        TextError::Expected { expected, rest }
    }
}

/// A value as written.
#[derive(Debug, Clone, PartialEq)]
pub enum Node {
    /// An unquoted number, name or position.
    Word(String),
    /// A quoted string with JSON escapes.
    Text(String),
    /// `[a b]`
    List(Vec<Node>),
    /// `{a=1 b=2}`
    Group(Vec<(String, Node)>),
}

/// A parsed line.
#[derive(Debug, Clone, PartialEq)]
pub struct Parts<'a> {
    /// The first word.
    pub name: String,
    /// The `name=value` pairs.
    pub fields: Vec<(String, Node)>,
    /// The text after `+`, if any.
    pub entry: Option<&'a str>,
}

/// Parses `NAME a=1 b=2`, up to the end of the line or a `+`.
///
/// # Errors
/// If the syntax is invalid.
pub fn parse(line: &str) -> Result<Parts<'_>, TextError> {
    let mut reader = Reader {
        rest: line,
        depth: 0,
    };
    let name = reader.word();
    let fields = reader.fields()?;
    let entry = reader.rest.strip_prefix('+').map(str::trim);
    if entry.is_none() && !reader.rest.is_empty() {
        return Err(TextError::expected("a field or the end", reader.rest));
    }
    Ok(Parts {
        name,
        fields,
        entry,
    })
}

struct Reader<'a> {
    rest: &'a str,
    depth: u32,
}

impl Reader<'_> {
    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn word(&mut self) -> String {
        self.skip_spaces();
        let end = self
            .rest
            .find([' ', '=', '{', '}', '[', ']', '"'])
            .unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word.to_owned()
    }

    fn eat(&mut self, expected: char) -> bool {
        self.skip_spaces();
        match self.rest.strip_prefix(expected) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    fn fields(&mut self) -> Result<Vec<(String, Node)>, TextError> {
        let mut fields = Vec::new();
        loop {
            self.skip_spaces();
            if self.rest.is_empty() || self.rest.starts_with(['}', '+']) {
                return Ok(fields);
            }
            let name = self.word();
            if name.is_empty() || !self.eat('=') {
                return Err(TextError::expected("name=value", self.rest));
            }
            fields.push((name, self.node()?));
        }
    }

    fn node(&mut self) -> Result<Node, TextError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(TextError::expected("fewer brackets", self.rest));
        }
        let node = self.node_inner();
        self.depth -= 1;
        node
    }

    fn node_inner(&mut self) -> Result<Node, TextError> {
        if self.eat('{') {
            let fields = self.fields()?;
            if !self.eat('}') {
                return Err(TextError::expected("}", self.rest));
            }
            return Ok(Node::Group(fields));
        }
        if self.eat('[') {
            let mut list = Vec::new();
            while !self.eat(']') {
                list.push(self.node()?);
            }
            return Ok(Node::List(list));
        }
        if self.rest.starts_with('"') {
            let mut texts = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
            let Some(Ok(text)) = texts.next() else {
                return Err(TextError::expected("a quoted string", self.rest));
            };
            self.rest = self.rest.get(texts.byte_offset()..).unwrap_or_default();
            return Ok(Node::Text(text));
        }
        let word = self.word();
        if word.is_empty() {
            return Err(TextError::expected("a value", self.rest));
        }
        Ok(Node::Word(word))
    }
}
