//! Searches memtable rows through their graphs. The rows that no graph holds are scanned afterwards.

use super::source::Source;
use super::{Hit, Search};
use crate::memtable::MemChunk;
use crate::memtable::index::MemtableIndex;
use crate::snapshot::Locator;
use crate::snapshot::part::Part;
use crate::vectors::Vectors;
use crate::visibility::Alive;
use quiver_base::{ColumnId, Result};
use quiver_index::{Strategy, Wanted};
use std::ops::Range;

/// A chunk of committed rows in memory.
struct Container<'a> {
    part: u32,
    chunk: &'a MemChunk,
    /// The rows that the search may return.
    allowed: Alive,
}

/// All committed chunks, in the order of their sequence numbers.
struct Containers<'a> {
    list: Vec<Container<'a>>,
    /// Whether the search may return every row.
    all: bool,
}

impl<'a> Containers<'a> {
    /// The chunk and the position of the row with this sequence number.
    fn find(&self, number: u64) -> Option<(&Container<'a>, u32)> {
        let next = self.list.partition_point(|container| container.chunk.first <= number);
        let found = self.list.get(next.checked_sub(1)?)?;
        Some((found, (number - found.chunk.first) as u32))
    }

    fn is_allowed(&self, number: u64) -> bool {
        self.find(number).is_some_and(|(container, row)| container.allowed.contains(row))
    }

    fn numbers(&self) -> Range<u64> {
        let (first, last) = (self.list.first(), self.list.last());
        first.map_or(0, |first| first.chunk.first)..last.map_or(0, |last| last.chunk.numbers().end)
    }

    /// The number of rows in a range that the search may return.
    fn allowed(&self, numbers: &Range<u64>) -> u64 {
        if self.all {
            return numbers.end - numbers.start;
        }
        let count = |container: &Container<'_>| {
            let own = container.chunk.numbers();
            let (start, end) = (own.start.max(numbers.start), own.end.min(numbers.end));
            if (start, end) == (own.start, own.end) {
                return u64::from(container.allowed.len());
            }
            (start..end).filter(|number| container.allowed.contains((number - own.start) as u32)).count()
                as u64
        };
        self.list.iter().map(count).sum()
    }
}

impl<'a> Search<'a> {
    /// The graphs that serve this search, in the order of their rows.
    pub(super) fn memtable_index(&self) -> Vec<&'a MemtableIndex> {
        let Source::Column(column) = self.source else { return Vec::new() };
        let (snapshot, query) = (self.snapshot, self.query);
        let serves = |memtable_index: &&'a MemtableIndex| match self.index {
            Some(index) => memtable_index.index == index,
            None => (memtable_index.column, memtable_index.metric) == (column, query.metric),
        };
        let is_of_use = |memtable_index: &&MemtableIndex| {
            !query.exact
                && !memtable_index.graph.is_vague()
                && self.layout.vector_index(memtable_index.index).is_some()
        };
        let memtable_indexes =
            || snapshot.memtable_indexes().iter().map(|memtable_index| &**memtable_index).filter(is_of_use);
        let index = memtable_indexes().find(serves).map(|memtable_index| memtable_index.index);
        memtable_indexes().filter(|memtable_index| Some(memtable_index.index) == index).collect()
    }

    /// Searches the memtable's graphs, and records in `searched_to` the sequence number up to which rows need no scan.
    pub(super) fn in_memtable_indexes(&mut self) -> Result<Vec<Hit>> {
        let (memtable_index, Source::Column(column)) = (self.memtable_index(), self.source) else {
            return Ok(Vec::new());
        };
        let (containers, mut hits) = (self.containers(column)?, Vec::new());
        let Range { start: mut done, end } = containers.numbers();
        for memtable_index in memtable_index {
            let own = memtable_index.numbers();
            let numbers = done..own.end.min(end);
            if numbers.is_empty() {
                continue;
            }
            // There may be rows between two graphs that neither holds.
            if own.start > done {
                break;
            }
            let Some(found) = self.in_memtable_index(memtable_index, column, &containers, &numbers) else {
                break;
            };
            hits.extend(found);
            done = numbers.end;
        }
        self.searched_to = done;
        Ok(hits)
    }

    /// The committed chunks, with all values of `column` in memory.
    fn containers(&mut self, column: ColumnId) -> Result<Containers<'a>> {
        let (snapshot, mut list) = (self.snapshot, Vec::new());
        for (part, container) in snapshot.parts().iter().enumerate() {
            if let Part::Memory(chunk) = container
                && chunk.first < u64::MAX
            {
                chunk.chunk.stored(column)?;
                let allowed = self.allowed(part)?;
                list.push(Container { part: part as u32, chunk, allowed });
            }
        }
        let all = list.iter().all(|it| it.allowed.len() as usize == it.chunk.chunk.len());
        Ok(Containers { list, all })
    }

    /// Finds the nearest rows in a range of a graph's rows. Returns `None` if they have to be scanned instead.
    fn in_memtable_index(
        &mut self,
        memtable_index: &MemtableIndex,
        column: ColumnId,
        containers: &Containers<'_>,
        numbers: &Range<u64>,
    ) -> Option<Vec<Hit>> {
        let (metric, query) = (self.query.metric, self.query.query.as_slice());
        let vector = |number: u64| {
            let (container, row) = containers.find(number)?;
            let vector =
                Vectors::new(container.chunk.chunk.stored_in_memory(column)?).ok()?.get(row as usize)?;
            Some((container, row, vector))
        };
        let allowed = containers.allowed(numbers) as u32;
        let keep = |row: u32| {
            let number = memtable_index.first + u64::from(row);
            number >= numbers.start && (containers.all || containers.is_allowed(number))
        };
        let is_everything = containers.all && numbers.start == memtable_index.first;
        let wanted = Wanted {
            k: self.query.k,
            effort: self.effort_among(allowed),
            rows: (numbers.end - memtable_index.first) as u32,
            allowed,
            keep: if is_everything { None } else { Some(&keep) },
        };
        let score = |row: u32| Some(metric.score(query, vector(memtable_index.first + u64::from(row))?.2));
        let (nearest, compared) = memtable_index.graph.search(query, &wanted, score)?;
        let hit = |row: u32| {
            let (container, row, vector) = vector(memtable_index.first + u64::from(row))?;
            let distance = Some(metric.distance_between(query, vector));
            let row_id = container.chunk.chunk.row_ids()[row as usize];
            Some(Hit { distance, row_id, locator: Locator { part: container.part, row } })
        };
        self.stats.rows_visited += compared;
        self.stats.strategies.note(Strategy::Graph);
        Some(nearest.iter().filter_map(|neighbor| hit(neighbor.row)).collect())
    }
}
