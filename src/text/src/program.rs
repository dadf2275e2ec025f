//! Evaluates a query over the positions of its terms, without recursion and, after the first rows, without allocation.

use crate::query::{Node, Query, Term};
use crate::vector::POSITION_MAX;
use quiver_base::{Result, check_interrupts};

/// Whether a part of a query matches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Truth {
    No,
    Yes,
    /// A lexeme inside a phrase has no positions, and the phrase therefore fails.
    Unknown,
}

/// The occurrences of the terms in a document. A term is identified by its index among the nodes of the query.
pub(crate) trait Document {
    fn contains(&self, index: usize, term: &Term) -> bool;

    /// Appends the distinct positions of a term in ascending order.
    fn positions(&self, index: usize, term: &Term, out: &mut Vec<u16>) -> Truth;
}

/// The result of a subtree inside a phrase.
#[derive(Clone, Copy)]
struct Places {
    truth: Truth,
    /// The offset in the shared buffer of the positions at which the matches end. They reach up to those of the next result.
    start: usize,
    /// Whether the subtree matches everywhere but at those positions.
    negated: bool,
    /// The distance from the first word of a match to its last.
    width: usize,
}

/// A query that is prepared for evaluation.
#[derive(Clone)]
pub(crate) struct Program {
    pub(crate) query: Query,
    /// See [`Query::starts`].
    pub(crate) starts: Vec<usize>,
    /// For each node that is a left operand, its operator.
    operators: Vec<Option<usize>>,
    /// For the first node of each phrase that is not inside another, its operator.
    pub(crate) phrases: Vec<Option<usize>>,
    stack: Vec<Places>,
    positions: Vec<u16>,
}

impl Program {
    pub(crate) fn new(query: &Query) -> Program {
        let starts = query.starts();
        let (mut operators, mut phrases) = (vec![None; starts.len()], vec![None; starts.len()]);
        for (index, node) in query.nodes().iter().enumerate() {
            if matches!(node, Node::And | Node::Or | Node::Phrase(_)) {
                operators[starts[index - 1] - 1] = Some(index);
            }
            if matches!(node, Node::Phrase(_)) {
                phrases[starts[index]] = Some(index);
            }
        }
        Program { query: query.clone(), starts, operators, phrases, stack: Vec::new(), positions: Vec::new() }
    }

    /// Whether a document matches.
    pub(crate) fn matches(&mut self, document: &impl Document) -> Result<bool> {
        // An operator is reached only if its left operand did not decide, so its value is that of its right operand.
        let (mut value, mut index) = (false, 0);
        while index < self.starts.len() {
            check_interrupts()?;
            if let Some(root) = self.phrases[index] {
                (value, index) = (self.phrase(root, document)?.truth == Truth::Yes, root);
            }
            let nodes = self.query.nodes();
            match &nodes[index] {
                Node::Term(term) => value = document.contains(index, term),
                Node::Not => value = !value,
                _ => {}
            }
            while let Some(operator) = self.operators[index]
                && value == matches!(nodes[operator], Node::Or)
            {
                index = operator;
            }
            index += 1;
        }
        Ok(value)
    }

    /// The positions at which the matches of a subtree end, and their width. A negated match has no positions.
    pub(crate) fn locate(
        &mut self,
        root: usize,
        document: &impl Document,
    ) -> Result<Option<(&[u16], usize)>> {
        let places = self.phrase(root, document)?;
        let ends = if places.negated { &[] } else { self.positions.as_slice() };
        Ok((places.truth == Truth::Yes).then_some((ends, places.width)))
    }

    fn phrase(&mut self, root: usize, document: &impl Document) -> Result<Places> {
        let (nodes, stack, positions) = (self.query.nodes(), &mut self.stack, &mut self.positions);
        let pop = |stack: &mut Vec<Places>| stack.pop().expect("an operator follows its operands");
        positions.clear();
        let mut index = self.starts[root];
        loop {
            check_interrupts()?;
            let mut result = match &nodes[index] {
                Node::Term(term) => {
                    let start = positions.len();
                    Places {
                        truth: document.positions(index, term, positions),
                        start,
                        negated: false,
                        width: 0,
                    }
                }
                Node::Not => negate(pop(stack), positions.len()),
                operator => {
                    let right = pop(stack);
                    combine(operator, pop(stack), right, positions)
                }
            };
            while result.truth == Truth::No
                && index < root
                && let Some(operator) = self.operators[index]
                && !matches!(nodes[operator], Node::Or)
            {
                (index, result.width) = (operator, 0);
            }
            if index == root {
                return Ok(result);
            }
            stack.push(result);
            index += 1;
        }
    }
}

fn negate(places: Places, end: usize) -> Places {
    match places.truth {
        Truth::Unknown => places,
        Truth::Yes if places.start == end => Places { truth: Truth::No, negated: false, ..places },
        _ => Places { truth: Truth::Yes, negated: !places.negated, ..places },
    }
}

/// Replaces the positions of two operands with those of their operator.
fn combine(operator: &Node, left: Places, right: Places, positions: &mut Vec<u16>) -> Places {
    let is_or = matches!(operator, Node::Or);
    let test = |l: bool, r: bool| if is_or { l || r } else { l && r };
    let possible = test(left.truth != Truth::No, right.truth != Truth::No);
    if !possible || left.truth == Truth::Unknown || right.truth == Truth::Unknown {
        positions.truncate(left.start);
        let truth = if possible { Truth::Unknown } else { Truth::No };
        return Places { truth, start: left.start, negated: false, width: 0 };
    }
    let [left_width, right_width] = [left, right].map(|it| if it.truth == Truth::No { 0 } else { it.width });
    let (width, right_shift) = match operator {
        Node::Phrase(distance) => (left_width + usize::from(*distance) + right_width, 0),
        // Both operands begin at the same position.
        _ => (left_width.max(right_width), left_width.saturating_sub(right_width)),
    };
    let negated = test(left.negated, right.negated);
    let (mut l, mut r, end) = (left.start, right.start, positions.len());
    while l < right.start || r < end {
        let at_left =
            if l < right.start { usize::from(positions[l]) + width - left_width } else { usize::MAX };
        let at_right = if r < end { usize::from(positions[r]) + right_shift } else { usize::MAX };
        let (in_left, in_right) = (at_left <= at_right, at_right <= at_left);
        if test(in_left != left.negated, in_right != right.negated) != negated {
            positions.push(at_left.min(at_right) as u16 & POSITION_MAX);
        }
        l += usize::from(in_left);
        r += usize::from(in_right);
    }
    positions.drain(left.start..end);
    let truth = if negated || positions.len() > left.start { Truth::Yes } else { Truth::No };
    Places { truth, start: left.start, negated, width }
}
