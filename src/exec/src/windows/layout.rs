//! Tracks where the partitions and the groups of peers of a sorted input begin, and finds the frames of its rows. Rows and groups are
//! numbered from the start of the input.

use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::{WindowFrame, WindowFrameBound, WindowFrameUnits};
use std::collections::VecDeque;
use std::ops::Range;

/// A frame whose edges are a constant number of rows, or of groups of peers, away from the current row.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlainFrame {
    pub(super) counts_groups: bool,
    /// The distances of the first and the last row or group. They are negative for PRECEDING, and `None` for UNBOUNDED.
    pub(super) start: Option<isize>,
    pub(super) end: Option<isize>,
}

impl PlainFrame {
    /// The analyser gives DataFusion no other frames than these.
    pub(super) fn of(frame: &WindowFrame) -> Result<PlainFrame> {
        let is_counted = frame.units != WindowFrameUnits::Range;
        let distance = |count: u64| isize::try_from(count).unwrap_or(isize::MAX);
        let edge = |bound: &WindowFrameBound| match bound {
            _ if bound.is_unbounded() => Ok(None),
            WindowFrameBound::CurrentRow => Ok(Some(0)),
            WindowFrameBound::Preceding(ScalarValue::UInt64(Some(count))) if is_counted => {
                Ok(Some(-distance(*count)))
            }
            WindowFrameBound::Following(ScalarValue::UInt64(Some(count))) if is_counted => {
                Ok(Some(distance(*count)))
            }
            _ => internal_err!("unexpected window frame {frame}"),
        };
        let (start, end) = (edge(&frame.start_bound)?, edge(&frame.end_bound)?);
        Ok(PlainFrame {
            counts_groups: frame.units != WindowFrameUnits::Rows && (start, end) != (None, None),
            start,
            end,
        })
    }

    pub(super) fn reach(self) -> Reach {
        match self.end {
            None => Reach::Partition,
            Some(groups @ 0..) if self.counts_groups => Reach::Groups(groups.unsigned_abs()),
            Some(rows) => Reach::Rows(rows.max(0).unsigned_abs()),
        }
    }

    /// The number of earlier groups whose starts the frame needs.
    pub(super) fn groups_behind(self) -> usize {
        let least = [self.start, self.end].into_iter().flatten().filter(|_| self.counts_groups).min();
        least.unwrap_or(0).min(0).unsigned_abs()
    }
}

/// What must have arrived after a row, unless its partition has ended, before its result can be computed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reach {
    /// So many rows.
    Rows(usize),
    /// All its peers, and so many further groups.
    Groups(usize),
    /// Its whole partition.
    Partition,
}

/// The position of a row. A partition or group that may still continue ends with the last row so far.
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) row: usize,
    pub(super) partition: Range<usize>,
    pub(super) is_partition_complete: bool,
    pub(super) peers: Range<usize>,
    pub(super) group: usize,
    /// The first group of the partition.
    pub(super) first_group: usize,
}

/// The rows that have arrived.
#[derive(Debug, Default)]
pub(super) struct Layout {
    rows: usize,
    has_ended: bool,
    /// The first rows of the partitions, from that of the last placed row on.
    partitions: VecDeque<usize>,
    /// The first rows of the groups that have not been forgotten.
    groups: VecDeque<usize>,
    forgotten_groups: usize,
    /// The next row to be placed. The groups are those of the row before it.
    next: usize,
    group: usize,
    first_group: usize,
}

impl Layout {
    /// Adds some rows, given the positions among them at which partitions and groups begin. Each partition begins a group, and the first
    /// row of all begins both. Returns the numbers of the rows.
    pub(super) fn add(&mut self, count: usize, partitions: &[usize], groups: &[usize]) -> Range<usize> {
        let first = self.rows;
        self.partitions.extend(partitions.iter().map(|at| first + at));
        self.groups.extend(groups.iter().map(|at| first + at));
        self.rows += count;
        first..self.rows
    }

    pub(super) fn end(&mut self) {
        self.has_ended = true;
    }

    /// The row before which all results with a reach can be computed.
    pub(super) fn ready(&self, reach: Reach) -> usize {
        let open = self.partitions.back().copied().unwrap_or(0);
        open.max(match reach {
            _ if self.has_ended => self.rows,
            Reach::Rows(count) => self.rows.saturating_sub(count),
            Reach::Groups(count) => self.group_start(
                (self.forgotten_groups + self.groups.len()).saturating_sub(count.saturating_add(1)),
            ),
            Reach::Partition => 0,
        })
    }

    /// The place of the next row, after which the one behind it is next.
    pub(super) fn take_place(&mut self) -> Place {
        let place = self.next_place();
        self.next += 1;
        place
    }

    /// The place of the next row. If that has not arrived, it is taken to be a peer of the last one.
    pub(super) fn next_place(&mut self) -> Place {
        if self.next < self.rows && self.group_start(self.group + 1) == self.next {
            self.group += 1;
            if self.partitions.get(1) == Some(&self.next) {
                self.partitions.pop_front();
                self.first_group = self.group;
            }
        }
        let end = self.partitions.get(1);
        Place {
            row: self.next,
            partition: self.partitions.front().copied().unwrap_or(0)..end.copied().unwrap_or(self.rows),
            is_partition_complete: end.is_some() || self.has_ended,
            peers: self.group_start(self.group)..self.group_start(self.group + 1),
            group: self.group,
            first_group: self.first_group,
        }
    }

    /// The places of all rows of a complete partition, given that of its first.
    pub(super) fn places_of_partition<'a>(&'a self, first: &'a Place) -> impl Iterator<Item = Place> + 'a {
        let groups =
            (first.group..).map(|group| (group, self.group_start(group)..self.group_start(group + 1)));
        let groups = groups.take_while(|(_, peers)| peers.start < first.partition.end);
        groups
            .flat_map(|(group, peers)| peers.clone().map(move |row| (row, group, peers.clone())))
            .map(|(row, group, peers)| Place { row, group, peers, ..first.clone() })
    }

    /// A group that has been forgotten is taken to begin with the first one that has not.
    fn group_start(&self, group: usize) -> usize {
        self.groups.get(group.saturating_sub(self.forgotten_groups)).copied().unwrap_or(self.rows)
    }

    /// The rows of a frame, as far as they have arrived.
    pub(super) fn rows_of(&self, frame: PlainFrame, place: &Place) -> Range<usize> {
        let Range { start: first, end: last } = place.partition;
        let edge = |distance: isize, beyond: usize| match frame.counts_groups {
            true => {
                self.group_start((place.group + beyond).saturating_add_signed(distance)).clamp(first, last)
            }
            false => (place.row + beyond).saturating_add_signed(distance).clamp(first, last),
        };
        let start = frame.start.map_or(first, |distance| edge(distance, 0));
        start..frame.end.map_or(last, |distance| edge(distance, 1)).max(start)
    }

    /// Forgets the groups before the current one, except for so many of its partition.
    pub(super) fn forget_groups(&mut self, kept: usize) {
        let first = self.group.saturating_sub(kept).max(self.first_group);
        self.groups.drain(..first.saturating_sub(self.forgotten_groups));
        self.forgotten_groups = self.forgotten_groups.max(first);
    }

    pub(super) fn bytes(&self) -> usize {
        (self.partitions.len() + self.groups.len()) * size_of::<usize>()
    }
}
