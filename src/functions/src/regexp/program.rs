//! Compiles an expression to an NFA and simulates it, to find where the longest or shortest match from a position ends. A back
//! reference is approximated by its group's pattern, so the caller must compare the captured text afterwards.

use super::classes::{contains, is_word};
use super::syntax::{Anchor, Greed, Node, TOO_BIG, invalid};
use quiver_base::{Error, Result, SqlState, check_interrupts};
use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};
use std::cell::{Cell, RefCell};

/// The maximum number of instructions for one expression, over all its parts.
const SIZE_MAX: usize = 400_000;
/// The maximum number of steps for one text, which take a few seconds.
const STEPS_MAX: u64 = 1_000_000_000;
/// The number of steps between checks for cancellation.
const STEPS_AT_ONCE: u64 = 1 << 16;

#[derive(Clone, Debug)]
enum Step {
    Class(usize),
    Anchor(Anchor),
    /// Continues only if the lookaround constraint with this number holds.
    Look(usize),
    /// Continues at both instructions.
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

/// A character class, with a bitmap of its ASCII characters.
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

/// The programs of the lookaround constraints, which instructions refer to by number.
#[derive(Debug, Default)]
pub(super) struct Looks(pub(super) Vec<LookProgram>);

#[derive(Debug)]
pub(super) struct LookProgram {
    pub(super) ahead: bool,
    pub(super) negated: bool,
    pub(super) program: Program,
}

/// Records the subexpression of each group, by group number.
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

/// An expression that matches at least every text that a group can capture, at any position. It stands in for a back reference.
pub(super) fn referenced(group: &Node) -> Node {
    match group {
        Node::Class(_) => group.clone(),
        // A constraint applies where the group matches, and not where its text is repeated.
        Node::Anchor(_) | Node::Look { .. } => Node::Sequence(Vec::new()),
        Node::Group { inner, .. } => referenced(inner),
        // Expanding the references within a group could double the size with each further group.
        Node::Reference(_) => {
            let any = Node::Class(ClassUnicode::new([ClassUnicodeRange::new('\0', char::MAX)]));
            Node::Repeat { inner: Box::new(any), min: 0, max: None, greed: Greed::Longest }
        }
        Node::Repeat { inner, min, max, greed } => {
            Node::Repeat { inner: Box::new(referenced(inner)), min: *min, max: *max, greed: *greed }
        }
        Node::Sequence(nodes) => Node::Sequence(nodes.iter().map(referenced).collect()),
        Node::Choice(nodes) => Node::Choice(nodes.iter().map(referenced).collect()),
    }
}

/// Compiles the parts of one expression into programs.
#[derive(Debug)]
pub(super) struct Compiler<'a> {
    /// The subexpression of each group.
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

    /// Compiles a sequence of nodes. Fails with 2201B if the expression is too large.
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
                    self.add(&referenced(inner), program)?;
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

/// The text being searched, with cached results of the constraints at its positions.
#[derive(Debug)]
pub(super) struct Subject<'a> {
    pub(super) text: &'a [char],
    /// Whether a back reference also matches its text in another case.
    pub(super) ignores_case: bool,
    looks: &'a Looks,
    /// For each constraint and position: 0 if not yet evaluated, 1 if its pattern matches there, 2 if not.
    known: RefCell<Vec<Vec<u8>>>,
    steps: Cell<u64>,
    /// The buffers of finished walks, kept for reuse.
    idle: RefCell<Vec<Ways>>,
}

impl<'a> Subject<'a> {
    pub(super) fn new(text: &'a [char], ignores_case: bool, looks: &'a Looks) -> Subject<'a> {
        let known = RefCell::new(vec![Vec::new(); looks.0.len()]);
        Subject { text, ignores_case, looks, known, steps: Cell::new(0), idle: RefCell::default() }
    }

    /// Counts steps. Fails with 54001 if the text needs too many.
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
            // One walk finds every position at which a match ends.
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

/// Selects which end of a match to find.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wanted {
    Longest,
    /// The shortest match that ends at or after this position.
    Shortest(usize),
}

/// The active states of an NFA simulation.
#[derive(Debug, Default)]
struct Ways {
    /// The active instructions that consume a character, in the order in which they were reached.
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

    /// Adds to `next` an instruction and all those reachable from it without consuming a character.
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

    /// Consumes the character at a position.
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
    /// Finds the end of a match that starts at `from` and ends no later than `to`.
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

    /// Whether the program matches exactly the text between two positions.
    pub(super) fn spans(&self, subject: &Subject<'_>, from: usize, to: usize) -> Result<bool> {
        Ok(self.end(subject, from, to, Wanted::Longest)? == Some(to))
    }

    /// The earliest and the latest position at which the first match can start, if there is a match.
    pub(super) fn first(&self, subject: &Subject<'_>, from: usize) -> Result<Option<(usize, usize)>> {
        let mut walk = Walk::new(self, subject);
        walk.begin_round();
        let mut earliest = from;
        for at in from..=subject.text.len() {
            if walk.ways.ended {
                return Ok(Some((earliest, at)));
            }
            // No attempt that started earlier is still active.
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
