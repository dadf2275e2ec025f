//! A tree as instructions, and a walk over text in all their ways at once: where the longest and the shortest match from a place
//! ends. References to groups are taken for whatever those groups match; who needs the text itself looks afterwards.

use super::classes::{contains, is_word};
use super::syntax::{Anchor, Node, TOO_BIG, invalid};
use quiver_base::{Error, Result, SqlState, check_interrupts};
use regex_syntax::hir::ClassUnicode;
use std::cell::{Cell, RefCell};

/// The most instructions of one expression, all its parts together.
const SIZE_MAX: usize = 400_000;
/// How many instructions may be looked at for one text: some seconds.
const STEPS_MAX: u64 = 1_000_000_000;
/// After so many it is asked whether the statement is to stop.
const STEPS_AT_ONCE: u64 = 1 << 16;

#[derive(Clone, Debug)]
enum Step {
    Class(usize),
    Anchor(Anchor),
    /// Whether the constraint of that number holds.
    Look(usize),
    /// On at both.
    Split(usize, usize),
    Jump(usize),
    End,
}

/// Instructions for an expression or a part of one.
#[derive(Clone, Debug)]
pub(super) struct Program {
    steps: Vec<Step>,
    classes: Vec<Characters>,
}

/// A class, with a bit for each character of ASCII that it has.
#[derive(Clone, Debug)]
struct Characters {
    ascii: u128,
    all: ClassUnicode,
}

impl Characters {
    fn new(class: &ClassUnicode) -> Characters {
        let has = |c: &u8| contains(class, char::from(*c));
        let ascii = (0..128).filter(has).fold(0, |bits, c| bits | 1_u128 << c);
        Characters { ascii, all: class.clone() }
    }

    fn has(&self, c: char) -> bool {
        if c.is_ascii() { self.ascii >> u32::from(c) & 1 == 1 } else { contains(&self.all, c) }
    }
}

/// What constraints look for; programs name them by number.
#[derive(Debug, Default)]
pub(super) struct Looks(pub(super) Vec<LookProgram>);

#[derive(Debug)]
pub(super) struct LookProgram {
    pub(super) ahead: bool,
    pub(super) negated: bool,
    pub(super) program: Program,
}

/// Notes what each group matches, by its number.
pub(super) fn note_groups<'a>(node: &'a Node, groups: &mut [Option<&'a Node>]) {
    match node {
        Node::Group { number, inner } => {
            if let Some(place) = number.and_then(|number| groups.get_mut(number)) {
                *place = Some(inner);
            }
            note_groups(inner, groups);
        }
        Node::Repeat { inner, .. } => note_groups(inner, groups),
        Node::Sequence(nodes) | Node::Choice(nodes) => {
            nodes.iter().for_each(|node| note_groups(node, groups))
        }
        _ => {}
    }
}

/// Makes programs of parts of one expression.
#[derive(Debug)]
pub(super) struct Compiler<'a> {
    /// What each group matches.
    groups: Vec<Option<&'a Node>>,
    pub(super) looks: Looks,
    size: usize,
}

impl<'a> Compiler<'a> {
    pub(super) fn new(tree: &'a Node, groups: usize) -> Compiler<'a> {
        let mut known = vec![None; groups + 1];
        note_groups(tree, &mut known);
        Compiler { groups: known, looks: Looks::default(), size: 0 }
    }

    /// 2201B for one that is too large.
    pub(super) fn program(&mut self, nodes: &[&Node]) -> Result<Program> {
        let mut program = Program { steps: Vec::new(), classes: Vec::new() };
        nodes.iter().try_for_each(|node| self.add(node, &mut program))?;
        program.steps.push(Step::End);
        Ok(program)
    }

    fn push(&mut self, program: &mut Program, step: Step) -> Result<usize> {
        self.size += 1;
        if self.size > SIZE_MAX {
            return Err(invalid(TOO_BIG));
        }
        program.steps.push(step);
        Ok(program.steps.len() - 1)
    }

    fn add(&mut self, node: &Node, program: &mut Program) -> Result<()> {
        match node {
            Node::Class(class) => {
                let known = program.classes.iter().position(|known| known.all == *class);
                let at = known.unwrap_or_else(|| {
                    program.classes.push(Characters::new(class));
                    program.classes.len() - 1
                });
                self.push(program, Step::Class(at))?;
            }
            Node::Anchor(place) => {
                self.push(program, Step::Anchor(*place))?;
            }
            Node::Look { ahead, negated, inner } => {
                let look = LookProgram { ahead: *ahead, negated: *negated, program: self.program(&[inner])? };
                self.looks.0.push(look);
                self.push(program, Step::Look(self.looks.0.len() - 1))?;
            }
            Node::Group { inner, .. } => self.add(inner, program)?,
            Node::Reference(group) => {
                if let Some(inner) = self.groups.get(*group).copied().flatten() {
                    self.add(inner, program)?;
                }
            }
            Node::Sequence(nodes) => nodes.iter().try_for_each(|node| self.add(node, program))?,
            Node::Choice(nodes) => self.choice(nodes, program)?,
            Node::Repeat { inner, min, max, .. } => {
                (0..*min).try_for_each(|_| self.add(inner, program))?;
                match max {
                    None => {
                        let split = self.push(program, Step::End)?;
                        self.add(inner, program)?;
                        self.push(program, Step::Jump(split))?;
                        program.steps[split] = Step::Split(split + 1, program.steps.len());
                    }
                    Some(max) => {
                        let mut splits = Vec::new();
                        for _ in *min..*max {
                            splits.push(self.push(program, Step::End)?);
                            self.add(inner, program)?;
                        }
                        let end = program.steps.len();
                        splits.into_iter().for_each(|at| program.steps[at] = Step::Split(at + 1, end));
                    }
                }
            }
        }
        Ok(())
    }

    fn choice(&mut self, nodes: &[Node], program: &mut Program) -> Result<()> {
        let mut jumps = Vec::new();
        for (at, node) in nodes.iter().enumerate() {
            if at + 1 == nodes.len() {
                self.add(node, program)?;
                break;
            }
            let split = self.push(program, Step::End)?;
            self.add(node, program)?;
            jumps.push(self.push(program, Step::End)?);
            program.steps[split] = Step::Split(split + 1, program.steps.len());
        }
        let end = program.steps.len();
        jumps.into_iter().for_each(|at| program.steps[at] = Step::Jump(end));
        Ok(())
    }
}

/// A text that is searched, with what is known of its places.
#[derive(Debug)]
pub(super) struct Subject<'a> {
    pub(super) text: &'a [char],
    looks: &'a Looks,
    /// Of each constraint and place: 0 if nobody has looked, 1 if it matches there, 2 if not.
    known: RefCell<Vec<Vec<u8>>>,
    steps: Cell<u64>,
    /// What past walks were on, to be used again.
    idle: RefCell<Vec<Ways>>,
}

impl<'a> Subject<'a> {
    pub(super) fn new(text: &'a [char], looks: &'a Looks) -> Subject<'a> {
        let known = RefCell::new(vec![Vec::new(); looks.0.len()]);
        Subject { text, looks, known, steps: Cell::new(0), idle: RefCell::default() }
    }

    /// 54001 for a text that takes too long.
    pub(super) fn count(&self, steps: usize) -> Result<()> {
        let (before, after) = (self.steps.get(), self.steps.get() + steps as u64);
        self.steps.set(after);
        if before / STEPS_AT_ONCE != after / STEPS_AT_ONCE {
            check_interrupts()?;
        }
        if after <= STEPS_MAX {
            return Ok(());
        }
        let message = "matching a regular expression takes too many steps";
        Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message)
            .with_hint("Use fewer quantifiers within each other, or references back to shorter texts."))
    }

    fn holds(&self, place: Anchor, at: usize) -> bool {
        let (before, after) = (at.checked_sub(1).map(|at| self.text[at]), self.text.get(at).copied());
        let (left, right) = (before.is_some_and(is_word), after.is_some_and(is_word));
        match place {
            Anchor::Start => before.is_none(),
            Anchor::End => after.is_none(),
            Anchor::LineStart => before.is_none_or(|c| c == '\n'),
            Anchor::LineEnd => after.is_none_or(|c| c == '\n'),
            Anchor::WordStart => !left && right,
            Anchor::WordEnd => left && !right,
            Anchor::WordEdge => left != right,
            Anchor::NoWordEdge => left == right,
        }
    }

    fn looks_right(&self, number: usize, at: usize) -> Result<bool> {
        let look = &self.looks.0[number];
        let known = self.known.borrow()[number].get(at).copied().unwrap_or(0);
        let found = match known {
            1 => true,
            2 => false,
            _ if look.ahead => {
                let found = look.program.end(self, at, self.text.len(), Wanted::Shortest(at))?.is_some();
                let places = &mut self.known.borrow_mut()[number];
                places.resize(self.text.len() + 1, 0);
                places[at] = if found { 1 } else { 2 };
                found
            }
            // One walk finds every place that a match ends at.
            _ => {
                let mut ends = vec![2; self.text.len() + 1];
                Walk::new(&look.program, self).every_end(self, &mut ends)?;
                let found = ends[at] == 1;
                self.known.borrow_mut()[number] = ends;
                found
            }
        };
        Ok(found != look.negated)
    }
}

/// Which end of a match is asked for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wanted {
    Longest,
    /// That is not before this place.
    Shortest(usize),
}

/// The instructions that a walk is at.
#[derive(Debug, Default)]
struct Ways {
    /// In the order in which they were reached; only those that take a character.
    now: Vec<usize>,
    next: Vec<usize>,
    /// For each instruction the last round in which it was reached.
    seen: Vec<usize>,
    round: usize,
    stack: Vec<usize>,
    /// Whether the end was reached in this round.
    ended: bool,
}

struct Walk<'p> {
    program: &'p Program,
    ways: Ways,
}

impl<'p> Walk<'p> {
    fn new(program: &'p Program, subject: &Subject<'_>) -> Walk<'p> {
        let mut ways = subject.idle.borrow_mut().pop().unwrap_or_default();
        ways.next.clear();
        if ways.seen.len() < program.steps.len() {
            ways.seen.resize(program.steps.len(), 0);
        }
        Walk { program, ways }
    }

    fn done(self, subject: &Subject<'_>) {
        subject.idle.borrow_mut().push(self.ways);
    }

    /// Reaches an instruction and all that follow without a character, into `next`.
    fn reach(&mut self, step: usize, subject: &Subject<'_>, at: usize) -> Result<()> {
        self.ways.stack.push(step);
        while let Some(step) = self.ways.stack.pop() {
            if self.ways.seen[step] == self.ways.round {
                continue;
            }
            self.ways.seen[step] = self.ways.round;
            match &self.program.steps[step] {
                Step::Class(_) => self.ways.next.push(step),
                Step::Anchor(place) if subject.holds(*place, at) => self.ways.stack.push(step + 1),
                Step::Look(number) if subject.looks_right(*number, at)? => self.ways.stack.push(step + 1),
                Step::Anchor(_) | Step::Look(_) => {}
                Step::Split(one, other) => self.ways.stack.extend([*other, *one]),
                Step::Jump(to) => self.ways.stack.push(*to),
                Step::End => self.ways.ended = true,
            }
        }
        Ok(())
    }

    fn begin_round(&mut self) {
        self.ways.round += 1;
        self.ways.ended = false;
    }

    /// Takes the character at a place.
    fn advance(&mut self, subject: &Subject<'_>, at: usize) -> Result<()> {
        std::mem::swap(&mut self.ways.now, &mut self.ways.next);
        self.ways.next.clear();
        self.begin_round();
        subject.count(self.ways.now.len() + 1)?;
        let c = subject.text[at];
        for index in 0..self.ways.now.len() {
            let step = self.ways.now[index];
            if let Step::Class(class) = self.program.steps[step]
                && self.program.classes[class].has(c)
            {
                self.reach(step + 1, subject, at + 1)?;
            }
        }
        Ok(())
    }

    fn end(
        &mut self,
        subject: &Subject<'_>,
        from: usize,
        to: usize,
        wanted: Wanted,
    ) -> Result<Option<usize>> {
        self.begin_round();
        self.reach(0, subject, from)?;
        let mut last = None;
        let mut at = from;
        loop {
            if self.ways.ended {
                match wanted {
                    Wanted::Shortest(least) if at >= least => return Ok(Some(at)),
                    Wanted::Shortest(_) => {}
                    Wanted::Longest => last = Some(at),
                }
            }
            if at == to || self.ways.next.is_empty() {
                return Ok(last);
            }
            self.advance(subject, at)?;
            at += 1;
        }
    }

    fn every_end(&mut self, subject: &Subject<'_>, ends: &mut [u8]) -> Result<()> {
        self.begin_round();
        for (at, end) in ends.iter_mut().enumerate().take(subject.text.len() + 1) {
            self.reach(0, subject, at)?;
            if self.ways.ended {
                *end = 1;
            }
            if at < subject.text.len() {
                self.advance(subject, at)?;
            }
        }
        Ok(())
    }
}

impl Program {
    /// Where a match from a place on ends, not past `to`.
    pub(super) fn end(
        &self,
        subject: &Subject<'_>,
        from: usize,
        to: usize,
        wanted: Wanted,
    ) -> Result<Option<usize>> {
        let mut walk = Walk::new(self, subject);
        let end = walk.end(subject, from, to, wanted);
        walk.done(subject);
        end
    }

    /// Whether it matches all between two places.
    pub(super) fn spans(&self, subject: &Subject<'_>, from: usize, to: usize) -> Result<bool> {
        Ok(self.end(subject, from, to, Wanted::Longest)? == Some(to))
    }

    /// The places between which the first match begins, if there is one.
    pub(super) fn first(&self, subject: &Subject<'_>, from: usize) -> Result<Option<(usize, usize)>> {
        let mut walk = Walk::new(self, subject);
        walk.begin_round();
        let mut earliest = from;
        for at in from..=subject.text.len() {
            if walk.ways.ended {
                return Ok(Some((earliest, at)));
            }
            // Nothing that began before is still on its way.
            if walk.ways.next.is_empty() {
                earliest = at;
            }
            walk.reach(0, subject, at)?;
            if walk.ways.ended {
                return Ok(Some((earliest, at)));
            }
            if at < subject.text.len() {
                walk.advance(subject, at)?;
            }
        }
        Ok(None)
    }
}
