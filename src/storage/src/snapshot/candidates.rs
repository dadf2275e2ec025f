//! Uses indexes to find the rows of a part that may pass a filter. It picks the most selective index, or one for each side of an
//! OR.

use super::part::Part;
use crate::filter::all_constraints;
use crate::indexes::lookup::{
    Candidates, Coded, ROWS_PER_CANDIDATE, candidates, count_candidates, listed_keys, term_index,
};
use crate::indexes::ordered::{KeyRanges, OrderIndex};
use crate::objects::ObjectRef;
use crate::{
    Allowed, Constraint, LexemeFilter, LookupDef, OrderDef, RowFilter, ScoreFilter, Segment, TableLayout,
};
use quiver_base::{IndexId, Result, SqlState};
use std::borrow::Cow;
use std::cell::OnceCell;
use std::ops::Range;
use std::sync::Arc;

/// If an index yields no more candidates than this, no other index is consulted.
const FEW_CANDIDATES: usize = 64;

/// A filter that is prepared for index lookups in all parts of a snapshot.
pub(super) struct IndexedFilter<'a> {
    layout: &'a TableLayout,
    pub(super) filter: &'a dyn RowFilter,
    pub(super) constraints: Cow<'a, [Constraint]>,
    /// The sets of constraints that are sufficient for a row to pass the filter.
    sufficient: Vec<Range<usize>>,
    alternatives: Cow<'a, [Vec<Constraint>]>,
    pub(super) lexemes: Option<Arc<LexemeFilter>>,
    pub(super) scores: Option<ScoreFilter>,
    /// The ordered indexes that can narrow the search, each with the key ranges that the filter allows.
    orders: OnceCell<Vec<(&'a OrderDef, KeyRanges)>>,
}

/// Entries of an ordered index, those of deleted rows included.
struct Entries {
    id: IndexId,
    index: Arc<OrderIndex>,
    ranges: Vec<Range<usize>>,
    /// Whether the rows of all these entries pass the filter.
    is_exact: bool,
}

impl Entries {
    fn len(&self) -> usize {
        self.ranges.iter().map(Range::len).sum()
    }

    fn candidates(self) -> Result<Candidates> {
        self.index.prefetch_positions(&self.ranges);
        let mut rows: Vec<u32> =
            self.ranges.into_iter().flatten().map(|at| self.index.position(at)).collect();
        rows.sort_unstable();
        self.index.intact().map(|()| Candidates { rows, index: Some(self.id), is_exact: self.is_exact })
    }
}

impl<'a> IndexedFilter<'a> {
    pub(super) fn new(filter: &'a dyn RowFilter, layout: &'a TableLayout) -> IndexedFilter<'a> {
        let (constraints, sufficient) = all_constraints(filter, layout);
        let computed = filter.computed_alternatives(layout);
        let alternatives = if computed.is_empty() { filter.alternatives().into() } else { computed.into() };
        let lexemes = filter.lexemes(layout).map(Arc::new);
        IndexedFilter {
            layout,
            filter,
            constraints,
            sufficient,
            alternatives,
            lexemes,
            scores: filter.scores(layout),
            orders: OnceCell::new(),
        }
    }

    /// The rows of a part that meet the filter's [conditions on tsvectors](LexemeFilter), ascending, without those that another
    /// index rules out cheaply. `None` if the filter has no such conditions, or the part lacks an index for one.
    pub(super) fn matches(&self, part: &Part) -> Result<Option<Vec<u32>>> {
        let mut searches = Vec::new();
        for (def, query) in self.lexemes.iter().flat_map(|it| &it.matches) {
            let Some(index) = term_index(coded(part), self.layout, *def)? else { return Ok(None) };
            searches.push((query.bound(&index), index, query));
        }
        searches.sort_by_key(|(bound, ..)| *bound);
        let Some((bound, ..)) = searches.first() else { return Ok(None) };
        let mut rows = if *bound > FEW_CANDIDATES { self.fewer_by_values(part, *bound)? } else { None };
        for (_, index, query) in &searches {
            rows = Some(query.rows(index, rows.as_deref())?);
        }
        Ok(rows)
    }

    /// The rows that may meet the conditions other than those on tsvectors, if an index yields fewer than `bound`.
    fn fewer_by_values(&self, part: &Part, bound: usize) -> Result<Option<Vec<u32>>> {
        let others = self.constraints.iter().filter(|it| !matches!(it.allowed, Allowed::Lexemes(_)));
        let others = self.with_constraints(others.cloned().collect());
        if others.constraints.is_empty() || others.count(part).ok().flatten().is_none_or(|rows| rows >= bound)
        {
            return Ok(None);
        }
        match others.best_groups(part)? {
            Some(groups) => Ok(Some(groups.into_iter().flatten().collect())),
            None => Ok(others.candidates(part)?.map(|found| found.rows)),
        }
    }

    /// A filter of which only these constraints are known.
    fn with_constraints<'b>(&'b self, constraints: Cow<'b, [Constraint]>) -> IndexedFilter<'b> {
        let (layout, filter, alternatives) = (self.layout, self.filter, Cow::default());
        IndexedFilter {
            layout,
            filter,
            constraints,
            sufficient: Vec::new(),
            alternatives,
            lexemes: None,
            scores: None,
            orders: OnceCell::new(),
        }
    }

    /// The number of rows of a part that may pass. Returns `None` if no index applies.
    pub(super) fn count(&self, part: &Part) -> Result<Option<usize>> {
        let in_groups = self.groups(part)?.map(|groups| groups.iter().map(Range::len).sum());
        Ok(self.count_by_indexes(part)?.into_iter().chain(in_groups).min())
    }

    /// The rows of the partition keys that the filter lists, unless an index yields fewer rows.
    pub(super) fn best_groups(&self, part: &Part) -> Result<Option<Vec<Range<u32>>>> {
        let Some(groups) = self.groups(part)? else { return Ok(None) };
        let rows: usize = groups.iter().map(Range::len).sum();
        let is_fewer = |found: usize| found < rows && found <= part.rows() as usize / ROWS_PER_CANDIDATE;
        let by_index = || self.count_by_indexes(part).ok().flatten();
        Ok((rows <= FEW_CANDIDATES || !by_index().is_some_and(is_fewer)).then_some(groups))
    }

    fn groups(&self, part: &Part) -> Result<Option<Vec<Range<u32>>>> {
        let (Part::Segment(sealed), Some(keys)) = (part, listed_keys(self.layout, &self.constraints)) else {
            return Ok(None);
        };
        sealed.segment.key_groups(self.layout)?.map(|groups| groups.of_keys(keys)).transpose()
    }

    fn count_by_indexes(&self, part: &Part) -> Result<Option<usize>> {
        let found = count_candidates(coded(part), self.layout, &self.constraints)?;
        Ok(found.into_iter().chain(self.entries(part)?.map(|entries| entries.len())).min())
    }

    /// The rows of a part that may pass. Returns `None` if no index is selective enough.
    pub(super) fn candidates(&self, part: &Part) -> Result<Option<Candidates>> {
        let entries = self.entries(part)?.filter(|it| it.len() <= part.rows() as usize / ROWS_PER_CANDIDATE);
        let Some(entries) = entries else {
            return match candidates(coded(part), self.layout, &self.constraints)? {
                None => self.of_alternatives(part),
                found => Ok(found),
            };
        };
        // A lookup file has the rows of each value in position order, so it wins a tie unless the entries spare the recheck.
        let others = || count_candidates(coded(part), self.layout, &self.constraints).ok().flatten();
        match !entries.is_exact
            && entries.len() > FEW_CANDIDATES
            && !self.has_only_cold_alternative(part, entries.id)
            && others().is_some_and(|others| others <= entries.len())
        {
            true => candidates(coded(part), self.layout, &self.constraints),
            false => entries.candidates().map(Some),
        }
    }

    /// Whether the only other file that serves the filter belongs to the same index and would have to be fetched first.
    fn has_only_cold_alternative(&self, part: &Part, index: IndexId) -> bool {
        let Part::Segment(sealed) = part else { return false };
        let segment = &sealed.segment;
        !segment.is_local()
            && self.lookups().all(|def| def.id == index)
            && self.lookup_files(segment).all(|file| segment.is_remote_only(file))
    }

    /// Whether a segment has files of indexes that serve the filter, and this node has a copy of none. A search may never need
    /// some of them, so one copy is enough to count as warm.
    pub(super) fn is_cold(&self, segment: &Segment) -> bool {
        let orders =
            self.orders().unwrap_or_default().iter().filter_map(|(def, _)| segment.meta().order(def.file_id));
        let mut files = orders.chain(self.lookup_files(segment)).peekable();
        // The rows of a partition key are often found without any index.
        files.peek().is_some()
            && files.all(|file| segment.is_remote_only(file))
            && listed_keys(self.layout, &self.constraints).is_none()
    }

    /// The indexes over one column that serve a condition of the filter.
    fn lookups(&self) -> impl Iterator<Item = &LookupDef> {
        self.layout.lookups.iter().filter(|def| {
            let mut constraints = self.constraints.iter().chain(self.alternatives.iter().flatten());
            constraints.any(|it| it.column == def.column && def.kind.serves(&it.allowed))
        })
    }

    fn lookup_files<'s>(&self, segment: &'s Segment) -> impl Iterator<Item = &'s ObjectRef> {
        let files = |def: &LookupDef| {
            let wanted = (def.id, def.column);
            segment.meta().lookups.iter().filter(move |file| (file.0, file.1) == wanted)
        };
        self.lookups().flat_map(files).map(|(.., object)| object)
    }

    /// The rows that may pass any side of an OR. Returns `None` unless an index applies to every side.
    fn of_alternatives(&self, part: &Part) -> Result<Option<Candidates>> {
        let mut all: Option<Candidates> = None;
        for constraints in self.alternatives.iter() {
            let side = self.with_constraints(constraints.into());
            let Some(found) = side.candidates(part)? else { return Ok(None) };
            let empty = Candidates { rows: Vec::new(), index: found.index, is_exact: false };
            all.get_or_insert(empty).rows.extend(found.rows);
        }
        if let Some(all) = &mut all {
            all.rows.sort_unstable();
            all.rows.dedup();
        }
        Ok(all)
    }

    /// The entries that match the filter in the most selective ordered index.
    fn entries(&self, part: &Part) -> Result<Option<Entries>> {
        if matches!(part, Part::Memory(rows) if !rows.chunk.is_worth_sorting()) {
            return Ok(None);
        }
        let mut fewest: Option<Entries> = None;
        for (order, keys) in self.orders()? {
            let index = match part.order(self.layout, order) {
                // If there is no memory for the index, the rows are scanned instead.
                Err(error) if error.state() == SqlState::OUT_OF_MEMORY => continue,
                index => index?,
            };
            index.prefetch(&keys.ranges)?;
            let ranges = index.entries(keys).collect();
            let entries = Entries { id: order.id, index, ranges, is_exact: keys.meets_any(&self.sufficient) };
            if fewest.as_ref().is_none_or(|fewest| entries.len() < fewest.len()) {
                fewest = Some(entries);
            }
        }
        Ok(fewest)
    }

    fn orders(&self) -> Result<&[(&'a OrderDef, KeyRanges)]> {
        if let Some(orders) = self.orders.get() {
            return Ok(orders);
        }
        let mut orders = Vec::new();
        for order in self.layout.orders.iter().filter(|order| order.covers(self.layout, Some(self.filter))) {
            let ranges = KeyRanges::of(self.layout, order, &self.constraints, &self.alternatives)?;
            if ranges.is_confined() || order.condition.is_some() {
                orders.push((order, ranges));
            }
        }
        Ok(self.orders.get_or_init(|| orders))
    }
}

pub(super) fn coded(part: &Part) -> &dyn Coded {
    match part {
        Part::Memory(rows) => &*rows.chunk,
        Part::Segment(sealed) => &*sealed.segment,
    }
}
