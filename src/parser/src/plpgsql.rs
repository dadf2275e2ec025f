//! The syntax tree of a routine's body. Variables are numbered here. The SQL inside stays text until it first runs, because a
//! branch that is never taken may use tables or features that do not exist.
#![allow(missing_docs)] // the variants and fields are named after the clauses

mod blocks;
mod cursors;
mod reader;
mod statements;

pub use reader::{parse, strings, words};

use crate::ddl::TypeReference;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::{Error, Result, SqlState};

/// The number of a variable. The predefined variables come first, and FOUND follows them.
pub type Slot = usize;

/// The function by which a fragment assigns to a part of a value. `f((x)[1].a, 9)` is `x` with 9 in that place.
pub const ASSIGN_PART: &str = "assignment to a part of a variable";

/// A parsed body.
#[derive(Debug, Default)]
pub struct Program {
    pub block: Block,
    /// All statements and expressions. An expression has the form of a query.
    pub fragments: Vec<Fragment>,
    pub names: Vec<Name>,
    /// The name under which each variable was declared.
    pub variables: Vec<String>,
    pub conflict: Conflict,
    /// The variables that are declared CONSTANT, and those declared NOT NULL.
    pub constants: Vec<Slot>,
    pub not_null: Vec<Slot>,
    /// The aliases of `$0`, which have the type of the result.
    pub results: Vec<Slot>,
    /// The variables of type `refcursor`.
    pub cursors: Vec<Slot>,
    /// The variables that are declared with COLLATE.
    pub collations: Vec<(Slot, ObjectName)>,
    /// The declared names that hide a variable of an outer block or a parameter.
    pub shadowing: Vec<String>,
}

/// The position of a fragment in its program.
#[derive(Clone, Copy, Debug)]
pub struct Sql(pub usize);

#[derive(Debug)]
pub struct Fragment {
    pub text: String,
    /// The last of the names that are in scope.
    pub scope: Option<usize>,
    /// How many rows of a query are read at most, as by INTO.
    pub rows_max: Option<usize>,
}

/// A name of a variable.
#[derive(Clone, Debug)]
pub struct Name {
    pub name: String,
    /// The label of its block, or the name of the routine.
    pub label: Option<String>,
    pub slot: Slot,
    /// Overrides the rule of the program.
    pub conflict: Option<Conflict>,
    /// The name that was last in scope before this one.
    previous: Option<usize>,
}

/// The meaning of a name that both a variable and a column have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conflict {
    #[default]
    Error,
    UseVariable,
    UseColumn,
}

impl Program {
    /// Raises 22005 for a constant.
    pub fn check_assignable(&self, slot: Slot) -> Result<()> {
        if !self.constants.contains(&slot) {
            return Ok(());
        }
        let message = format!("variable \"{}\" is declared CONSTANT", self.variables[slot]);
        Err(Error::new(SqlState::ERROR_IN_ASSIGNMENT, message))
    }

    /// The variable that a path begins with, and the rest of the path, which names a field.
    pub fn resolve<'p>(&self, scope: Option<usize>, path: &'p [String]) -> Option<(&Name, &'p [String])> {
        let mut names = std::iter::successors(scope, |at| self.names[*at].previous).map(|at| &self.names[at]);
        names.find_map(|it| match path {
            [label, name, rest @ ..] if it.label.as_ref() == Some(label) && it.name == *name => {
                Some((it, rest))
            }
            [name, rest @ ..] if it.name == *name => Some((it, rest)),
            _ => None,
        })
    }
}

#[derive(Debug, Default)]
pub struct Block {
    pub label: Option<String>,
    pub declarations: Vec<Declaration>,
    pub steps: Vec<Step>,
    pub handlers: Vec<Handler>,
    /// The variables SQLSTATE and SQLERRM of the handlers.
    pub error_slots: [Slot; 2],
}

#[derive(Debug)]
pub struct Declaration {
    pub slot: Slot,
    pub ty: TypeReference,
    /// The variable that `%TYPE` names, unless it names a column.
    pub like: Option<Slot>,
    pub not_null: bool,
    pub default: Option<Sql>,
}

#[derive(Debug)]
pub struct Handler {
    /// Names of conditions, or SQLSTATEs.
    pub conditions: Vec<String>,
    pub steps: Vec<Step>,
}

/// A statement, with its line in the body.
#[derive(Debug)]
pub struct Step {
    pub line: u64,
    pub action: Action,
}

/// A variable or a field that receives a value.
#[derive(Clone, Debug)]
pub struct Target {
    pub slot: Slot,
    pub field: Option<String>,
}

/// A statement that is written out, or that EXECUTE computes.
#[derive(Debug)]
pub enum Query {
    Static(Sql),
    Dynamic { text: Sql, using: Vec<Sql> },
    OfCursor { cursor: Slot, arguments: Vec<(Slot, Sql)>, query: Sql },
}

/// The direction of FETCH or MOVE. The first two give at most one row.
#[derive(Clone, Copy, Debug)]
pub enum Movement {
    Absolute,
    Relative,
    Forward,
    Backward,
}

/// The number that goes with a [`Movement`].
#[derive(Clone, Copy, Debug)]
pub enum Count {
    Fixed(i32),
    Computed(Sql),
}

#[derive(Debug)]
pub enum Action {
    Block(Block),
    Assign {
        target: Target,
        /// A single subscript, and the target's whole new value for the case that it is no array.
        subscript: Option<(Sql, Sql)>,
        value: Sql,
    },
    /// IF and CASE. The conditions of a simple CASE read its operand from a variable.
    Choose {
        operand: Option<(Slot, Sql)>,
        branches: Vec<(Sql, Vec<Step>)>,
        otherwise: Option<Vec<Step>>,
    },
    Loop {
        label: Option<String>,
        over: Iteration,
        steps: Vec<Step>,
    },
    Exit {
        continues: bool,
        label: Option<String>,
        condition: Option<Sql>,
    },
    Return(Option<Sql>),
    ReturnNext(Option<Sql>),
    ReturnQuery(Query),
    /// The last statement of an SQL function.
    Result(Sql),
    Run {
        query: Query,
        into: Vec<Target>,
        is_strict: bool,
    },
    Perform(Sql),
    /// COMMIT and ROLLBACK.
    EndTransaction {
        commits: bool,
    },
    Open {
        cursor: Slot,
        query: Query,
        scrolls: bool,
    },
    Fetch {
        cursor: Slot,
        movement: (Movement, Count),
        into: Vec<Target>,
    },
    Close(Slot),
    Raise(Raise),
    RaiseAgain,
    Assert {
        condition: Sql,
        message: Option<Sql>,
    },
    Diagnostics(Vec<(Target, &'static str)>),
}

#[derive(Debug)]
pub enum Iteration {
    While(Option<Sql>),
    Range {
        slot: Slot,
        is_reverse: bool,
        from: Sql,
        to: Sql,
        by: Option<Sql>,
    },
    Rows(Vec<Target>, Query),
    /// FOREACH, with the number after SLICE or 0.
    Items(Vec<Target>, Sql, usize),
}

#[derive(Debug)]
pub struct Raise {
    pub level: &'static str,
    /// The name of a condition, or a SQLSTATE.
    pub condition: Option<String>,
    pub format: Option<String>,
    pub values: Vec<Sql>,
    pub options: Vec<(&'static str, Sql)>,
}
