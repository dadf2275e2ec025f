//! The syntax trees of statements about the session itself.

#[cfg(test)]
mod tests;

pub use crate::utility::isolation_named;

use crate::Parsed;
use datafusion::scalar::ScalarValue;
use quiver_base::Isolation;
use quiver_base::SqlType;
use quiver_settings::SetScope;

/// A statement about the session itself.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the fields are named after the clauses
pub enum SessionCommand {
    /// BEGIN, START TRANSACTION; the latter has its own tag.
    Begin { modes: TransactionModes, start: bool },
    /// COMMIT, END.
    Commit { chain: bool },
    /// ROLLBACK, ABORT.
    Rollback { chain: bool },
    /// PREPARE TRANSACTION.
    PrepareTransaction,
    /// COMMIT PREPARED or ROLLBACK PREPARED.
    EndPrepared { verb: &'static str, id: String },
    /// SAVEPOINT.
    Savepoint(String),
    /// RELEASE SAVEPOINT.
    Release(String),
    /// ROLLBACK TO SAVEPOINT.
    RollbackTo(String),
    /// SET TRANSACTION.
    SetTransaction(TransactionModes),
    /// BEGIN or SET TRANSACTION with AS OF SYSTEM TIME. `command` is the statement without that clause.
    AsOf { command: Box<SessionCommand>, time: crate::SystemTime },
    /// SET TRANSACTION SNAPSHOT.
    SetSnapshot(String),
    /// SET SESSION CHARACTERISTICS AS TRANSACTION.
    SetCharacteristics(TransactionModes),
    /// SET name TO values, or DEFAULT (`None`).
    Set { name: String, value: Option<String>, scope: SetScope },
    /// `SET [SESSION | LOCAL] ROLE name`, or NONE (`None`).
    SetRole { name: Option<String>, scope: SetScope },
    /// SET SESSION AUTHORIZATION name, or DEFAULT (`None`).
    SetAuthorization { name: Option<String>, scope: SetScope },
    /// SET CONSTRAINTS.
    SetConstraints {
        /// The constraints, each with its schema if one was given. An empty list means ALL.
        names: Vec<(Option<String>, String)>,
        /// DEFERRED, else IMMEDIATE.
        deferred: bool,
    },
    /// RESET name.
    Reset(String),
    /// RESET ALL.
    ResetAll,
    /// SHOW name.
    Show(String),
    /// SHOW ALL.
    ShowAll,
    /// DISCARD.
    Discard(Discard),
    /// PREPARE: name, the texts of the parameters' types, statement.
    Prepare { name: String, types: Vec<String>, statement: Box<Parsed> },
    /// EXECUTE: name, the texts of the arguments.
    Execute { name: String, arguments: Vec<String> },
    /// DEALLOCATE name, or ALL (`None`).
    Deallocate(Option<String>),
    /// DECLARE … CURSOR FOR query.
    Declare {
        name: String,
        scroll: Option<bool>,
        hold: bool,
        binary: bool,
        query: Box<Parsed>,
        /// The values of the query's parameters, in order. The list is empty in a simple query.
        values: Vec<(SqlType, ScalarValue)>,
    },
    /// FETCH, MOVE.
    Fetch { name: String, direction: Direction, moves: bool },
    /// CLOSE name, or ALL (`None`).
    Close(Option<String>),
}

impl SessionCommand {
    /// Whether a failed transaction block accepts the command.
    pub fn leaves_failed_block(&self) -> bool {
        matches!(
            self,
            Self::Commit { .. } | Self::Rollback { .. } | Self::RollbackTo(_) | Self::PrepareTransaction
        )
    }
}

/// The modes of BEGIN and SET TRANSACTION. `None` means that a mode was not given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionModes {
    /// ISOLATION LEVEL: the level that is applied, and the name of the level that was requested.
    pub isolation: Option<(Isolation, &'static str)>,
    /// READ ONLY, READ WRITE.
    pub read_only: Option<bool>,
    /// `[NOT] DEFERRABLE`.
    pub deferrable: Option<bool>,
}

/// What DISCARD drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum Discard {
    All,
    Plans,
    Sequences,
    Temp,
}

/// The direction and distance of FETCH or MOVE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Forward by this many rows. `u64::MAX` means all rows, and 0 means the current row again.
    Forward(u64),
    /// Backward by this many rows. `u64::MAX` means all rows.
    Backward(u64),
    /// The n-th row, from the end if negative; 0: before the first.
    Absolute(i64),
    /// Only the row at this offset from the current one.
    Relative(i64),
}
