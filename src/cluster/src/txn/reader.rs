//! Read-only copies of a transaction. A user-defined function reads through one while its caller holds the transaction itself.

use super::{Txn, TxnOptions};
use std::sync::Arc;

impl Txn {
    /// A transaction that sees the same data as the current statement, including its writes. Its snapshot never advances, and it
    /// cannot write. The rows that its plans lock are locked for the original.
    #[must_use]
    pub fn reader(&self) -> Txn {
        let options = TxnOptions { read_only: true, session: 0, ..self.options };
        let mut reader = Txn::new(self.cluster.clone(), self.database_id, options);
        (reader.is_reader, reader.has_snapshot) = (true, true);
        (reader.buffer, reader.staged) = (self.buffer.for_reader(), self.staged);
        (reader.base, reader.catalog, reader.database) = (self.base.clone(), self.catalog(), self.database());
        (reader.group, reader.lease) = (self.group.clone(), self.lease.clone());
        (reader.clock_us, reader.installs) = (self.clock_us, self.installs);
        (reader.locks, reader.snapshot_term) = (self.locks.clone(), self.snapshot_term);
        (reader.stagings, reader.earlier_writes) = (self.stagings, self.earlier_writes.clone());
        reader.snapshot_catalog.clone_from(&self.snapshot_catalog);
        reader.footprint.clone_from(&self.footprint);
        reader.mapped.clone_from(&self.mapped);
        reader
    }

    /// Makes queries see the transaction's own rows as `reader` sees them, until [`Self::show_writes`] or the next
    /// [`Self::begin_statement`]. Returns false, and changes nothing, if the rows are the same or the reader's are no longer
    /// valid.
    pub fn hide_writes_since(&mut self, reader: &Txn) -> bool {
        // Rows that were staged later would appear beside those that were staged before.
        let is_valid = (reader.staged.is_none() || reader.stagings == self.stagings)
            && self.catalog.definitions == reader.catalog.definitions;
        let hides = is_valid
            && self.earlier_writes.is_none()
            && !Arc::ptr_eq(self.buffer.written(), reader.buffer.written());
        if hides {
            self.earlier_writes = Some((reader.buffer.written().clone(), reader.staged));
        }
        hides
    }

    /// Ends the effect of [`Self::hide_writes_since`].
    pub fn show_writes(&mut self) {
        self.earlier_writes = None;
    }

    /// Whether this transaction is a read-only copy of another one.
    pub fn is_reader(&self) -> bool {
        self.is_reader
    }
}
