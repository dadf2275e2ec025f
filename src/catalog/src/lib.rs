//! The catalog: databases, schemas, tables with their columns, constraints and indexes, sequences and roles. A catalog is
//! immutable, and an edit produces a new one that shares the unchanged parts. This crate does not validate edits: names are
//! checked and oids allocated before an edit is proposed, so applying it cannot fail.

mod boot;
mod composite;
mod definitions;
mod domain;
mod edit;
mod external;
mod foreign_key;
mod index_keys;
mod lookup;
mod object;
mod partitions;
mod past;
mod past_access;
mod predefined_roles;
mod privileges;
mod resolution;
mod roles;
mod routine;
mod routine_copy;
mod row_layout;
mod row_security;
mod schema_object;
mod sequence;
mod shared_serde;
mod table_options;
mod temporary;
mod text_index;
mod text_search;
mod trigger;
mod undo;
mod user_type;
mod view;
mod view_columns;

use crate::shared_serde::{arc, arc_map};
pub use boot::first_edits;
pub use boot::{BOOTSTRAP_ROLE, PG_CATALOG_SCHEMA, PUBLIC_SCHEMA};
pub use composite::{Composite, row_within};
pub use definitions::Definitions;
pub use domain::{Domain, DomainCheck, domain_of};
pub use edit::CatalogEdit;
pub use external::{External, ExternalKind, Model, SubscribedTable, Subscription};
pub use foreign_key::{ForeignKey, ReferentialAction, Referrer};
use imbl::OrdMap;
pub use index_keys::ExclusionOperator;
pub use lookup::{Keys, ShardOwners};
pub use object::{Basis, CatalogObject};
pub use partitions::{
    BoundValue, KeyValues, PartitionBound, PartitionDirectory, PartitionOf, PartitionStrategy, Partitioning,
    RangeEdge, is_partition_key_type, is_scalar_key_type, seeded_hashes,
};
pub use past::RETENTION_SETTING;
pub use past::{Change, Past, RowsVisible};
pub use predefined_roles::PredefinedRole;
pub use privileges::{Access, Acl, AclItem, ObjectKind, PUBLIC_ROLE, Privileges, Protected, Securable};
use quiver_base::{ColumnId, DatabaseId, GroupId, IndexId, ShardId, SqlType, TableId};
use quiver_index::{Metric, VectorIndexKind};
pub use resolution::{Resolution, Resolutions};
pub use roles::{DefaultSetting, Membership, Role};
pub use routine::{
    Aggregate, Language, ParameterMode, Routine, RoutineCall, RoutineParameter, RoutineVolatility, Routines,
    Support,
};
pub use routine_copy::RoutineCopy;
pub use row_security::{Policy, PolicyCommand, PolicyCondition, RowSecurity};
pub use schema_object::{
    CastUse, ExtendedStatistics, ObjectDefinition, SchemaObject, SchemaObjectKey, SchemaObjectKind, UserCast,
    UserCollation, UserOperator,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
pub use table_options::{
    CLUSTERED_OPTION, EXPIRATION_OPTION, MATERIALIZED_OPTION, OF_TYPE_OPTION, ON_COMMIT_OPTION,
    PARTITION_KEY_OPTION, SUSPENDED_OPTION, UNLOGGED_OPTION,
};
pub use temporary::{TEMPORARY_ALIAS, TEMPORARY_SCHEMA, TEMPORARY_SCHEMA_NAME};
pub use text_index::TextIndex;
pub use text_search::{
    TextSearchCopy, TextSearchDefinition, TextSearchObject, TextSearchObjects, TokenMappings,
};
pub use trigger::{Trigger, TriggerEvent, TriggerFiring};
pub use user_type::{RangeOptions, UserType, enum_within};
pub use view::{CheckOption, ViewOptions};

/// Oids below are PostgreSQL's own (pg_type, pg_proc, …) and those of the vector extension.
pub const FIRST_USER_OID: u32 = 16_384;

/// All objects of the cluster at one version.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Catalog {
    /// Rises with every edit.
    pub version: u64,
    /// The next oid to give out.
    pub next_oid: u32,
    /// The next shard id to give out.
    pub next_shard: u64,
    /// By oid.
    #[serde(with = "arc_map")]
    pub databases: OrdMap<DatabaseId, Arc<Database>>,
    /// Roles of the cluster, by oid.
    #[serde(with = "arc_map")]
    pub roles: OrdMap<u32, Arc<Role>>,
    /// The version in which each object last changed. Checkpoints of the first release have none.
    #[serde(default)]
    pub changed_in: OrdMap<CatalogObject, u64>,
    /// Identifies this catalog's definitions. It changes with each edit.
    #[serde(skip)]
    pub definitions: Definitions,
    /// Finds the table of a shard. It is derived from the tables.
    #[serde(skip)]
    pub shard_owners: ShardOwners,
    /// The oid of each role by its name.
    #[serde(skip)]
    pub role_names: OrdMap<String, u32>,
    /// The recent changes of the databases that retain their past.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub pasts: OrdMap<DatabaseId, Past>,
    /// If this catalog shows a database as it was, the last version of each of its objects. Their privileges apply too.
    #[serde(skip)]
    pub latest: Option<Arc<Database>>,
    /// In such a catalog, the tables whose policies consult rows that have changed since.
    #[serde(skip)]
    pub undecidable: Vec<TableId>,
    /// The names of dropped and renamed roles, with the version that removed each.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub former_roles: OrdMap<String, u64>,
}

quiver_base::opaque_debug!(Catalog);

/// A database.
#[derive(Clone, Serialize, Deserialize)]
pub struct Database {
    /// The database's oid.
    pub id: DatabaseId,
    /// The database's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// The Raft group that holds its shards.
    pub group: GroupId,
    /// The maximum number of concurrent sessions, or -1 for no limit.
    pub connection_limit: i32,
    /// Whether anybody may connect.
    pub allow_connections: bool,
    /// Whether the database is a template. Roles other than its owner may then copy it, and it cannot be dropped.
    pub is_template: bool,
    /// The default settings of all sessions in the database, regardless of their role.
    pub settings: Vec<DefaultSetting>,
    /// By oid. Always has pg_catalog (11), public (2200) and information_schema.
    #[serde(with = "arc_map")]
    pub schemas: OrdMap<u32, Arc<Schema>>,
    /// By oid.
    #[serde(with = "arc_map")]
    pub tables: OrdMap<TableId, Arc<Table>>,
    /// By oid.
    #[serde(with = "arc_map")]
    pub sequences: OrdMap<TableId, Arc<Sequence>>,
    /// By oid.
    #[serde(with = "arc_map")]
    pub views: OrdMap<TableId, Arc<View>>,
    /// User-defined types by oid.
    #[serde(default, with = "arc_map", skip_serializing_if = "OrdMap::is_empty")]
    pub types: OrdMap<u32, Arc<UserType>>,
    /// Composite types by oid.
    #[serde(default, with = "arc_map", skip_serializing_if = "OrdMap::is_empty")]
    pub composites: OrdMap<u32, Arc<Composite>>,
    /// Domains by oid.
    #[serde(default, with = "arc_map", skip_serializing_if = "OrdMap::is_empty")]
    pub domains: OrdMap<u32, Arc<Domain>>,
    /// The text search configurations and dictionaries that statements have created.
    #[serde(default, skip_serializing_if = "TextSearchObjects::is_empty")]
    pub text_search: TextSearchObjects,
    /// Functions and procedures.
    #[serde(default, skip_serializing_if = "Routines::is_empty")]
    pub routines: Routines,
    /// Collations, statistics objects and operators, by oid.
    #[serde(default, with = "arc_map", skip_serializing_if = "OrdMap::is_empty")]
    pub objects: OrdMap<u32, Arc<SchemaObject>>,
    /// Models and subscriptions, by oid.
    #[serde(default, with = "arc_map", skip_serializing_if = "OrdMap::is_empty")]
    pub externals: OrdMap<u32, Arc<External>>,
    /// Installed extensions: name and the schema's oid. `vector` is there from the start, as template databases have it.
    pub extensions: OrdMap<String, u32>,
    /// Comments: (class oid, object oid, column number or 0) to text.
    pub comments: OrdMap<(u32, u32, u32), String>,
    /// The ACLs and default privileges that statements have changed. [`Database::acl`] knows the others.
    #[serde(default, with = "arc_map", skip_serializing_if = "OrdMap::is_empty")]
    pub acls: OrdMap<Securable, Arc<Acl>>,
    /// Whether objects without a stored ACL grant everything to PUBLIC, as they do in every database of a release without
    /// privileges.
    #[serde(default = "is_open_unless_stored", skip_serializing_if = "Clone::clone")]
    pub open_access: bool,
    /// Finds objects by their names. It is derived from the objects.
    #[serde(skip)]
    pub keys: Keys,
}

fn is_open_unless_stored() -> bool {
    true
}

quiver_base::opaque_debug!(Database);

/// A schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    /// The schema's oid.
    pub id: u32,
    /// The schema's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
}

/// A table (a collection is the same thing).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Table {
    /// The table's oid.
    pub id: TableId,
    /// The schema's oid.
    pub schema: u32,
    /// The table's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// All columns ever, dropped ones included, in attnum order: `columns[i].id == i + 1`.
    pub columns: Vec<Column>,
    /// Constraints.
    pub constraints: Vec<Constraint>,
    /// Indexes, those behind constraints included.
    pub indexes: Vec<Index>,
    /// The shards that store the table's rows. TRUNCATE and rewrites assign new ones.
    pub shards: Vec<ShardId>,
    /// The columns whose hash selects a row's shard. If the list is empty, a row may go to any shard.
    pub shard_key: Vec<ColumnId>,
    /// `WITH (…)` options as given.
    pub options: Vec<(String, String)>,
    /// Rises with every change of this table.
    pub version: u64,
    /// The foreign keys that reference this table, including its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub referrers: Vec<Referrer>,
    /// The foreign keys from and to this table that its writes ignore after DISABLE TRIGGER ALL, by their oids.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disabled_foreign_keys: Vec<u32>,
    /// Row-level security and its policies.
    #[serde(default, skip_serializing_if = "RowSecurity::is_unused")]
    pub row_security: RowSecurity,
    /// Triggers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<Arc<Trigger>>,
    /// The routines that its stored expressions call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<RoutineCall>,
    /// The objects that its definitions use.
    #[serde(default)]
    pub resolved: Resolutions,
    /// PARTITION BY. Such a table has no shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitioning: Option<Box<Partitioning>>,
    /// PARTITION OF.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_of: Option<Box<PartitionOf>>,
}

/// A column.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Column {
    /// The column's attnum.
    pub id: ColumnId,
    /// The column's name.
    pub name: String,
    /// The column's type.
    #[serde(with = "quiver_base::stored_type")]
    pub ty: SqlType,
    /// NOT NULL.
    pub not_null: bool,
    /// DEFAULT.
    pub default: Option<ColumnDefault>,
    /// GENERATED … AS IDENTITY.
    pub identity: Option<Identity>,
    /// The value, in text form, for rows that were written before the column was added.
    pub missing: Option<String>,
    /// Whether the column has been dropped. It keeps its position but is invisible.
    pub dropped: bool,
    /// GENERATED ALWAYS AS (…) STORED: SQL text that the binder parses again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generated: Option<String>,
    /// The oid of its type, if that is a domain or an array of a domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<u32>,
    /// COLLATE, or the collation of its domain, unless it is the default: `Collation::stored_form` of `quiver_types`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<String>,
    /// Whether the column was declared with the row type of a table or a view, which restricts changes to that relation. It is
    /// false for a column that got such a type from a query, because released versions accept those changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub declares_row_type: bool,
}

/// A default expression.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnDefault {
    /// SQL text, in the form pg_get_expr shows, that the binder parses again.
    pub sql: String,
    /// The sequence that it takes values from, if it is a serial column's.
    pub sequence: Option<TableId>,
}

/// An identity column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// ALWAYS (an explicit value is refused) or BY DEFAULT.
    pub always: bool,
    /// The sequence that generates the column's values.
    pub sequence: TableId,
}

/// A table constraint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// The constraint's oid in pg_constraint.
    pub id: u32,
    /// The constraint's name, unique in the table.
    pub name: String,
    /// The kind of constraint, with its definition.
    pub kind: ConstraintKind,
}

/// The kind of a constraint, with its definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConstraintKind {
    /// PRIMARY KEY, enforced by an index of the same name.
    PrimaryKey {
        /// That index.
        index: IndexId,
    },
    /// UNIQUE, enforced by an index of the same name.
    Unique {
        /// That index.
        index: IndexId,
    },
    /// CHECK.
    Check {
        /// SQL text that the binder parses again.
        sql: String,
        /// Columns it reads.
        columns: Vec<ColumnId>,
        /// NOT VALID: rows that existed before the constraint may violate it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        not_valid: bool,
        /// NO INHERIT, with which it cannot stand for a constraint of a partitioned table.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        no_inherit: bool,
    },
    /// FOREIGN KEY.
    ForeignKey(ForeignKey),
    /// EXCLUDE, enforced by an index of the same name.
    Exclusion {
        /// That index, whose keys have the operators.
        index: IndexId,
    },
}

/// An index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// The index's oid.
    pub id: IndexId,
    /// The index's name, unique in the schema.
    pub name: String,
    /// The index's access method.
    pub method: IndexMethod,
    /// Key columns.
    pub columns: Vec<KeyColumn>,
    /// No two rows share a key.
    pub unique: bool,
    /// `WITH (…)` options as given.
    pub options: Vec<(String, String)>,
    /// WHERE: the predicate of a partial index.
    pub predicate: Option<IndexText>,
    /// INCLUDE: the non-key columns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub include: Vec<ColumnId>,
    /// NULLS NOT DISTINCT: NULLs count as equal in the uniqueness check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nulls_equal: bool,
    /// When the key of a constraint is checked.
    #[serde(default, skip_serializing_if = "Deferral::is_never")]
    pub deferral: Deferral,
}

/// Whether the check of a unique key, or a constraint trigger, can wait for the end of the transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deferral {
    /// NOT DEFERRABLE.
    #[default]
    Never,
    /// DEFERRABLE INITIALLY IMMEDIATE.
    OnRequest,
    /// DEFERRABLE INITIALLY DEFERRED.
    Initially,
}

impl Deferral {
    /// Whether the constraint is not deferrable.
    pub fn is_never(&self) -> bool {
        *self == Deferral::Never
    }
}

/// A key column of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyColumn {
    /// The column; 0 where an expression is in its place.
    pub column: ColumnId,
    /// DESC.
    pub descending: bool,
    /// NULLS FIRST.
    pub nulls_first: bool,
    /// The expression in place of a column.
    pub expression: Option<IndexText>,
    /// The operator class, where it is not the default one.
    pub class: Option<String>,
    /// The operator after WITH, in the index of an exclusion constraint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclusion: Option<ExclusionOperator>,
    /// The name and the parameters of an operator class that was given some. They are only shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class_parameters: Option<(String, Vec<(String, String)>)>,
    /// SET STATISTICS of an expression, which is only shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statistics: Option<String>,
    /// COLLATE in a partition key, which is only shown. An index has it in its expression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<String>,
}

/// An expression over a row that the catalog keeps for an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexText {
    /// SQL text, in the form pg_get_expr shows, that the binder parses again.
    pub sql: String,
    /// The expression's type.
    pub ty: SqlType,
    /// Columns it reads.
    pub columns: Vec<ColumnId>,
    /// The text search objects that it needs. `None` if it can never need one that a statement has created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text_search: Option<Box<TextSearchCopy>>,
    /// The user-defined functions that it calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub routines: Option<Box<RoutineCopy>>,
}

impl Index {
    /// The expressions among its keys, and its condition.
    pub fn texts(&self) -> impl Iterator<Item = &IndexText> {
        self.columns.iter().filter_map(|key| key.expression.as_ref()).chain(&self.predicate)
    }

    /// Whether the index depends on a column.
    pub fn reads(&self, column: ColumnId) -> bool {
        self.columns.iter().any(|key| key.column == column)
            || self.include.contains(&column)
            || self.texts().any(|text| text.columns.contains(&column))
    }

    /// Whether the index has no predicate and no expressions, and treats NULLs as distinct.
    pub fn is_plain(&self) -> bool {
        self.predicate.is_none()
            && !self.nulls_equal
            && self.columns.iter().all(|key| key.expression.is_none())
    }

    /// Whether a plan may count on one row at most for any values of its columns. A deferrable key can have duplicates for a
    /// while.
    pub fn is_strict_key(&self) -> bool {
        self.unique && self.is_plain() && self.deferral.is_never()
    }

    /// Whether it is over vectors.
    pub fn is_vector(&self) -> bool {
        matches!(self.method, IndexMethod::Vector { .. })
    }
}

/// The access method of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexMethod {
    /// An index of values: unique checks, look-ups of keys, and the rows of a filter. Shown as btree.
    BTree,
    /// A vector index: one graph or one set of lists per sealed segment.
    Vector {
        /// The operator class's distance.
        metric: Metric,
        /// hnsw or ivfflat, with build parameters.
        kind: VectorIndexKind,
    },
    /// An index of single values, for equality. It is stored like a B-tree index.
    Hash,
    /// An index of the items of arrays, the leaves and keys of jsonb, the lexemes of tsvectors or the trigrams of texts.
    Gin,
    /// The terms of texts, for ranking by BM25.
    Bm25(#[serde(with = "arc")] Arc<TextIndex>),
    /// An index of lexemes or trigrams, kept as a gin index is, or of ranges and scalars, kept as a B-tree is.
    Gist,
    /// An index for ranges of values. Kept as a B-tree is, without an order.
    Brin,
    /// An index of ranges, networks or texts. Kept as a gist index is.
    SpGist,
}

/// A sequence. Its position advances through the log in steps of a cached range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequence {
    /// The sequence's oid.
    pub id: TableId,
    /// The schema's oid.
    pub schema: u32,
    /// The sequence's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// smallint, integer or bigint.
    pub ty: SqlType,
    /// START WITH.
    pub start: i64,
    /// INCREMENT BY.
    pub increment: i64,
    /// MINVALUE.
    pub min: i64,
    /// MAXVALUE.
    pub max: i64,
    /// CYCLE.
    pub cycle: bool,
    /// CACHE, which is only kept and shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<i64>,
    /// The first value that has not been allocated. It is durable.
    pub next: i64,
    /// All values are used up.
    pub exhausted: bool,
    /// OWNED BY: the column with which the sequence is dropped.
    pub owned_by: Option<(TableId, ColumnId)>,
}

/// A view: a query under a name. A materialized view is a view and a table that have the same oid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// The view's oid.
    pub id: TableId,
    /// The schema's oid.
    pub schema: u32,
    /// The view's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// Columns with their types, in attnum order.
    #[serde(with = "view_columns")]
    pub columns: Vec<(String, SqlType)>,
    /// The positions of the computed columns. The modifiers of their types only say how the values are represented.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub computed: Vec<usize>,
    /// The positions of the columns whose collation is not the default one, each with the stored form of that collation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub collations: Vec<(usize, String)>,
    /// The positions of the columns whose type is a domain or an array of one, each with the oid of that type.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domains: Vec<(usize, u32)>,
    /// The defaults of columns, as SQL text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defaults: Vec<(ColumnId, String)>,
    /// SQL text that the binder parses again; no `*` in its select list.
    pub sql: String,
    /// Where its unqualified names are looked up, whatever the session's search_path.
    pub search_path: Vec<String>,
    /// Tables and views that it reads.
    pub reads: Vec<TableId>,
    /// `WITH (…)` options.
    #[serde(default, skip_serializing_if = "ViewOptions::is_empty")]
    pub options: ViewOptions,
    /// Triggers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<Arc<Trigger>>,
    /// The routines that its stored expressions call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<RoutineCall>,
    /// The objects that its definitions use.
    #[serde(default)]
    pub resolved: Resolutions,
}
