//! The syntax trees of statements about collations, statistics objects, operators and casts.

use super::Routine;
use super::routines::TypeReference;
use crate::admin::RoleSpec;
use datafusion::sql::sqlparser::ast::{Expr, ObjectName};
use quiver_catalog::{CastUse, SchemaObjectKind};

/// A statement about collations, statistics objects, operators or casts.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the variants are named after the statements, and the fields after the clauses
pub enum ObjectStatement {
    CreateCollation { name: ObjectName, if_not_exists: bool, options: Vec<ObjectOption> },
    CreateStatistics(CreateStatistics),
    CreateOperator { operator: ObjectReference, options: Vec<ObjectOption> },
    CreateCast { cast: ObjectReference, function: Option<Routine>, context: CastUse },
    Alter { object: ObjectReference, if_exists: bool, change: ObjectChange },
    Drop { kind: SchemaObjectKind, objects: Vec<ObjectReference>, if_exists: bool, cascade: bool },
    Comment(ObjectReference, Option<String>),
}

/// `name [= value]`. A string, a number or the symbol of an operator counts as a quoted name.
pub type ObjectOption = (String, Option<ObjectName>);

/// CREATE STATISTICS.
#[derive(Clone, Debug)]
pub struct CreateStatistics {
    /// The object's name, if the statement gives one.
    pub name: Option<ObjectName>,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The kinds in parentheses.
    pub kinds: Vec<String>,
    /// The columns and expressions after ON.
    pub keys: Vec<Expr>,
    /// The table after FROM.
    pub table: ObjectName,
}

/// An object as a statement names it.
#[derive(Clone, Debug)]
pub struct ObjectReference {
    /// The object's kind.
    pub kind: SchemaObjectKind,
    /// The object's name. The symbol of an operator is its last part.
    pub name: ObjectName,
    /// The types of an operator's operands, or the source and the target of a cast.
    pub operands: [Option<TypeReference>; 2],
}

/// The action of ALTER.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the variants are named after the clauses
pub enum ObjectChange {
    Rename(String),
    SetSchema(String),
    Owner(RoleSpec),
    RefreshVersion,
    SetStatistics(i32),
    SetOptions(Vec<ObjectOption>),
}
