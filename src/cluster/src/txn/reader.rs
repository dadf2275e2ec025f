//! Read-only copies of a transaction. A user-defined function reads through one while its caller holds the transaction itself.

use super::{Txn, TxnOptions};

impl Txn {
    /// A transaction that sees what the current statement sees, own writes included. Its snapshot never advances, and it cannot write.
    /// The rows that its plans lock are locked for the original.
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
        reader.snapshot_catalog.clone_from(&self.snapshot_catalog);
        reader.footprint.clone_from(&self.footprint);
        reader.mapped.clone_from(&self.mapped);
        reader
    }

    /// Whether this transaction has written rows since a copy was made, and has left the catalog as it was.
    pub fn has_written_since(&self, reader: &Txn) -> bool {
        !self.buffer.shares_rows_with(&reader.buffer)
            && self.catalog().definitions == reader.catalog().definitions
    }

    /// Whether it is such a copy.
    pub fn is_reader(&self) -> bool {
        self.is_reader
    }
}
