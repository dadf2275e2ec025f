//! Collations, statistics objects and operators: the objects of a schema that have an owner, but neither rows nor privileges.

use super::{Database, Resolutions};
use quiver_base::{ColumnId, TableId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A collation, a statistics object or an operator that a statement has created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaObject {
    /// The object's oid.
    pub oid: u32,
    /// The schema's oid.
    pub schema: u32,
    /// The object's name, or the symbol of an operator.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// The properties of its kind.
    pub definition: ObjectDefinition,
    /// The objects that the expressions of a statistics object use.
    #[serde(default)]
    pub resolved: Resolutions,
}

/// The properties that only one kind of [`SchemaObject`] has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)] // the variants are named after the objects
pub enum ObjectDefinition {
    Collation(UserCollation),
    Statistics(ExtendedStatistics),
    Operator(UserOperator),
}

/// The rules of a collation. They never change, so columns and plans carry copies of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserCollation {
    /// LC_COLLATE and LC_CTYPE if the provider is the C library, and `None` for ICU.
    pub libc: Option<[String; 2]>,
    /// The order as a BCP 47 tag, or `None` for the order of bytes.
    pub language_tag: Option<String>,
    /// Whether texts are equal only if their bytes are.
    pub is_deterministic: bool,
}

/// The definition of a statistics object. The planner does not read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtendedStatistics {
    /// The table or materialized view.
    pub table: TableId,
    /// The columns, in ascending order.
    pub columns: Vec<ColumnId>,
    /// The expressions as SQL text.
    pub expressions: Vec<String>,
    /// The columns that the expressions read.
    pub reads: Vec<ColumnId>,
    /// The letters of its [kinds](Self::KINDS).
    pub kinds: String,
    /// SET STATISTICS, or -1 for the default.
    pub target: i32,
}

impl ExtendedStatistics {
    /// The kinds of statistics over several values, with their letters in pg_statistic_ext.
    pub const KINDS: [(&str, char); 3] = [("ndistinct", 'd'), ("dependencies", 'f'), ("mcv", 'm')];
}

/// An infix operator, which is another way to call a function. The other fields are hints for PostgreSQL's planner, kept for dumps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserOperator {
    /// The oids of the types of its operands.
    pub operands: [u32; 2],
    /// The oid of the type of its result.
    pub result: u32,
    /// The oid of a user-defined or built-in function.
    pub function: u32,
    /// The symbol after COMMUTATOR.
    pub commutator: Option<String>,
    /// The symbol after NEGATOR.
    pub negator: Option<String>,
    /// The oids of the functions after RESTRICT and JOIN, or 0.
    pub estimators: [u32; 2],
    /// HASHES.
    pub hashes: bool,
    /// MERGES.
    pub merges: bool,
}

/// A kind of [`SchemaObject`]. Each has its own names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // the variants are named after the objects
pub enum SchemaObjectKind {
    Collation,
    Statistics,
    Operator,
}

impl SchemaObjectKind {
    /// The kind as messages name it.
    pub fn noun(self) -> &'static str {
        match self {
            SchemaObjectKind::Collation => "collation",
            SchemaObjectKind::Statistics => "statistics object",
            SchemaObjectKind::Operator => "operator",
        }
    }

    /// The oid of the system catalog that lists such objects.
    pub fn class(self) -> u32 {
        match self {
            SchemaObjectKind::Collation => 3456,
            SchemaObjectKind::Statistics => 3381,
            SchemaObjectKind::Operator => 2617,
        }
    }
}

/// The properties that tell the objects of a schema apart: the kind, the name, and the operands of an operator.
pub type SchemaObjectKey<'a> = (SchemaObjectKind, &'a str, Option<[u32; 2]>);

impl SchemaObject {
    /// The object's kind.
    pub fn kind(&self) -> SchemaObjectKind {
        match self.definition {
            ObjectDefinition::Collation(_) => SchemaObjectKind::Collation,
            ObjectDefinition::Statistics(_) => SchemaObjectKind::Statistics,
            ObjectDefinition::Operator(_) => SchemaObjectKind::Operator,
        }
    }

    /// The object's key in its schema.
    pub fn key(&self) -> SchemaObjectKey<'_> {
        (self.kind(), &self.name, self.operator().map(|it| it.operands))
    }

    /// The definition, if this is a collation.
    pub fn collation(&self) -> Option<&UserCollation> {
        if let ObjectDefinition::Collation(it) = &self.definition { Some(it) } else { None }
    }

    /// The definition, if this is a statistics object.
    pub fn statistics(&self) -> Option<&ExtendedStatistics> {
        if let ObjectDefinition::Statistics(it) = &self.definition { Some(it) } else { None }
    }

    /// The definition, if this is an operator.
    pub fn operator(&self) -> Option<&UserOperator> {
        if let ObjectDefinition::Operator(it) = &self.definition { Some(it) } else { None }
    }
}

impl Database {
    /// The object with a key in a schema.
    pub fn object_in(&self, schema: u32, key: SchemaObjectKey<'_>) -> Option<&Arc<SchemaObject>> {
        self.objects.values().find(|it| it.schema == schema && it.key() == key)
    }

    /// The first object with a key along a search path.
    pub fn find_object(&self, path: &[String], key: SchemaObjectKey<'_>) -> Option<&Arc<SchemaObject>> {
        path.iter().find_map(|schema| self.object_in(self.schema_named(schema)?.id, key))
    }
}
