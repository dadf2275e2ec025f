//! Tests that background maintenance is invisible to transactions, apart from speed and space.

#![allow(clippy::unwrap_used)] // tests
use super::*;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_are_flushed_by_size_and_stay_readable_in_old_snapshots() {
    let node = Node::with(|config| config.storage.memtable_bytes_max = 2_000).await;
    let table = node.table("t").await;
    node.insert(&table, &[(0, "old")]).await.unwrap();
    let reader = node.begin().await;
    for key in 1..60 {
        node.insert(&table, &[(key, "a value that takes some room")]).await.unwrap();
    }
    eventually("a segment is written", || {
        node.cluster.statistics().table_stats(&table).shards[0].segments > 0
    })
    .await;
    node.cluster.maintenance().compact(node.database(), table.id, true).await.unwrap();
    let stats = node.cluster.statistics().table_stats(&table).shards[0].clone();
    assert_eq!((stats.segments, stats.memtable_rows, stats.live_rows), (1, 0, 60));
    assert_eq!(reader.rows(&table), map(&[(0, "old")]));
    assert_eq!(node.rows(&table).await.len(), 60);
    let node = node.kill_and_reopen().await;
    assert_eq!(node.rows(&table).await.len(), 60);
    assert!(node.insert(&table, &[(30, "x")]).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_of_dropped_tables_go_once_nobody_reads_them() {
    let node = Node::new().await;
    let table = node.table("t").await;
    node.insert(&table, &[(1, "a")]).await.unwrap();
    node.cluster.maintenance().compact(node.database(), table.id, false).await.unwrap();
    let reader = node.begin().await;
    let mut txn = node.begin().await;
    txn.lock_table(table.id, TableLock::AccessExclusive).await.unwrap();
    txn.edit(vec![CatalogEdit::DropTable(node.database(), table.id)]).await.unwrap();
    txn.commit().await.unwrap();
    let shards = || node.cluster.replica.data.values().map(|group| group.shards().len()).sum::<usize>();
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(shards(), 1, "somebody reads it");
    assert_eq!(reader.rows(&table), map(&[(1, "a")]));
    drop(reader);
    eventually("the shard is dropped", || shards() == 0).await;
    let node = node.kill_and_reopen().await;
    assert!(node.cluster.replica.data.values().all(|group| group.shards().is_empty()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flushes_do_not_wait_for_the_objects_of_a_dropped_table_to_be_deleted() {
    let node = Node::with(|config| config.storage.memtable_bytes_max = 2_000).await;
    let (dropped, written) = (node.table("dropped").await, node.table("written").await);
    node.insert(&dropped, &[(1, "a")]).await.unwrap();
    node.cluster.maintenance().compact(node.database(), dropped.id, false).await.unwrap();
    let (group, shard) = node.cluster.replica.locate(dropped.shards[0]).unwrap();
    let file = node.dir.path().join("objects").join(&shard.objects()[0].path);
    // The deletion waits for this job, of which the scheduler knows nothing, as it would for a slow store.
    let (started, has_started) = tokio::sync::oneshot::channel();
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (job, oldest) = (shard.compact_job().unwrap(), group.last_commit());
    let stalled = tokio::task::spawn_blocking(move || {
        shard.run_job_elsewhere(&job, oldest, &Default::default(), false, |_| {
            started.send(()).unwrap();
            released.recv().unwrap_err();
            Err(quiver_base::Error::internal("released"))
        })
    });
    has_started.await.unwrap();
    let mut txn = node.begin().await;
    txn.edit(vec![CatalogEdit::DropTable(node.database(), dropped.id)]).await.unwrap();
    txn.commit().await.unwrap();
    eventually("the shard is dropped", || group.shard(dropped.shards[0]).is_none()).await;
    let words = "words ".repeat(1_000);
    node.insert(&written, &[(1, &words)]).await.unwrap();
    eventually("the other table is flushed", || {
        node.cluster.statistics().table_stats(&written).shards[0].segments > 0
    })
    .await;
    drop(release);
    stalled.await.unwrap().unwrap_err();
    eventually("the objects are deleted", || !file.exists()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_memory_makes_writers_wait_for_flushes_not_fail() {
    let node = Node::with(|config| config.memory = MemoryBudget::new(4 << 20)).await;
    let table = node.table("t").await;
    let words = "words ".repeat(1_000);
    for key in 0..1_500 {
        node.insert(&table, &[(key, &words)]).await.unwrap();
    }
    assert!(node.cluster.statistics().table_stats(&table).shards[0].segments > 0, "nothing was flushed");
    assert_eq!(node.cluster.statistics().table_stats(&table).shards[0].live_rows, 1_500);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_that_are_never_full_do_not_fill_checkpoints() {
    let node = Node::with(|config| config.storage.memtable_bytes_max = 4_000).await;
    let words = "words ".repeat(500);
    for name in 0..40 {
        let table = node.table(&format!("t{name}")).await;
        node.insert(&table, &[(1, &words)]).await.unwrap();
    }
    let shards = || node.cluster.replica.data.values().flat_map(|group| group.shards());
    eventually("the rows are flushed", || {
        shards().map(|shard| shard.stats().memtable_bytes).sum::<u64>() <= 64_000
    })
    .await;
    let rows = shards().map(|shard| shard.stats().live_rows).sum::<u64>();
    assert_eq!(rows, 40);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_of_a_dropped_shard_go_even_if_a_crash_came_between() {
    let node = Node::new().await;
    let table = node.table("t").await;
    node.insert(&table, &[(1, "a")]).await.unwrap();
    node.cluster.maintenance().compact(node.database(), table.id, false).await.unwrap();
    let orphan = node.dir.path().join("objects/shards").join(table.shards[0].to_string());
    assert!(orphan.exists());
    // Simulates the leftover directory of a shard that was dropped long ago.
    let mut txn = node.begin().await;
    let gone = txn.new_shards(PUBLIC_SCHEMA, 1)[0];
    create(&mut txn, "u", 1).await;
    txn.commit().await.unwrap();
    let left = node.dir.path().join("objects/shards").join(gone.to_string());
    std::fs::create_dir_all(left.join("1")).unwrap();
    std::fs::write(left.join("1/data-00000000.parquet"), "x").unwrap();
    let node = node.kill_and_reopen().await;
    eventually("the object is deleted", || !left.join("1/data-00000000.parquet").exists()).await;
    assert_eq!(node.rows(&table).await, map(&[(1, "a")]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_transaction_loads_into_its_own_table_leaves_memory_before_the_commit() {
    let node = Node::with(|config| {
        config.txn_stage_bytes = 10_000;
        config.storage.memtable_bytes_max = 50_000;
    })
    .await;
    let mut txn = node.begin().await;
    let table = create(&mut txn, "t", 1).await;
    let words = "words ".repeat(20);
    for start in (0..4_000).step_by(500) {
        let rows: Vec<(i64, &str)> = (start..start + 500).map(|key| (key, words.as_str())).collect();
        txn.insert(&table, &batch(&rows), ConflictMode::Error).await.unwrap();
    }
    eventually("the staged rows are flushed", || {
        node.cluster.statistics().table_stats(&table).shards[0].staged_bytes < 50_000
    })
    .await;
    assert_eq!(txn.rows(&table).len(), 4_000);
    let error = txn.insert(&table, &batch(&[(7, "x")]), ConflictMode::Error).await.unwrap_err();
    assert_eq!(error.detail(), Some("Key (id)=(7) already exists."));
    txn.commit().await.unwrap();
    let node = node.kill_and_reopen().await;
    assert_eq!(node.rows(&table).await.len(), 4_000);
}

#[tokio::test]
async fn numbers_say_what_the_node_does_and_damage_has_a_name() {
    let node = Node::new().await;
    let table = node.table("t").await;
    node.insert(&table, &[(1, "a")]).await.unwrap();
    let mut txn = node.begin().await;
    txn.insert(&table, &batch(&[(2, "b")]), ConflictMode::Error).await.unwrap();
    assert_eq!(node.cluster.locks.counts(), (2, 0), "the table and a key");
    txn.rollback().await;
    assert_eq!(node.cluster.locks.counts(), (0, 0));
    let groups = node.cluster.statistics().group_stats();
    assert_eq!(groups.len(), 3);
    assert!(groups.iter().all(|group| group.leads_in.is_some()));
    let applied =
        || node.cluster.statistics().group_stats().iter().all(|group| group.applied == group.commit);
    eventually("all entries are applied", applied).await;
    node.cluster.maintenance().compact(node.database(), table.id, false).await.unwrap();
    node.cluster.statistics().verify().await.unwrap();
    let segment = node.dir.path().join("objects/shards").join(table.shards[0].to_string());
    let rows = walk(&segment).into_iter().find(|path| path.extension().is_some_and(|end| end == "parquet"));
    let rows = rows.unwrap();
    let mut bytes = std::fs::read(&rows).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&rows, bytes).unwrap();
    let error = node.cluster.statistics().verify().await.unwrap_err();
    assert_eq!(error.state(), quiver_base::SqlState::DATA_CORRUPTED);
    let name = rows.file_name().unwrap().to_string_lossy().into_owned();
    assert!(error.message().contains(&name), "{error}");
}

fn walk(dir: &Path) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { walk(&path) } else { vec![path] }).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_objects_of_a_lost_publish_are_deleted_after_its_term() {
    let node = Node::new().await;
    let table = node.table("t").await;
    node.insert(&table, &[(1, "a")]).await.unwrap();
    let (group, shard) = node
        .cluster
        .replica
        .data
        .values()
        .find_map(|group| Some((group, group.shard(table.shards[0])?)))
        .unwrap();
    let layout = node.begin().await.read_view().layout(&table);
    let flush = shard.flush_job().unwrap();
    let publish = shard.run_job(&flush, &layout, group.last_commit(), &Default::default()).unwrap();
    let files: Vec<_> =
        shard.needed_objects().iter().map(|it| node.dir.path().join("objects").join(it)).collect();
    let term = group.leader_term().unwrap();
    group.undecided_publishes.add(term, &shard, publish);
    assert_eq!(group.undecided_publishes.release_decided(), []);
    shard.collect_garbage(&|| Ok(())).unwrap();
    assert!(!files.is_empty() && files.iter().all(|file| file.exists()));
    group.undecided_publishes.note_applied(quiver_base::Term(term.0 + 1));
    eventually("the files are deleted", || files.iter().all(|file| !file.exists())).await;
    assert_eq!(node.rows(&table).await, map(&[(1, "a")]));
}
