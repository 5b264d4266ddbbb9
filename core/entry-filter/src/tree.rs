//! The type-checked expression tree and its evaluation.

use crate::pattern::Pattern;
use std::cell::Cell;
use std::cmp::Ordering;

/// The value of an expression.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Value<'a> {
    Bool(bool),
    Int(i64),
    Double(f64),
    Text(&'a str),
}

/// Evaluation failed for this message, for example on a non-numeric string, an overflow or an
/// exhausted work budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EvalError;

/// The message data available during evaluation.
pub(crate) struct EvalContext<'a> {
    pub key: &'a str,
    /// Values of the properties that the expression uses, by index. `None` if the message lacks the
    /// property.
    pub properties: &'a [Option<&'a str>],
    pub work: &'a WorkBudget,
}

/// The remaining work budget for an entry. One unit is about a nanosecond or one scanned byte.
pub(crate) struct WorkBudget(Cell<usize>);

/// Cost of evaluating one node.
const NODE_COST: usize = 4;

impl WorkBudget {
    pub fn new(limit: usize) -> WorkBudget {
        WorkBudget(Cell::new(limit))
    }

    pub fn remaining(&self) -> usize {
        self.0.get()
    }

    pub fn spend(&self, units: usize) -> Result<(), EvalError> {
        let remaining = self.0.get().checked_sub(units).ok_or(EvalError)?;
        self.0.set(remaining);
        Ok(())
    }

    /// Charges work whose cost is known only afterwards. Never fails, but leaves less for later
    /// messages.
    pub fn spend_saturating(&self, units: usize) {
        self.0.set(self.0.get().saturating_sub(units));
    }
}

/// A node of the expression tree.
#[derive(Debug)]
pub(crate) enum Node {
    Bool(bool),
    Int(i64),
    Double(f64),
    Text(Box<str>),
    Key,
    /// A property by index. A missing property evaluates to the empty string.
    Property(usize),
    Has(usize),
    Not(Box<Node>),
    And(Box<[Node; 2]>),
    Or(Box<[Node; 2]>),
    Compare(Comparison, Box<[Node; 2]>),
    OneOf(Box<Node>, Vec<Node>),
    Test(TextTest, Box<[Node; 2]>),
    Matches(Box<Node>, Box<Pattern>),
    /// Characters, not bytes.
    Size(Box<Node>),
    ToInt(Box<Node>),
    ToDouble(Box<Node>),
    Negative(Box<Node>),
    Arithmetic(Arithmetic, Box<[Node; 2]>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextTest {
    StartsWith,
    EndsWith,
    Contains,
}

/// Integer arithmetic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

impl Node {
    /// Evaluates a boolean expression.
    pub fn is_true(&self, ctx: &EvalContext<'_>) -> Result<bool, EvalError> {
        match self.value(ctx)? {
            Value::Bool(value) => Ok(value),
            _ => Err(EvalError),
        }
    }

    fn text<'a>(&'a self, ctx: &EvalContext<'a>) -> Result<&'a str, EvalError> {
        let Value::Text(text) = self.value(ctx)? else {
            return Err(EvalError);
        };
        ctx.work.spend(text.len())?;
        Ok(text)
    }

    fn int(&self, ctx: &EvalContext<'_>) -> Result<i64, EvalError> {
        match self.value(ctx)? {
            Value::Int(value) => Ok(value),
            _ => Err(EvalError),
        }
    }

    fn value<'a>(&'a self, ctx: &EvalContext<'a>) -> Result<Value<'a>, EvalError> {
        ctx.work.spend(NODE_COST)?;
        let property = |number: &usize| ctx.properties.get(*number).copied().flatten();
        Ok(match self {
            Node::Bool(value) => Value::Bool(*value),
            Node::Int(value) => Value::Int(*value),
            Node::Double(value) => Value::Double(*value),
            Node::Text(text) => Value::Text(text),
            Node::Key => Value::Text(ctx.key),
            Node::Property(number) => Value::Text(property(number).unwrap_or_default()),
            Node::Has(number) => Value::Bool(property(number).is_some()),
            Node::Not(node) => Value::Bool(!node.is_true(ctx)?),
            Node::And(operands) => Value::Bool(!short_circuits(operands, false, ctx)?),
            Node::Or(operands) => Value::Bool(short_circuits(operands, true, ctx)?),
            Node::Compare(op, operands) => {
                let [one, other] = &**operands;
                Value::Bool(op.holds(order(one, other, ctx)?))
            }
            Node::OneOf(node, all) => Value::Bool(is_one_of(node, all, ctx)?),
            Node::Test(op, operands) => {
                let [text, part] = &**operands;
                Value::Bool(op.holds(text.text(ctx)?, part.text(ctx)?))
            }
            Node::Matches(node, pattern) => {
                Value::Bool(pattern.is_match(node.text(ctx)?, ctx.work)?)
            }
            Node::Size(node) => {
                let count = node.text(ctx)?.chars().count();
                Value::Int(i64::try_from(count).map_err(|_| EvalError)?)
            }
            Node::ToInt(node) => match node.value(ctx)? {
                Value::Text(text) => Value::Int(text.parse().map_err(|_| EvalError)?),
                value => value,
            },
            Node::ToDouble(node) => match node.value(ctx)? {
                Value::Text(text) => Value::Double(text.parse().map_err(|_| EvalError)?),
                Value::Int(value) => Value::Double(value as f64),
                value => value,
            },
            Node::Negative(node) => match node.value(ctx)? {
                Value::Int(value) => Value::Int(value.checked_neg().ok_or(EvalError)?),
                Value::Double(value) => Value::Double(-value),
                _ => return Err(EvalError),
            },
            Node::Arithmetic(op, operands) => {
                let [one, other] = &**operands;
                let result = op.apply(one.int(ctx)?, other.int(ctx)?);
                Value::Int(result.ok_or(EvalError)?)
            }
        })
    }
}

/// Whether either operand equals `value`. As in CEL, that decides the result even if the other
/// operand fails.
fn short_circuits(
    operands: &[Node; 2],
    value: bool,
    ctx: &EvalContext<'_>,
) -> Result<bool, EvalError> {
    let [one, other] = operands;
    let first = one.is_true(ctx);
    if first == Ok(value) {
        return Ok(true);
    }
    let is_decided = other.is_true(ctx)? == value;
    match is_decided {
        true => Ok(true),
        false => first.map(|_| false),
    }
}

/// Returns `None` if the values are unordered (NaN).
fn order(one: &Node, other: &Node, ctx: &EvalContext<'_>) -> Result<Option<Ordering>, EvalError> {
    Ok(match (one.value(ctx)?, other.value(ctx)?) {
        (Value::Bool(one), Value::Bool(other)) => Some(one.cmp(&other)),
        (Value::Int(one), Value::Int(other)) => Some(one.cmp(&other)),
        (Value::Double(one), Value::Double(other)) => one.partial_cmp(&other),
        (Value::Text(one), Value::Text(other)) => {
            ctx.work.spend(one.len().min(other.len()))?;
            Some(one.cmp(other))
        }
        _ => return Err(EvalError),
    })
}

fn is_one_of(node: &Node, all: &[Node], ctx: &EvalContext<'_>) -> Result<bool, EvalError> {
    for other in all {
        if order(node, other, ctx)? == Some(Ordering::Equal) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Comparison {
    fn holds(self, order: Option<Ordering>) -> bool {
        match self {
            Comparison::Equal => order == Some(Ordering::Equal),
            Comparison::NotEqual => order != Some(Ordering::Equal),
            Comparison::Less => order == Some(Ordering::Less),
            Comparison::LessOrEqual => order.is_some_and(Ordering::is_le),
            Comparison::Greater => order == Some(Ordering::Greater),
            Comparison::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
        }
    }
}

impl TextTest {
    fn holds(self, text: &str, part: &str) -> bool {
        match self {
            TextTest::StartsWith => text.starts_with(part),
            TextTest::EndsWith => text.ends_with(part),
            TextTest::Contains => text.contains(part),
        }
    }
}

impl Arithmetic {
    fn apply(self, one: i64, other: i64) -> Option<i64> {
        match self {
            Arithmetic::Add => one.checked_add(other),
            Arithmetic::Subtract => one.checked_sub(other),
            Arithmetic::Multiply => one.checked_mul(other),
            Arithmetic::Divide => one.checked_div(other),
            Arithmetic::Modulo => one.checked_rem(other),
        }
    }
}
