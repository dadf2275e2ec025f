//! The carrier of a query, and PostgreSQL's binary form. Both list an operator, its right operand and then its left operand.
//!
//! The carrier puts its fields in the order in which PostgreSQL compares them. The empty query has no bytes. Numbers are big-endian.
//!
//! | bytes | contents |
//! |---|---|
//! | 4 | The number of nodes. |
//! | 4 | The size of the lexemes with their terminators. |
//! | each node | Its [`tag`]. A term continues with its [`sort_key`], its lexeme and a zero byte. The complement of a phrase's distance follows the operands in two bytes. |
//! | 1 for each term | The weights in the low four bits, and the prefix mark above them. |

use super::{NODES_MAX, Node, Query, Term};
use crate::bytes::{Bytes, invalid_binary};
use quiver_base::{Error, Result};
use std::cmp::Ordering;

const WEIGHT_BITS: u8 = 0xf;
const PREFIX_BIT: u8 = 0x10;

/// The rank of a kind of node in PostgreSQL's order.
pub(super) fn tag(node: &Node) -> u8 {
    match node {
        Node::Phrase(_) => 0,
        Node::Or => 1,
        Node::And => 2,
        Node::Not => 3,
        Node::Term(_) => 4,
    }
}

/// PostgreSQL sorts terms by a signed checksum in descending order. Its CRC shifts left but uses the table of the reflected CRC-32.
pub(super) fn sort_key(lexeme: &str) -> u32 {
    let entry = |index: u32| (0..8).fold(index, |it, _| (it >> 1) ^ ((it & 1) * 0xedb8_8320));
    lexeme.bytes().fold(u32::MAX, |crc, byte| entry((crc >> 24) ^ u32::from(byte)) ^ (crc << 8)) ^ (1 << 31)
}

/// The operators whose operands are being read or written, each with the number that it still lacks.
#[derive(Default)]
struct Open(Vec<(usize, usize)>);

impl Open {
    fn enter(&mut self, index: usize, node: &Node) {
        if let Some((_, lacking)) = self.0.last_mut() {
            *lacking -= 1;
        }
        self.0.push((index, node.operands()));
    }

    /// The index of the next node whose subtree is complete.
    fn close(&mut self) -> Option<usize> {
        self.0.pop_if(|(_, lacking)| *lacking == 0).map(|(index, _)| index)
    }
}

impl Query {
    /// Appends the carrier.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_compared(out);
        out.extend(self.terms().map(|term| term.weights | (u8::from(term.prefix) * PREFIX_BIT)));
    }

    fn encode_compared(&self, out: &mut Vec<u8>) {
        if self.is_empty() {
            return;
        }
        out.extend_from_slice(&(self.nodes.len() as u32).to_be_bytes());
        out.extend_from_slice(&(self.lexeme_bytes() as u32).to_be_bytes());
        let mut open = Open::default();
        for (index, node) in self.nodes.iter().enumerate().rev() {
            out.push(tag(node));
            if let Node::Term(term) = node {
                out.extend_from_slice(&sort_key(&term.lexeme).to_be_bytes());
                out.extend(term.lexeme.bytes().chain([0]));
            }
            open.enter(index, node);
            while let Some(closed) = open.close() {
                if let Node::Phrase(distance) = self.nodes[closed] {
                    out.extend_from_slice(&(!distance).to_be_bytes());
                }
            }
        }
    }

    /// Reads a carrier.
    pub fn decode(carrier: &[u8]) -> Result<Query> {
        if carrier.is_empty() {
            return Ok(Query::default());
        }
        read_carrier(Bytes(carrier)).map_err(|_| Error::corrupt("a tsquery"))
    }

    /// PostgreSQL's order, which ignores weights and prefix marks.
    pub fn compare(&self, other: &Query) -> Ordering {
        let (mut left, mut right) = (Vec::new(), Vec::new());
        self.encode_compared(&mut left);
        other.encode_compared(&mut right);
        left.cmp(&right)
    }

    /// Appends the binary form.
    pub fn send(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.nodes.len() as u32).to_be_bytes());
        for node in self.nodes.iter().rev() {
            match node {
                Node::Term(term) => {
                    out.extend([1, term.weights, u8::from(term.prefix)]);
                    out.extend(term.lexeme.bytes().chain([0]));
                }
                Node::Not => out.extend([2, 1]),
                Node::And => out.extend([2, 2]),
                Node::Or => out.extend([2, 3]),
                Node::Phrase(distance) => out.extend([2, 4].into_iter().chain(distance.to_be_bytes())),
            }
        }
    }

    /// Reads the binary form.
    pub fn receive(binary: &[u8]) -> Result<Query> {
        let mut input = Bytes(binary);
        let count = input.u32()? as usize;
        if count > NODES_MAX {
            return Err(invalid_binary("invalid size of tsquery"));
        }
        let (mut nodes, mut lacking) = (Vec::new(), count.min(1));
        for _ in 0..count {
            let node = receive_node(&mut input)?;
            lacking =
                lacking.checked_sub(1).ok_or_else(|| invalid_binary("malformed tsquery: extra nodes"))?;
            lacking += node.operands();
            nodes.push(node);
        }
        if lacking > 0 {
            return Err(invalid_binary("malformed tsquery: operand not found"));
        }
        input.finish()?;
        nodes.reverse();
        Query::new(nodes)
    }
}

fn receive_node(input: &mut Bytes<'_>) -> Result<Node> {
    Ok(match (input.u8()?, input.u8()?) {
        (1, weights @ 0..=WEIGHT_BITS) => {
            let (prefix, lexeme) = (input.u8()? != 0, input.string()?.to_owned());
            if lexeme.is_empty() {
                return Err(invalid_binary("invalid tsquery: empty operand"));
            }
            Node::Term(Term { lexeme, prefix, weights })
        }
        (1, _) => return Err(invalid_binary("invalid tsquery: invalid weight bitmap")),
        (2, 1) => Node::Not,
        (2, 2) => Node::And,
        (2, 3) => Node::Or,
        (2, 4) => Node::Phrase(input.u16()?),
        (2, other) => {
            return Err(invalid_binary(format!("invalid tsquery: unrecognized operator type {other}")));
        }
        (other, _) => return Err(invalid_binary(format!("unrecognized tsquery node type: {other}"))),
    })
}

fn read_carrier(mut input: Bytes<'_>) -> Result<Query> {
    let (_nodes, _lexeme_bytes) = (input.u32()?, input.u32()?);
    let (mut nodes, mut open) = (Vec::new(), Open::default());
    while nodes.is_empty() || !open.0.is_empty() {
        let node = match input.u8()? {
            0 => Node::Phrase(0),
            1 => Node::Or,
            2 => Node::And,
            3 => Node::Not,
            _ => {
                let _sort_key = input.u32()?;
                Node::Term(Term { lexeme: input.string()?.to_owned(), prefix: false, weights: 0 })
            }
        };
        open.enter(nodes.len(), &node);
        nodes.push(node);
        while let Some(closed) = open.close() {
            if let Node::Phrase(distance) = &mut nodes[closed] {
                *distance = !input.u16()?;
            }
        }
    }
    nodes.reverse();
    for node in &mut nodes {
        if let Node::Term(term) = node {
            let marks = input.u8()?;
            (term.weights, term.prefix) = (marks & WEIGHT_BITS, marks & PREFIX_BIT != 0);
        }
    }
    input.finish()?;
    Ok(Query { nodes })
}
