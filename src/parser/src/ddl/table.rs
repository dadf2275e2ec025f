//! The syntax trees of CREATE TABLE: columns, constraints and partitioning.

use super::SequenceOption;
use crate::{ColumnSetting, Parameter};
use datafusion::sql::sqlparser::ast::{DataType, Expr, Ident, IndexColumn, ObjectName, Query};
use quiver_catalog::{Deferral, ReferentialAction};

/// CREATE TABLE or CREATE MATERIALIZED VIEW.
#[derive(Clone, Debug)]
pub struct CreateTable {
    /// The table's name.
    pub name: ObjectName,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The list in parentheses, in its order. A partition or a typed table has only constraints here.
    pub elements: Vec<TableElement>,
    /// PARTITION OF.
    pub partition_of: Option<PartitionOf>,
    /// `OF type`.
    pub of_type: Option<TypedTable>,
    /// PARTITION BY.
    pub partition_by: Option<PartitionBy>,
    /// `WITH (…)`.
    pub parameters: Vec<Parameter>,
    /// The query of CREATE TABLE AS.
    pub query: Option<TableQuery>,
    /// The words before TABLE. TEMPORARY is not among them, because the parser puts such a name into the schema `pg_temp`.
    pub kind: TableKind,
    /// `drop` or `delete rows` after ON COMMIT.
    pub on_commit: Option<&'static str>,
}

/// The kinds of relations that store rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum TableKind {
    Ordinary,
    Unlogged,
    MaterializedView,
}

/// The query of CREATE TABLE AS.
#[derive(Clone, Debug)]
pub struct TableQuery {
    /// Names for the first columns.
    pub column_names: Vec<Ident>,
    /// What follows AS.
    pub source: TableSource,
    /// False for WITH NO DATA.
    pub with_data: bool,
}

/// Where the rows of CREATE TABLE AS come from.
#[derive(Clone, Debug)]
pub enum TableSource {
    /// A query.
    Query(Box<Query>),
    /// EXECUTE: the name of a prepared statement, and the texts of its arguments.
    Execute(String, Vec<String>),
}

/// An item in the parentheses of CREATE TABLE.
#[derive(Clone, Debug)]
#[allow(missing_docs, clippy::large_enum_variant)] // named after their contents; columns are the most common
pub enum TableElement {
    Column(ColumnDefinition),
    Constraint(TableConstraint),
    Like(Like),
}

/// The definition of a column.
#[derive(Clone, Debug)]
pub struct ColumnDefinition {
    /// The column's name.
    pub name: Ident,
    /// The column's type.
    pub data_type: DataType,
    /// STORAGE and COMPRESSION.
    pub settings: Vec<ColumnSetting>,
    /// The constraints, in their order.
    pub constraints: Vec<ColumnConstraint>,
}

/// A clause after the type in a column's definition.
#[derive(Clone, Debug)]
pub enum ColumnConstraint {
    /// NULL.
    Null,
    /// NOT NULL.
    NotNull,
    /// COLLATE.
    Collate(ObjectName),
    /// DEFAULT.
    Default(Expr),
    /// `GENERATED ALWAYS AS (…) STORED`.
    Generated(Expr),
    /// `GENERATED … AS IDENTITY`.
    Identity {
        /// True for ALWAYS, and false for BY DEFAULT.
        always: bool,
        /// The options of the column's sequence.
        options: Vec<SequenceOption>,
    },
    /// CHECK, UNIQUE, PRIMARY KEY or REFERENCES, as the equivalent table constraint.
    Table(TableConstraint),
}

/// A constraint of a table.
#[derive(Clone, Debug)]
pub struct TableConstraint {
    /// The name after CONSTRAINT.
    pub name: Option<Ident>,
    /// The rule that rows must obey.
    pub definition: ConstraintDefinition,
    /// NOT VALID.
    pub not_valid: bool,
    /// NO INHERIT.
    pub no_inherit: bool,
}

/// The rule of a constraint.
#[derive(Clone, Debug)]
pub enum ConstraintDefinition {
    /// CHECK.
    Check(Box<Expr>),
    /// PRIMARY KEY or UNIQUE.
    Key(KeyDefinition),
    /// `PRIMARY KEY USING INDEX` or `UNIQUE USING INDEX`.
    KeyOfIndex {
        /// True for PRIMARY KEY, and false for UNIQUE.
        primary: bool,
        /// The existing index.
        index: Ident,
        /// DEFERRABLE and INITIALLY DEFERRED.
        deferral: Deferral,
    },
    /// FOREIGN KEY.
    ForeignKey(ForeignKeyDefinition),
    /// EXCLUDE.
    Exclusion(Box<ExclusionDefinition>),
}

/// EXCLUDE.
#[derive(Clone, Debug)]
pub struct ExclusionDefinition {
    /// The access method after USING, or `btree`.
    pub method: String,
    /// The keys, each with the operator after WITH.
    pub elements: Vec<(IndexColumn, String)>,
    /// The parameters of each key's operator class.
    pub class_parameters: Vec<Vec<Parameter>>,
    /// INCLUDE.
    pub include: Vec<Ident>,
    /// `WITH (…)` of the constraint's index.
    pub parameters: Vec<Parameter>,
    /// WHERE.
    pub predicate: Option<Expr>,
    /// DEFERRABLE and INITIALLY DEFERRED.
    pub deferral: Deferral,
}

/// PRIMARY KEY or UNIQUE.
#[derive(Clone, Debug, Default)]
pub struct KeyDefinition {
    /// True for PRIMARY KEY, and false for UNIQUE.
    pub primary: bool,
    /// The key's columns.
    pub columns: Vec<Ident>,
    /// INCLUDE.
    pub include: Vec<Ident>,
    /// NULLS NOT DISTINCT.
    pub nulls_equal: bool,
    /// DEFERRABLE and INITIALLY DEFERRED.
    pub deferral: Deferral,
    /// `WITH (…)` of the key's index.
    pub parameters: Vec<Parameter>,
}

/// FOREIGN KEY.
#[derive(Clone, Debug)]
pub struct ForeignKeyDefinition {
    /// The referencing columns.
    pub columns: Vec<Ident>,
    /// The referenced table.
    pub table: ObjectName,
    /// The referenced columns. Without any, the key refers to the primary key.
    pub referenced: Vec<Ident>,
    /// MATCH FULL.
    pub match_full: bool,
    /// ON DELETE.
    pub on_delete: ReferentialAction,
    /// The columns of `ON DELETE SET NULL (…)` or `SET DEFAULT (…)`. Without any, the action sets all columns.
    pub set_columns: Vec<Ident>,
    /// ON UPDATE.
    pub on_update: ReferentialAction,
    /// DEFERRABLE.
    pub deferrable: bool,
    /// INITIALLY DEFERRED.
    pub deferred: bool,
}

/// `LIKE source [INCLUDING …]`.
#[derive(Clone, Debug)]
pub struct Like {
    /// The table or view whose columns are copied.
    pub source: ObjectName,
    /// The other parts that are copied.
    pub including: LikeOptions,
}

/// The parts of a table that LIKE copies beside names, types and NOT NULL.
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs)] // PostgreSQL's words
pub struct LikeOptions {
    pub comments: bool,
    pub compression: bool,
    pub constraints: bool,
    pub defaults: bool,
    pub generated: bool,
    pub identity: bool,
    pub indexes: bool,
    pub statistics: bool,
    pub storage: bool,
}

/// PARTITION BY.
#[derive(Clone, Debug)]
pub struct PartitionBy {
    /// RANGE, LIST or HASH.
    pub strategy: PartitionStrategy,
    /// The keys, of which there is at least one.
    pub keys: Vec<PartitionKey>,
}

/// How rows are assigned to partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum PartitionStrategy {
    Range,
    List,
    Hash,
}

/// One key of PARTITION BY.
#[derive(Clone, Debug)]
pub struct PartitionKey {
    /// `Expr::Identifier` for a column, `Expr::Nested` for an expression in parentheses, or a call.
    pub expr: Expr,
    /// COLLATE.
    pub collation: Option<ObjectName>,
    /// The operator class.
    pub class: Option<ObjectName>,
}

/// PARTITION OF.
#[derive(Clone, Debug)]
pub struct PartitionOf {
    /// The partitioned table.
    pub parent: ObjectName,
    /// The items `column [WITH OPTIONS] constraints` of the list in parentheses.
    pub columns: Vec<(Ident, Vec<ColumnConstraint>)>,
    /// The rows that belong to the partition.
    pub bound: PartitionBound,
}

/// `OF type`.
#[derive(Clone, Debug)]
pub struct TypedTable {
    /// The composite type.
    pub name: ObjectName,
    /// The items `column [WITH OPTIONS] constraints` of the list in parentheses.
    pub columns: Vec<(Ident, Vec<ColumnConstraint>)>,
}

/// FOR VALUES or DEFAULT.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the fields are named after the clauses
pub enum PartitionBound {
    /// DEFAULT.
    Default,
    /// `FOR VALUES IN (…)`.
    List(Vec<Expr>),
    /// `FOR VALUES FROM (…) TO (…)`.
    Range { from: Vec<RangeBound>, to: Vec<RangeBound> },
    /// `FOR VALUES WITH (MODULUS m, REMAINDER r)`. The parser does not compare the two numbers.
    Hash { modulus: u32, remainder: u32 },
}

/// One value in the bound of a range partition.
#[derive(Clone, Debug)]
pub enum RangeBound {
    /// MINVALUE.
    Min,
    /// MAXVALUE.
    Max,
    /// An expression.
    Value(Box<Expr>),
}

/// CREATE TABLE … CLONE.
#[derive(Clone, Debug)]
pub struct CloneTable {
    /// The new table.
    pub name: ObjectName,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// Whether the statement says UNLOGGED.
    pub is_unlogged: bool,
    /// The table that is cloned.
    pub source: ObjectName,
    /// AS OF SYSTEM TIME.
    pub time: Option<crate::SystemTime>,
    /// `WITH (…)`.
    pub parameters: Vec<Parameter>,
}
