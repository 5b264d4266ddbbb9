//! The syntax tree of a topic pattern. Inline flags are already applied.

use regex_syntax::hir::{Class, ClassUnicode, Hir, Look, Repetition};

/// A part of a pattern.
#[derive(Clone, Debug)]
pub(super) enum Node {
    /// One character of this set.
    Class(ClassUnicode),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    Repeat(Box<Repeat>),
    /// A capturing group and its number, from 1.
    Group(usize, Box<Node>),
    /// The start or end of the name, or a word boundary.
    Anchor(Look),
    /// `(?>X)` or a possessive quantifier: only the first match of `X` is tried.
    Atomic(Box<Node>),
    LookAround {
        /// For a look-behind, the most bytes that it can match.
        behind: Option<usize>,
        is_negated: bool,
        node: Box<Node>,
    },
    BackReference {
        group: usize,
        case: Case,
    },
}

/// A quantified node.
#[derive(Clone, Debug)]
pub(super) struct Repeat {
    pub node: Node,
    pub min: u32,
    pub max: Option<u32>,
    pub is_greedy: bool,
}

/// Which letters match in either case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    Sensitive,
    IgnoreAscii,
    IgnoreUnicode,
}

impl Node {
    /// The input for a finite automaton, or `None` if the node needs backtracking.
    pub fn to_hir(&self) -> Option<Hir> {
        let all = |nodes: &[Node]| nodes.iter().map(Node::to_hir).collect::<Option<Vec<_>>>();
        Some(match self {
            Node::Class(class) => Hir::class(Class::Unicode(class.clone())),
            Node::Sequence(nodes) => Hir::concat(all(nodes)?),
            Node::Alternatives(nodes) => Hir::alternation(all(nodes)?),
            Node::Repeat(repeat) => Hir::repetition(Repetition {
                min: repeat.min,
                max: repeat.max,
                greedy: repeat.is_greedy,
                sub: Box::new(repeat.node.to_hir()?),
            }),
            Node::Group(_, node) => node.to_hir()?,
            Node::Anchor(look) => Hir::look(*look),
            Node::Atomic(_) | Node::LookAround { .. } | Node::BackReference { .. } => return None,
        })
    }
}
