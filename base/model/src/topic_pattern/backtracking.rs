//! A backtracking matcher with a step limit, for patterns that have no small finite automaton.
//!
//! It tries alternatives in Java's order, because atomic groups and back references depend on it.

use super::tree::{Case, Node, Repeat};
use regex_syntax::hir::Look;

/// Maximum steps for one name. `(?!.*-DLQ$).*` takes about six per character.
const STEPS_MAX: u32 = 20_000;

/// Maximum recursion, which bounds the stack. Each repetition of a group takes about four levels.
const DEPTH_MAX: u32 = 500;

/// Whether the rest of the pattern matched, or `None` if a limit was reached.
type Outcome = Option<bool>;

/// The rest of the pattern, called with the offset at which it starts.
type Rest<'a> = &'a mut dyn FnMut(&mut Matcher<'_>, usize) -> Outcome;

struct Matcher<'a> {
    name: &'a str,
    /// The start and end of each group's last match, by group number.
    captures: Vec<Option<(usize, usize)>>,
    steps_left: u32,
    depth_left: u32,
}

/// Whether `root` matches the whole name, or `None` if a limit was reached.
pub(super) fn matches(root: &Node, groups: usize, name: &str) -> Outcome {
    match_at(root, groups, (name, 0), &mut |end| end == name.len())
}

/// Offers `accept` the end of each match that starts at an offset, until it takes one.
pub(super) fn match_at(
    root: &Node,
    groups: usize,
    (name, start): (&str, usize),
    accept: &mut dyn FnMut(usize) -> bool,
) -> Outcome {
    let mut matcher = Matcher {
        name,
        captures: vec![None; groups + 1],
        steps_left: STEPS_MAX,
        depth_left: DEPTH_MAX,
    };
    matcher.node(root, start, &mut |_, end| Some(accept(end)))
}

impl Matcher<'_> {
    fn step(&mut self) -> Option<()> {
        self.steps_left = self.steps_left.checked_sub(1)?;
        Some(())
    }

    /// Matches `node` at offset `at`, followed by `rest`.
    fn node(&mut self, node: &Node, at: usize, rest: Rest<'_>) -> Outcome {
        self.step()?;
        self.depth_left = self.depth_left.checked_sub(1)?;
        let matched = match node {
            Node::Class(_) => match self.advance(node, at) {
                Some(end) => rest(self, end),
                None => Some(false),
            },
            Node::Sequence(nodes) => self.sequence(nodes, at, rest),
            Node::Alternatives(nodes) => self.first_of(nodes, |it, node| it.node(node, at, rest)),
            Node::Repeat(repeat) => match repeat.node {
                Node::Class(_) => self.repeat_class(repeat, at, rest),
                _ => self.repeat(repeat, 0, at, rest),
            },
            Node::Group(number, node) => self.node(node, at, &mut |it, end| {
                let before = it.captures.get_mut(*number)?.replace((at, end));
                let matched = rest(it, end)?;
                if !matched {
                    *it.captures.get_mut(*number)? = before;
                }
                Some(matched)
            }),
            Node::Anchor(look) => Some(self.is_at(*look, at) && rest(self, at)?),
            Node::Atomic(node) => {
                let mut first_end = at;
                let matched = self.node(node, at, &mut |_, end| {
                    first_end = end;
                    Some(true)
                })?;
                Some(matched && rest(self, first_end)?)
            }
            Node::LookAround {
                behind,
                is_negated,
                node,
            } => Some(self.look_around(node, *behind, at)? != *is_negated && rest(self, at)?),
            Node::BackReference { group, case } => match self.back_reference(*group, *case, at)? {
                Some(end) => rest(self, end),
                None => Some(false),
            },
        };
        self.depth_left += 1;
        matched
    }

    fn first_of<T>(
        &mut self,
        choices: impl IntoIterator<Item = T>,
        mut attempt: impl FnMut(&mut Self, T) -> Outcome,
    ) -> Outcome {
        for choice in choices {
            self.step()?;
            if attempt(self, choice)? {
                return Some(true);
            }
        }
        Some(false)
    }

    /// The offset after the character at `at`, if `node` is a class that contains it.
    fn advance(&self, node: &Node, at: usize) -> Option<usize> {
        let (Node::Class(class), next) = (node, self.name[at..].chars().next()?) else {
            return None;
        };
        let ranges = class.ranges();
        let range = ranges.get(ranges.partition_point(|range| range.end() < next))?;
        (range.start() <= next).then_some(at + next.len_utf8())
    }

    fn sequence(&mut self, mut nodes: &[Node], mut at: usize, rest: Rest<'_>) -> Outcome {
        // Single characters leave no choice, so they need no recursion.
        while let [first @ Node::Class(_), others @ ..] = nodes {
            self.step()?;
            let Some(end) = self.advance(first, at) else {
                return Some(false);
            };
            (nodes, at) = (others, end);
        }
        match nodes {
            [] => rest(self, at),
            [first, others @ ..] => {
                self.node(first, at, &mut |it, end| it.sequence(others, end, rest))
            }
        }
    }

    /// Repeats a single character without recursion.
    fn repeat_class(&mut self, repeat: &Repeat, mut at: usize, rest: Rest<'_>) -> Outcome {
        let mut ends = vec![at];
        while repeat.max.is_none_or(|max| ends.len() <= max as usize)
            && let Some(end) = self.advance(&repeat.node, at)
        {
            self.step()?;
            ends.push(end);
            at = end;
        }
        let ends = ends.into_iter().skip(repeat.min as usize);
        match repeat.is_greedy {
            true => self.first_of(ends.rev(), |it, end| rest(it, end)),
            false => self.first_of(ends, |it, end| rest(it, end)),
        }
    }

    /// Continues a repetition that has matched `count` times.
    fn repeat(&mut self, repeat: &Repeat, count: u32, at: usize, rest: Rest<'_>) -> Outcome {
        let may_stop = count >= repeat.min;
        if may_stop && !repeat.is_greedy && rest(self, at)? {
            return Some(true);
        }
        let matched = repeat.max.is_none_or(|max| count < max)
            // As in Java, an empty iteration is the last.
            && self.node(&repeat.node, at, &mut |it, end| match end == at {
                true => rest(it, end),
                false => it.repeat(repeat, count + 1, end, rest),
            })?;
        Some(matched || (may_stop && repeat.is_greedy && rest(self, at)?))
    }

    fn is_at(&self, look: Look, at: usize) -> bool {
        let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
        let (before, after) = self.name.split_at(at);
        let is_boundary = before.ends_with(is_word) != after.starts_with(is_word);
        match look {
            Look::Start => before.is_empty(),
            Look::End => after.is_empty(),
            _ => is_boundary == (look == Look::WordAscii),
        }
    }

    fn look_around(&mut self, node: &Node, behind: Option<usize>, at: usize) -> Outcome {
        let Some(bytes_max) = behind else {
            return self.node(node, at, &mut |_, _| Some(true));
        };
        let name = self.name;
        let starts = (at.saturating_sub(bytes_max)..=at)
            .rev()
            .filter(|at| name.is_char_boundary(*at));
        self.first_of(starts, |it, start| {
            it.node(node, start, &mut |_, end| Some(end == at))
        })
    }

    /// The offset after the group's text, if that text is repeated at `at`.
    fn back_reference(&mut self, group: usize, case: Case, at: usize) -> Option<Option<usize>> {
        let Some((start, end)) = self.captures.get(group).copied().flatten() else {
            return Some(None);
        };
        let mut rest = self.name[at..].chars();
        for expected in self.name[start..end].chars() {
            self.step()?;
            let is_equal = |found: char| match case {
                Case::Sensitive => found == expected,
                Case::IgnoreAscii => found.eq_ignore_ascii_case(&expected),
                Case::IgnoreUnicode => found.to_lowercase().eq(expected.to_lowercase()),
            };
            if !rest.next().is_some_and(is_equal) {
                return Some(None);
            }
        }
        Some(Some(self.name.len() - rest.as_str().len()))
    }
}
