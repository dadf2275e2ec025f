//! Assigns parts of a text to the parts of an expression by PostgreSQL's rules. The whole match is the longest or shortest at the
//! first position that has one. Each part, from left to right, then takes as much or as little as its greediness prefers.

use super::program::{Compiler, Looks, Program, Subject, Wanted};
use super::syntax::{Greed, Node};
use quiver_base::Result;
use std::ops::RangeInclusive;

/// The properties of a part: its greediness, and whether it contains mixed greediness, groups or back references.
type Flags = u8;
const LONGER: Flags = 1;
const SHORTER: Flags = 2;
const MIXED: Flags = 4;
const GROUPS: Flags = 8;
const REFERENCES: Flags = 16;
const GREED: Flags = LONGER | SHORTER;

/// The flags that a part propagates to its parent.
fn up(flags: Flags) -> Flags {
    let mixed = if flags & GREED == GREED { MIXED } else { 0 };
    (flags & !GREED) | mixed
}

/// The flags of two consecutive parts. The first part that has a greediness determines that of the pair.
fn combined(a: Flags, b: Flags) -> Flags {
    let greed = if a & GREED == 0 { b & GREED } else { a & GREED };
    up(a | b) | greed
}

/// A subexpression, with the structure needed to divide a match among its own parts.
#[derive(Debug)]
pub(super) struct Part {
    flags: Flags,
    program: Program,
    /// The number of the group that captures this part.
    group: Option<usize>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    /// A part whose inner structure does not affect the result.
    Plain,
    Pair(Box<Part>, Box<Part>),
    Choice(Vec<Part>),
    Repeat {
        inner: Box<Part>,
        min: u32,
        max: Option<u32>,
    },
    Reference {
        group: usize,
        min: u32,
        max: Option<u32>,
    },
}

/// The range that each group matched, by group number. Group 0 is the whole match.
pub(super) type Spans = Vec<Option<(usize, usize)>>;

/// An expression ready to be matched part by part.
#[derive(Debug)]
pub(super) struct Dissector {
    root: Part,
    looks: Looks,
    groups: usize,
}

impl Dissector {
    pub(super) fn new(tree: &Node, groups: usize) -> Result<Dissector> {
        let mut compiler = Compiler::new(tree, groups);
        let root = part(tree, &mut compiler)?;
        Ok(Dissector { root, looks: compiler.looks, groups })
    }

    pub(super) fn subject<'a>(&'a self, text: &'a [char], ignores_case: bool) -> Subject<'a> {
        Subject::new(text, ignores_case, &self.looks)
    }

    /// Finds the first match at or after a position.
    pub(super) fn find(&self, subject: &Subject<'_>, mut from: usize) -> Result<Option<Spans>> {
        while let Some((earliest, latest)) = self.root.program.first(subject, from)? {
            if let Some(spans) = self.find_among(subject, earliest..=latest)? {
                return Ok(Some(spans));
            }
            // With back references, the match may start later. PostgreSQL does not search again at the very end of the text.
            from = latest + 1;
            if self.root.flags & REFERENCES == 0 || from >= subject.text.len() {
                break;
            }
        }
        Ok(None)
    }

    /// Finds the first match that starts at one of these positions.
    fn find_among(&self, subject: &Subject<'_>, starts: RangeInclusive<usize>) -> Result<Option<Spans>> {
        let is_short = self.root.flags & SHORTER != 0;
        for start in starts {
            let (mut least, mut most) = (start, subject.text.len());
            loop {
                let wanted = if is_short { Wanted::Shortest(least) } else { Wanted::Longest };
                let Some(end) = self.root.program.end(subject, start, most, wanted)? else { break };
                let mut spans = vec![None; self.groups + 1];
                if self.root.dissect(subject, start, end, &mut spans)? {
                    spans[0] = Some((start, end));
                    return Ok(Some(spans));
                }
                if is_short && end < most {
                    least = end + 1;
                } else if !is_short && end > start {
                    most = end - 1;
                } else {
                    break;
                }
            }
        }
        Ok(None)
    }
}

fn plain(nodes: &[&Node], flags: Flags, compiler: &mut Compiler<'_>) -> Result<Part> {
    Ok(Part { flags, program: compiler.program(nodes)?, group: None, kind: Kind::Plain })
}

fn part(node: &Node, compiler: &mut Compiler<'_>) -> Result<Part> {
    match node {
        Node::Choice(nodes) => {
            let parts = nodes.iter().map(|node| part(node, compiler)).collect::<Result<Vec<_>>>()?;
            let flags = parts.iter().fold(LONGER, |flags, part| flags | up(flags | part.flags));
            match flags & (MIXED | GROUPS | REFERENCES) {
                0 => plain(&[node], flags, compiler),
                _ => Ok(Part {
                    flags,
                    program: compiler.program(&[node])?,
                    group: None,
                    kind: Kind::Choice(parts),
                }),
            }
        }
        Node::Sequence(nodes) => sequence(&nodes.iter().collect::<Vec<_>>(), compiler),
        node => sequence(&[node], compiler),
    }
}

fn sequence(nodes: &[&Node], compiler: &mut Compiler<'_>) -> Result<Part> {
    let mut flags = 0;
    for (at, node) in nodes.iter().enumerate() {
        let (atom, min, max, greed) = match node {
            Node::Repeat { inner, min, max, greed } => (&**inner, *min, *max, *greed),
            node => (*node, 1, Some(1), Greed::Own),
        };
        if max == Some(0) {
            // An atom that is repeated zero times is dropped.
            let others: Vec<&Node> =
                nodes.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, it)| *it).collect();
            return sequence(&others, compiler);
        }
        let greed = match greed {
            Greed::Longest => LONGER,
            Greed::Shortest => SHORTER,
            Greed::Own => 0,
        };
        let has_parts = matches!(atom, Node::Group { .. } | Node::Reference(_));
        if !has_parts && up(flags | greed) & MIXED == 0 {
            flags |= greed;
            continue;
        }
        let own = quantified(node, atom, (min, max), greed, compiler)?;
        let rest = &nodes[at + 1..];
        let own = match rest.is_empty() {
            true => own,
            false => pair(own, sequence(rest, compiler)?, &nodes[at..], compiler)?,
        };
        return match at {
            0 => Ok(own),
            _ => {
                let before = plain(&nodes[..at], flags, compiler)?;
                pair(before, own, nodes, compiler)
            }
        };
    }
    plain(nodes, flags, compiler)
}

fn pair(left: Part, right: Part, nodes: &[&Node], compiler: &mut Compiler<'_>) -> Result<Part> {
    let flags = combined(left.flags, right.flags);
    let kind = Kind::Pair(Box::new(left), Box::new(right));
    Ok(Part { flags, program: compiler.program(nodes)?, group: None, kind })
}

/// Builds the part for an atom with a quantifier. `node` is the atom together with its quantifier.
fn quantified(
    node: &Node,
    atom: &Node,
    (min, max): (u32, Option<u32>),
    greed: Flags,
    compiler: &mut Compiler<'_>,
) -> Result<Part> {
    if let Node::Reference(group) = atom {
        let kind = Kind::Reference { group: *group, min, max };
        return Ok(Part {
            flags: greed | REFERENCES,
            program: compiler.program(&[node])?,
            group: None,
            kind,
        });
    }
    let inner = match atom {
        Node::Group { number, inner } => {
            let mut inner = part(inner, compiler)?;
            if let Some(number) = number {
                if inner.group.is_some() {
                    // Directly nested groups each need their own part.
                    let (flags, program) = (inner.flags, compiler.program(&[atom])?);
                    inner = Part { flags, program, group: None, kind: Kind::Choice(vec![inner]) };
                }
                inner.group = Some(*number);
                inner.flags |= GROUPS;
            }
            inner
        }
        atom => plain(&[atom], 0, compiler)?,
    };
    let own = inner.flags & (GREED | MIXED);
    if (min, max) == (1, Some(1)) && (greed == 0 || own == 0 || greed == own) {
        return Ok(Part { flags: inner.flags | greed, ..inner });
    }
    let flags = combined(greed, inner.flags);
    if inner.flags & (GROUPS | REFERENCES) == 0 {
        return plain(&[node], flags, compiler);
    }
    if min > 0 && inner.flags & REFERENCES == 0 {
        // Only the last repetition is captured, so all earlier repetitions form one part.
        let before = Node::Repeat {
            inner: Box::new(atom.clone()),
            min: min - 1,
            max: max.map(|max| max - 1),
            greed: Greed::Own,
        };
        let before = plain(&[&before], flags & GREED, compiler)?;
        let kind = Kind::Pair(Box::new(before), Box::new(inner));
        return Ok(Part { flags, program: compiler.program(&[node])?, group: None, kind });
    }
    let kind = Kind::Repeat { inner: Box::new(inner), min, max };
    Ok(Part { flags, program: compiler.program(&[node])?, group: None, kind })
}

impl Part {
    /// Clears the captures of the groups in this part.
    fn forget(&self, spans: &mut Spans) {
        if let Some(group) = self.group {
            spans[group] = None;
        }
        match &self.kind {
            Kind::Plain | Kind::Reference { .. } => {}
            Kind::Pair(left, right) => {
                left.forget(spans);
                right.forget(spans);
            }
            Kind::Choice(parts) => parts.iter().for_each(|part| part.forget(spans)),
            Kind::Repeat { inner, .. } => inner.forget(spans),
        }
    }

    fn prefers_short(&self) -> bool {
        self.flags & SHORTER != 0
    }

    /// Divides a range of text among the subparts. The part is known to match the range, apart from its back references.
    fn dissect(&self, subject: &Subject<'_>, from: usize, to: usize, spans: &mut Spans) -> Result<bool> {
        subject.count(1)?;
        let found = match &self.kind {
            Kind::Plain => true,
            Kind::Pair(left, right) => pair_spans(left, right, subject, (from, to), spans)?,
            Kind::Choice(parts) => {
                let mut found = false;
                for part in parts {
                    if part.program.spans(subject, from, to)? && part.dissect(subject, from, to, spans)? {
                        found = true;
                        break;
                    }
                }
                found
            }
            Kind::Repeat { inner, min, max } => {
                let mut times =
                    Times { inner, subject, end: to, min: *min as usize, max: max.map(|max| max as usize) };
                times.find(from, spans)?
            }
            Kind::Reference { group, min, max } => match spans[*group] {
                None => false,
                Some((start, end)) => {
                    let (one, all) = (&subject.text[start..end], &subject.text[from..to]);
                    is_repeated(one, all, *min, *max, subject.ignores_case)
                }
            },
        };
        if let (true, Some(group)) = (found, self.group) {
            spans[group] = Some((from, to));
        }
        Ok(found)
    }
}

/// Whether `all` consists of `one` repeated between `min` and `max` times.
fn is_repeated(one: &[char], all: &[char], min: u32, max: Option<u32>, ignores_case: bool) -> bool {
    if one.is_empty() {
        return all.is_empty();
    }
    let times = all.len() / one.len();
    let is_same = |(a, b): (&char, &char)| {
        a == b || (ignores_case && a.to_lowercase().next() == b.to_lowercase().next())
    };
    all.len().is_multiple_of(one.len())
        && times >= min as usize
        && max.is_none_or(|max| times <= max as usize)
        && all.iter().zip(one.iter().cycle()).all(is_same)
}

fn pair_spans(
    left: &Part,
    right: &Part,
    subject: &Subject<'_>,
    (from, to): (usize, usize),
    spans: &mut Spans,
) -> Result<bool> {
    let is_short = left.prefers_short();
    let (mut least, mut most) = (from, to);
    loop {
        let wanted = if is_short { Wanted::Shortest(least) } else { Wanted::Longest };
        let Some(middle) = left.program.end(subject, from, most, wanted)? else { return Ok(false) };
        if right.program.spans(subject, middle, to)? && left.dissect(subject, from, middle, spans)? {
            if right.dissect(subject, middle, to, spans)? {
                return Ok(true);
            }
            left.forget(spans);
        }
        if is_short && middle < to {
            least = middle + 1;
        } else if !is_short && middle > from {
            most = middle - 1;
        } else {
            return Ok(false);
        }
    }
}

/// Matches the repetitions of a quantified part.
struct Times<'a, 's> {
    inner: &'a Part,
    subject: &'a Subject<'s>,
    end: usize,
    min: usize,
    max: Option<usize>,
}

impl Times<'_, '_> {
    /// Finds where each repetition ends. Empty repetitions are allowed only where needed to reach the minimum count.
    fn find(&mut self, from: usize, spans: &mut Spans) -> Result<bool> {
        if self.min == 0 && from == self.end {
            // A greedy part matches the empty text once if it can, which sets its groups.
            let may_match =
                !self.inner.prefers_short() && self.inner.program.spans(self.subject, from, from)?;
            if may_match && !self.inner.dissect(self.subject, from, from, spans)? {
                self.inner.forget(spans);
            }
            return Ok(true);
        }
        self.min = self.min.max(1);
        let most = (self.end - from).min(self.max.unwrap_or(usize::MAX)).max(self.min);
        let is_short = self.inner.prefers_short();
        let mut ends = vec![from];
        let mut verified = 0;
        // The earliest and the latest position at which the current repetition may end.
        let (mut least, mut limit) = (self.least(&ends, is_short), self.end);
        loop {
            let start = ends[ends.len() - 1];
            let time = ends.len();
            if is_short && time >= most {
                // The last permitted repetition must reach the end.
                least = self.end;
            }
            let wanted = if is_short { Wanted::Shortest(least) } else { Wanted::Longest };
            let found = self.inner.program.end(self.subject, start, limit, wanted)?;
            verified = verified.min(time - 1);
            if let Some(end) = found {
                ends.push(end);
                let is_needless = end == start && (time >= self.min || self.min - time < self.end - end);
                if end != self.end && time < most && !is_needless {
                    (least, limit) = (self.least(&ends, is_short), self.end);
                    continue;
                }
                if end != self.end && time >= most {
                    ends.pop();
                }
                if end == self.end && time >= self.min {
                    match self.verify(&ends, &mut verified, spans)? {
                        None => return Ok(true),
                        // Discard the repetitions after the one that failed, and search for them again.
                        Some(failed) => ends.truncate(failed + 1),
                    }
                }
            }
            // Backtrack to a repetition that can end elsewhere.
            loop {
                let time = ends.len() - 1;
                if time == 0 {
                    return Ok(false);
                }
                let (start, end) = (ends[time - 1], ends[time]);
                ends.pop();
                if is_short {
                    if end < self.end {
                        (least, limit) = (end + 1, self.end);
                        break;
                    }
                } else if end > start {
                    let may_be_empty = time < self.min && self.min - time >= self.end - start;
                    if end - 1 > start || may_be_empty {
                        (least, limit) = (start, end - 1);
                        break;
                    }
                }
            }
        }
    }

    /// The earliest end of a non-greedy repetition: after one character, unless an empty repetition is needed.
    fn least(&self, ends: &[usize], is_short: bool) -> usize {
        let (time, start) = (ends.len(), ends[ends.len() - 1]);
        let may_be_empty = time < self.min && self.min - time >= self.end - start;
        if is_short && !may_be_empty && start < self.end { start + 1 } else { start }
    }

    /// Dissects the unverified repetitions, and returns the first that fails to match.
    fn verify(&self, ends: &[usize], verified: &mut usize, spans: &mut Spans) -> Result<Option<usize>> {
        for time in *verified + 1..ends.len() {
            self.inner.forget(spans);
            if !self.inner.dissect(self.subject, ends[time - 1], ends[time], spans)? {
                return Ok(Some(time));
            }
            *verified = time;
        }
        Ok(None)
    }
}
