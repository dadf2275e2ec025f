//! Finds the entries of a run whose ranges reach a point, as an interval tree does.
//!
//! The keys sort by the lower bounds of the ranges, so they exclude only the ranges that begin after the point. A tree of the
//! greatest upper bounds of blocks of entries excludes those that end before it. The tree is built in memory at the first search.

use super::key::{VALUE, Width, unterminated};
use super::{KeyRanges, OrderIndex};
use quiver_base::ranges::{self, Cut, RangeKind};
use std::ops::Range;

/// The number of entries in a leaf, and of children in any other node.
const FANOUT: usize = 16;
/// Testing fewer entries than this takes less time than building the tree.
const ENTRIES_MIN: usize = 256;

/// The condition that a search puts on an ascending key of a range type.
#[derive(Debug)]
pub(super) struct Reach {
    /// The widths and directions of the keys before it.
    pub(super) preceding: Vec<(Width, bool)>,
    pub(super) kind: RangeKind,
    /// The upper bound must not be before this.
    pub(super) cut: Cut,
}

impl Reach {
    /// The upper bound of the range in a key. That of a truncated key is unknown, and so counts as infinite.
    fn upper_bound(&self, key: &[u8]) -> Cut {
        let decoded = || {
            let skip = |at: usize, (width, descending): &(Width, bool)| {
                Some(at + width.len(&key[at..], *descending)?)
            };
            match key[self.preceding.iter().try_fold(0, skip)?..].split_first()? {
                (&VALUE, value) => Some(ranges::Range::decode(&self.kind, &unterminated(value)?).ok()?.0),
                _ => Some(None),
            }
        };
        decoded().map_or(Cut::AboveAll, |cuts| cuts.map_or(Cut::BelowAll, |[_, upper]| upper))
    }
}

/// The greatest upper bounds of one key of a run.
#[derive(Debug)]
pub(super) struct UpperBounds {
    /// The position of the key.
    key: usize,
    /// The first level has the leaves, and the last one the root.
    levels: Vec<Vec<Cut>>,
}

impl UpperBounds {
    fn new(index: &OrderIndex, reach: &Reach) -> UpperBounds {
        let leaf =
            |start| (start..index.len().min(start + FANOUT)).map(|at| reach.upper_bound(index.key(at))).max();
        let mut levels = vec![Vec::from_iter((0..index.len()).step_by(FANOUT).filter_map(leaf))];
        while let Some(below) = levels.last().filter(|level| level.len() > 1) {
            levels.push(below.chunks(FANOUT).filter_map(|children| children.iter().max().cloned()).collect());
        }
        UpperBounds { key: reach.preceding.len(), levels }
    }

    /// Appends the `entries` that lie below a node, in leaves whose upper bound reaches `cut`.
    fn search(
        &self,
        (level, node): (usize, usize),
        entries: &Range<usize>,
        cut: &Cut,
        found: &mut Vec<Range<usize>>,
    ) {
        let size = FANOUT.pow(level as u32 + 1);
        let own = entries.start.max(node * size)..entries.end.min((node + 1) * size);
        if own.is_empty() || self.levels[level][node] < *cut {
            return;
        }
        match (level.checked_sub(1), found.last_mut()) {
            (Some(below), _) => (node * FANOUT..(node + 1) * FANOUT)
                .for_each(|child| self.search((below, child), entries, cut, found)),
            (None, Some(last)) if last.end == own.start => last.end = own.end,
            (None, _) => found.push(own),
        }
    }
}

impl OrderIndex {
    /// The entries that lie in some ranges of keys, without most of those whose ranges end too early.
    pub(crate) fn entries<'a>(&'a self, keys: &'a KeyRanges) -> impl Iterator<Item = Range<usize>> + 'a {
        keys.ranges.iter().flat_map(|range| {
            let (entries, mut found) = (self.between(range), Vec::new());
            let reach = keys.reach.as_ref().filter(|_| entries.len() >= ENTRIES_MIN && self.is_whole());
            let tree =
                reach.map(|reach| (self.upper_bounds.get_or_init(|| UpperBounds::new(self, reach)), reach));
            let Some((tree, reach)) = tree.filter(|(tree, reach)| tree.key == reach.preceding.len()) else {
                return Some(entries).into_iter().chain(found);
            };
            tree.search((tree.levels.len() - 1, 0), &entries, &reach.cut, &mut found);
            None.into_iter().chain(found)
        })
    }
}
