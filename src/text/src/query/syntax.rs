//! Parses the text form of queries and the syntax of web searches, and removes their stop words.

use super::{NODES_MAX, Node, Query, Term, invalid_distance, phrase, too_deep, too_large};
use crate::characters::{is_alphanumeric, is_space};
use crate::quoting::Reader;
use crate::vector::Weight;
use quiver_base::{InterruptPace, Result};

/// The greatest number of operators and parentheses that can be open at once.
const DEPTH_MAX: usize = 10_000;

/// A subquery that has been built.
#[derive(Clone, Copy)]
struct Operand {
    /// False if it consists of stop words.
    present: bool,
    /// The positions that removed stop words took at its left edge. Without terms, both edges hold its whole width.
    before: i32,
    after: i32,
}

/// Builds a query in postfix order. It leaves out stop words, and adds the positions that they took to the distances of phrases.
#[derive(Default)]
pub(crate) struct Builder {
    nodes: Vec<Node>,
    operands: Vec<Operand>,
    /// The operators that wait for their right operand. `None` is an opening parenthesis.
    waiting: Vec<Option<Node>>,
    pace: InterruptPace,
}

impl Builder {
    pub(crate) fn term(&mut self, term: Term) -> Result<()> {
        self.operands.push(Operand { present: true, before: 0, after: 0 });
        self.nodes.push(Node::Term(term));
        if self.nodes.len() > NODES_MAX { Err(too_large()) } else { Ok(()) }
    }

    pub(crate) fn stop_word(&mut self) {
        self.operands.push(Operand { present: false, before: 0, after: 0 });
    }

    /// Applies an operator to the last operands.
    pub(crate) fn apply(&mut self, mut operator: Node) -> Result<()> {
        self.pace.step()?;
        let right = self.operands.pop().expect("an operator follows its operands");
        if operator == Node::Not {
            self.nodes.extend(right.present.then_some(operator));
            self.operands.push(right);
            return Ok(());
        }
        let left = self.operands.pop().expect("an operator follows its operands");
        let (before, after) = match &mut operator {
            Node::Phrase(distance) => {
                let gap = left.after.saturating_add(right.before).saturating_add((*distance).into());
                match (left.present, right.present) {
                    (true, true) => {
                        *distance = i16::try_from(gap).map_err(|_| invalid_distance())? as u16;
                        (left.before, right.after)
                    }
                    (true, false) => (left.before, gap),
                    (false, true) => (gap, right.after),
                    (false, false) => (gap, gap),
                }
            }
            _ => match (left.present, right.present) {
                (true, true) => (0, 0),
                (true, false) => (left.before, left.after),
                (false, true) => (right.before, right.after),
                (false, false) => (left.before.max(right.before), left.before.max(right.before)),
            },
        };
        self.nodes.extend((left.present && right.present).then_some(operator));
        self.operands.push(Operand { present: left.present || right.present, before, after });
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<Query> {
        Query::new(self.nodes)
    }

    fn wait(&mut self, operator: Option<Node>) -> Result<()> {
        self.waiting.push(operator);
        if self.waiting.len() > DEPTH_MAX { Err(too_deep(DEPTH_MAX)) } else { Ok(()) }
    }

    /// Applies the waiting operators of at least this precedence, up to the last opening parenthesis.
    fn reduce(&mut self, precedence: u8) -> Result<()> {
        let binds = |it: &mut Option<Node>| it.as_ref().is_some_and(|node| node.precedence() >= precedence);
        while let Some(Some(operator)) = self.waiting.pop_if(binds) {
            self.apply(operator)?;
        }
        Ok(())
    }

    fn infix(&mut self, operator: Node) -> Result<()> {
        self.reduce(operator.precedence())?;
        self.wait(Some(operator))
    }

    /// Reads the syntax of `tsquery`. `operand` adds exactly one operand for each term that is written.
    pub(crate) fn read_operators(
        &mut self,
        text: &str,
        mut operand: impl FnMut(&mut Builder, Term) -> Result<()>,
    ) -> Result<()> {
        let mut reader = Reader::new("tsquery", text);
        if reader.skip_space().is_none() {
            return Ok(());
        }
        loop {
            while let Some(c @ ('!' | '(')) = reader.skip_space() {
                reader.take();
                self.wait((c == '!').then_some(Node::Not))?;
            }
            operand(self, read_term(&mut reader)?)?;
            while reader.skip_space() == Some(')') {
                reader.take();
                self.reduce(0)?;
                self.waiting.pop().ok_or_else(|| reader.syntax_error())?;
            }
            match reader.take() {
                None => break,
                Some('&') => self.infix(Node::And)?,
                Some('|') => self.infix(Node::Or)?,
                Some('<') => self.infix(read_phrase_operator(&mut reader)?)?,
                Some(_) => return Err(reader.syntax_error()),
            }
        }
        self.reduce(0)?;
        if self.waiting.is_empty() { Ok(()) } else { Err(reader.syntax_error()) }
    }

    /// Reads the syntax of web searches, which has no errors. `operand` adds exactly one operand for each word or quotation.
    pub(crate) fn read_web_search(
        &mut self,
        text: &str,
        mut operand: impl FnMut(&mut Builder, &str) -> Result<()>,
    ) -> Result<()> {
        let is_separator = |c| is_space(c) || is_operator(c);
        let mut reader = Reader::new("tsquery", text);
        if reader.skip_space().is_none() {
            return Ok(());
        }
        loop {
            reader.take_while(is_separator);
            let start = reader.rest;
            match reader.take() {
                None => self.stop_word(),
                Some('-') => {
                    self.wait(Some(Node::Not))?;
                    continue;
                }
                Some('"') => {
                    operand(self, reader.take_while(|c| c != '"'))?;
                    reader.take();
                }
                Some(_) => {
                    reader.take_while(|c| !is_separator(c) && c != '"' && c != ':');
                    operand(self, &start[..start.len() - reader.rest.len()])?;
                }
            }
            reader.take_while(is_separator);
            if reader.rest.is_empty() {
                return self.reduce(0);
            }
            self.infix(if accept_or(&mut reader) { Node::Or } else { Node::And })?;
        }
    }
}

impl Query {
    /// Reads the text form, which takes lexemes as they are written.
    pub fn parse(text: &str) -> Result<Query> {
        let mut builder = Builder::default();
        builder.read_operators(text, Builder::term)?;
        builder.finish()
    }
}

fn is_operator(c: char) -> bool {
    matches!(c, '!' | '&' | '|' | '(' | ')' | '<')
}

fn read_term(reader: &mut Reader<'_>) -> Result<Term> {
    match reader.peek() {
        None => return Err(reader.error("no operand in tsquery")),
        Some(':') => return Err(reader.syntax_error()),
        Some(_) => {}
    }
    let lexeme = reader.lexeme(is_operator)?;
    let is_mark = |c| matches!(c, 'a'..='d' | 'A'..='D' | '*');
    let marks = if reader.accept(':') { reader.take_while(is_mark) } else { "" };
    let weights = marks.bytes().filter_map(Weight::from_letter).fold(0, |all, it| all | (1 << it as u8));
    Ok(Term { lexeme, prefix: marks.contains('*'), weights })
}

/// Reads the rest of an operator that begins with `<`.
fn read_phrase_operator(reader: &mut Reader<'_>) -> Result<Node> {
    let digits = if reader.accept('-') { "1" } else { reader.take_while(|c| c.is_ascii_digit()) };
    if digits.is_empty() {
        return Err(reader.syntax_error());
    }
    let operator = phrase(digits.parse().unwrap_or(i32::MAX))?;
    if reader.accept('>') && !reader.rest.is_empty() { Ok(operator) } else { Err(reader.syntax_error()) }
}

/// Passes the word `or` if it stands alone and something follows it.
fn accept_or(reader: &mut Reader<'_>) -> bool {
    let Some((word, rest)) = reader.rest.split_at_checked(2) else { return false };
    let mut after = rest.chars();
    let is_or = word.eq_ignore_ascii_case("or")
        && after.next().is_some_and(|c| c != '-' && c != '_' && !is_alphanumeric(c))
        && after.any(|c| !is_space(c));
    if is_or {
        reader.rest = rest;
    }
    is_or
}
