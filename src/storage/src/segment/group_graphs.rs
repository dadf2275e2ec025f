//! Writes and reads the hnsw file of a segment that is grouped by a partition key. The file holds the graph over all rows and a
//! graph for each large group, so that a search for one key traverses only that key's rows.
//!
//! ```text
//! header 64 bytes | graph of all rows | graph of each group | directory | entries u32 | crc32c of directory and entries
//! ```
//! Each graph is an ordinary hnsw file, padded to a multiple of 64 bytes. A directory entry has the first row and the end row as
//! u32, and the offset and the length of the graph as u64. The first entry describes the graph of all rows.

use super::extend::Heritage;
use super::parts::named;
use super::{Opened, Segment};
use crate::objects::ObjectWriter;
use crate::{TableLayout, VectorIndexDef};
use quiver_base::{Error, IndexId, Result, SqlState};
use quiver_index::{
    BuildControl, Earlier, EarlierGraph, HnswGraph, Mapped, RowSet, VectorColumn, VectorIndex,
    VectorIndexKind,
};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

const MAGIC: [u8; 8] = *b"QVGROUPS";
const VERSION: u32 = 1;
const ALIGN: usize = 64;
const ENTRY_BYTES: usize = 24;
/// A group gets a graph if it has at least `index_rows_min` divided by this many rows. Even a search that does not traverse the
/// graph benefits, because its codes are faster to compare than the vectors.
const ROWS_MIN_DIVISOR: usize = 4;

/// The graphs of an opened file. Each is opened when it is first needed.
#[derive(Debug)]
pub(crate) struct GroupGraphs {
    /// The graph of all rows, and then those of the groups in ascending order.
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    rows: Range<u32>,
    bytes: Mapped,
    graph: OnceLock<Box<VectorIndex>>,
}

impl Entry {
    fn graph(&self) -> Result<&VectorIndex> {
        if let Some(graph) = self.graph.get() {
            return Ok(graph);
        }
        let graph = VectorIndex::open(self.bytes.clone())?;
        if graph.rows() as usize != self.rows.len() {
            return Err(corrupt("a graph does not have the rows of its group"));
        }
        Ok(self.graph.get_or_init(|| Box::new(graph)))
    }
}

impl GroupGraphs {
    /// Reads the directory. A plain index file has no entries.
    fn open(bytes: &Mapped) -> Result<GroupGraphs> {
        if !bytes.starts_with(&MAGIC) {
            return Ok(GroupGraphs { entries: Vec::new() });
        }
        let (body, checksum) = bytes.split_last_chunk::<4>().ok_or_else(|| corrupt("cut short"))?;
        let version = body.get(8..12).map(number).ok_or_else(|| corrupt("cut short"))?;
        if version != u64::from(VERSION) {
            return Err(Error::unsupported(format!("grouped graphs format {version}")));
        }
        let end = body.len() - 4;
        let start = end.checked_sub(number(&body[end..]) as usize * ENTRY_BYTES);
        let start = start.filter(|start| crc32c::crc32c(&body[*start..]).to_le_bytes() == *checksum);
        let start = start.ok_or_else(|| corrupt("checksum mismatch in the directory"))?;
        let entry = |entry: &[u8]| {
            let (offset, length) = (number(&entry[8..16]) as usize, number(&entry[16..]) as usize);
            let bytes = bytes.part(offset..offset.checked_add(length)?)?;
            let rows = number(&entry[..4]) as u32..number(&entry[4..8]) as u32;
            Some(Entry { rows, bytes, graph: OnceLock::new() })
        };
        let entries: Option<Vec<Entry>> = body[start..end].chunks(ENTRY_BYTES).map(entry).collect();
        Ok(GroupGraphs { entries: entries.ok_or_else(|| corrupt("a graph lies outside of the file"))? })
    }

    /// The group that contains all of `rows`, with its graph. Returns `None` if no such group has a graph.
    pub(crate) fn containing(&self, rows: &Range<u32>) -> Result<Option<(Range<u32>, &VectorIndex)>> {
        let groups = self.entries.get(1..).unwrap_or_default();
        let before = groups.partition_point(|entry| entry.rows.start <= rows.start);
        let entry = groups[..before].last().filter(|entry| rows.end <= entry.rows.end);
        entry.map(|entry| Ok((entry.rows.clone(), entry.graph()?))).transpose()
    }

    /// Checks the graphs of the groups against their checksums.
    pub(super) fn verify(&self) -> Result<()> {
        self.entries.iter().skip(1).try_for_each(|entry| entry.graph()?.verify())
    }
}

/// The bytes of the index over all rows, in a file with or without groups.
pub(super) fn index_of_all_rows(bytes: Mapped) -> Result<Mapped> {
    Ok(GroupGraphs::open(&bytes)?.entries.into_iter().next().map_or(bytes, |entry| entry.bytes))
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn corrupt(what: &str) -> Error {
    Error::corrupt(format!("grouped graphs: {what}"))
}

/// The inputs for building the graphs of a segment's groups.
pub(super) struct GroupBuild<'a> {
    pub(super) index: &'a VectorIndexDef,
    pub(super) vectors: &'a VectorColumn,
    /// The rows of a partial index.
    pub(super) only: Option<&'a RowSet>,
    /// The segments that were merged into this one.
    pub(super) earlier: &'a [&'a Segment],
    pub(super) control: &'a BuildControl,
}

/// The graph of a group in a segment that was merged, and the new position of each of its rows within the group.
type Inherited<'a> = (&'a HnswGraph, Vec<u32>);

impl Segment {
    /// The graphs of the groups for an index. Returns `None` if the segment is not grouped, or the index is not built yet.
    pub(crate) fn group_graphs(&self, index: IndexId) -> Result<Option<Arc<Opened<GroupGraphs>>>> {
        let Some(object) = self.meta.graph(index).filter(|_| self.meta.grouped_by.is_some()) else {
            return Ok(None);
        };
        let open = || {
            self.parts.env.objects.map_as(object, |map| {
                let graphs = GroupGraphs::open(&map.mapped()).map_err(|e| named(object, e))?;
                Ok(Arc::new(Opened::new(graphs, map)))
            })
        };
        self.parts.group_graphs.get_while(object.path.clone(), |opened| opened.is_whole(), open).map(Some)
    }

    /// The groups that get a graph of their own in an index. A group of all rows needs none.
    pub(super) fn groups_to_index(
        &self,
        layout: &TableLayout,
        index: &VectorIndexDef,
        only: Option<&RowSet>,
    ) -> Result<Vec<Range<u32>>> {
        let VectorIndexKind::Hnsw(_) = index.kind else { return Ok(Vec::new()) };
        let rows_min = self.parts.env.options.index_rows_min.div_ceil(ROWS_MIN_DIVISOR);
        let mut groups = self.key_groups(layout)?.map(|groups| groups.large(rows_min)).unwrap_or_default();
        groups.retain(|group| {
            group.len() < self.meta.rows as usize
                && only.is_none_or(|only| only.window(group.clone()).len() as usize >= rows_min)
        });
        Ok(groups)
    }

    /// Writes a file with the graphs of `groups`. `write_all_rows` writes the graph over all rows.
    pub(super) fn write_group_graphs(
        &self,
        groups: &[Range<u32>],
        build: &GroupBuild<'_>,
        out: &mut ObjectWriter,
        write_all_rows: impl FnOnce(&mut ObjectWriter) -> Result<()>,
    ) -> Result<()> {
        out.append(&MAGIC)?;
        out.append(&VERSION.to_le_bytes())?;
        let mut directory = Vec::new();
        let mut note = |rows: &Range<u32>, offsets: Range<u64>| {
            directory.extend([rows.start, rows.end].map(u32::to_le_bytes).as_flattened());
            directory
                .extend([offsets.start, offsets.end - offsets.start].map(u64::to_le_bytes).as_flattened());
        };
        let start = align(out)?;
        write_all_rows(out)?;
        note(&(0..self.meta.rows), start..out.bytes());
        // A graph that cannot be read is built again, which also repairs it.
        let alike = build.earlier.iter().filter(|segment| segment.meta.grouped_by == self.meta.grouped_by);
        let earlier: Vec<_> = alike
            .filter_map(|segment| Some((segment.group_graphs(build.index.id).ok()??, segment)))
            .collect();
        let mut inherited: Vec<Vec<(&Entry, Vec<u32>)>> = vec![Vec::new(); groups.len()];
        for (graphs, segment) in &earlier {
            for entry in graphs.entries.iter().skip(1) {
                let successors = self.positions(segment.row_ids(entry.rows.clone())?, Earlier::NO_ROW)?;
                let Some(row) = successors.iter().copied().find(|row| *row != Earlier::NO_ROW) else {
                    continue;
                };
                let at = groups.partition_point(|group| group.end <= row);
                if groups.get(at).is_some_and(|group| group.contains(&row)) {
                    inherited[at].push((entry, successors));
                }
            }
        }
        for (group, inherited) in groups.iter().zip(inherited) {
            let mut inherited: Vec<Inherited<'_>> = inherited
                .into_iter()
                .filter_map(|(entry, successors)| inherit(group, entry, &successors, build))
                .collect();
            inherited.sort_by_key(|(graph, _)| std::cmp::Reverse(graph.rows()));
            let start = align(out)?;
            build_group(group, &inherited, build, out)?;
            note(group, start..out.bytes());
        }
        earlier.iter().try_for_each(|(graphs, _)| graphs.intact())?;
        directory.extend((groups.len() as u32 + 1).to_le_bytes());
        out.append(&directory)?;
        out.append(&crc32c::crc32c(&directory).to_le_bytes())
    }
}

/// An earlier graph of a group, if it was built with the index's current definition. `successors` are its rows' new positions.
fn inherit<'a>(
    group: &Range<u32>,
    entry: &'a Entry,
    successors: &[u32],
    build: &GroupBuild<'_>,
) -> Option<Inherited<'a>> {
    let graph = Heritage::continuable(entry.graph().ok()?, build.index, build.vectors.dim())?;
    let in_group = |row: &u32| if group.contains(row) { row - group.start } else { Earlier::NO_ROW };
    Some((graph, successors.iter().map(in_group).collect()))
}

fn build_group(
    group: &Range<u32>,
    inherited: &[Inherited<'_>],
    build: &GroupBuild<'_>,
    out: &mut ObjectWriter,
) -> Result<()> {
    let (vectors, only) =
        (build.vectors.window(group.clone()), build.only.map(|it| it.window(group.clone())));
    if !inherited.is_empty() {
        let earlier =
            inherited.iter().map(|(graph, rows)| Earlier { graph: EarlierGraph::Frozen(graph), rows });
        match HnswGraph::extend(&earlier.collect::<Vec<_>>(), &vectors, only.as_ref(), build.control, out) {
            // Extending a graph takes more memory, and reserves all of it before it writes.
            Err(error) if error.state() == SqlState::OUT_OF_MEMORY => {}
            extended => return extended.map(drop),
        }
    }
    VectorIndex::build(build.index.kind, &vectors, build.index.metric, only.as_ref(), build.control, out)
        .map(drop)
}

/// Pads the object to the start of the next graph, and returns that offset.
fn align(out: &mut ObjectWriter) -> Result<u64> {
    let start = out.bytes().next_multiple_of(ALIGN as u64);
    out.append(&[0; ALIGN][..(start - out.bytes()) as usize])?;
    Ok(start)
}
