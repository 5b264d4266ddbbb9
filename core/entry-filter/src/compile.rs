//! Parses and type-checks an expression into an expression tree.

use crate::pattern::Pattern;
use crate::tree::{Arithmetic, Comparison, Node, TextTest};
use crate::{FilterError, TEXT_BYTES_MAX};
use cel::Program;
use cel::common::ast::{CallExpr, Expr, IdedExpr, LiteralValue, SelectExpr, operators};
use std::fmt::{self, Display, Formatter};

/// Maximum nesting depth. Evaluation recurses this deep on the caller's stack.
const DEPTH_MAX: usize = 64;

/// Stack size of the parser thread, in bytes. The parser uses eight frames per bracket, and an
/// expression may consist entirely of brackets. Untouched stack pages cost nothing.
const PARSER_STACK_BYTES: usize = 16 * 1024 * 1024;

/// A compiled filter.
pub(crate) struct Compiled {
    pub text: String,
    /// Names of the properties that the expression uses.
    pub names: Vec<String>,
    pub node: Node,
}

/// The type of an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Bool,
    Int,
    Double,
    Text,
}

impl Display for Kind {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Kind::Bool => "a boolean",
            Kind::Int => "an integer",
            Kind::Double => "a double",
            Kind::Text => "a string",
        })
    }
}

type TypedNode = (Node, Kind);

type CompileResult<T> = Result<T, FilterError>;

impl Compiled {
    pub fn new(text: &str) -> CompileResult<Compiled> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(FilterError::TooLong(text.len()));
        }
        // The caller's stack is small, and overflowing it on a deeply nested expression would abort
        // the process.
        std::thread::scope(|scope| {
            let parser = std::thread::Builder::new().stack_size(PARSER_STACK_BYTES);
            let parser = parser.spawn_scoped(scope, || Compiled::compile(text));
            let parser_failed = |problem: &str| Err(FilterError::ParserFailed(problem.to_owned()));
            match parser {
                Ok(parser) => parser
                    .join()
                    .unwrap_or_else(|_| parser_failed("the parser panicked")),
                Err(error) => parser_failed(&error.to_string()),
            }
        })
    }

    fn compile(text: &str) -> CompileResult<Compiled> {
        let program = Program::compile(text).map_err(|errors| {
            let first = errors.errors.into_iter().next();
            let (line, column, problem) = first.map_or((1, 1, String::new()), |error| {
                (error.pos.0, error.pos.1, error.msg)
            });
            let number = |of: isize| usize::try_from(of).unwrap_or(1).max(1);
            let before = text.lines().take(number(line) - 1);
            let before: usize = before.map(|line| line.chars().count() + 1).sum();
            let at = before + number(column);
            // The parser's own limit is higher, so naming it would mislead.
            if problem.starts_with("Recursion limit") {
                return invalid(at, too_deep());
            }
            invalid(at, problem)
        })?;
        let mut compiler = Compiler {
            program: &program,
            names: Vec::new(),
            depth: 0,
        };
        let root = program.expression();
        let node = compiler.expect(root, Kind::Bool)?;
        Ok(Compiled {
            text: text.to_owned(),
            names: compiler.names,
            node,
        })
    }
}

fn invalid(at: usize, problem: impl Into<String>) -> FilterError {
    let problem = problem.into();
    FilterError::Invalid { at, problem }
}

fn too_deep() -> String {
    format!("the expression is nested more than {DEPTH_MAX} levels deep")
}

struct Compiler<'a> {
    program: &'a Program,
    names: Vec<String>,
    /// Current nesting depth.
    depth: usize,
}

impl Compiler<'_> {
    fn reject<T>(&self, at: &IdedExpr, problem: impl Into<String>) -> CompileResult<T> {
        let offset = self.program.source_info().offset_for(at.id);
        let offset = offset.map_or(0, |(start, _)| start as usize);
        Err(invalid(offset + 1, problem))
    }

    fn expect(&mut self, expr: &IdedExpr, expected: Kind) -> CompileResult<Node> {
        match self.compile_expr(expr)? {
            (node, kind) if kind == expected => Ok(node),
            (_, kind) => self.reject(expr, format!("expected {expected}, found {kind}")),
        }
    }

    fn compile_expr(&mut self, expr: &IdedExpr) -> CompileResult<TypedNode> {
        if self.depth == DEPTH_MAX {
            return self.reject(expr, too_deep());
        }
        self.depth += 1;
        let found = self.compile_expr_inner(expr);
        self.depth -= 1;
        found
    }

    fn compile_expr_inner(&mut self, expr: &IdedExpr) -> CompileResult<TypedNode> {
        match &expr.expr {
            Expr::Literal(literal) => match constant(literal) {
                Some(expr) => Ok(expr),
                None => self.reject(
                    expr,
                    "only string, integer, double and boolean literals are supported",
                ),
            },
            Expr::Ident(name) if name == "key" => Ok((Node::Key, Kind::Text)),
            Expr::Ident(name) if name == "properties" => self.reject(
                expr,
                "expected a property name: properties.NAME or properties['NAME']",
            ),
            Expr::Ident(name) => {
                let text = format!("unknown identifier '{name}': use properties.NAME or key");
                self.reject(expr, text)
            }
            Expr::Select(select) => self.select(expr, select),
            Expr::Call(call) => self.call(expr, call),
            Expr::Comprehension(_) => self.reject(expr, "loops are not supported"),
            Expr::List(_) => self.reject(expr, "a list is only allowed after 'in'"),
            Expr::Map(_) | Expr::Struct(_) | Expr::Unspecified => {
                self.reject(expr, "objects are not supported")
            }
        }
    }

    /// `properties.NAME`, or `has(properties.NAME)`.
    fn select(&mut self, expr: &IdedExpr, select: &SelectExpr) -> CompileResult<TypedNode> {
        if !is_properties(&select.operand) {
            return self.reject(expr, "only 'properties' has fields");
        }
        let number = self.property_index(&select.field);
        Ok(match select.test {
            true => (Node::Has(number), Kind::Bool),
            false => (Node::Property(number), Kind::Text),
        })
    }

    fn property_index(&mut self, name: &str) -> usize {
        let known = self.names.iter().position(|known| known == name);
        known.unwrap_or_else(|| {
            self.names.push(name.to_owned());
            self.names.len() - 1
        })
    }

    fn call(&mut self, expr: &IdedExpr, call: &CallExpr) -> CompileResult<TypedNode> {
        // `x.f(y)` is `f(x, y)`.
        let operands: Vec<&IdedExpr> = call
            .target
            .as_deref()
            .into_iter()
            .chain(&call.args)
            .collect();
        let name = call.func_name.as_str();
        match operands[..] {
            [one] => self.compile_unary(expr, name, one),
            [one, other] => self.compile_binary(expr, name, one, other),
            _ => self.reject_call(expr, name),
        }
    }

    fn reject_call(&self, expr: &IdedExpr, name: &str) -> CompileResult<TypedNode> {
        let name = match name {
            operators::CONDITIONAL => "?:",
            name => name.trim_matches('_'),
        };
        self.reject(expr, format!("'{name}' is not supported"))
    }

    fn compile_unary(
        &mut self,
        expr: &IdedExpr,
        name: &str,
        one: &IdedExpr,
    ) -> CompileResult<TypedNode> {
        Ok(match name {
            operators::LOGICAL_NOT => (Node::Not(self.boxed(one, Kind::Bool)?), Kind::Bool),
            "size" => (Node::Size(self.boxed(one, Kind::Text)?), Kind::Int),
            operators::NEGATE => match self.compile_expr(one)? {
                (node, kind @ (Kind::Int | Kind::Double)) => (Node::Negative(Box::new(node)), kind),
                (_, kind) => {
                    return self.reject(one, format!("expected a number, found {kind}"));
                }
            },
            "int" => match self.compile_expr(one)? {
                (node, Kind::Text | Kind::Int) => (Node::ToInt(Box::new(node)), Kind::Int),
                (_, kind) => {
                    return self.reject(one, format!("expected a string, found {kind}"));
                }
            },
            "double" => match self.compile_expr(one)? {
                (_, Kind::Bool) => {
                    return self.reject(one, "expected a string, found a boolean");
                }
                (node, _) => (Node::ToDouble(Box::new(node)), Kind::Double),
            },
            _ => return self.reject_call(expr, name),
        })
    }

    fn boxed(&mut self, expr: &IdedExpr, expected: Kind) -> CompileResult<Box<Node>> {
        self.expect(expr, expected).map(Box::new)
    }

    fn operands_of_type(
        &mut self,
        one: &IdedExpr,
        other: &IdedExpr,
        expected: Kind,
    ) -> CompileResult<Box<[Node; 2]>> {
        Ok(Box::new([
            self.expect(one, expected)?,
            self.expect(other, expected)?,
        ]))
    }

    fn compile_binary(
        &mut self,
        expr: &IdedExpr,
        name: &str,
        one: &IdedExpr,
        other: &IdedExpr,
    ) -> CompileResult<TypedNode> {
        if let Some(op) = comparison(name) {
            return Ok((
                Node::Compare(op, self.same_type_operands(one, other)?),
                Kind::Bool,
            ));
        }
        if let Some(op) = arithmetic(name) {
            return Ok((
                Node::Arithmetic(op, self.operands_of_type(one, other, Kind::Int)?),
                Kind::Int,
            ));
        }
        if let Some(op) = text_test(name) {
            return Ok((
                Node::Test(op, self.operands_of_type(one, other, Kind::Text)?),
                Kind::Bool,
            ));
        }
        Ok(match name {
            operators::LOGICAL_AND => (
                Node::And(self.operands_of_type(one, other, Kind::Bool)?),
                Kind::Bool,
            ),
            operators::LOGICAL_OR => (
                Node::Or(self.operands_of_type(one, other, Kind::Bool)?),
                Kind::Bool,
            ),
            operators::INDEX => {
                let name = self.property_name(one, other)?;
                (Node::Property(self.property_index(&name)), Kind::Text)
            }
            operators::IN if is_properties(other) => {
                let name = self.property_name(other, one)?;
                (Node::Has(self.property_index(&name)), Kind::Bool)
            }
            operators::IN => (self.compile_in_list(one, other)?, Kind::Bool),
            "matches" => {
                let text = self.boxed(one, Kind::Text)?;
                (Node::Matches(text, self.pattern(other)?), Kind::Bool)
            }
            _ => return self.reject_call(expr, name),
        })
    }

    /// Compiles two operands that must have the same type.
    fn same_type_operands(
        &mut self,
        one: &IdedExpr,
        other: &IdedExpr,
    ) -> CompileResult<Box<[Node; 2]>> {
        let (first, kind) = self.compile_expr(one)?;
        match self.compile_expr(other)? {
            (second, found) if found == kind => Ok(Box::new([first, second])),
            (_, found) => {
                let text = match (kind, found) {
                    (Kind::Text, Kind::Int) | (Kind::Int, Kind::Text) => {
                        "; convert the string with int(...)"
                    }
                    (Kind::Text, Kind::Double) | (Kind::Double, _) | (_, Kind::Double) => {
                        "; convert with double(...)"
                    }
                    _ => "",
                };
                self.reject(
                    other,
                    format!("{kind} cannot be compared with {found}{text}"),
                )
            }
        }
    }

    fn property_name(&self, of: &IdedExpr, name: &IdedExpr) -> CompileResult<String> {
        match &name.expr {
            _ if !is_properties(of) => self.reject(of, "only 'properties' can be indexed"),
            Expr::Literal(LiteralValue::String(name)) => Ok(name.inner().to_owned()),
            _ => self.reject(name, "a property name must be a string literal"),
        }
    }

    fn compile_in_list(&mut self, one: &IdedExpr, list: &IdedExpr) -> CompileResult<Node> {
        let Expr::List(all) = &list.expr else {
            return self.reject(list, "expected a list after 'in', such as ['a', 'b']");
        };
        let (node, expected) = self.compile_expr(one)?;
        let mut nodes = Vec::new();
        for element in &all.elements {
            match &element.expr {
                Expr::Literal(literal) => match constant(literal) {
                    Some((node, kind)) if kind == expected => nodes.push(node),
                    _ => return self.reject(element, format!("expected {expected}")),
                },
                _ => return self.reject(element, "list elements must be literals"),
            }
        }
        Ok(Node::OneOf(Box::new(node), nodes))
    }

    fn pattern(&self, expr: &IdedExpr) -> CompileResult<Box<Pattern>> {
        let Expr::Literal(LiteralValue::String(pattern)) = &expr.expr else {
            return self.reject(expr, "a regular expression must be a string literal");
        };
        let pattern = Pattern::new(pattern.inner()).map(Box::new);
        pattern
            .or_else(|problem| self.reject(expr, format!("invalid regular expression: {problem}")))
    }
}

fn is_properties(expr: &IdedExpr) -> bool {
    matches!(&expr.expr, Expr::Ident(name) if name == "properties")
}

fn constant(literal: &LiteralValue) -> Option<TypedNode> {
    Some(match literal {
        LiteralValue::Boolean(value) => (Node::Bool(*value.inner()), Kind::Bool),
        LiteralValue::Int(value) => (Node::Int(*value.inner()), Kind::Int),
        LiteralValue::Double(value) => (Node::Double(*value.inner()), Kind::Double),
        LiteralValue::String(value) => (Node::Text(value.inner().into()), Kind::Text),
        LiteralValue::Bytes(_) | LiteralValue::Null | LiteralValue::UInt(_) => return None,
    })
}

fn comparison(name: &str) -> Option<Comparison> {
    Some(match name {
        operators::EQUALS => Comparison::Equal,
        operators::NOT_EQUALS => Comparison::NotEqual,
        operators::LESS => Comparison::Less,
        operators::LESS_EQUALS => Comparison::LessOrEqual,
        operators::GREATER => Comparison::Greater,
        operators::GREATER_EQUALS => Comparison::GreaterOrEqual,
        _ => return None,
    })
}

fn arithmetic(name: &str) -> Option<Arithmetic> {
    Some(match name {
        operators::ADD => Arithmetic::Add,
        operators::SUBSTRACT => Arithmetic::Subtract,
        operators::MULTIPLY => Arithmetic::Multiply,
        operators::DIVIDE => Arithmetic::Divide,
        operators::MODULO => Arithmetic::Modulo,
        _ => return None,
    })
}

fn text_test(name: &str) -> Option<TextTest> {
    Some(match name {
        "startsWith" => TextTest::StartsWith,
        "endsWith" => TextTest::EndsWith,
        "contains" => TextTest::Contains,
        _ => return None,
    })
}
