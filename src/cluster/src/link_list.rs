//! A list of the links between row versions, at 16 bytes for each run. An update of scattered rows has a run for every row.

use crate::RowRef;
use crate::row_refs::{Link, LinkRun};
use quiver_base::RowId;

/// A new run looks for its base among this many of the latest ones.
const SEARCHED_BASES: usize = 128;

#[derive(Debug, Default)]
pub(crate) struct LinkList {
    /// Links whose row ids lack their lower 32 bits. Many runs share one.
    bases: Vec<(RowRef, Link)>,
    runs: Vec<PackedRun>,
}

#[derive(Debug)]
struct PackedRun {
    base: u32,
    from: u32,
    to: u32,
    count: u32,
}

impl PackedRun {
    fn unpacked(&self, bases: &[(RowRef, Link)]) -> LinkRun {
        let (from, to) = bases[self.base as usize];
        let whole = |base: RowRef, low: u32| RowRef { row: RowId(base.row.0 | u64::from(low)), ..base };
        let to = Link { row: whole(to.row, self.to), ..to };
        LinkRun { from: whole(from, self.from), to, count: self.count.into() }
    }
}

impl LinkList {
    /// Adds a link at the end.
    pub(crate) fn push(&mut self, from: RowRef, to: Link) {
        if let Some(last) = self.runs.last_mut()
            && last.count < u32::MAX
            && last.unpacked(&self.bases).at(last.count.into()) == (from, to)
        {
            last.count += 1;
            return;
        }
        let upper = |row: RowRef| RowRef { row: RowId(row.row.0 >> 32 << 32), ..row };
        let base = (upper(from), Link { row: upper(to.row), ..to });
        let known = (0..self.bases.len()).rev().take(SEARCHED_BASES).find(|at| self.bases[*at] == base);
        let base = known.unwrap_or_else(|| {
            self.bases.push(base);
            self.bases.len() - 1
        }) as u32;
        self.runs.push(PackedRun { base, from: from.row.0 as u32, to: to.row.row.0 as u32, count: 1 });
    }

    /// Sorts the runs by their source rows.
    pub(crate) fn sort(&mut self) {
        self.runs.sort_unstable_by_key(|run| run.unpacked(&self.bases).from);
    }

    /// The link from a row. The list must be sorted.
    pub(crate) fn get(&self, row: RowRef) -> Option<Link> {
        let at = self.runs.partition_point(|run| run.unpacked(&self.bases).end() <= row);
        self.runs.get(at)?.unpacked(&self.bases).get(row)
    }

    pub(crate) fn runs(&self) -> impl DoubleEndedIterator<Item = LinkRun> + ExactSizeIterator {
        self.runs.iter().map(|run| run.unpacked(&self.bases))
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = (RowRef, Link)> {
        self.runs().flat_map(LinkRun::links)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&self.bases[..]) + size_of_val(&self.runs[..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quiver_base::ShardId;

    #[test]
    fn links_keep_their_shards_and_ids_beyond_32_bits() {
        let row = |shard, id| RowRef { shard: ShardId(shard), row: RowId((1 << 32) - 500 + id) };
        let scattered = (0..1_000).rev().map(|at| (row(at % 3, at), row(at % 2, 7 * at), at % 5 == 0));
        let consecutive = (0..1_000).map(|at| (row(9, at), row(9, at + 100), true));
        let links: Vec<_> = consecutive
            .chain(scattered)
            .map(|(from, row, keeps_keys)| (from, Link { row, keeps_keys }))
            .collect();
        let mut list = LinkList::default();
        links.iter().for_each(|(from, to)| list.push(*from, *to));
        assert!(list.links().eq(links.iter().copied()));
        assert!(list.memory_bytes() < 18_000);
        list.sort();
        assert!(links.iter().all(|(from, to)| list.get(*from) == Some(*to)));
        assert_eq!([row(1, 0), row(0, 1), row(9, 1_000)].map(|it| list.get(it)), [None; 3]);
    }
}
