//! The syntax trees of statements about functions, procedures and triggers.
#![allow(missing_docs)] // the variants and fields are named after the clauses

use super::{GrantKind, Routine};
use crate::admin::{RoleSpec, SettingChange};
use datafusion::sql::sqlparser::ast::{DataType, Expr, ObjectName};
use quiver_catalog::{Language, ParameterMode, RoutineVolatility, TriggerEvent};

/// A statement about routines. Its `kind` is the word FUNCTION, PROCEDURE or ROUTINE.
#[derive(Clone, Debug)]
pub enum RoutineStatement {
    Create(CreateRoutine),
    Alter { kind: GrantKind, routine: Routine, options: Vec<RoutineOption> },
    Drop { kind: GrantKind, routines: Vec<Routine>, if_exists: bool, cascade: bool },
}

/// CREATE FUNCTION or CREATE PROCEDURE.
#[derive(Clone, Debug)]
pub struct CreateRoutine {
    pub name: ObjectName,
    pub or_replace: bool,
    pub is_procedure: bool,
    /// The parameters, followed by the columns of RETURNS TABLE.
    pub parameters: Vec<ParameterDefinition>,
    pub result: Option<TypeReference>,
    pub returns_set: bool,
    pub options: Vec<RoutineOption>,
}

#[derive(Clone, Debug)]
pub struct ParameterDefinition {
    pub name: String,
    pub mode: ParameterMode,
    pub ty: TypeReference,
    pub default: Option<Expr>,
}

/// The type of a parameter, a result or a variable.
#[derive(Clone, Debug)]
pub enum TypeReference {
    /// A type name, or `table%ROWTYPE`.
    Named(DataType),
    /// `table.column%TYPE` or `variable%TYPE`.
    Of(ObjectName),
}

/// A clause of CREATE FUNCTION, or an action of ALTER FUNCTION.
#[derive(Clone, Debug)]
pub enum RoutineOption {
    Language(Language),
    Body(String),
    /// RETURN or BEGIN ATOMIC, as the texts of statements.
    StandardBody(Vec<String>),
    Volatility(RoutineVolatility),
    Strict(bool),
    Definer(bool),
    Leakproof(bool),
    Parallel(&'static str),
    Cost(f64),
    Rows(f64),
    Setting(SettingChange),
    Rename(String),
    Owner(RoleSpec),
    Schema(String),
    Aggregate(Box<AggregateClauses>),
}

/// The options of CREATE AGGREGATE.
#[derive(Clone, Debug, Default)]
pub struct AggregateClauses {
    pub transition: Option<ObjectName>,
    pub state: Option<TypeReference>,
    pub initial: Option<String>,
    pub finish: Option<ObjectName>,
    pub finish_takes_inputs: bool,
    /// `safe` or `restricted`.
    pub parallel: Option<String>,
}

/// A statement about a trigger.
#[derive(Clone, Debug)]
pub struct TriggerStatement {
    pub name: String,
    pub table: ObjectName,
    pub action: TriggerAction,
}

#[derive(Clone, Debug)]
pub enum TriggerAction {
    Create(Box<CreateTrigger>),
    Rename(String),
    Drop { if_exists: bool },
}

#[derive(Clone, Debug)]
pub struct CreateTrigger {
    pub or_replace: bool,
    pub is_before: bool,
    pub is_instead: bool,
    pub constraint: Option<quiver_catalog::Deferral>,
    pub is_per_row: bool,
    pub events: Vec<TriggerEvent>,
    pub columns: Vec<String>,
    pub transition_tables: [Option<String>; 2],
    pub condition: Option<Expr>,
    pub function: ObjectName,
    pub arguments: Vec<String>,
}
