//! The writes of the random histories, in which some rows are updates that inherit values, and the comparison of the replicas.

use super::*;
use crate::CloneSource;
use crate::testing::BODY;

impl World {
    /// The write as a replica reads it from the log. Some of the rows become new versions of the deleted ones.
    pub(super) fn write_of(&mut self, list: &mut [Row], deletes: &[u64]) -> LoggedWrite {
        list.iter_mut().flat_map(|row| &mut row.body).for_each(|body| body.push_str(" of a test"));
        let (mut origins, updates) = (BTreeMap::new(), self.rng.random_ratio(2, 3));
        for (row, old) in list.iter_mut().zip(deletes.iter().filter_map(|id| self.committed.get(id))) {
            if updates && self.rng.random_ratio(3, 4) {
                row.vector = old.row.vector;
            }
            if updates && self.rng.random_ratio(3, 4) {
                row.body = old.row.body.clone();
            }
            origins.insert(RowId(row.id), RowId(old.row.id));
        }
        let cut = self.rng.random_range(0..=list.len());
        let write = ShardWrite {
            inserts: [&list[..cut], &list[cut..]].into_iter().map(rows).collect(),
            deletes: deletes.iter().copied().map(RowId).collect(),
        };
        let write = self.leader.omit_unchanged(write, &self.layout, |row| origins.get(&row).copied(), &[]);
        LoggedWrite::decode(&write.encode().unwrap()).unwrap()
    }

    /// Checks the follower, mostly through a copy so that its own values stay unfetched for many steps.
    pub(super) fn check_follower(&mut self) {
        if self.follower.version().memtable.chunks().iter().any(|entry| entry.chunk.has_unfetched()) {
            self.count("unfetched");
        }
        assert!(
            self.fetched_state(&self.leader) == self.fetched_state(&self.follower),
            "the replicas differ"
        );
        let as_of = self.rng.random_range(self.floor.min(self.now)..=self.now);
        let shard = if self.rng.random_ratio(1, 4) {
            self.follower.clone()
        } else {
            let (indexes, columns) = Default::default();
            let source =
                CloneSource { shard: ShardId(5), as_of: Timestamp(as_of), staged: None, indexes, columns };
            self.follower.clone_as(ShardId(6), &source)
        };
        self.check_scan(&shard.snapshot(Timestamp(as_of), None), &self.view(as_of, None), None);
    }

    /// The checkpoint of a restarted replica that has fetched all its values.
    fn fetched_state(&self, shard: &Shard) -> Vec<u8> {
        let copy = Shard::restore(self.env.clone(), &shard.encode_state()()).unwrap();
        let version = copy.version();
        let committed = version.memtable.chunks().iter().map(|entry| &entry.chunk);
        for chunk in committed.chain(version.staged.values().flat_map(|staged| &staged.chunks)) {
            assert!([BODY, VECTOR].iter().all(|column| chunk.stored(*column).unwrap().is_some()));
        }
        copy.encode_state()()
    }

    /// Commits rows with these ids on both replicas. The first one is an unchanged version of the first deleted row.
    fn write_rows(&mut self, ids: std::ops::Range<u64>, deletes: &[u64]) {
        let mut list: Vec<Row> = ids.map(|id| Row::new(id, id as i64)).collect();
        if let Some(old) = deletes.first() {
            list[0] = Row { id: list[0].id, ..self.committed[old].row.clone() };
        }
        let write =
            ShardWrite { inserts: vec![rows(&list)], deletes: deletes.iter().copied().map(RowId).collect() };
        let origin_of = |row: RowId| deletes.first().copied().filter(|_| row.0 == list[0].id).map(RowId);
        let write = self.leader.omit_unchanged(write, &self.layout, origin_of, &[]);
        self.apply_commit(LoggedWrite::decode(&write.encode().unwrap()).unwrap(), None, &list, deletes);
    }

    /// Runs a job and publishes it on the leader only.
    fn run_on_leader(&self, job: Option<Job>) -> Publish {
        let publish =
            self.leader.run_job(&job.unwrap(), &self.layout, Timestamp(self.now), &JobControl::default());
        publish.inspect(|it| assert_eq!(self.leader.publish(it), PublishOutcome::Done)).unwrap()
    }
}

#[test]
fn a_replica_that_has_skipped_a_flush_keeps_the_origins() {
    let dir = tempfile::tempdir().unwrap();
    let mut world = World::new(0, dir.path());
    world.write_rows(1..10, &[]);
    world.follower.publish(&world.run_on_leader(world.leader.flush_job()));
    world.write_rows(10..11, &[3]);
    let merge = world.leader.compact_job();
    world.run_on_leader(world.leader.flush_job());
    assert_eq!(world.follower.publish(&world.run_on_leader(merge)), PublishOutcome::Stale);
    world.check_scan(
        &world.follower.snapshot(Timestamp(world.now), None),
        &world.view(world.now, None),
        None,
    );
}

#[test]
fn one_inherited_value_does_not_keep_many_dead_rows() {
    let dir = tempfile::tempdir().unwrap();
    let mut world = World::new(0, dir.path());
    world.write_rows(1..201, &[]);
    world.run_on_leader(world.leader.flush_job());
    world.write_rows(201..202, &(1..151).collect::<Vec<_>>());
    assert!(world.leader.version().inheriting.is_some());
    while let Some(job) = world.leader.pending_work(&world.layout, &[], &[], Timestamp(world.now)) {
        world.run_on_leader(Some(job));
    }
    assert_eq!(world.leader.version().segments.iter().map(|it| it.meta().rows).sum::<u32>(), 51);
}

#[test]
fn a_flush_does_not_copy_a_damaged_value() {
    let dir = tempfile::tempdir().unwrap();
    let mut world = World::new(0, dir.path());
    world.write_rows(1..10, &[]);
    world.run_on_leader(world.leader.flush_job());
    world.write_rows(10..11, &[3]);
    let path = dir.path().join(&world.leader.version().segments[0].meta().data.path);
    let vector = world.committed[&3].row.vector.unwrap().map(f32::to_le_bytes).concat();
    let offset = std::fs::read(&path).unwrap().windows(vector.len()).position(|it| it == vector).unwrap();
    let file = File::options().write(true).open(path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &[!vector[0]], offset as u64).unwrap();
    let (flush, now) = (world.leader.flush_job().unwrap(), Timestamp(world.now));
    let error = world.leader.run_job(&flush, &world.layout, now, &JobControl::default()).unwrap_err();
    assert_eq!(error.state().code(), "XX001");
}
