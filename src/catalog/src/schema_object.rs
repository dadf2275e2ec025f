//! Collations, statistics objects, operators and casts: the objects that have neither rows nor privileges. SQL gives a cast no
//! name, schema or owner, so it is stored in `pg_catalog` with an empty name, and belongs to the bootstrap role.

use super::{Database, Resolutions};
use quiver_base::{ColumnId, TableId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A collation, a statistics object, an operator or a cast that a statement has created.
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
    Cast(UserCast),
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

/// An infix operator, which is another way to call a function. The other fields are hints for PostgreSQL's planner, kept for
/// dumps.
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

/// A conversion between two types.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserCast {
    /// The oids of the source type and of the target type.
    pub types: [u32; 2],
    /// The oid of a user-defined function, or `None` for a conversion through text.
    pub function: Option<u32>,
    /// The first of the contexts in which it applies.
    pub context: CastUse,
}

/// A context in which a cast may apply. A cast for one context also applies in the later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CastUse {
    /// An operand or an argument.
    Implicit,
    /// A value that is written into a column.
    Assignment,
    /// `CAST` or `::`.
    Explicit,
}

/// A kind of [`SchemaObject`]. Each has its own names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // the variants are named after the objects
pub enum SchemaObjectKind {
    Collation,
    Statistics,
    Operator,
    Cast,
}

impl SchemaObjectKind {
    /// The kind as messages name it.
    pub fn noun(self) -> &'static str {
        match self {
            SchemaObjectKind::Collation => "collation",
            SchemaObjectKind::Statistics => "statistics object",
            SchemaObjectKind::Operator => "operator",
            SchemaObjectKind::Cast => "cast",
        }
    }

    /// The oid of the system catalog that lists such objects.
    pub fn class(self) -> u32 {
        match self {
            SchemaObjectKind::Collation => 3456,
            SchemaObjectKind::Statistics => 3381,
            SchemaObjectKind::Operator => 2617,
            SchemaObjectKind::Cast => 2605,
        }
    }
}

/// The properties that tell the objects of a schema apart: the kind, the name, and the types of an operator or a cast.
pub type SchemaObjectKey<'a> = (SchemaObjectKind, &'a str, Option<[u32; 2]>);

impl SchemaObject {
    /// The object's kind.
    pub fn kind(&self) -> SchemaObjectKind {
        match self.definition {
            ObjectDefinition::Collation(_) => SchemaObjectKind::Collation,
            ObjectDefinition::Statistics(_) => SchemaObjectKind::Statistics,
            ObjectDefinition::Operator(_) => SchemaObjectKind::Operator,
            ObjectDefinition::Cast(_) => SchemaObjectKind::Cast,
        }
    }

    /// The object's key in its schema.
    pub fn key(&self) -> SchemaObjectKey<'_> {
        (self.kind(), &self.name, self.operator().map(|it| it.operands).or(self.cast().map(|it| it.types)))
    }

    /// The oid of the function that an operator or a cast calls.
    pub fn function(&self) -> Option<u32> {
        self.operator().map(|it| it.function).or_else(|| self.cast()?.function)
    }

    /// The types of a cast. An operator needs its types through its function.
    pub fn needed_types(&self) -> impl Iterator<Item = u32> {
        self.cast().into_iter().flat_map(|it| it.types)
    }

    /// The definition, if this is a cast.
    pub fn cast(&self) -> Option<&UserCast> {
        if let ObjectDefinition::Cast(it) = &self.definition { Some(it) } else { None }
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
    /// The user-defined casts, with their oids.
    pub fn casts(&self) -> impl Iterator<Item = (u32, &UserCast)> {
        self.objects.values().filter_map(|it| Some((it.oid, it.cast()?)))
    }

    /// The object with a key in a schema.
    pub fn object_in(&self, schema: u32, key: SchemaObjectKey<'_>) -> Option<&Arc<SchemaObject>> {
        self.objects.values().find(|it| it.schema == schema && it.key() == key)
    }

    /// The first object with a key along a search path.
    pub fn find_object(&self, path: &[String], key: SchemaObjectKey<'_>) -> Option<&Arc<SchemaObject>> {
        path.iter().find_map(|schema| self.object_in(self.schema_named(schema)?.id, key))
    }
}
