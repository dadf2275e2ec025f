//! `ts_rewrite`, which replaces subqueries regardless of the order and the grouping of the operands of `&` and `|`.

use super::binary::{sort_key, tag};
use super::{NODES_MAX, Node, Query, too_deep, too_large};
use quiver_base::{Result, check_interrupts};
use std::cmp::Ordering;
use std::collections::VecDeque;

/// The functions of this file recurse, so trees are limited. A chain of `&` or of `|` in the rewritten query is one level.
const DEPTH_MAX: usize = 500;

#[derive(Clone)]
struct Tree<'q> {
    node: &'q Node,
    /// The right operand comes first.
    operands: VecDeque<Tree<'q>>,
    /// The checksum by which a term sorts.
    key: u32,
    /// Whether this is a copy of the substitute, in which nothing is replaced.
    substituted: bool,
}

impl<'q> Tree<'q> {
    /// The tree of a query. With `flatten`, chains of `&` and of `|` become single nodes.
    fn of(query: &'q Query, flatten: bool) -> Result<Option<Tree<'q>>> {
        let mut stack: Vec<(Tree<'q>, usize)> = Vec::new();
        for node in &query.nodes {
            let (mut operands, mut depth) = (VecDeque::new(), 0);
            for (tree, tree_depth) in stack.drain(stack.len() - node.operands()..).rev() {
                if flatten && matches!(node, Node::And | Node::Or) && tree.node == node {
                    operands = concat(operands, tree.operands);
                    depth = depth.max(tree_depth);
                } else {
                    operands.push_back(tree);
                    depth = depth.max(tree_depth + 1);
                }
            }
            if depth > DEPTH_MAX {
                return Err(too_deep(DEPTH_MAX));
            }
            let key = if let Node::Term(term) = node { sort_key(&term.lexeme) } else { 0 };
            stack.push((Tree { node, operands, key, substituted: false }, depth));
        }
        Ok(stack.pop().map(|(tree, _)| tree))
    }

    fn sorted(query: &'q Query) -> Result<Option<Tree<'q>>> {
        let mut tree = Tree::of(query, true)?;
        tree.iter_mut().for_each(Tree::sort);
        Ok(tree)
    }

    fn sort(&mut self) {
        self.operands.iter_mut().for_each(Tree::sort);
        if !matches!(self.node, Node::Phrase(_)) {
            self.operands.make_contiguous().sort_by(Tree::compare);
        }
    }

    fn compare(&self, other: &Tree<'_>) -> Ordering {
        let heads = (tag(self.node), other.operands.len(), self.key);
        heads.cmp(&(tag(other.node), self.operands.len(), other.key)).then_with(|| {
            let mut pairs = self.operands.iter().zip(&other.operands).map(|(a, b)| a.compare(b));
            pairs.find(|order| order.is_ne()).unwrap_or_else(|| match (self.node, other.node) {
                (Node::Term(a), Node::Term(b)) => a.lexeme.cmp(&b.lexeme),
                (Node::Phrase(a), Node::Phrase(b)) => b.cmp(a),
                _ => Ordering::Equal,
            })
        })
    }

    /// Appends the nodes in postfix order. The operands of a chain are grouped as PostgreSQL groups them.
    fn write(&self, nodes: &mut Vec<Node>) {
        let count = self.operands.len();
        for index in (2..count).chain((0..count.min(2)).rev()) {
            self.operands[index].write(nodes);
        }
        nodes.extend(std::iter::repeat_n(self.node, count.max(2) - 1).cloned());
    }
}

/// Joins two lists in the time that the shorter one takes.
fn concat<T>(mut front: VecDeque<T>, mut back: VecDeque<T>) -> VecDeque<T> {
    if front.len() >= back.len() {
        front.append(&mut back);
        return front;
    }
    front.into_iter().rev().for_each(|item| back.push_front(item));
    back
}

struct Rule<'q> {
    target: Tree<'q>,
    substitute: Option<Tree<'q>>,
    /// The number of copies of the substitute that a query has room for.
    copies_left: usize,
}

impl<'q> Rule<'q> {
    fn copy(&mut self) -> Result<Option<Tree<'q>>> {
        self.copies_left = self.copies_left.checked_sub(1).ok_or_else(too_large)?;
        Ok(self.substitute.clone().map(|tree| Tree { substituted: true, ..tree }))
    }

    fn apply(&mut self, mut tree: Tree<'q>) -> Result<Option<Tree<'q>>> {
        check_interrupts()?;
        if tree.substituted {
            return Ok(Some(tree));
        }
        if tree.compare(&self.target).is_eq() {
            return self.copy();
        }
        if tree.node == self.target.node && tree.operands.len() > self.target.operands.len() {
            self.replace_operands(&mut tree)?;
        }
        for operand in std::mem::take(&mut tree.operands) {
            tree.operands.extend(self.apply(operand)?);
        }
        Ok(if tree.operands.len() < tree.node.operands() { tree.operands.pop_front() } else { Some(tree) })
    }

    /// Replaces the target where its operands are among those of a longer chain.
    fn replace_operands(&mut self, chain: &mut Tree<'q>) -> Result<()> {
        let mut wanted = self.target.operands.iter().peekable();
        let kept =
            chain.operands.iter().map(|operand| wanted.next_if(|it| it.compare(operand).is_eq()).is_none());
        let mut kept = kept.collect::<Vec<_>>().into_iter();
        if wanted.peek().is_none() {
            chain.operands.retain(|_| kept.next() == Some(true));
            chain.operands.extend(self.copy()?);
            chain.sort();
        }
        Ok(())
    }
}

fn query_of(tree: Option<Tree<'_>>) -> Result<Query> {
    let mut nodes = Vec::new();
    if let Some(tree) = tree {
        tree.write(&mut nodes);
    }
    Query::new(nodes)
}

impl Query {
    /// Replaces each occurrence of `target`. An empty substitute removes it.
    pub fn rewrite(&self, target: &Query, substitute: &Query) -> Result<Query> {
        let (Some(tree), Some(target)) = (Tree::sorted(self)?, Tree::sorted(target)?) else {
            return Ok(self.clone());
        };
        let copies_left = NODES_MAX / substitute.nodes.len().max(1);
        query_of(Rule { target, substitute: Tree::of(substitute, false)?, copies_left }.apply(tree)?)
    }

    /// The query with its operands in the order in which `ts_rewrite` leaves them when its rules come from a `SELECT`.
    /// A query that is too deep to be rewritten stays as it is.
    pub fn sorted(self) -> Query {
        Tree::sorted(&self).and_then(query_of).unwrap_or(self)
    }
}
