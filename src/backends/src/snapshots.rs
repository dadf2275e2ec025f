//! The snapshots that open transactions have exported with `pg_export_snapshot()`, for `SET TRANSACTION SNAPSHOT`.

use crate::{SessionInfo, now_us};
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::ExportedSnapshot;

/// The maximum number of snapshots that one transaction can export.
const EXPORTED_MAX: usize = 10_000;

impl SessionInfo {
    /// Keeps a snapshot until the transaction ends, and returns its identifier.
    pub fn export_snapshot(&self, snapshot: ExportedSnapshot) -> Result<String> {
        let mut exported = self.exported_snapshots.lock();
        if exported.len() >= EXPORTED_MAX {
            let message = format!("a transaction cannot export more than {EXPORTED_MAX} snapshots");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        // The time keeps the identifier from naming a snapshot of a later transaction or process.
        let id = format!("{:08X}-{:X}-{}", self.pid, now_us(), exported.len() + 1);
        exported.push((id.clone(), snapshot));
        Ok(id)
    }

    /// The snapshot that a transaction in this session's database has exported.
    pub fn exported_snapshot(&self, id: &str) -> Result<ExportedSnapshot> {
        let invalid = || {
            Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid snapshot identifier: \"{id}\""))
        };
        let pid = id.split_once('-').and_then(|(pid, _)| i32::from_str_radix(pid, 16).ok());
        let exporter = pid.and_then(|pid| self.backends.upgrade()?.find(pid)).ok_or_else(invalid)?;
        let exported = exporter.exported_snapshots.lock();
        let (_, snapshot) = exported.iter().find(|(own, _)| own == id).ok_or_else(invalid)?;
        if exporter.database_id != self.database_id {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot import a snapshot from a different database",
            ));
        }
        Ok(snapshot.clone())
    }

    /// Withdraws the snapshots of a transaction that has ended.
    pub fn withdraw_snapshots(&self) {
        self.exported_snapshots.lock().clear();
    }
}
