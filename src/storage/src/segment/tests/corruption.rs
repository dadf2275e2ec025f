//! Tests that a damaged object is named in the error and never served.

use super::*;
use crate::objects::{Copies, ObjectRef};
use crate::{Indexed, IndexedRows, JobControl, VectorIndexDef};
use arrow::array::{BinaryArray, FixedSizeListArray, Int32Array};
use arrow::datatypes::Float32Type;
use quiver_base::{Result, SqlState};
use quiver_index::{HnswParams, IvfParams, Metric, VectorIndexKind};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use roaring::RoaringBitmap;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

fn table(rows: i32) -> (TableLayout, RecordBatch) {
    let mut layout = layout(vec![column(1, "a", &SqlType::Int4), column(2, "v", &SqlType::Vector(Some(2)))]);
    layout.keys = vec![key(50, &[1])];
    let vectors = FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(
        (0..rows).map(|row| Some(vec![Some(row as f32), Some(1.0)])),
        2,
    );
    let batch = batch(&layout, vec![Arc::new(Int32Array::from_iter_values(0..rows)), Arc::new(vectors)]);
    (layout, batch)
}

/// A segment with every kind of object.
fn full_segment(fixture: &Fixture) -> (TableLayout, SegmentMeta) {
    let (layout, batch) = table(250);
    let mut meta = write(&fixture.env, &layout, &batch, 250);
    let segment = open(&fixture.env, &meta);
    let index = VectorIndexDef {
        id: IndexId(60),
        of: Indexed::Column { column: ColumnId(2), rows: None },
        metric: Metric::L2,
        kind: VectorIndexKind::Hnsw(HnswParams { m: 8, ef_construction: 32, ..HnswParams::default() }),
    };
    let built =
        segment.build_index(SHARD, &layout, &index, IndexedRows::default(), &JobControl::default()).unwrap();
    meta.graphs.push((index.id, built.graph));
    let index = VectorIndexDef {
        id: IndexId(61),
        of: Indexed::Computed(crate::testing::Halved::of(ColumnId(2), 2)),
        metric: Metric::L2,
        kind: VectorIndexKind::IvfFlat(IvfParams { lists: 5 }),
    };
    let built =
        segment.build_index(SHARD, &layout, &index, IndexedRows::default(), &JobControl::default()).unwrap();
    meta.graphs.push((index.id, built.graph));
    meta.index_vectors.push((index.id, built.vectors.unwrap()));
    let dead = RoaringBitmap::from_iter([3, 200]);
    meta.deletes = Some(segment.write_deletes(SHARD, Timestamp(999), &dead).unwrap());
    (layout, meta)
}

/// Reads everything that a query can read.
fn read_all(segment: &Segment, layout: &TableLayout) -> Result<()> {
    segment.deletes()?;
    segment.vectors(ColumnId(2))?;
    segment.graph(IndexId(60))?;
    segment.graph(IndexId(61))?;
    segment.index_vectors(IndexId(61))?;
    segment.find_keys(
        layout,
        &layout.keys[0],
        &EncodedKeys::new(&[Arc::new(Int32Array::from(vec![-1]))])?,
    )?;
    segment.read(layout, &[ColumnId(1), ColumnId(2)], 0..segment.rows())?;
    Ok(())
}

/// Simulates a restart, after which no object is mapped or verified.
fn restarted(fixture: &Fixture) -> Arc<StorageEnv> {
    let objects = Objects::local(fixture.dir.path(), Arc::new(RealFs)).unwrap();
    StorageEnv::new(objects, MemoryBudget::unlimited(), StorageOptions::default())
}

#[test]
fn whole_objects_are_read() {
    let fixture = fixture();
    let (layout, meta) = full_segment(&fixture);
    let segment = open(&restarted(&fixture), &meta);
    segment.verify().unwrap();
    read_all(&segment, &layout).unwrap();
    assert_eq!(segment.deletes().unwrap().unwrap().iter().collect::<Vec<_>>(), [3, 200]);
    assert_eq!(segment.graph(IndexId(60)).unwrap().unwrap().rows(), 250);
    assert_eq!(meta.live_rows(), 248);
    assert_eq!(meta.objects().count(), 7);
    let total: u64 = fixture.env.objects.list("").unwrap().iter().map(|object| object.bytes).sum();
    assert_eq!(meta.object_bytes(), total);
}

#[test]
fn a_flipped_bit_is_named_and_not_served() {
    let fixture = fixture();
    let (layout, meta) = full_segment(&fixture);
    let objects: Vec<ObjectRef> = meta.objects().cloned().collect();
    for object in objects {
        let file = fixture.dir.path().join(&object.path);
        let good = std::fs::read(&file).unwrap();
        for at in (0..good.len()).step_by(good.len() / 40 + 1).chain([good.len() - 1]) {
            let mut bad = good.clone();
            bad[at] ^= 4;
            std::fs::write(&file, bad).unwrap();
            let segment = open(&restarted(&fixture), &meta);
            let error = segment.verify().unwrap_err();
            assert_eq!(error.state(), SqlState::DATA_CORRUPTED, "{error}");
            assert!(error.message().contains(&object.path), "{error}");
            let error = read_all(&segment, &layout).unwrap_err();
            assert_eq!(error.state(), SqlState::DATA_CORRUPTED, "{error}");
            assert!(error.message().contains(&object.path), "{error}");
        }
        for cut in [0, 1, good.len() / 2, good.len() - 1] {
            std::fs::write(&file, &good[..cut]).unwrap();
            let error = read_all(&open(&restarted(&fixture), &meta), &layout).unwrap_err();
            assert!(error.message().contains(&object.path), "{error}");
        }
        std::fs::remove_file(&file).unwrap();
        let error = read_all(&open(&restarted(&fixture), &meta), &layout).unwrap_err();
        assert_eq!(error.state(), SqlState::UNDEFINED_FILE);
        assert!(error.message().contains(&object.path), "{error}");
        std::fs::write(&file, &good).unwrap();
    }
    open(&restarted(&fixture), &meta).verify().unwrap();
}

/// Builds an index over all rows of `segment`, with the definition of [`full_segment`]'s graph, reusing the graphs of `earlier`.
fn rebuilt(segment: &Segment, layout: &TableLayout, earlier: &[&Segment]) -> Result<ObjectRef> {
    let index = VectorIndexDef {
        id: IndexId(60),
        of: Indexed::Column { column: ColumnId(2), rows: None },
        metric: Metric::L2,
        kind: VectorIndexKind::Hnsw(HnswParams { m: 8, ef_construction: 32, ..HnswParams::default() }),
    };
    let rows = IndexedRows { earlier, ..IndexedRows::default() };
    let built = segment.build_index(SHARD, layout, &index, rows, &JobControl::default());
    built.map(|built| built.graph)
}

/// A merge repairs the index if the rows are intact and only the graph that it would have reused is damaged.
#[test]
fn a_graph_is_built_anew_where_the_earlier_one_is_damaged() {
    let fixture = fixture();
    let (layout, meta) = full_segment(&fixture);
    let file = fixture.dir.path().join(&meta.graphs[0].1.path);
    let good = std::fs::read(&file).unwrap();
    let mut bad = good.clone();
    bad[good.len() / 2] ^= 4;
    for bytes in [bad.as_slice(), &good[..100], &good] {
        std::fs::write(&file, bytes).unwrap();
        let env = restarted(&fixture);
        let earlier = open(&env, &meta);
        assert_eq!(earlier.graph(IndexId(60)).is_err(), bytes != good);
        let bare = SegmentMeta { graphs: Vec::new(), ..meta.clone() };
        let graph = rebuilt(&open(&env, &bare), &layout, &[&earlier]).unwrap();
        let new = SegmentMeta { graphs: vec![(IndexId(60), graph)], ..bare };
        assert_eq!(open(&env, &new).graph(IndexId(60)).unwrap().unwrap().rows(), 250);
    }
}

/// Memory that suffices to build a graph also suffices when an earlier graph could be reused, although reuse takes more.
#[test]
fn going_on_from_a_graph_never_needs_more_memory_than_there_is() {
    let fixture = fixture();
    let (layout, meta) = full_segment(&fixture);
    let bare = SegmentMeta { graphs: Vec::new(), ..meta.clone() };
    let build = |limit, goes_on: bool| {
        let objects = Objects::local(fixture.dir.path(), Arc::new(RealFs)).unwrap();
        let env = StorageEnv::new(objects, MemoryBudget::new(limit), StorageOptions::default());
        let earlier = open(&env, &meta);
        rebuilt(&open(&env, &bare), &layout, goes_on.then_some(&earlier).as_slice())
            .map_err(|error| error.state())
    };
    let (mut refused, mut built) = (0, 0);
    for limit in (0..200_000).step_by(2_000) {
        match build(limit, false) {
            Ok(_) => {
                build(limit, true).unwrap();
                built += 1;
            }
            Err(state) => {
                assert_eq!(state, SqlState::OUT_OF_MEMORY);
                refused += 1;
            }
        }
    }
    assert!(refused > 5 && built > 5, "{refused} refused, {built} built");
}

/// In a large data object, only the blocks that are read are verified. Damage elsewhere neither fails the read nor reaches it.
#[test]
fn damage_elsewhere_does_not_hinder() {
    let fixture = fixture();
    let layout = layout(vec![column(1, "a", &SqlType::Bytea), column(2, "b", &SqlType::Int4)]);
    let mut noise = StdRng::seed_from_u64(1);
    let mut row = || -> Vec<u8> { (0..2500).map(|_| noise.random()).collect() };
    let bytes = BinaryArray::from_iter_values((0..2000).map(|_| row()));
    let batch = batch(&layout, vec![Arc::new(bytes), Arc::new(Int32Array::from_iter_values(0..2000))]);
    let meta = write(&fixture.env, &layout, &batch, 2000);
    assert!(meta.data.bytes > 4 << 20 && meta.data_blocks.len() > 4, "{}", meta.data.bytes);
    let file = fixture.dir.path().join(&meta.data.path);
    let mut bad = std::fs::read(&file).unwrap();
    bad[5 << 19] ^= 1;
    std::fs::write(&file, bad).unwrap();
    let segment = open(&restarted(&fixture), &meta);
    let (mut good, mut refused) = (0, 0);
    for position in (0..2000).step_by(50) {
        match segment.take(&layout, &[ColumnId(1)], &[position]) {
            Ok(row) => {
                assert_eq!(row.column(0), &batch.column(0).slice(position as usize, 1));
                good += 1;
            }
            Err(error) => {
                assert_eq!(error.state(), SqlState::DATA_CORRUPTED, "{error}");
                assert!(error.message().contains(&meta.data.path), "{error}");
                refused += 1;
            }
        }
    }
    assert!(good > 20 && refused > 5, "{good} {refused}");
    assert!(segment.verify().is_err());
    // If the manifest has no block checksums, the whole object is verified up front.
    let bare = SegmentMeta { data_blocks: Vec::new(), ..meta };
    assert!(open(&restarted(&fixture), &bare).take(&layout, &[ColumnId(1)], &[0]).is_err());
}

/// Another node that answers every request with the same bytes.
#[derive(Debug)]
struct Peer {
    bytes: Vec<u8>,
    fetches: AtomicU32,
}

impl Copies for Peer {
    fn spread(&self, _: &ObjectRef, _: &Path) -> Result<()> {
        Ok(())
    }

    fn lacking(&self, _: &[ObjectRef]) -> Vec<ObjectRef> {
        Vec::new()
    }

    fn fetch(&self, _: &ObjectRef, into: &mut (dyn Write + Send)) -> Result<()> {
        self.fetches.fetch_add(1, Ordering::Relaxed);
        into.write_all(&self.bytes).unwrap();
        Ok(())
    }
}

fn restarted_with_peer(fixture: &Fixture, bytes: Vec<u8>) -> (Arc<StorageEnv>, Arc<Peer>) {
    let (env, peer) = (restarted(fixture), Arc::new(Peer { bytes, fetches: AtomicU32::new(0) }));
    env.objects.set_copies(peer.clone());
    (env, peer)
}

/// Changes a byte in place, so that existing mappings see it.
fn flip_byte(file: &Path, at: usize) {
    let byte = std::fs::read(file).unwrap()[at];
    std::fs::File::options().write(true).open(file).unwrap().write_all_at(&[!byte], at as u64).unwrap();
}

#[test]
fn a_failed_read_of_an_open_file_causes_one_repair() {
    let fixture = fixture();
    let layout = layout(vec![column(1, "a", &SqlType::Bytea)]);
    let mut noise = StdRng::seed_from_u64(1);
    let mut row = || -> Vec<u8> { (0..2500).map(|_| noise.random()).collect() };
    let batch = batch(&layout, vec![Arc::new(BinaryArray::from_iter_values((0..1000).map(|_| row())))]);
    let meta = write(&fixture.env, &layout, &batch, 1000);
    let file = fixture.dir.path().join(&meta.data.path);
    let good = std::fs::read(&file).unwrap();
    for is_peer_intact in [true, false] {
        let bytes = if is_peer_intact { good.clone() } else { Vec::new() };
        let (env, peer) = restarted_with_peer(&fixture, bytes);
        let segment = open(&env, &meta);
        segment.row_groups().unwrap();
        flip_byte(&file, 3 << 19);
        let read = || segment.read(&layout, &[ColumnId(1)], 0..1000);
        assert_eq!(read().unwrap_err().state(), SqlState::DATA_CORRUPTED);
        assert_eq!(segment.value_bytes(ColumnId(1)), None, "the planner starts no repair");
        for _ in 0..3 {
            assert_eq!(read().is_ok_and(|rows| rows == batch), is_peer_intact);
        }
        segment.take(&layout, &[ColumnId(1)], &[0]).unwrap();
        assert_eq!(peer.fetches.load(Ordering::Relaxed), 1);
    }
}

/// Another node that answers only after the reader's runtime has run another task.
#[derive(Debug)]
struct SlowPeer(Vec<u8>);

impl Copies for SlowPeer {
    fn spread(&self, _: &ObjectRef, _: &Path) -> Result<()> {
        Ok(())
    }

    fn lacking(&self, _: &[ObjectRef]) -> Vec<ObjectRef> {
        Vec::new()
    }

    fn fetch(&self, _: &ObjectRef, into: &mut (dyn Write + Send)) -> Result<()> {
        let (ran, has_run) = std::sync::mpsc::channel();
        tokio::spawn(async move { ran.send(()).unwrap() });
        has_run.recv_timeout(std::time::Duration::from_secs(30)).expect("the repair blocks the runtime");
        into.write_all(&self.0).unwrap();
        Ok(())
    }
}

#[test]
fn a_repair_does_not_hold_up_the_other_tasks_of_its_thread() {
    let fixture = fixture();
    let (layout, meta) = full_segment(&fixture);
    let file = fixture.dir.path().join(&meta.data.path);
    let good = std::fs::read(&file).unwrap();
    flip_byte(&file, good.len() - 1);
    let env = restarted(&fixture);
    env.objects.set_copies(Arc::new(SlowPeer(good.clone())));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let read = runtime.spawn(async move {
        read_all(&open(&env, &meta), &layout).unwrap();
    });
    runtime.block_on(read).unwrap();
    assert!(std::fs::read(&file).unwrap() == good);
}

/// A process compares a file with the manifest's checksum only once, even if it closes the file and opens it again.
#[test]
fn a_file_that_is_damaged_after_its_verification_is_repaired_when_it_cannot_be_decoded() {
    let fixture = fixture();
    let (layout, meta) = full_segment(&fixture);
    for object in meta.objects() {
        let file = fixture.dir.path().join(&object.path);
        let good = std::fs::read(&file).unwrap();
        let (env, _) = restarted_with_peer(&fixture, good.clone());
        read_all(&open(&env, &meta), &layout).unwrap();
        // A reader begins at the end of a Parquet file, and at the start of any other.
        flip_byte(&file, if *object == meta.data { good.len() - 1 } else { 0 });
        read_all(&open(&env, &meta), &layout).unwrap();
        assert!(std::fs::read(&file).unwrap() == good, "{}", object.path);
    }
}

/// The checksums match, but the objects belong to another segment. This is a mix-up rather than a bad disk.
#[test]
fn objects_of_another_segment_are_refused() {
    let fixture = fixture();
    let (layout, meta) = full_segment(&fixture);
    let (_, other) = table(100);
    let other = write(&fixture.env, &layout, &other, 100);
    let swapped = [
        SegmentMeta { data: other.data.clone(), ..meta.clone() },
        SegmentMeta { data: meta.vectors[0].1.clone(), ..meta.clone() },
        SegmentMeta { vectors: other.vectors.clone(), ..meta.clone() },
        SegmentMeta { vectors: vec![(ColumnId(2), meta.data.clone())], ..meta.clone() },
        SegmentMeta { graphs: vec![(IndexId(60), meta.data.clone())], ..meta.clone() },
        SegmentMeta {
            index_vectors: other.vectors.iter().map(|(_, o)| (IndexId(61), o.clone())).collect(),
            ..meta.clone()
        },
        SegmentMeta { keys: other.keys.clone(), ..meta.clone() },
    ];
    for meta in swapped {
        let error = read_all(&open(&fixture.env, &meta), &layout).unwrap_err();
        assert_eq!(error.state(), SqlState::DATA_CORRUPTED, "{error}");
        assert!(error.message().contains("object \"shards/7/3/"), "{error}");
    }
}
