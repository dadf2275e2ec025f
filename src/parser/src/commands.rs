//! The syntax trees of COPY, LOCK, LISTEN, NOTIFY and the maintenance statements.

use datafusion::sql::sqlparser::ast;

/// COPY.
#[derive(Clone, Debug)]
pub struct CopyStatement {
    /// The table or query that is copied.
    pub source: CopySource,
    /// True for COPY TO, and false for COPY FROM.
    pub to: bool,
    /// Where data goes to or comes from.
    pub target: CopyTarget,
    /// Options in either form of the syntax.
    pub options: Vec<CopyOption>,
    /// `WHERE` of a COPY FROM.
    pub selection: Option<Box<ast::Expr>>,
}

/// The table or query of a COPY.
#[derive(Clone, Debug)]
pub enum CopySource {
    /// A table, and columns of it.
    Table(ast::ObjectName, Vec<ast::Ident>),
    /// A query in parentheses.
    Query(Box<ast::Statement>),
}

/// Where COPY data goes to or comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyTarget {
    /// STDIN or STDOUT: the connection.
    Client,
    /// A path on the server, or a URL.
    Location(String),
    /// A program, which is refused.
    Program,
}

/// A COPY option: its name in lower case and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyOption {
    /// The option's name in lower case.
    pub name: String,
    /// A word, number or string; columns for FORCE_…; nothing for a bare name.
    pub values: Option<Vec<String>>,
    /// `(*)` was given.
    pub all: bool,
}

/// VACUUM and the like.
#[derive(Clone, Debug)]
pub enum MaintenanceCommand {
    /// VACUUM, with its tables (none: all).
    Vacuum {
        /// FULL, which merges each shard into one segment.
        full: bool,
        /// Whether it also counts as an ANALYZE.
        analyze: bool,
        /// Named tables.
        tables: Vec<ast::ObjectName>,
    },
    /// ANALYZE, with its tables (none: all).
    Analyze(Vec<ast::ObjectName>),
    /// CHECKPOINT.
    Checkpoint,
    /// REINDEX.
    Reindex {
        /// INDEX, TABLE, SCHEMA, DATABASE or SYSTEM, upper case.
        kind: String,
        /// What to rebuild.
        name: Option<ast::ObjectName>,
        /// CONCURRENTLY. Its only effect is to forbid a transaction block, because nothing is locked either way.
        concurrently: bool,
    },
}

/// LOCK TABLE.
#[derive(Clone, Debug)]
pub struct LockTables {
    /// The tables and views, each with whether ONLY precedes it.
    pub relations: Vec<(ast::ObjectName, bool)>,
    /// The mode.
    pub mode: quiver_base::TableLock,
    /// NOWAIT.
    pub nowait: bool,
}

/// A statement about a notification channel.
#[derive(Clone, Debug)]
pub enum ChannelCommand {
    /// LISTEN.
    Listen(String),
    /// UNLISTEN a channel, or all of them.
    Unlisten(Option<String>),
    /// NOTIFY, with the channel and the payload.
    Notify(String, String),
}
