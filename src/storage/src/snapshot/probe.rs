//! Searches a snapshot's indexes for one set of constraints after another, as the inner side of a nested loop does. It finds
//! candidates, which may be more than the rows that meet the constraints.

use super::candidates::coded;
use super::part::Part;
use super::{Locator, Snapshot};
use crate::columns::definition;
use crate::filter::all_constraints;
use crate::indexes::lookup::{KeptOpen, Lookups, candidates};
use crate::indexes::ordered::{KeyRanges, OrderIndex};
use crate::{Allowed, Constraint, RowFilter, TableLayout};
use arrow::datatypes::DataType;
use quiver_base::{IndexId, Result, RowId, SqlState};
use std::ops::Range;
use std::sync::Arc;

/// From this many entries for one unique key on, a key lookup is faster than testing each deleted version of the row.
const VERSIONS_MAX: usize = 32;

/// The indexes of a snapshot, open for any number of searches.
#[derive(Debug)]
pub struct IndexProbe {
    snapshot: Arc<Snapshot>,
    layout: Arc<TableLayout>,
    /// The constraints of the scan's own filter, which every search has.
    common: Vec<Constraint>,
    /// The positions in the layout of the ordered indexes that have every row that passes the filter.
    covering: Vec<usize>,
    /// The unique indexes that have no duplicates at any time.
    strict_keys: Vec<IndexId>,
    /// The ordered index of each alternative that has been searched, if one serves it.
    chosen: Vec<(usize, Option<OpenOrder>)>,
    /// The files of other indexes that have been searched in each part, if the store is remote.
    lookups: Vec<Lookups>,
    used: Option<IndexId>,
}

/// An ordered index with its run in each part.
#[derive(Debug)]
struct OpenOrder {
    position: usize,
    runs: Vec<Arc<OrderIndex>>,
}

/// The candidates of one search that have not been taken yet, deleted rows included.
#[derive(Debug, Default)]
pub struct Matches(Vec<Span>);

#[derive(Debug)]
struct Span {
    part: u32,
    rows: Positions,
    left: Range<usize>,
}

/// How the numbers in a span's range translate to row positions.
#[derive(Debug)]
enum Positions {
    Entries(Arc<OrderIndex>),
    Listed(Vec<u32>),
    /// The rows of a part for which no index has narrowed the search.
    All,
}

impl Span {
    fn listed(part: u32, rows: Vec<u32>) -> Span {
        Span { part, left: 0..rows.len(), rows: Positions::Listed(rows) }
    }

    fn position(&self, at: usize) -> u32 {
        match &self.rows {
            Positions::Entries(index) => index.position(at),
            Positions::Listed(rows) => rows[at],
            Positions::All => at as u32,
        }
    }

    fn intact(&self) -> Result<()> {
        match &self.rows {
            Positions::Entries(index) => index.intact(),
            Positions::Listed(_) | Positions::All => Ok(()),
        }
    }
}

impl Matches {
    /// The number of candidates.
    pub fn len(&self) -> usize {
        self.0.iter().map(|span| span.left.len()).sum()
    }

    /// Whether all candidates have been taken.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps each row once, because several alternatives may have found it.
    fn deduplicate(&mut self) -> Result<()> {
        self.0.sort_by_key(|span| span.part);
        let merge = |spans: &[Span]| {
            let positions = spans.iter().flat_map(|span| span.left.clone().map(|at| span.position(at)));
            let mut rows: Vec<u32> = positions.collect();
            spans.iter().try_for_each(Span::intact)?;
            rows.sort_unstable();
            rows.dedup();
            Ok(Span::listed(spans[0].part, rows))
        };
        self.0 = self.0.chunk_by(|a, b| a.part == b.part).map(merge).collect::<Result<_>>()?;
        Ok(())
    }
}

impl IndexProbe {
    /// Prepares searches for rows that also have to pass `filter`. The caller evaluates the filter.
    pub fn new(
        snapshot: Arc<Snapshot>,
        layout: Arc<TableLayout>,
        filter: Option<&dyn RowFilter>,
        strict_keys: Vec<IndexId>,
    ) -> IndexProbe {
        let common = filter.map_or_else(Vec::new, |filter| all_constraints(filter, &layout).0.into_owned());
        let covering =
            (0..layout.orders.len()).filter(|at| layout.orders[*at].covers(&layout, filter)).collect();
        IndexProbe {
            snapshot,
            layout,
            common,
            covering,
            strict_keys,
            chosen: Vec::new(),
            lookups: Vec::new(),
            used: None,
        }
    }

    /// The snapshot that the candidates belong to.
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// An index that has been searched.
    pub fn used_index(&self) -> Option<IndexId> {
        self.used
    }

    /// Finds the rows that can meet all constraints of one of the alternatives. Alternatives with the same number should differ
    /// in their values only, because the index for a number is chosen once.
    pub fn search(&mut self, alternatives: &[(usize, Vec<Constraint>)]) -> Result<Matches> {
        let mut matches = Matches::default();
        for (number, constraints) in alternatives {
            let own = constraints.len();
            match self.common.is_empty() {
                true => self.add(*number, constraints, own, &mut matches.0)?,
                false => {
                    self.add(*number, &[&constraints[..], &self.common].concat(), own, &mut matches.0)?
                }
            }
        }
        matches.0.retain(|span| !span.left.is_empty());
        if alternatives.len() > 1 && matches.0.len() > 1 {
            matches.deduplicate()?;
        }
        Ok(matches)
    }

    /// Takes up to `count` candidates and appends the visible ones. Returns how many it has taken.
    pub fn take(
        &self,
        matches: &mut Matches,
        count: usize,
        rows: &mut Vec<(RowId, Locator)>,
    ) -> Result<usize> {
        let mut taken = 0;
        for span in &mut matches.0 {
            let part = self.snapshot.part(span.part)?;
            let end = span.left.start + span.left.len().min(count - taken);
            for at in span.left.start..end {
                let locator = Locator { part: span.part, row: span.position(at) };
                if let Some(id) = part.row_id(locator.row)?
                    && self.snapshot.is_visible(id, locator)?
                {
                    rows.push((id, locator));
                }
            }
            span.intact()?;
            taken += end - span.left.start;
            span.left.start = end;
        }
        matches.0.retain(|span| !span.left.is_empty());
        Ok(taken)
    }

    /// Adds the candidates of one alternative. The first `own` constraints are not the filter's.
    fn add(
        &mut self,
        number: usize,
        constraints: &[Constraint],
        own: usize,
        spans: &mut Vec<Span>,
    ) -> Result<()> {
        let mut at = self.chosen.iter().position(|(known, _)| *known == number);
        if at.is_none() && own > 0 {
            let order = self.choose(constraints, own)?;
            at = Some(self.chosen.len());
            self.chosen.push((number, order));
        }
        if let Some(OpenOrder { position, runs }) = at.and_then(|at| self.chosen[at].1.as_ref()) {
            let order = &self.layout.orders[*position];
            self.used = Some(order.id);
            let first = spans.len();
            let keys = KeyRanges::of(&self.layout, order, constraints, &[])?;
            for (part, run) in (0..).zip(runs) {
                for left in run.entries(&keys).filter(|entries| !entries.is_empty()) {
                    spans.push(Span { part, rows: Positions::Entries(run.clone()), left });
                }
                run.intact()?;
            }
            if spans[first..].iter().map(|span| span.left.len()).sum::<usize>() >= VERSIONS_MAX
                && let Some(found) = self.by_key(order.id, constraints)
            {
                spans.truncate(first);
                spans.extend(found?.map(|at| Span::listed(at.part, vec![at.row])));
            }
            return Ok(());
        }
        for (at, part) in (0..).zip(self.snapshot.parts()) {
            let found = match part {
                Part::Segment(sealed) if !sealed.segment.is_local() => {
                    self.lookups.resize_with(self.snapshot.parts().len(), Lookups::default);
                    candidates(
                        &KeptOpen(&sealed.segment, &self.lookups[at as usize]),
                        &self.layout,
                        constraints,
                    )
                }
                _ => candidates(coded(part), &self.layout, constraints),
            };
            spans.push(match found? {
                Some(found) => {
                    self.used = found.index;
                    Span::listed(at, found.rows)
                }
                None => Span { part: at, rows: Positions::All, left: 0..part.rows() as usize },
            });
        }
        Ok(())
    }

    /// Looks up the one visible row, if the constraints give one value for each column of a unique index.
    fn by_key(&self, index: IndexId, constraints: &[Constraint]) -> Option<Result<Option<Locator>>> {
        let key = self.layout.keys.iter().find(|key| key.id == index && self.strict_keys.contains(&index))?;
        let value = |column: &_| {
            let ty = definition(&self.layout, *column).ok()?.field.data_type();
            // Equal values of these types have equal bytes.
            let is_exact = ty.is_integer() || matches!(ty, DataType::Utf8 | DataType::FixedSizeBinary(_));
            constraints.iter().filter(|it| is_exact && it.column == *column).find_map(|it| {
                match &it.allowed {
                    Allowed::Values(values) if values.len() == 1 && values.data_type() == ty => {
                        Some(values.clone())
                    }
                    _ => None,
                }
            })
        };
        let values = key.columns.iter().map(value).collect::<Option<Vec<_>>>()?;
        Some(self.snapshot.lookup(&self.layout, key, &values).map(|found| found[0].map(|(_, at)| at)))
    }

    /// The ordered index with the fewest entries for these constraints, among those that use one of the first `own`.
    fn choose(&self, constraints: &[Constraint], own: usize) -> Result<Option<OpenOrder>> {
        let is_compared = |column| constraints[..own].iter().any(|constraint| constraint.column == column);
        let orders = self.covering.iter().map(|at| (*at, &self.layout.orders[*at]));
        let orders: Vec<_> =
            orders.filter(|(_, order)| order.keys.iter().any(|key| is_compared(key.column))).collect();
        let mut best = None;
        for (position, order) in orders.iter().copied() {
            let ranges = KeyRanges::of(&self.layout, order, constraints, &[])?;
            if !order.keys.iter().take(ranges.confined_keys()).any(|key| is_compared(key.column)) {
                continue;
            }
            Snapshot::prefetch_key_ranges([&*self.snapshot], &self.layout, order, &ranges.ranges)?;
            let runs = self.snapshot.parts().iter().map(|part| part.order(&self.layout, order));
            let runs = match runs.collect::<Result<Vec<_>>>() {
                // An index that there is no memory for is not used.
                Err(error) if error.state() == SqlState::OUT_OF_MEMORY => continue,
                runs => runs?,
            };
            let count =
                |run: &Arc<OrderIndex>| run.entries(&ranges).map(|entries| entries.len()).sum::<usize>();
            let entries: usize = if orders.len() > 1 { runs.iter().map(count).sum() } else { 0 };
            let rank = (entries, usize::MAX - ranges.confined_keys());
            if best.as_ref().is_none_or(|(least, _)| rank < *least) {
                best = Some((rank, OpenOrder { position, runs }));
            }
        }
        Ok(best.map(|(_, order)| order))
    }
}
