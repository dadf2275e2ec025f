//! Decides which scans query nodes share, and divides their rows. Each node reads the segments that it owns, and the gateway the
//! rest.

use super::placement::owners;
use super::protocol::ScanRequest;
use super::registry::Link;
use super::spread::{QueryNodes, SpreadMode};
use crate::layout::{Definition, Layouts};
use quiver_base::Result;
use quiver_catalog::Table;
use quiver_storage::{SegmentSize, Snapshot};
use std::sync::Arc;

/// A scan is not distributed if the table has fewer rows in large segments, unless these exceed the gateway's memory limit. It
/// would take too little time.
const TABLE_ROWS_MIN: u64 = 1_000_000;
/// Smaller segments are soon merged into others, so the gateway scans them itself.
const SEGMENT_BYTES_MIN: u64 = 256 << 10;

/// Rows of one table: all that a scan reads, or those of one of its tasks.
#[derive(Debug)]
pub struct ScanShare {
    /// The table.
    pub table: Arc<Table>,
    /// The snapshots that have the rows. A query node reads only the segments of its share, and the gateway all visible rows.
    pub snapshots: Vec<Arc<Snapshot>>,
    /// The segments for query nodes, ordered by shard and part.
    segments: Vec<Segment>,
    layouts: Arc<Layouts>,
}

#[derive(Clone, Copy, Debug)]
struct Segment {
    shard: usize,
    part: u32,
    size: SegmentSize,
    data_bytes: u64,
}

/// The node on which a task runs.
#[derive(Clone, Debug)]
pub struct Site {
    pub(super) address: String,
    /// Whether the node is the gateway.
    pub is_gateway: bool,
    /// The rows that the task reads there, if it reads a table.
    pub scan: Option<Arc<ScanShare>>,
}

impl QueryNodes {
    /// These nodes without those at some addresses. `None` if no node is left.
    pub fn for_plans(&self, excluded: &[String]) -> Option<QueryNodes> {
        let runs_plans = |link: &&Arc<Link>| !link.is_gone() && !excluded.contains(&link.address);
        let links: Vec<_> = self.links.iter().filter(runs_plans).cloned().collect();
        (!links.is_empty()).then(|| QueryNodes { links, ..self.clone() })
    }

    /// A site on each query node.
    pub fn sites(&self) -> Vec<Site> {
        let site = |link: &Arc<Link>| Site { address: link.address.clone(), is_gateway: false, scan: None };
        self.links.iter().map(site).collect()
    }

    /// A site on the gateway.
    pub fn gateway(&self) -> Site {
        Site { address: self.endpoint.address().to_owned(), is_gateway: true, scan: None }
    }

    /// Prepares the distributed scan of a table with these snapshots. Returns `None` if the scan should not be distributed.
    pub fn scan(
        &self,
        table: Arc<Table>,
        snapshots: Vec<Arc<Snapshot>>,
        mode: SpreadMode,
    ) -> Option<ScanShare> {
        let of_shard = |(shard, snapshot): (usize, &Arc<Snapshot>)| {
            let segment = |(part, size, data_bytes)| Segment { shard, part, size, data_bytes };
            snapshot.segments().map(segment).collect::<Vec<_>>()
        };
        let mut segments: Vec<Segment> = snapshots.iter().enumerate().flat_map(of_shard).collect();
        let is_spread = match mode {
            SpreadMode::Off => false,
            SpreadMode::On => !segments.is_empty(),
            SpreadMode::Auto => {
                segments.retain(|it| it.data_bytes + it.size.vector_bytes >= SEGMENT_BYTES_MIN);
                let rows: u64 = segments.iter().map(|it| u64::from(it.size.rows)).sum();
                let bytes: u64 = segments.iter().map(|it| it.data_bytes + it.size.vector_bytes).sum();
                // Distributing a single segment would only move the work to another machine.
                (rows >= TABLE_ROWS_MIN && segments.len() > 1) || bytes > self.memory.limit_bytes() as u64
            }
        };
        is_spread.then_some(ScanShare { table, snapshots, segments, layouts: self.layouts.clone() })
    }

    /// Divides a scan among the owners of its segments, and the gateway if rows in memory or small segments are left.
    pub fn divide(&self, scan: &ScanShare) -> Vec<Site> {
        let sizes: Vec<SegmentSize> = scan.segments.iter().map(|it| it.size).collect();
        let owners = owners(&sizes, &self.links.iter().map(|link| link.seed).collect::<Vec<_>>());
        let mut owned = vec![Vec::new(); self.links.len()];
        scan.segments.iter().zip(owners).for_each(|(segment, owner)| owned[owner].push(*segment));
        let reading = |site: Site, snapshots, segments| Site {
            scan: Some(Arc::new(ScanShare {
                table: scan.table.clone(),
                snapshots,
                segments,
                layouts: self.layouts.clone(),
            })),
            ..site
        };
        let owners = self.sites().into_iter().zip(owned).filter(|(_, segments)| !segments.is_empty());
        let mut sites: Vec<Site> =
            owners.map(|(site, segments)| reading(site, scan.snapshots.clone(), segments)).collect();
        let rest = scan.rest();
        sites.extend((!rest.is_empty()).then(|| reading(self.gateway(), rest, Vec::new())));
        sites
    }
}

impl ScanShare {
    /// The number of segments for query nodes.
    pub fn segments(&self) -> usize {
        self.segments.len()
    }

    pub(super) fn largest_segment_bytes(&self) -> u64 {
        self.segments.iter().map(|it| it.data_bytes).max().unwrap_or(0)
    }

    /// The rows that are in none of the segments for query nodes.
    fn rest(&self) -> Vec<Arc<Snapshot>> {
        let narrowed = |(shard, snapshot): (usize, &Arc<Snapshot>)| {
            let stays =
                |part| self.segments.binary_search_by_key(&(shard, part), |it| (it.shard, it.part)).is_err();
            snapshot.narrowed(true, stays).map(Arc::new)
        };
        self.snapshots.iter().enumerate().filter_map(narrowed).collect()
    }

    /// Describes the segments to their query node. Blocks.
    pub(super) fn request(&self) -> Result<ScanRequest> {
        let table = Definition::clone(&*self.layouts.definition(&self.table, &self.layouts.of(&self.table))?);
        let described = |it: &Segment| self.snapshots[it.shard].scan_segment(it.part);
        let shards = self.segments.chunk_by(|a, b| a.shard == b.shard);
        let shards = shards.map(|shard| shard.iter().map(described).collect()).collect::<Result<_>>()?;
        Ok(ScanRequest { table, shards })
    }
}
