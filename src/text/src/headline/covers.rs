//! Finds the covers of a text: the shortest stretches of words that match the query.

use super::{ITEMS_MAX, Word, too_large};
use crate::program::{Document, Program, Truth};
use crate::query::{Node, Query, Term};
use quiver_base::{Result, check_interrupts};
use std::ops::Range;

/// A range of the words of a text.
struct Stretch<'a> {
    words: &'a [Word<'a>],
    /// For each node, the indexes of the words that match it.
    matches: &'a [Vec<usize>],
    range: Range<usize>,
}

impl Stretch<'_> {
    fn matches_of(&self, node: usize) -> &[usize] {
        let all = &self.matches[node];
        let [start, end] =
            [self.range.start, self.range.end].map(|edge| all.partition_point(|it| *it < edge));
        &all[start..end]
    }
}

impl Document for Stretch<'_> {
    fn contains(&self, index: usize, _: &Term) -> bool {
        !self.matches_of(index).is_empty()
    }

    fn positions(&self, index: usize, _: &Term, out: &mut Vec<u16>) -> Truth {
        let mut previous = None;
        let positions = self.matches_of(index).iter().map(|word| self.words[*word].position);
        out.extend(positions.filter(|position| previous.replace(*position) != Some(*position)));
        if previous.is_some() { Truth::Yes } else { Truth::No }
    }
}

/// The places of a part of the query, one of which each cover must contain.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Requirement {
    /// The last position of each place, in ascending order.
    ends: Vec<u16>,
    width: usize,
}

/// The query as a conjunction of requirements, without its negations. There is none if the text does not match.
fn requirements(program: &mut Program, text: &Stretch<'_>) -> Result<Vec<Requirement>> {
    let mut stack: Vec<Option<Vec<Requirement>>> = Vec::new();
    let (mut index, mut size) = (0, 0);
    while index < program.starts.len() {
        check_interrupts()?;
        index = program.phrases[index].unwrap_or(index);
        let mut pop = || stack.pop().expect("an operator follows its operands");
        let result = match program.query.nodes()[index] {
            Node::Term(_) | Node::Phrase(_) => program.locate(index, text)?.map(|(ends, width)| {
                Vec::from_iter((!ends.is_empty()).then(|| Requirement { ends: ends.to_vec(), width }))
            }),
            Node::Not => pop().is_none().then(Vec::new),
            Node::And => pop().zip(pop()).map(|(right, mut left)| {
                left.extend(right);
                left
            }),
            Node::Or => match (pop(), pop()) {
                (None, None) => None,
                (right, left) => {
                    Some(either(left.unwrap_or_default(), right.unwrap_or_default(), &mut size)?)
                }
            },
        };
        stack.push(result);
        index += 1;
    }
    Ok(stack.pop().flatten().unwrap_or_default())
}

/// Distributes a disjunction over two conjunctions. `size` counts the memory that this has taken, because it can grow exponentially.
fn either(left: Vec<Requirement>, right: Vec<Requirement>, size: &mut usize) -> Result<Vec<Requirement>> {
    if left.is_empty() || right.is_empty() {
        return Ok(if left.is_empty() { right } else { left });
    }
    let mut product = Vec::new();
    for a in &left {
        for b in &right {
            let mut ends = [a.ends.as_slice(), &b.ends].concat();
            *size += ends.len() + size_of::<Requirement>();
            if *size > ITEMS_MAX * 4 {
                return Err(too_large());
            }
            ends.sort();
            ends.dedup();
            product.push(Requirement { ends, width: a.width.max(b.width) });
        }
    }
    product.sort_unstable();
    product.dedup();
    Ok(product)
}

/// The first and the last position of the earliest stretch from `from` on that meets all requirements.
fn next_candidate(requirements: &[Requirement], from: usize) -> Option<(usize, usize)> {
    let mut last = None;
    for Requirement { ends, .. } in requirements {
        last = last.max(Some(usize::from(*ends.get(ends.partition_point(|end| usize::from(*end) < from))?)));
    }
    let last = last?;
    let latest_start = |Requirement { ends, width }: &Requirement| {
        let fitting = &ends[..ends.partition_point(|end| usize::from(*end) <= last + width)];
        fitting.last().map_or(0, |end| usize::from(*end).saturating_sub(*width))
    };
    Some((requirements.iter().map(latest_start).min()?.max(from), last))
}

/// The covers in the order of the text.
pub(super) fn find(query: &Query, words: &[Word<'_>]) -> Result<Vec<Range<usize>>> {
    let (mut matches, mut matching) = (vec![Vec::new(); query.nodes().len()], Vec::new());
    for (index, node) in words.iter().enumerate().filter_map(|(index, word)| Some((index, word.node?))) {
        matches[node as usize].push(index);
        matching.push(index);
    }
    let stretch = |range| Stretch { words, matches: &matches, range };
    let mut program = Program::new(query);
    let requirements = requirements(&mut program, &stretch(0..words.len()))?;
    let (mut covers, mut from) = (Vec::new(), 0);
    while let Some((first, last)) = next_candidate(&requirements, from) {
        check_interrupts()?;
        let before =
            |position| matching.partition_point(|word| usize::from(words[*word].position) < position);
        if let Some(inside) = matching.get(before(first)..before(last + 1))
            && let Some((start, end)) = inside.first().zip(inside.last())
            && program.matches(&stretch(*start..end + 1))?
        {
            covers.push(*start..end + 1);
        }
        from = first + 1;
    }
    Ok(covers)
}
