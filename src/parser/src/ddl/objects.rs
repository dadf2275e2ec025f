//! The syntax trees of statements about indexes, views, schemas, sequences, types and extensions, and of DROP, TRUNCATE and
//! COMMENT.

use super::Ddl;
use crate::Parameter;
use crate::admin::RoleSpec;
use datafusion::sql::sqlparser::ast::{DataType, Expr, Ident, IndexColumn, ObjectName, Query};
use quiver_base::TextSearchKind;

/// CREATE INDEX.
#[derive(Clone, Debug)]
pub struct CreateIndex {
    /// The index's name, if the statement gives one.
    pub name: Option<Ident>,
    /// The table after ON.
    pub table: ObjectName,
    /// ON ONLY.
    pub only: bool,
    /// UNIQUE.
    pub unique: bool,
    /// CONCURRENTLY.
    pub concurrently: bool,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The access method after USING, or `btree`.
    pub method: String,
    /// The keys.
    pub columns: Vec<IndexColumn>,
    /// The parameters of each key's operator class.
    pub class_parameters: Vec<Vec<Parameter>>,
    /// INCLUDE.
    pub include: Vec<Ident>,
    /// NULLS NOT DISTINCT.
    pub nulls_equal: bool,
    /// `WITH (…)`.
    pub parameters: Vec<Parameter>,
    /// WHERE.
    pub predicate: Option<Expr>,
}

/// CREATE VIEW.
#[derive(Clone, Debug)]
pub struct CreateView {
    /// The view's name.
    pub name: ObjectName,
    /// OR REPLACE.
    pub or_replace: bool,
    /// IF NOT EXISTS, which PostgreSQL does not have.
    pub if_not_exists: bool,
    /// Names for the first columns.
    pub columns: Vec<Ident>,
    /// `WITH (…)`. WITH CHECK OPTION is the parameter `check_option`.
    pub parameters: Vec<Parameter>,
    /// The query after AS.
    pub query: Box<Query>,
}

/// CREATE SCHEMA. It has a name, an owner or both.
#[derive(Clone, Debug)]
pub struct CreateSchema {
    /// The schema's name. Without one, the schema is named after its owner.
    pub name: Option<Ident>,
    /// AUTHORIZATION.
    pub owner: Option<RoleSpec>,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The statements that create objects in the new schema.
    pub elements: Vec<Ddl>,
}

/// The action of ALTER SCHEMA.
#[derive(Clone, Debug)]
pub enum SchemaChange {
    /// RENAME TO.
    Rename(Ident),
    /// OWNER TO.
    Owner(RoleSpec),
}

/// CREATE SEQUENCE.
#[derive(Clone, Debug)]
pub struct CreateSequence {
    /// The sequence's name.
    pub name: ObjectName,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The options, in their order.
    pub options: Vec<SequenceOption>,
}

/// ALTER SEQUENCE.
#[derive(Clone, Debug)]
pub struct AlterSequence {
    /// The sequence's name.
    pub name: ObjectName,
    /// IF EXISTS.
    pub if_exists: bool,
    /// The changes, in their order.
    pub changes: Vec<SequenceOption>,
}

/// An option of a sequence, or an action of ALTER SEQUENCE.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum SequenceOption {
    RenameTo(Ident),
    SetSchema(Ident),
    OwnerTo(RoleSpec),
    Restart(Option<i64>),
    Start(i64),
    Increment(i64),
    Min(Option<i64>),
    Max(Option<i64>),
    Cache(i64),
    Cycle(bool),
    /// `None` for OWNED BY NONE.
    OwnedBy(Option<ObjectName>),
    AsType(DataType),
    /// SEQUENCE NAME of an identity column.
    Name(ObjectName),
}

/// The action of ALTER TYPE.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the variants and fields are named after the clauses
pub enum TypeChange {
    Rename(Ident),
    SetSchema(Ident),
    Owner(RoleSpec),
    AddValue { label: String, if_not_exists: bool, position: Option<LabelPosition> },
    RenameValue { from: String, to: String },
    Attributes(Vec<AttributeChange>),
}

/// A change to the attributes of a composite type.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the variants and fields are named after the clauses
pub enum AttributeChange {
    /// The flag of this and the other variants is CASCADE.
    Add(Ident, DataType, bool),
    Drop {
        name: Ident,
        if_exists: bool,
        cascade: bool,
    },
    Type(Ident, DataType, bool),
    Rename(Ident, Ident, bool),
}

/// The position of a new enum label.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum LabelPosition {
    Before(String),
    After(String),
}

/// CREATE TYPE … AS RANGE.
#[derive(Clone, Debug)]
pub struct CreateRange {
    /// The name of the range type.
    pub name: ObjectName,
    /// The type of the bounds.
    pub subtype: DataType,
    /// The collation of the bounds.
    pub collation: Option<ObjectName>,
    /// `subtype_diff`.
    pub difference: Option<ObjectName>,
    /// `multirange_type_name`.
    pub multirange: Option<ObjectName>,
}

/// CREATE DOMAIN.
#[derive(Clone, Debug)]
pub struct CreateDomain {
    /// The domain's name.
    pub name: ObjectName,
    /// The underlying type.
    pub base: DataType,
    /// The COLLATE clause.
    pub collation: Option<ObjectName>,
    /// The DEFAULT clause.
    pub default: Option<Expr>,
    /// Whether NOT NULL was given.
    pub not_null: bool,
    /// The CHECK constraints with their names.
    pub checks: Vec<(Option<Ident>, Expr)>,
}

/// The action of ALTER DOMAIN.
#[derive(Clone, Debug)]
pub enum DomainChange {
    /// SET DEFAULT; `None` for DROP DEFAULT.
    Default(Option<Expr>),
    /// SET NOT NULL; false for DROP NOT NULL.
    NotNull(bool),
    /// ADD CHECK; false for NOT VALID.
    AddCheck(Option<Ident>, Expr, bool),
    /// DROP CONSTRAINT, with IF EXISTS.
    DropConstraint(Ident, bool),
    /// RENAME CONSTRAINT.
    RenameConstraint(Ident, Ident),
    /// VALIDATE CONSTRAINT.
    Validate(Ident),
    /// RENAME TO.
    Rename(Ident),
    /// OWNER TO.
    Owner(RoleSpec),
    /// SET SCHEMA.
    Schema(Ident),
}

/// CREATE EXTENSION. CASCADE is not recorded, because no extension of Quiver requires another one.
#[derive(Clone, Debug)]
pub struct CreateExtension {
    /// The extension's name.
    pub name: Ident,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// SCHEMA.
    pub schema: Option<Ident>,
    /// VERSION.
    pub version: Option<String>,
}

/// The action of ALTER EXTENSION.
#[derive(Clone, Debug)]
pub enum ExtensionChange {
    /// `UPDATE [TO version]`.
    Update(Option<String>),
    /// SET SCHEMA.
    SetSchema(Ident),
}

/// A kind of object that has a name of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum ObjectKind {
    Table,
    View,
    MaterializedView,
    Index,
    Sequence,
    Schema,
    Type,
    Domain,
    Extension,
    TextSearch(TextSearchKind),
}

impl ObjectKind {
    /// The keyword for the kind.
    pub fn keyword(self) -> &'static str {
        match self {
            ObjectKind::Table => "TABLE",
            ObjectKind::View => "VIEW",
            ObjectKind::MaterializedView => "MATERIALIZED VIEW",
            ObjectKind::Index => "INDEX",
            ObjectKind::Sequence => "SEQUENCE",
            ObjectKind::Schema => "SCHEMA",
            ObjectKind::Type => "TYPE",
            ObjectKind::Domain => "DOMAIN",
            ObjectKind::Extension => "EXTENSION",
            ObjectKind::TextSearch(TextSearchKind::Configuration) => "TEXT SEARCH CONFIGURATION",
            ObjectKind::TextSearch(TextSearchKind::Dictionary) => "TEXT SEARCH DICTIONARY",
        }
    }
}

/// DROP of one or several objects of a kind.
#[derive(Clone, Debug)]
pub struct DropObjects {
    /// The word after DROP.
    pub kind: ObjectKind,
    /// The names of the objects.
    pub names: Vec<ObjectName>,
    /// IF EXISTS.
    pub if_exists: bool,
    /// CASCADE.
    pub cascade: bool,
    /// DROP INDEX CONCURRENTLY.
    pub concurrently: bool,
}

/// An object of a kind that cannot be created, as DROP names it.
#[derive(Clone, Debug)]
pub struct AbsentObject {
    /// Its name, or that of its server or language.
    pub name: ObjectName,
    /// The type of a transform.
    pub ty: Option<DataType>,
    /// The relation of a rule.
    pub relation: Option<ObjectName>,
    /// The access method of an operator class or family.
    pub method: Option<String>,
}

/// TRUNCATE.
#[derive(Clone, Debug)]
pub struct Truncate {
    /// The tables, each with whether ONLY precedes it.
    pub tables: Vec<(ObjectName, bool)>,
    /// RESTART IDENTITY.
    pub restart_identity: bool,
    /// CASCADE.
    pub cascade: bool,
}

/// The object of COMMENT ON.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the variants and fields are named after the clauses
pub enum CommentTarget {
    Object(ObjectKind, ObjectName),
    Column { relation: ObjectName, column: Ident },
    Constraint { name: Ident, table: ObjectName },
    DomainConstraint { name: Ident, domain: ObjectName },
    Policy { name: Ident, table: ObjectName },
    Trigger { name: String, table: ObjectName },
    Routine(super::GrantKind, super::Routine),
    Database(Ident),
    Role(Ident),
}
