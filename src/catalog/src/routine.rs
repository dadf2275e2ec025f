//! User-defined functions and procedures. Their types are stored as oids, so that they follow changes of tables, enum types and
//! domains.

use imbl::{OrdMap, OrdSet};
use quiver_base::TableId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A dependency of a stored expression on a routine that it calls directly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RoutineCall {
    /// The number of the column, or the oid of the constraint, policy, trigger, view or domain, that has the expression.
    pub caller: u32,
    /// The routine's oid.
    pub routine: u32,
}

/// A function, a procedure or an aggregate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Routine {
    /// Its oid in pg_proc.
    pub oid: u32,
    /// The schema's oid.
    pub schema: u32,
    /// Its name, which overloads share.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// Whether it is run with CALL.
    pub is_procedure: bool,
    /// All parameters, followed by the columns of RETURNS TABLE.
    pub parameters: Vec<RoutineParameter>,
    /// The oid of the result's type.
    pub result: u32,
    /// SETOF or TABLE.
    pub returns_set: bool,
    /// The language of the body.
    pub language: Language,
    /// The source text. Its names are resolved when it runs.
    pub body: String,
    /// IMMUTABLE, STABLE or VOLATILE.
    pub volatility: RoutineVolatility,
    /// Whether a NULL argument gives NULL without a call.
    pub is_strict: bool,
    /// SECURITY DEFINER.
    pub is_definer: bool,
    /// The SET clauses.
    pub settings: Vec<(String, String)>,
    /// LEAKPROOF. Like the following hints, it is shown in pg_proc and does not change any plan.
    pub is_leakproof: bool,
    /// The word after PARALLEL, unless that is `unsafe`.
    pub parallel: Option<String>,
    /// COST.
    pub cost: Option<f64>,
    /// ROWS.
    pub rows: Option<f64>,
    /// The relations that a body in the form of the SQL standard names. Any other body records no dependencies, as in PostgreSQL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reads: Vec<TableId>,
    /// The oids of the routines that such a body calls.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<u32>,
    /// The objects that its definitions use.
    #[serde(default)]
    pub resolved: super::Resolutions,
    /// Whether the body was written after RETURN or BEGIN ATOMIC. Release 5e06989 did not record that: see
    /// [`Self::has_standard_body`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_standard: bool,
    /// How the result is computed, if this is an aggregate. An aggregate has no body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aggregate: Option<Box<Aggregate>>,
}

/// The definition of an aggregate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aggregate {
    /// SFUNC, which computes the next state from the state and a row.
    pub transition: Support,
    /// The oid of STYPE.
    pub state: u32,
    /// INITCOND, the text of the first state.
    pub initial: Option<String>,
    /// FINALFUNC, which computes the result from the last state.
    pub finish: Option<Support>,
    /// FINALFUNC_EXTRA: the final function also gets a NULL for each input.
    pub finish_takes_inputs: bool,
}

/// A function that an aggregate calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Support {
    /// A function of `pg_catalog`.
    BuiltIn {
        /// Its name.
        name: String,
        /// Whether a NULL argument gives NULL.
        is_strict: bool,
    },
    /// The oid of a user-defined function.
    Defined(u32),
}

impl Aggregate {
    /// Its functions.
    pub fn supports(&self) -> impl Iterator<Item = &Support> {
        std::iter::once(&self.transition).chain(&self.finish)
    }
}

impl Support {
    /// The oid of the function, if it is user-defined.
    pub fn oid(&self) -> Option<u32> {
        if let Support::Defined(oid) = self { Some(*oid) } else { None }
    }
}

// COST and ROWS are positive numbers, never NaN.
impl Eq for Routine {}

/// A parameter of a routine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutineParameter {
    /// Its name, or an empty string.
    pub name: String,
    /// The direction in which it passes a value.
    pub mode: ParameterMode,
    /// The oid of its type.
    pub ty: u32,
    /// The expression after DEFAULT.
    pub default: Option<String>,
}

/// The direction in which a parameter passes a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum ParameterMode {
    In,
    Out,
    InOut,
    Variadic,
    Table,
}

impl ParameterMode {
    /// Whether the caller gives a value.
    pub fn is_input(self) -> bool {
        matches!(self, Self::In | Self::InOut | Self::Variadic)
    }

    /// Whether the parameter is part of the result.
    pub fn is_output(self) -> bool {
        matches!(self, Self::Out | Self::InOut | Self::Table)
    }
}

/// The language of a routine's body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum Language {
    Sql,
    #[default]
    Plpgsql,
}

/// What a routine promises about its result and its effects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum RoutineVolatility {
    Immutable,
    Stable,
    #[default]
    Volatile,
}

impl Routine {
    /// The oid of pg_proc, which is the class of comments on routines.
    pub const CLASS: u32 = 1255;
    /// The oid of the type `refcursor`.
    pub const REFCURSOR: u32 = 1790;
    /// The oid of the pseudo-type `record`.
    pub const RECORD: u32 = 2249;
    /// The oid of the pseudo-type `void`.
    pub const VOID: u32 = 2278;
    /// The oid of the pseudo-type `trigger`.
    pub const TRIGGER: u32 = 2279;

    /// The parameters that the caller gives values to.
    pub fn inputs(&self) -> impl Iterator<Item = &RoutineParameter> {
        self.parameters.iter().filter(|it| it.mode.is_input())
    }

    /// The parameters that make up the result.
    pub fn outputs(&self) -> impl Iterator<Item = &RoutineParameter> {
        self.parameters.iter().filter(|it| it.mode.is_output())
    }

    /// The types that tell it from its overloads.
    pub fn input_types(&self) -> Vec<u32> {
        self.inputs().map(|it| it.ty).collect()
    }

    /// The types of all parameters and of the result.
    pub fn types(&self) -> impl Iterator<Item = u32> {
        self.parameters.iter().map(|it| it.ty).chain([self.result])
    }

    /// Whether it may write.
    pub fn is_volatile(&self) -> bool {
        self.volatility == RoutineVolatility::Volatile
    }

    /// The word for it in messages.
    pub fn noun(&self) -> &'static str {
        match (self.is_procedure, &self.aggregate) {
            (true, _) => "procedure",
            (false, Some(_)) => "aggregate",
            (false, None) => "function",
        }
    }

    /// Whether the body has the form of the SQL standard, whose names were resolved when the routine was created.
    pub fn has_standard_body(&self) -> bool {
        self.is_standard || !self.reads.is_empty() || !self.calls.is_empty()
    }

    /// The types that it needs, including the state of an aggregate.
    pub fn needed_types(&self) -> impl Iterator<Item = u32> {
        self.types().chain(self.aggregate.as_ref().map(|it| it.state))
    }

    /// The user-defined functions that it needs as an aggregate.
    pub fn supports(&self) -> impl Iterator<Item = u32> {
        self.aggregate.iter().flat_map(|it| it.supports()).filter_map(Support::oid)
    }
}

/// The routines of a database, indexed by oid and by name. They are stored as a list.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Arc<Routine>>", into = "Vec<Arc<Routine>>")]
pub struct Routines {
    by_oid: OrdMap<u32, Arc<Routine>>,
    names: OrdMap<String, OrdSet<u32>>,
}

impl Routines {
    /// Whether the database has no routine.
    pub fn is_empty(&self) -> bool {
        self.by_oid.is_empty()
    }

    /// The routine with this oid.
    pub fn get(&self, oid: u32) -> Option<&Arc<Routine>> {
        self.by_oid.get(&oid)
    }

    /// All routines, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Routine>> {
        self.by_oid.values()
    }

    /// The routines with this name in any schema.
    pub fn named<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Routine>> + use<'a> {
        self.names.get(name).into_iter().flatten().filter_map(|oid| self.get(*oid))
    }

    /// The routines with this name in some schemas, in the order of these schemas.
    pub fn along(&self, schemas: &[u32], name: &str) -> Vec<&Arc<Routine>> {
        let mut found: Vec<_> = self.named(name).filter(|it| schemas.contains(&it.schema)).collect();
        found.sort_by_key(|it| schemas.iter().position(|schema| *schema == it.schema));
        found
    }

    /// Whether no routine has changed between two versions of the catalog.
    pub fn ptr_eq(&self, other: &Routines) -> bool {
        self.by_oid.ptr_eq(&other.by_oid)
    }

    pub(super) fn put(&mut self, routine: Arc<Routine>) {
        self.remove(routine.oid);
        self.names.entry(routine.name.clone()).or_default().insert(routine.oid);
        self.by_oid.insert(routine.oid, routine);
    }

    pub(super) fn remove(&mut self, oid: u32) {
        let Some(routine) = self.by_oid.remove(&oid) else { return };
        let others = self.names.remove(&routine.name).unwrap_or_default().without(&oid);
        if !others.is_empty() {
            self.names.insert(routine.name.clone(), others);
        }
    }
}

impl From<Vec<Arc<Routine>>> for Routines {
    fn from(list: Vec<Arc<Routine>>) -> Routines {
        let mut routines = Routines::default();
        list.into_iter().for_each(|routine| routines.put(routine));
        routines
    }
}

impl From<Routines> for Vec<Arc<Routine>> {
    fn from(routines: Routines) -> Self {
        routines.iter().cloned().collect()
    }
}
