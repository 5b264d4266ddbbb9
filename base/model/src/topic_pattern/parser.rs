//! Parses the syntax of `java.util.regex.Pattern`.
//!
//! Pulsar tries RE2/J first, so `[[:alpha:]]`, `(?P<name>X)` and `\p{Greek}` are read as RE2 reads
//! them.

use super::tree::{Case, Node, Repeat};
use super::{LINE_TERMINATORS, PatternError, classes};
use regex_syntax::hir::{ClassUnicode, Look};

/// Maximum nesting of groups and character classes.
const DEPTH_MAX: usize = 32;

/// Maximum character ranges in all classes of a pattern, at 8 bytes each. `\p{L}` has about 700.
const RANGES_MAX: usize = 4096;

type Parsed<T> = Result<T, PatternError>;

/// A parsed pattern.
pub(super) struct Syntax {
    pub root: Node,
    pub groups: usize,
    /// The pattern has `$`, `\Z` or a multiline `^`. Their nodes are correct only for names without
    /// a line terminator.
    pub has_line_anchor: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Token {
    Plain(char),
    /// The character after a backslash.
    Escaped(char),
    /// A character between `\Q` and `\E`.
    Quoted(char),
}
use Token::{Escaped, Plain, Quoted};

#[derive(Clone, Copy, Default)]
struct Flags {
    ignore_case: bool,
    unicode_case: bool,
    unicode_classes: bool,
    unix_lines: bool,
    multiline: bool,
    dot_all: bool,
    comments: bool,
}

#[derive(Default)]
struct Parser {
    /// The remaining input, last token first.
    tokens: Vec<Token>,
    flags: Flags,
    /// The name of each capturing group, or an empty string.
    groups: Vec<String>,
    has_line_anchor: bool,
    depth: usize,
    ranges: usize,
}

pub(super) fn parse(pattern: &str) -> Parsed<Syntax> {
    let mut parser = Parser {
        tokens: tokenize(pattern)?,
        ..Parser::default()
    };
    let root = parser.alternatives()?;
    match parser.peek() {
        Some(_) => error("unmatched closing ')'"),
        None => Ok(Syntax {
            root,
            groups: parser.groups.len(),
            has_line_anchor: parser.has_line_anchor,
        }),
    }
}

fn tokenize(pattern: &str) -> Parsed<Vec<Token>> {
    let (mut tokens, mut rest) = (Vec::new(), pattern.chars());
    while let Some(next) = rest.next() {
        if next != '\\' {
            tokens.push(Plain(next));
            continue;
        }
        match rest.next() {
            None => return error("trailing backslash"),
            Some('Q') => {
                let text = rest.as_str();
                let (quoted, after) = text.split_once(r"\E").unwrap_or((text, ""));
                tokens.extend(quoted.chars().map(Quoted));
                rest = after.chars();
            }
            Some(escaped) => tokens.push(Escaped(escaped)),
        }
    }
    tokens.reverse();
    Ok(tokens)
}

fn error<T>(text: impl Into<String>) -> Parsed<T> {
    Err(PatternError(text.into()))
}

impl Parser {
    /// The next token. Under `(?x)`, skips white space and comments first.
    fn peek(&mut self) -> Option<Token> {
        while self.flags.comments {
            match self.tokens.last() {
                Some(Plain(' ' | '\t'..='\r')) => drop(self.tokens.pop()),
                Some(Plain('#')) => while self.tokens.pop().is_some_and(|it| it != Plain('\n')) {},
                _ => break,
            }
        }
        self.tokens.last().copied()
    }

    fn next(&mut self) -> Option<Token> {
        self.peek().and_then(|_| self.tokens.pop())
    }

    /// Consumes `text` if it comes next.
    fn eat(&mut self, text: &str) -> bool {
        self.peek();
        let mut rest = self.tokens.iter().rev();
        let found = text.chars().all(|it| rest.next() == Some(&Plain(it)));
        if found {
            self.tokens.truncate(self.tokens.len() - text.len());
        }
        found
    }

    /// Consumes the text before `end`, and `end`.
    fn text_until(&mut self, end: char) -> Parsed<String> {
        let mut text = String::new();
        loop {
            match self.next() {
                Some(Plain(next)) if next == end => return Ok(text),
                Some(Plain(next)) => text.push(next),
                _ => return error(format!("missing '{end}'")),
            }
        }
    }

    /// Consumes a digit if `number` with that digit appended is at most `max`.
    fn append_digit(&mut self, number: u32, radix: u32, max: u32) -> Option<u32> {
        let Plain(next) = self.peek()? else {
            return None;
        };
        let number = number.checked_mul(radix)?;
        let number = number.checked_add(next.to_digit(radix)?)?;
        (number <= max).then(|| self.tokens.pop()).map(|_| number)
    }

    fn nested<T>(&mut self, parse: impl FnOnce(&mut Parser) -> Parsed<T>) -> Parsed<T> {
        if self.depth == DEPTH_MAX {
            return error(format!("nested more than {DEPTH_MAX} levels deep"));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn case(&self) -> Case {
        match (self.flags.ignore_case, self.flags.unicode_case) {
            (false, _) => Case::Sensitive,
            (true, false) => Case::IgnoreAscii,
            (true, true) => Case::IgnoreUnicode,
        }
    }

    fn alternatives(&mut self) -> Parsed<Node> {
        let mut branches = Vec::new();
        loop {
            let mut sequence = Vec::new();
            while !matches!(self.peek(), None | Some(Plain('|' | ')'))) {
                if let Some(atom) = self.atom()? {
                    sequence.push(self.quantified(atom)?);
                }
            }
            branches.push(Node::Sequence(sequence));
            if !self.eat("|") {
                return Ok(Node::Alternatives(branches));
            }
        }
    }

    fn quantified(&mut self, node: Node) -> Parsed<Node> {
        let (min, max) = match self.next() {
            Some(Plain('?')) => (0, Some(1)),
            Some(Plain('*')) => (0, None),
            Some(Plain('+')) => (1, None),
            Some(Plain('{')) => self.bounds()?,
            other => {
                self.tokens.extend(other);
                return Ok(node);
            }
        };
        let is_greedy = !self.eat("?");
        let repeat = Node::Repeat(Box::new(Repeat {
            node,
            min,
            max,
            is_greedy,
        }));
        Ok(match is_greedy && self.eat("+") {
            true => Node::Atomic(Box::new(repeat)),
            false => repeat,
        })
    }

    fn bounds(&mut self) -> Parsed<(u32, Option<u32>)> {
        let text = self.text_until('}')?;
        let (min, max) = text.split_once(',').unwrap_or((&text, &text));
        match (min.parse(), max.parse()) {
            (Ok(min), Ok(max)) if min <= max => Ok((min, Some(max))),
            (Ok(min), _) if max.is_empty() => Ok((min, None)),
            _ => error(format!("illegal repetition {{{text}}}")),
        }
    }

    /// `None` for inline flags, which match nothing.
    fn atom(&mut self) -> Parsed<Option<Node>> {
        let class = match self.next() {
            None => return Ok(None),
            Some(Plain('(')) => return self.nested(Parser::group),
            Some(Plain(it @ ('?' | '*' | '+'))) => return error(format!("dangling '{it}'")),
            // Java applies a counted quantifier without an operand to the empty string.
            Some(token @ Plain('{')) => {
                self.tokens.push(token);
                return Ok(Some(Node::Sequence(Vec::new())));
            }
            Some(token @ (Plain('^') | Escaped('A' | 'G'))) => {
                self.has_line_anchor |= token == Plain('^') && self.flags.multiline;
                return Ok(Some(Node::Anchor(Look::Start)));
            }
            Some(token @ (Plain('$') | Escaped('Z' | 'z'))) => {
                self.has_line_anchor |= token != Escaped('z');
                return Ok(Some(Node::Anchor(Look::End)));
            }
            Some(Escaped(it @ ('b' | 'B'))) if !self.flags.unicode_classes => {
                return Ok(Some(Node::Anchor(match it {
                    'b' => Look::WordAscii,
                    _ => Look::WordAsciiNegate,
                })));
            }
            Some(Escaped('R')) => return Ok(Some(parse(r"\r\n|\v")?.root)),
            Some(Escaped(it @ ('k' | '1'..='9'))) => return self.back_reference(it).map(Some),
            Some(Plain('.')) => {
                let excluded = match (self.flags.dot_all, self.flags.unix_lines) {
                    (true, _) => "",
                    (false, true) => "\n",
                    (false, false) => LINE_TERMINATORS,
                };
                classes::negate_if(true, classes::any_of(excluded))
            }
            Some(Plain('[')) => self.nested(Parser::bracketed)?,
            Some(token) => match self.escaped_class(token)? {
                Some(class) => class,
                None => {
                    let literal = self.literal(token)?;
                    classes::fold(self.case(), classes::range(literal, literal))
                }
            },
        };
        self.ranges += class.ranges().len();
        if self.ranges > RANGES_MAX {
            return error(format!("more than {RANGES_MAX} character ranges"));
        }
        // Copied, because set operations leave unused capacity.
        Ok(Some(Node::Class(class.clone())))
    }

    /// Parses what follows `(`.
    fn group(&mut self) -> Parsed<Option<Node>> {
        let outer = self.flags;
        let mut look_arounds = ["?=", "?!", "?<=", "?<!"].into_iter();
        let node = if let Some(kind) = look_arounds.find(|kind| self.eat(kind)) {
            let node = Box::new(self.alternatives()?);
            let bytes_max = node.to_hir().and_then(|hir| hir.properties().maximum_len());
            Node::LookAround {
                behind: kind.contains('<').then(|| bytes_max.unwrap_or(usize::MAX)),
                is_negated: kind.contains('!'),
                node,
            }
        } else if self.eat("?>") {
            Node::Atomic(Box::new(self.alternatives()?))
        } else if self.eat("?<") || self.eat("?P<") {
            let name = self.text_until('>')?;
            if name.is_empty() || self.groups.contains(&name) {
                return error(format!("empty or repeated group name <{name}>"));
            }
            self.capturing_group(name)?
        } else if self.eat("?") {
            self.inline_flags();
            // Flags without a body last until the end of the enclosing group.
            if self.eat(")") {
                return Ok(None);
            } else if !self.eat(":") {
                return error("unknown inline flag");
            }
            self.alternatives()?
        } else {
            self.capturing_group(String::new())?
        };
        if !self.eat(")") {
            return error("unclosed group");
        }
        self.flags = outer;
        Ok(Some(node))
    }

    fn capturing_group(&mut self, name: String) -> Parsed<Node> {
        self.groups.push(name);
        let number = self.groups.len();
        Ok(Node::Group(number, Box::new(self.alternatives()?)))
    }

    fn inline_flags(&mut self) {
        let mut value = true;
        while let Some(Plain(flag)) = self.peek() {
            let flags = &mut self.flags;
            match flag {
                '-' if value => value = false,
                'i' => flags.ignore_case = value,
                'u' => flags.unicode_case = value,
                'U' => (flags.unicode_classes, flags.unicode_case) = (value, value),
                'd' => flags.unix_lines = value,
                'm' => flags.multiline = value,
                's' => flags.dot_all = value,
                'x' => flags.comments = value,
                _ => break,
            }
            self.tokens.pop();
        }
    }

    /// Parses what follows `\k` or `\1` to `\9`.
    fn back_reference(&mut self, first: char) -> Parsed<Node> {
        let group = match first.to_digit(10) {
            Some(mut number) => {
                let max = u32::try_from(self.groups.len()).unwrap_or(u32::MAX);
                while let Some(longer) = self.append_digit(number, 10, max) {
                    number = longer;
                }
                number as usize
            }
            None => {
                let name = self.text_until('>')?;
                let name = name.strip_prefix('<').filter(|name| !name.is_empty());
                match self.groups.iter().position(|it| Some(&**it) == name) {
                    Some(index) => index + 1,
                    None => return error(r"\k does not name a group"),
                }
            }
        };
        let case = self.case();
        Ok(Node::BackReference { group, case })
    }

    /// Parses what follows `[`: unions of items, intersected by `&&`.
    fn bracketed(&mut self) -> Parsed<ClassUnicode> {
        let is_negated = self.eat("^");
        let mut operands = Vec::new();
        let mut union: Option<ClassUnicode> = None;
        // A `]` in the first position is a literal.
        while (union.is_none() && operands.is_empty()) || !self.eat("]") {
            if self.eat("&&") {
                operands.extend(union.take());
            } else {
                let item = self.class_item()?;
                union.get_or_insert_with(ClassUnicode::empty).union(&item);
            }
        }
        let mut class = classes::range('\0', char::MAX);
        for operand in operands.iter().chain(&union) {
            class.intersect(operand);
        }
        Ok(classes::negate_if(is_negated, class))
    }

    fn class_item(&mut self) -> Parsed<ClassUnicode> {
        if self.eat("[:") {
            let (is_negated, name) = (self.eat("^"), self.text_until(':')?);
            let Some(class) = classes::posix(&name, false).filter(|_| self.eat("]")) else {
                return error(format!("unknown POSIX class {name}"));
            };
            let class = classes::fold(self.case(), class);
            return Ok(classes::negate_if(is_negated, class));
        }
        let token = match self.next() {
            None => return error("unclosed character class"),
            Some(Plain('[')) => return self.nested(Parser::bracketed),
            Some(token) => token,
        };
        if let Some(class) = self.escaped_class(token)? {
            return Ok(class);
        }
        let first = self.literal(token)?;
        let mut last = first;
        self.peek();
        if let [.., end, Plain('-')] = self.tokens[..]
            && !matches!(end, Plain('[' | ']'))
        {
            self.tokens.pop();
            let end = self.next().unwrap_or(end);
            last = self.literal(end)?;
        }
        if last < first {
            return error("illegal character range");
        }
        Ok(classes::fold(self.case(), classes::range(first, last)))
    }

    /// Parses an escape that stands for a set, such as `\d` or `\p{Alnum}`. `None` for other tokens.
    fn escaped_class(&mut self, token: Token) -> Parsed<Option<ClassUnicode>> {
        let is_unicode = self.flags.unicode_classes;
        match token {
            Escaped(letter @ ('p' | 'P')) => {
                let name = match self.next() {
                    Some(Plain('{')) => self.text_until('}')?,
                    Some(Plain(letter)) => letter.to_string(),
                    _ => String::new(),
                };
                match classes::property(&name, is_unicode, self.case()) {
                    Some(class) => Ok(Some(classes::negate_if(letter == 'P', class))),
                    None => error(format!("unknown or unsupported property {{{name}}}")),
                }
            }
            Escaped(letter) => Ok(classes::predefined(letter, is_unicode)),
            Plain(_) | Quoted(_) => Ok(None),
        }
    }

    /// Parses a token that stands for one character.
    fn literal(&mut self, token: Token) -> Parsed<char> {
        let letter = match token {
            Escaped(letter) if letter.is_ascii_alphanumeric() => letter,
            Plain(literal) | Quoted(literal) | Escaped(literal) => return Ok(literal),
        };
        let code = match letter {
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            'e' => Some(0x1b),
            'c' => match self.next() {
                Some(Plain(control)) => Some(u32::from(control) ^ 0x40),
                _ => None,
            },
            '0' => self.append_digit(0, 8, 0o377).map(|first| {
                (0..2).fold(first, |code, _| {
                    self.append_digit(code, 8, 0o377).unwrap_or(code)
                })
            }),
            'x' if self.eat("{") => u32::from_str_radix(&self.text_until('}')?, 16).ok(),
            'x' => self.hex_digits(2),
            'u' => self.utf16_escape(),
            _ => None,
        };
        match code.and_then(char::from_u32) {
            Some(literal) => Ok(literal),
            None => error(format!("illegal or unsupported escape \\{letter}")),
        }
    }

    fn hex_digits(&mut self, count: usize) -> Option<u32> {
        (0..count).try_fold(0, |code, _| self.append_digit(code, 16, u32::MAX))
    }

    /// Parses what follows `\u`, including the second half of a surrogate pair.
    fn utf16_escape(&mut self) -> Option<u32> {
        let first = u16::try_from(self.hex_digits(4)?).ok()?;
        let mut units = vec![first];
        if (0xd800..0xdc00).contains(&first) && self.next()? == Escaped('u') {
            units.push(u16::try_from(self.hex_digits(4)?).ok()?);
        }
        char::decode_utf16(units).next()?.ok().map(u32::from)
    }
}
