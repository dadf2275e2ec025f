//! `tsquery` values and their operators. A query is a list in postfix order, so that long chains need no recursion.

mod binary;
mod rewrite;
pub(crate) mod syntax;

use crate::quoting::{LEXEME_BYTES_MAX, VALUE_BYTES_MAX, write_quoted};
use crate::vector::Weight;
use quiver_base::{Error, Result, SqlState};
use std::collections::HashSet;
use std::fmt::{self, Write};

/// The greatest distance that a phrase operator can be given.
const DISTANCE_MAX: u16 = 1 << 14;
/// The greatest number of terms and operators.
const NODES_MAX: usize = 1 << 18;

/// A lexeme that a query looks for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Term {
    /// The lexeme.
    pub lexeme: String,
    /// Whether longer lexemes that begin with it match too.
    pub prefix: bool,
    /// The bit `1 << weight` for each [`Weight`] that matches. Zero allows all.
    pub weights: u8,
}

impl Term {
    pub(crate) fn allows(&self, weight: Weight) -> bool {
        self.weights == 0 || self.weights & (1 << weight as u8) != 0
    }
}

/// A term or an operator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Node {
    /// A term.
    Term(Term),
    /// `!`
    Not,
    /// `&`
    And,
    /// `|`
    Or,
    /// `<N>`: the right operand follows the left one at this distance.
    Phrase(u16),
}

impl Node {
    fn operands(&self) -> usize {
        match self {
            Node::Term(_) => 0,
            Node::Not => 1,
            _ => 2,
        }
    }

    fn precedence(&self) -> u8 {
        match self {
            Node::Or => 1,
            Node::And => 2,
            Node::Phrase(_) => 3,
            Node::Not => 4,
            Node::Term(_) => 5,
        }
    }
}

/// A `tsquery`. It displays as the text form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Query {
    nodes: Vec<Node>,
}

impl Query {
    /// Checks the limits of a query whose operators all have their operands.
    fn new(nodes: Vec<Node>) -> Result<Query> {
        let query = Query { nodes };
        if query.terms().any(|term| term.lexeme.len() > LEXEME_BYTES_MAX) {
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "word is too long in tsquery"));
        }
        if query.nodes.len() > NODES_MAX || query.lexeme_bytes() > VALUE_BYTES_MAX {
            return Err(too_large());
        }
        Ok(query)
    }

    /// The size of the lexemes, each with a terminator.
    fn lexeme_bytes(&self) -> usize {
        self.terms().map(|term| term.lexeme.len() + 1).sum()
    }

    /// The nodes in postfix order: the left operand, the right operand, and then their operator.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The terms from left to right.
    pub fn terms(&self) -> impl Iterator<Item = &Term> {
        self.nodes.iter().filter_map(|node| if let Node::Term(term) = node { Some(term) } else { None })
    }

    /// Whether the query has no terms, in which case it matches nothing.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// For each node, the index at which its subtree begins.
    /// The right operand of node `i` is `i - 1`, and its left operand is `starts[i - 1] - 1`.
    pub(crate) fn starts(&self) -> Vec<usize> {
        let mut starts: Vec<usize> = Vec::with_capacity(self.nodes.len());
        for (index, node) in self.nodes.iter().enumerate() {
            starts.push((0..node.operands()).fold(index, |start, _| starts[start - 1]));
        }
        starts
    }

    /// The operator `&&`.
    pub fn and(self, other: Query) -> Result<Query> {
        self.join(other, Node::And)
    }

    /// The operator `||`.
    pub fn or(self, other: Query) -> Result<Query> {
        self.join(other, Node::Or)
    }

    /// The operator `<->`, with any distance.
    pub fn followed_by(self, other: Query, distance: i32) -> Result<Query> {
        self.join(other, phrase(distance)?)
    }

    /// The operator `!!`.
    pub fn negate(mut self) -> Result<Query> {
        if !self.is_empty() {
            self.nodes.push(Node::Not);
        }
        Query::new(self.nodes)
    }

    fn join(mut self, other: Query, operator: Node) -> Result<Query> {
        let operator = (!self.is_empty() && !other.is_empty()).then_some(operator);
        self.nodes.extend(other.nodes.into_iter().chain(operator));
        Query::new(self.nodes)
    }

    /// The operator `@>`: whether this query has all lexemes of the other one.
    pub fn contains(&self, other: &Query) -> bool {
        let lexemes: HashSet<&str> = self.terms().map(|term| term.lexeme.as_str()).collect();
        other.terms().all(|term| lexemes.contains(term.lexeme.as_str()))
    }

    /// The query without weights and prefix marks, which comparisons ignore.
    pub fn without_marks(mut self) -> Query {
        for node in &mut self.nodes {
            if let Node::Term(term) = node {
                (term.weights, term.prefix) = (0, false);
            }
        }
        self
    }

    /// The result of `querytree`: the part without negations that every match satisfies, or `T` if there is none.
    pub fn indexable_text(&self) -> String {
        // The stack holds the offsets in `kept` at which the operands begin. An operand that was dropped is empty.
        let (mut kept, mut stack) = (Vec::new(), Vec::new());
        for node in &self.nodes {
            let last = stack.last().copied().unwrap_or(0);
            match node {
                Node::Term(_) => {
                    stack.push(kept.len());
                    kept.push(node.clone());
                }
                Node::Not => kept.truncate(last),
                _ => {
                    stack.pop();
                    let left = stack.last().copied().unwrap_or(0);
                    if left < last && last < kept.len() {
                        kept.push(node.clone());
                    } else if *node == Node::Or {
                        kept.truncate(left);
                    }
                }
            }
        }
        if kept.is_empty() && !self.is_empty() { "T".into() } else { Query { nodes: kept }.to_string() }
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        enum Task {
            /// A subtree, and the least precedence at which it needs no parentheses.
            Operand(usize, u8),
            Operator(usize),
            Close,
        }
        let starts = self.starts();
        let mut tasks = Vec::from_iter(self.nodes.len().checked_sub(1).map(|root| Task::Operand(root, 0)));
        while let Some(task) = tasks.pop() {
            match task {
                Task::Close => f.write_str(" )")?,
                Task::Operator(index) => write_node(&self.nodes[index], f)?,
                Task::Operand(index, least) => {
                    let node = &self.nodes[index];
                    let precedence = node.precedence();
                    if precedence < least {
                        f.write_str("( ")?;
                        tasks.push(Task::Close);
                    }
                    if node.operands() > 0 {
                        // The phrase operator is not associative.
                        tasks.push(Task::Operand(
                            index - 1,
                            precedence + u8::from(matches!(node, Node::Phrase(_))),
                        ));
                    }
                    tasks.push(Task::Operator(index));
                    if node.operands() > 1 {
                        tasks.push(Task::Operand(starts[index - 1] - 1, precedence));
                    }
                }
            }
        }
        Ok(())
    }
}

fn write_node(node: &Node, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match node {
        Node::Not => f.write_str("!"),
        Node::And => f.write_str(" & "),
        Node::Or => f.write_str(" | "),
        Node::Phrase(1) => f.write_str(" <-> "),
        Node::Phrase(distance) => write!(f, " <{distance}> "),
        Node::Term(term) => {
            write_quoted(&term.lexeme, f)?;
            if term.prefix || term.weights != 0 {
                f.write_str(if term.prefix { ":*" } else { ":" })?;
            }
            let mut weights =
                Weight::ALL.into_iter().rev().filter(|it| term.weights != 0 && term.allows(*it));
            weights.try_for_each(|weight| f.write_char(weight.letter()))
        }
    }
}

fn phrase(distance: i32) -> Result<Node> {
    u16::try_from(distance)
        .ok()
        .filter(|it| *it <= DISTANCE_MAX)
        .map(Node::Phrase)
        .ok_or_else(invalid_distance)
}

fn invalid_distance() -> Error {
    let message = format!(
        "distance in phrase operator must be an integer value between zero and {DISTANCE_MAX} inclusive"
    );
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn too_large() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "tsquery is too large")
}

fn too_deep(limit: usize) -> Error {
    Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_detail(format!("The tsquery is nested more than {limit} levels deep."))
}
