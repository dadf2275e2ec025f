//! The syntax trees of statements that change a database's catalog. Names, expressions, type names and queries in them are
//! sqlparser's nodes.

mod access;
mod alter;
mod objects;
mod routines;
mod schema_objects;
mod table;
mod text_search;

pub use access::{
    AlterPolicy, CreatePolicy, DefaultPrivileges, DropPolicy, Grant, GrantAction, GrantKind, GrantObjects,
    Grantee, PolicyCommand, Privilege, Routine, RowSecurity,
};
pub use alter::{AlterRelation, ColumnAction, DetachMode, RelationKind, TableAction, TriggerChoice};
pub use objects::{
    AbsentObject, AlterSequence, AttributeChange, CommentTarget, CreateDomain, CreateExtension, CreateIndex,
    CreateRange, CreateSchema, CreateSequence, CreateView, DomainChange, DropObjects, ExtensionChange,
    LabelPosition, ObjectKind, SchemaChange, SequenceOption, Truncate, TypeChange,
};
pub use routines::{
    AggregateClauses, CreateRoutine, CreateTrigger, ParameterDefinition, RoutineOption, RoutineStatement,
    TriggerAction, TriggerStatement, TypeReference,
};
pub use schema_objects::{CreateStatistics, ObjectChange, ObjectOption, ObjectReference, ObjectStatement};
pub use table::{
    CloneTable, ColumnConstraint, ColumnDefinition, ConstraintDefinition, CreateTable, ExclusionDefinition,
    ForeignKeyDefinition, KeyDefinition, Like, LikeOptions, PartitionBound, PartitionBy, PartitionKey,
    PartitionOf, PartitionStrategy, RangeBound, TableConstraint, TableElement, TableKind, TableQuery,
    TableSource, TypedTable,
};
pub use text_search::{DefinitionOption, MappingChange, OptionValue, TextSearchChange};

use crate::admin::RoleSpec;
use datafusion::sql::sqlparser::ast::{DataType, Ident, ObjectName};
use quiver_base::{Error, Result, SqlState, TextSearchKind};
use quiver_catalog::{TEMPORARY_ALIAS, TEMPORARY_SCHEMA_NAME};

/// A statement that changes the catalog of the session's database.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the variants are named after the statements, and the fields after the clauses
#[allow(clippy::large_enum_variant)] // a statement holds one, in a box
pub enum Ddl {
    CreateTable(CreateTable),
    CloneTable(CloneTable),
    CreateIndex(CreateIndex),
    CreateView(CreateView),
    CreateSchema(CreateSchema),
    CreateSequence(CreateSequence),
    CreateEnum {
        name: ObjectName,
        labels: Vec<String>,
    },
    CreateComposite {
        name: ObjectName,
        attributes: Vec<(Ident, DataType)>,
    },
    CreateDomain(CreateDomain),
    CreateRange(CreateRange),
    CreateExtension(CreateExtension),
    CreateTextSearch {
        kind: TextSearchKind,
        name: ObjectName,
        options: Vec<DefinitionOption>,
    },
    /// ALTER TABLE, ALTER VIEW and ALTER INDEX.
    AlterRelation(AlterRelation),
    AlterSequence(AlterSequence),
    AlterSchema(Ident, SchemaChange),
    AlterType(ObjectName, TypeChange),
    AlterDomain(ObjectName, DomainChange),
    AlterExtension(Ident, ExtensionChange),
    AlterTextSearch {
        kind: TextSearchKind,
        name: ObjectName,
        change: TextSearchChange,
    },
    Drop(DropObjects),
    /// DROP of objects of a kind that Quiver does not have.
    DropAbsent {
        kind: &'static str,
        objects: Vec<AbsentObject>,
        if_exists: bool,
    },
    Truncate(Truncate),
    Cluster {
        table: Option<ObjectName>,
        index: Option<Ident>,
    },
    /// REFRESH MATERIALIZED VIEW.
    Refresh {
        name: ObjectName,
        concurrently: bool,
        with_data: bool,
    },
    /// COMMENT ON. A text of `None` removes the comment.
    Comment(CommentTarget, Option<String>),
    /// GRANT and REVOKE on objects.
    Grant(Grant),
    /// ALTER DEFAULT PRIVILEGES.
    DefaultPrivileges(DefaultPrivileges),
    ReassignOwned {
        roles: Vec<RoleSpec>,
        to: RoleSpec,
    },
    DropOwned {
        roles: Vec<RoleSpec>,
        cascade: bool,
    },
    CreatePolicy(CreatePolicy),
    AlterPolicy(AlterPolicy),
    DropPolicy(DropPolicy),
    /// CREATE, ALTER and DROP of functions and procedures.
    Routine(RoutineStatement),
    /// The statements about collations, statistics objects and operators.
    SchemaObject(ObjectStatement),
    /// CREATE, ALTER and DROP TRIGGER.
    Trigger(TriggerStatement),
}

/// The name of a TEMPORARY relation, with its schema.
pub(crate) fn temporary_name(name: &ObjectName) -> Result<ObjectName> {
    match crate::idents(name).as_slice() {
        [bare] => Ok(vec![Ident::new(TEMPORARY_ALIAS), bare.clone()].into()),
        [.., schema, _]
            if [TEMPORARY_ALIAS, TEMPORARY_SCHEMA_NAME].contains(&crate::folded(schema).as_str()) =>
        {
            Ok(name.clone())
        }
        _ => Err(Error::new(
            SqlState::INVALID_TABLE_DEFINITION,
            "cannot create temporary relation in non-temporary schema",
        )),
    }
}
