//! The clauses in which an expression can appear, and the kinds of expression that each clause allows.

use quiver_base::{Error, Result, SqlState};

/// The clause in which an expression appears.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // SQL's words
pub enum Clause {
    /// The select list.
    Select,
    /// The ON of a join.
    Join,
    /// A function in FROM.
    FromFunction,
    Where,
    GroupBy,
    Having,
    /// PARTITION BY, ORDER BY or the frame of a window.
    Window,
    OrderBy,
    DistinctOn,
    Limit,
    Offset,
    Values,
    /// The FILTER of an aggregate.
    Filter,
    /// An argument of an aggregate.
    AggregateArgument,
    /// An argument of a window function.
    WindowArgument,
    /// The SET of an UPDATE.
    Update,
    /// The condition of a WHEN clause of MERGE.
    MergeWhen,
    Returning,
    CopyWhere,
    Check,
    Default,
    IndexExpression,
    IndexPredicate,
    /// The USING of a column's new type.
    Transform,
    /// The expression of a generated column.
    Generation,
    /// The time at which a row of a table with a time to live expires.
    Expiration,
    /// USING or WITH CHECK of a policy.
    Policy,
}

impl Clause {
    /// The clause as errors name it: "… are not allowed in WHERE".
    pub fn name(self) -> &'static str {
        match self {
            Clause::Select => "SELECT",
            Clause::Join => "JOIN conditions",
            Clause::FromFunction => "functions in FROM",
            Clause::Where => "WHERE",
            Clause::GroupBy => "GROUP BY",
            Clause::Having => "HAVING",
            Clause::Window => "window definitions",
            Clause::OrderBy => "ORDER BY",
            Clause::DistinctOn => "DISTINCT ON",
            Clause::Limit => "LIMIT",
            Clause::Offset => "OFFSET",
            Clause::Values => "VALUES",
            Clause::Filter => "FILTER",
            Clause::AggregateArgument | Clause::WindowArgument => "arguments",
            Clause::Update => "UPDATE",
            Clause::MergeWhen => "MERGE WHEN conditions",
            Clause::Returning => "RETURNING",
            Clause::CopyWhere => "COPY FROM WHERE conditions",
            Clause::Check => "check constraints",
            Clause::Default => "DEFAULT expressions",
            Clause::IndexExpression => "index expressions",
            Clause::IndexPredicate => "index predicates",
            Clause::Transform => "transform expressions",
            Clause::Generation => "column generation expressions",
            Clause::Expiration => "expiration expressions",
            Clause::Policy => "policy expressions",
        }
    }

    /// Raises 42803 unless the clause allows aggregates.
    pub(super) fn allow_aggregate(self) -> Result<()> {
        use Clause::*;
        let message = match self {
            Select | Having | Window | OrderBy | DistinctOn | WindowArgument => return Ok(()),
            AggregateArgument => "aggregate function calls cannot be nested".to_owned(),
            other => format!("aggregate functions are not allowed in {}", other.name()),
        };
        Err(Error::new(SqlState::GROUPING_ERROR, message))
    }

    /// Raises 42P20 or 42803 unless the clause allows window functions.
    pub(super) fn allow_window(self) -> Result<()> {
        let message = match self {
            Clause::Select | Clause::OrderBy | Clause::DistinctOn => return Ok(()),
            Clause::AggregateArgument => {
                let message = "aggregate function calls cannot contain window function calls";
                return Err(Error::new(SqlState::GROUPING_ERROR, message));
            }
            Clause::WindowArgument => "window function calls cannot be nested".to_owned(),
            other => format!("window functions are not allowed in {}", other.name()),
        };
        Err(Error::new(SqlState::WINDOWING_ERROR, message))
    }

    /// Raises 0A000 unless the clause allows set-returning functions.
    pub(super) fn allow_set(self) -> Result<()> {
        use Clause::*;
        let message = match self {
            Select | GroupBy | OrderBy | DistinctOn | FromFunction => return Ok(()),
            AggregateArgument => {
                "aggregate function calls cannot contain set-returning function calls".to_owned()
            }
            WindowArgument => "window function calls cannot contain set-returning function calls".to_owned(),
            other => format!("set-returning functions are not allowed in {}", other.name()),
        };
        Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }

    /// Raises 0A000 unless the clause allows subqueries.
    pub(super) fn allow_subquery(self) -> Result<()> {
        use Clause::*;
        match self {
            CopyWhere | Check | Default | IndexExpression | IndexPredicate | Transform | Generation
            | Expiration => {
                let message = format!("cannot use subquery in {}", self.name().trim_end_matches('s'));
                Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
            }
            _ => Ok(()),
        }
    }
}
