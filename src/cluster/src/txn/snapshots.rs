//! Lets a transaction adopt the snapshot of another one, or take its own snapshot later.

use super::Txn;
use crate::leases::Lease;
use quiver_base::Term;
use quiver_catalog::Catalog;
use std::sync::{Arc, Weak};

/// A snapshot of committed rows that other transactions of the database can adopt. It stays readable while this value exists.
#[derive(Clone, Debug)]
pub struct ExportedSnapshot {
    pub(super) lease: Arc<Lease>,
    /// The time at which rows count as expired.
    pub(super) clock_us: i64,
    /// The term in which it was taken on the leader, or 0.
    pub(super) term: Term,
    /// The committed catalog of its time, if known.
    pub(super) catalog: Option<Arc<Catalog>>,
}

impl ExportedSnapshot {
    /// Whether the snapshot belongs to a transaction with AS OF SYSTEM TIME, whose rows need the catalog of their time.
    pub fn is_historical(&self) -> bool {
        self.catalog.as_ref().is_some_and(|catalog| catalog.latest.is_some())
    }

    /// A function that returns this snapshot for as long as something else keeps it readable.
    pub fn downgrade(self) -> impl Fn() -> Option<ExportedSnapshot> {
        let (lease, clock_us, term) = (Arc::downgrade(&self.lease), self.clock_us, self.term);
        let catalog = self.catalog.as_ref().map(Arc::downgrade);
        move || {
            Some(ExportedSnapshot {
                lease: lease.upgrade()?,
                clock_us,
                term,
                catalog: catalog.as_ref().and_then(Weak::upgrade),
            })
        }
    }
}

impl Txn {
    /// Adopts a snapshot in this REPEATABLE READ transaction, which must not have read any rows.
    pub fn import_snapshot(&mut self, snapshot: ExportedSnapshot) {
        (self.lease, self.clock_us, self.has_snapshot) = (snapshot.lease, snapshot.clock_us, true);
        (self.snapshot_catalog, self.snapshot_term) = (snapshot.catalog, snapshot.term);
    }

    /// Lets the next statement take the snapshot of a transaction that has not read any rows.
    pub fn postpone_snapshot(&mut self) {
        self.has_snapshot = false;
    }
}
