//! Takes backups of a simulated cluster. Each is read back, and must show what a strong read at its time could have seen.

use super::Directory;
use super::history::{History, Read, Seen};
use super::node::ready;
use crate::{BackupProgress, Cluster, OpenedBackup, Wanted};
use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use parking_lot::Mutex;
use quiver_base::MemoryBudget;
use quiver_raft::testing::SimulatedClock;
use std::sync::Arc;
use std::time::Duration;

/// The time between two backups, and the longest that one may take.
const PAUSE: Duration = Duration::from_millis(1_500);

/// Takes backups until one that began after `end` has succeeded.
pub(super) async fn take(
    directory: Directory,
    clock: SimulatedClock,
    history: Arc<Mutex<History>>,
    end: Duration,
) {
    loop {
        clock.sleep(PAUSE).await;
        let Some(leader) = ready(&directory).pop() else { continue };
        let (scratch, began) = (tempfile::tempdir().unwrap(), clock.now());
        let place = scratch.path().to_str().unwrap();
        let backup = Box::pin(leader.backups.back_up(place, BackupProgress::of_session(0)));
        if let Some(Ok(_)) = clock.timeout(PAUSE, backup).await {
            let (seen, ended) = (restore(&leader, place), clock.now());
            history.lock().read(Read {
                session: u64::MAX,
                staleness_max: Duration::ZERO,
                began,
                ended,
                seen,
            });
            if began >= end {
                return;
            }
        }
    }
}

/// Reads the accounts as `RESTORE TABLE` does.
fn restore(cluster: &Cluster, place: &str) -> Seen {
    let scratch = tempfile::tempdir().unwrap();
    let mut backup =
        OpenedBackup::open(place, &Wanted::default(), scratch.path(), 0, MemoryBudget::unlimited()).unwrap();
    let database =
        backup.catalog().databases.get(&cluster.database("postgres").unwrap().id).cloned().unwrap();
    let table = database.tables.values().find(|table| table.name == "accounts").unwrap();
    let mut accounts = Vec::new();
    let mut take = |rows: RecordBatch| {
        let (keys, names) = (rows.column(0).as_primitive::<Int64Type>(), rows.column(1).as_string::<i32>());
        accounts.extend((0..rows.num_rows()).map(|row| (keys.value(row), names.value(row).to_owned())));
        Ok(())
    };
    backup.read_rows(cluster, &database, table, false, &mut take).unwrap();
    accounts.sort();
    Seen { accounts, comments: database.comments.values().cloned().collect() }
}
