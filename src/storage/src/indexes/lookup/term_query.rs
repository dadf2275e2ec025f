//! Boolean queries over an inverted file. A conjunction decodes the rows of its rarest operand and seeks them in the other lists.

use super::term_index::{List, TermIndex};
use quiver_base::{Result, check_interrupts};

/// The term of every row whose value is not NULL, in a file that can answer negations.
pub(super) const PRESENT: &[u8] = b"";

/// A condition on the terms of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TermQuery {
    Term(Vec<u8>),
    /// A term that begins with these bytes.
    Prefix(Vec<u8>),
    /// All of these. Without operands, any value but NULL.
    All(Vec<TermQuery>),
    Any(Vec<TermQuery>),
    Not(Box<TermQuery>),
    /// At least this many, and at least one, of some distinct terms.
    AtLeast(usize, Vec<Vec<u8>>),
}

impl TermQuery {
    /// Reads all lists of the query in one round trip, if the file is read by range.
    pub(super) fn prefetch(&self, index: &TermIndex) {
        index.prefetch(|| self.terms());
    }

    /// The terms whose lists may be needed, each with whether it is a prefix.
    fn terms(&self) -> Vec<(&[u8], bool)> {
        match self {
            TermQuery::Term(term) => vec![(term, false)],
            TermQuery::Prefix(prefix) => vec![(prefix, true)],
            TermQuery::All(operands) if operands.is_empty() => vec![(PRESENT, false)],
            TermQuery::All(operands) | TermQuery::Any(operands) => {
                operands.iter().flat_map(Self::terms).collect()
            }
            TermQuery::Not(operand) => operand.terms().into_iter().chain([(PRESENT, false)]).collect(),
            TermQuery::AtLeast(_, terms) => terms.iter().map(|term| (&term[..], false)).collect(),
        }
    }

    /// An upper bound of the number of matching rows. It reads no postings.
    pub(super) fn bound(&self, index: &TermIndex) -> usize {
        let (all, postings) =
            (index.rows() as usize, || self.lists(index).iter().map(|it| it.len as usize).sum());
        all.min(match self {
            // A cancelled statement fails at its next check, and needs no tight bound.
            _ if check_interrupts().is_err() => all,
            TermQuery::Term(_) | TermQuery::Prefix(_) => postings(),
            TermQuery::All(operands) => operands.iter().map(|it| it.bound(index)).min().unwrap_or(all),
            TermQuery::Any(operands) => operands.iter().map(|it| it.bound(index)).sum(),
            TermQuery::Not(_) => all,
            TermQuery::AtLeast(least, _) => postings() / (*least).max(1),
        })
    }

    /// The lists of a query that has no operands.
    fn lists<'a>(&self, index: &'a TermIndex) -> Vec<List<'a>> {
        match self {
            TermQuery::Term(term) => index.lists(term, false).collect(),
            TermQuery::Prefix(prefix) => index.lists(prefix, true).collect(),
            TermQuery::AtLeast(_, terms) => terms.iter().flat_map(|term| index.lists(term, false)).collect(),
            TermQuery::All(_) | TermQuery::Any(_) | TermQuery::Not(_) => Vec::new(),
        }
    }

    /// The matching rows, ascending.
    pub(super) fn rows(&self, index: &TermIndex) -> Result<Vec<u32>> {
        check_interrupts()?;
        match self {
            TermQuery::Term(_) => Ok(self.lists(index).into_iter().flat_map(List::cursor).collect()),
            TermQuery::Prefix(_) | TermQuery::Any(_) => {
                let mut bits = vec![0; (index.rows() as usize).div_ceil(64)];
                self.add_to(index, &mut bits)?;
                let mut rows = Vec::new();
                for (first, mut word) in (0..).step_by(64).zip(bits) {
                    while word != 0 {
                        rows.push(first + word.trailing_zeros());
                        word &= word - 1;
                    }
                }
                Ok(rows)
            }
            TermQuery::All(operands) if !operands.is_empty() => {
                let operands = rarest_first(operands, index);
                operands[1..].iter().try_fold(operands[0].rows(index)?, |rows, it| it.among(index, &rows))
            }
            TermQuery::All(_) | TermQuery::Not(_) => self.among(index, &Vec::from_iter(0..index.rows())),
            TermQuery::AtLeast(least, _) => {
                let mut counts = vec![0u16; index.rows() as usize];
                for list in self.lists(index) {
                    check_interrupts()?;
                    list.cursor()
                        .for_each(|row| counts[row as usize] = counts[row as usize].saturating_add(1));
                }
                let least = u16::try_from(*least).unwrap_or(u16::MAX).max(1);
                Ok((0..).zip(counts).filter(|(_, count)| *count >= least).map(|(row, _)| row).collect())
            }
        }
    }

    /// Sets the bit of each matching row.
    fn add_to(&self, index: &TermIndex, bits: &mut [u64]) -> Result<()> {
        check_interrupts()?;
        let mut add = |row: u32| bits[row as usize / 64] |= 1 << (row % 64);
        match self {
            TermQuery::Term(_) | TermQuery::Prefix(_) => {
                self.lists(index).into_iter().flat_map(List::cursor).for_each(&mut add);
            }
            TermQuery::Any(operands) => operands.iter().try_for_each(|it| it.add_to(index, bits))?,
            _ => self.rows(index)?.into_iter().for_each(&mut add),
        }
        Ok(())
    }

    /// The matching rows among some ascending ones.
    pub(super) fn among(&self, index: &TermIndex, rows: &[u32]) -> Result<Vec<u32>> {
        let marked = |query: &TermQuery, rows: &[u32], wanted: bool| {
            let mut marks = vec![false; rows.len()];
            query.mark(index, rows, &mut marks)?;
            Ok(rows.iter().zip(marks).filter(|(_, mark)| *mark == wanted).map(|(row, _)| *row).collect())
        };
        match self {
            _ if rows.is_empty() => Ok(Vec::new()),
            TermQuery::All(operands) if operands.is_empty() => present(index, rows),
            TermQuery::All(operands) => rarest_first(operands, index)
                .iter()
                .try_fold(rows.to_vec(), |rows, it| it.among(index, &rows)),
            TermQuery::Not(operand) => marked(operand, &present(index, rows)?, false),
            _ => marked(self, rows, true),
        }
    }

    /// Sets the marks of the matching rows among some ascending ones.
    fn mark(&self, index: &TermIndex, rows: &[u32], marks: &mut [bool]) -> Result<()> {
        check_interrupts()?;
        let matching = match self {
            TermQuery::Term(_) | TermQuery::Prefix(_) => {
                self.lists(index)
                    .iter()
                    .for_each(|list| list.cursor().intersect(rows, |at, _| marks[at] = true));
                return Ok(());
            }
            TermQuery::Any(operands) => {
                return operands.iter().try_for_each(|it| it.mark(index, rows, marks));
            }
            TermQuery::All(_) | TermQuery::Not(_) => self.among(index, rows)?,
            TermQuery::AtLeast(..) => self.rows(index)?,
        };
        for at in matching.iter().filter_map(|row| rows.binary_search(row).ok()) {
            marks[at] = true;
        }
        Ok(())
    }
}

fn rarest_first<'a>(operands: &'a [TermQuery], index: &TermIndex) -> Vec<&'a TermQuery> {
    let mut sorted: Vec<&TermQuery> = operands.iter().collect();
    sorted.sort_by_cached_key(|operand| operand.bound(index));
    sorted
}

/// The rows whose value is not NULL among some ascending ones.
fn present(index: &TermIndex, rows: &[u32]) -> Result<Vec<u32>> {
    let present = TermQuery::Term(PRESENT.to_vec());
    if present.bound(index) == index.rows() as usize { Ok(rows.to_vec()) } else { present.among(index, rows) }
}
