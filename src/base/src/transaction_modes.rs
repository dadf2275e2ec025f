//! The isolation levels and lock modes that statements can ask for.

/// The isolation level, which determines which commits of other transactions a transaction sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Isolation {
    /// Each statement has its own snapshot. It waits for locked rows and then sees their new versions.
    #[default]
    ReadCommitted,
    /// The transaction has one snapshot. In a write conflict, the first committer wins and the other fails with 40001.
    RepeatableRead,
    /// One snapshot, and the commit fails with 40001 if another serializable transaction has changed the rows that were read.
    Serializable,
}

/// The mode of a lock on a table, from the weakest to the strongest. Plain reads take none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TableLock {
    /// Taken by DDL that refers to the table.
    AccessShare,
    /// Taken by statements that lock rows without changing them.
    RowShare,
    /// Taken by statements that change rows.
    RowExclusive,
    /// Taken only by LOCK TABLE.
    ShareUpdateExclusive,
    /// Taken only by LOCK TABLE.
    Share,
    /// Taken by DDL that leaves the table's name, columns and rows as they are.
    ShareRowExclusive,
    /// Taken only by LOCK TABLE.
    Exclusive,
    /// Taken by all other DDL.
    AccessExclusive,
}

/// The mode of a lock on a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RowLock {
    /// FOR KEY SHARE, and the check of a foreign key.
    KeyShare,
    /// FOR SHARE.
    Share,
    /// FOR NO KEY UPDATE.
    NoKeyUpdate,
    /// FOR UPDATE.
    Update,
    /// `NoKeyUpdate` for a transaction that updates the row.
    Replace,
    /// `Update` for a transaction that deletes the row or changes one of its keys.
    Remove,
    /// An INSERT takes this briefly on a row that has its key. It waits for writers of the row, but not for mere locks.
    Probe,
}

impl RowLock {
    /// Whether the holder changes the row.
    pub fn writes(self) -> bool {
        matches!(self, RowLock::Replace | RowLock::Remove)
    }

    /// The SQL clause with the same strength.
    pub fn clause(self) -> &'static str {
        match self {
            RowLock::KeyShare | RowLock::Probe => "FOR KEY SHARE",
            RowLock::Share => "FOR SHARE",
            RowLock::NoKeyUpdate | RowLock::Replace => "FOR NO KEY UPDATE",
            RowLock::Update | RowLock::Remove => "FOR UPDATE",
        }
    }
}

/// What to do about a row that another transaction has locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum LockWait {
    /// Wait until the lock is released.
    Block,
    /// SKIP LOCKED.
    Skip,
    /// NOWAIT: fail with 55P03.
    Fail,
}
