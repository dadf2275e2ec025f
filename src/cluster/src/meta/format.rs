//! Decides which version of the meta group's formats a value needs. Each value is written in the oldest version that can express
//! it. During a rolling upgrade, older nodes can then read it, or refuse it instead of dropping a field that they do not know.
//!
//! Every pattern here names all fields and all variants. A new field or variant therefore does not compile until this file says
//! whether older nodes may ignore it (`field: _`) or need a new [`Version`]. Do not use `..` or a wildcard arm.

mod routines;
mod types;
mod views;

use super::{CatalogChange, Member, State};
use quiver_catalog::{
    Catalog, CatalogEdit, CatalogObject, Column, ColumnDefault, Constraint, ConstraintKind, Database,
    DefaultSetting, ForeignKey, Identity, Index, IndexMethod, IndexText, KeyColumn, Membership,
    ReferentialAction, Referrer, Role, Schema, Sequence, Table,
};
use quiver_index::{HnswParams, IvfParams, Metric, Quantization, VectorIndexKind};
use std::sync::Arc;

/// A version of the formats of the meta group's commands and checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    First,
    /// Enum types, domains, foreign keys, generated columns, indexes on expressions and over some rows.
    Second,
    /// The member list.
    Third,
    /// Backup destinations.
    Fourth,
    /// `numeric` with a precision above 76, or with a scale that is negative or above the precision.
    Fifth,
    /// Privileges, row security, partitions and expiry.
    Sixth,
    /// Text search: its types, objects, extensions and indexes. JSON paths.
    Seventh,
    /// Functions, procedures and triggers. The retained past.
    Eighth,
    /// BM25 indexes of technical text. A suspended time to live. BRIN indexes, btree indexes over `jsonb`, and `fuzzystrmatch`.
    /// Models and subscriptions. Exclusion constraints, `btree_gist`, and gist and spgist indexes over ranges and scalars.
    /// Multiranges, `money`, MAC addresses and geometric types. Aggregates, domains over user-defined types, and disabled foreign
    /// keys. User-defined collations and operators, and statistics objects. Indexes that call functions of enum types. Arrays of
    /// times with a precision. Columns of the row type of a relation.
    Ninth,
}

impl Version {
    /// The version that changes of the catalog need.
    pub(crate) fn of_edits(edits: &[CatalogEdit]) -> Version {
        newest(edits)
    }

    /// This version if a feature of it is used, and otherwise the first.
    fn when(self, is_used: bool) -> Version {
        if is_used { self } else { Version::First }
    }
}

/// A value that the meta group stores.
pub(crate) trait Stored {
    /// The oldest version that can express the value.
    fn format(&self) -> Version;
}

impl<T: Stored> Stored for Arc<T> {
    fn format(&self) -> Version {
        T::format(self)
    }
}

fn newest<'a, T: Stored + 'a>(values: impl IntoIterator<Item = &'a T>) -> Version {
    values.into_iter().map(T::format).max().unwrap_or(Version::First)
}

/// Older nodes would list an extension as installed without having its functions.
fn of_extension(name: &str) -> Version {
    Version::Seventh
        .when(!matches!(name, "vector" | "plpgsql" | "pg_stat_statements"))
        .max(Version::Eighth.when(name == "citext"))
        .max(Version::Ninth.when(matches!(name, "fuzzystrmatch" | "btree_gist" | "hstore")))
}

impl Stored for State {
    fn format(&self) -> Version {
        let State { catalog, bound: _, decisions: _, requests: _, members, backup_places } = self;
        let members = newest(members.all().map(|(_, member)| member));
        catalog.format().max(members).max(Version::Fourth.when(!backup_places.is_empty()))
    }
}

impl Stored for Member {
    fn format(&self) -> Version {
        let Member { replica: _, address: _, release: _, removed: _ } = self;
        Version::Third
    }
}

impl Stored for CatalogChange {
    fn format(&self) -> Version {
        let CatalogChange { edits, made_from } = self;
        newest(edits).max(newest(made_from.iter().map(|(object, _)| object)))
    }
}

impl Stored for CatalogEdit {
    fn format(&self) -> Version {
        match self {
            CatalogEdit::PutDatabase(database) => database.format(),
            CatalogEdit::PutRole(role) => role.format(),
            CatalogEdit::PutSchema(_, schema) => schema.format(),
            CatalogEdit::PutTable(_, table) => table.format(),
            CatalogEdit::PutSequence(_, sequence) => sequence.format(),
            CatalogEdit::PutView(_, view) => view.format(),
            CatalogEdit::PutType(_, ty) => ty.format(),
            CatalogEdit::PutComposite(_, ty) => ty.format(),
            CatalogEdit::PutDomain(_, domain) => domain.format(),
            CatalogEdit::DropType(_, _) | CatalogEdit::DropDomain(_, _) => Version::Second,
            CatalogEdit::PutAcl(_, _, _) => Version::Sixth,
            CatalogEdit::PutTextSearch(_, object) => object.format(),
            CatalogEdit::DropTextSearch(_, _) => Version::Seventh,
            CatalogEdit::PutRoutine(_, routine) => routine.format(),
            CatalogEdit::DropRoutine(_, _) => Version::Eighth,
            CatalogEdit::PutExternal(_, _)
            | CatalogEdit::DropExternal(_, _)
            | CatalogEdit::PutSchemaObject(_, _)
            | CatalogEdit::DropSchemaObject(_, _) => Version::Ninth,
            CatalogEdit::PutExtension(_, name, _) => of_extension(name),
            CatalogEdit::DropDatabase(_)
            | CatalogEdit::DropRole(_)
            | CatalogEdit::DropSchema(_, _)
            | CatalogEdit::DropTable(_, _)
            | CatalogEdit::DropSequence(_, _)
            | CatalogEdit::RestartSequence(_, _, _)
            | CatalogEdit::DropView(_, _)
            | CatalogEdit::DropExtension(_, _)
            | CatalogEdit::PutComment(_, _, _)
            | CatalogEdit::RaiseCounters { next_oid: _, next_shard: _ } => Version::First,
        }
    }
}

impl Stored for Catalog {
    fn format(&self) -> Version {
        let Catalog {
            version: _,
            next_oid: _,
            next_shard: _,
            databases,
            roles,
            changed_in,
            definitions: _,
            shard_owners: _,
            role_names: _,
            // Only a database with the setting for it has a past.
            pasts: _,
            latest: _,
            undecidable: _,
            // An older node only admits these names, as it always has.
            former_roles: _,
        } = self;
        newest(databases.values()).max(newest(roles.values())).max(newest(changed_in.keys()))
    }
}

impl Stored for CatalogObject {
    fn format(&self) -> Version {
        match self {
            CatalogObject::Role(_)
            | CatalogObject::Database(_)
            | CatalogObject::Schema(_, _)
            | CatalogObject::Relation(_, _)
            | CatalogObject::Extensions(_) => Version::First,
            CatalogObject::Type(_, _) => Version::Second,
            CatalogObject::Acl(_, _) => Version::Sixth,
            CatalogObject::TextSearch(_) => Version::Seventh,
            CatalogObject::Routine(_, _) => Version::Eighth,
            CatalogObject::External(_, _) | CatalogObject::SchemaObject(_, _) => Version::Ninth,
        }
    }
}

impl Stored for Role {
    fn format(&self) -> Version {
        let Role {
            id: _,
            name: _,
            superuser: _,
            inherit: _,
            create_role: _,
            create_database: _,
            login: _,
            replication: _,
            bypass_rls: _,
            connection_limit: _,
            password: _,
            valid_until: _,
            member_of,
            settings,
            comment,
        } = self;
        Version::Sixth.when(comment.is_some()).max(newest(member_of)).max(newest(settings))
    }
}

impl Stored for Membership {
    fn format(&self) -> Version {
        let Membership { id: _, role: _, grantor: _, admin: _, inherit: _, set: _ } = self;
        Version::First
    }
}

impl Stored for DefaultSetting {
    fn format(&self) -> Version {
        let DefaultSetting { database: _, name, value: _ } = self;
        Version::Eighth.when(name == quiver_catalog::RETENTION_SETTING)
    }
}

impl Stored for Database {
    fn format(&self) -> Version {
        let Database {
            id: _,
            name: _,
            owner: _,
            group: _,
            connection_limit: _,
            allow_connections: _,
            is_template: _,
            settings,
            schemas,
            tables,
            sequences,
            views,
            types,
            composites,
            domains,
            text_search,
            routines,
            objects,
            externals,
            extensions,
            comments: _,
            acls,
            open_access,
            keys: _,
        } = self;
        Version::Sixth
            .when(!open_access || !acls.is_empty())
            .max(newest(settings))
            .max(newest(schemas.values()))
            .max(newest(tables.values()))
            .max(newest(sequences.values()))
            .max(newest(views.values()))
            .max(newest(types.values()))
            .max(newest(composites.values()))
            .max(newest(domains.values()))
            .max(newest(text_search.iter()))
            .max(newest(routines.iter()))
            .max(Version::Ninth.when(!externals.is_empty() || !objects.is_empty()))
            .max(extensions.keys().map(|name| of_extension(name)).max().unwrap_or(Version::First))
    }
}

impl Stored for Schema {
    fn format(&self) -> Version {
        let Schema { id: _, name: _, owner: _ } = self;
        Version::First
    }
}

impl Stored for Table {
    fn format(&self) -> Version {
        let Table {
            id: _,
            schema: _,
            name: _,
            owner: _,
            columns,
            constraints,
            indexes,
            shards: _,
            shard_key: _,
            options,
            version: _,
            referrers,
            disabled_foreign_keys,
            row_security,
            triggers,
            calls,
            resolved: _,
            partitioning,
            partition_of,
        } = self;
        let is_new = |name: &str| {
            [quiver_catalog::PARTITION_KEY_OPTION, quiver_catalog::EXPIRATION_OPTION].contains(&name)
        };
        let is_sorted_gist =
            |index: &Index| index.method == IndexMethod::Gist && !self.sort_keys(index).is_empty();
        Version::Sixth
            .when(options.iter().any(|(name, _)| is_new(name)))
            .max(Version::Ninth.when(self.option(quiver_catalog::SUSPENDED_OPTION).is_some()))
            .max(newest(columns))
            .max(newest(constraints))
            .max(newest(indexes))
            .max(Version::Ninth.when(indexes.iter().any(is_sorted_gist)))
            .max(newest(referrers))
            .max(Version::Ninth.when(!disabled_foreign_keys.is_empty()))
            .max(Version::Ninth.when(self.of_type().is_some()))
            .max(
                Version::Ninth
                    .when(!self.partition_key_types().iter().all(quiver_catalog::is_scalar_key_type)),
            )
            .max(row_security.format())
            .max(Version::Eighth.when(self.is_materialized()))
            .max(newest(triggers))
            .max(Version::Ninth.when(
                partitioning.is_some() && triggers.iter().any(|it| it.transition_tables != [None, None]),
            ))
            .max(Version::Eighth.when(!calls.is_empty()))
            .max(Version::Sixth.when(partitioning.is_some() || partition_of.is_some()))
    }
}

impl Stored for Column {
    fn format(&self) -> Version {
        let Column {
            id: _,
            name: _,
            ty,
            not_null: _,
            default,
            identity,
            missing: _,
            dropped: _,
            generated,
            domain,
            collation,
            declares_row_type,
        } = self;
        let own = Version::Second.when(generated.is_some() || domain.is_some());
        let is_domain_array = domain.map(quiver_catalog::domain_of) != *domain;
        let own = own.max(Version::Ninth.when(is_domain_array || *declares_row_type));
        let own = own.max(Version::Seventh.when(collation.is_some()));
        own.max(ty.format()).max(newest(default)).max(newest(identity))
    }
}

impl Stored for ColumnDefault {
    fn format(&self) -> Version {
        let ColumnDefault { sql: _, sequence: _ } = self;
        Version::First
    }
}

impl Stored for Identity {
    fn format(&self) -> Version {
        let Identity { always: _, sequence: _ } = self;
        Version::First
    }
}

impl Stored for Constraint {
    fn format(&self) -> Version {
        let Constraint { id: _, name: _, kind } = self;
        match kind {
            ConstraintKind::PrimaryKey { index: _ } | ConstraintKind::Unique { index: _ } => Version::First,
            ConstraintKind::Check { sql: _, columns: _, not_valid, no_inherit } => {
                Version::Second.when(*not_valid).max(Version::Ninth.when(*no_inherit))
            }
            ConstraintKind::ForeignKey(key) => key.format(),
            ConstraintKind::Exclusion { index: _ } => Version::Ninth,
        }
    }
}

impl Stored for ForeignKey {
    fn format(&self) -> Version {
        let ForeignKey {
            columns: _,
            table: _,
            index: _,
            referenced: _,
            match_full: _,
            on_delete,
            on_update,
            set_columns: _,
            deferrable: _,
            deferred: _,
            validated: _,
        } = self;
        on_delete.format().max(on_update.format())
    }
}

impl Stored for ReferentialAction {
    fn format(&self) -> Version {
        match self {
            ReferentialAction::NoAction
            | ReferentialAction::Restrict
            | ReferentialAction::Cascade
            | ReferentialAction::SetNull
            | ReferentialAction::SetDefault => Version::Second,
        }
    }
}

impl Stored for Referrer {
    fn format(&self) -> Version {
        let Referrer { table: _, constraint: _ } = self;
        Version::Second
    }
}

impl Stored for Index {
    fn format(&self) -> Version {
        let Index {
            id: _,
            name: _,
            method,
            columns,
            unique: _,
            options: _,
            predicate,
            include,
            nulls_equal,
            deferral,
        } = self;
        // The first version has expressions and predicates for vector indexes only.
        let is_computed = predicate.is_some() || columns.iter().any(|key| key.expression.is_some());
        let own =
            Version::Second.when(*nulls_equal || !include.is_empty() || (is_computed && !self.is_vector()));
        let is_new_gin = *method == IndexMethod::Gin
            && (columns.len() > 1 || columns.iter().any(|key| key.class.as_deref() == Some("gin_trgm_ops")));
        own.max(Version::Seventh.when(is_new_gin))
            .max(Version::Eighth.when(!deferral.is_never()))
            .max(Version::Ninth.when(columns.iter().any(KeyColumn::has_document_class)))
            .max(method.format())
            .max(newest(columns))
            .max(newest(predicate))
    }
}

impl Stored for IndexMethod {
    fn format(&self) -> Version {
        match self {
            IndexMethod::BTree | IndexMethod::Hash | IndexMethod::Gin => Version::First,
            IndexMethod::Brin | IndexMethod::SpGist => Version::Ninth,
            IndexMethod::Bm25(index) if index.configuration.parser() != quiver_text::PARSER_OID => {
                Version::Ninth
            }
            IndexMethod::Bm25(_) | IndexMethod::Gist => Version::Seventh,
            IndexMethod::Vector {
                metric: Metric::L2 | Metric::InnerProduct | Metric::Cosine | Metric::L1 | Metric::Jaccard,
                kind,
            } => kind.format(),
        }
    }
}

impl Stored for VectorIndexKind {
    fn format(&self) -> Version {
        match self {
            VectorIndexKind::IvfFlat(IvfParams { lists: _ })
            | VectorIndexKind::Hnsw(HnswParams {
                m: _,
                ef_construction: _,
                quantization:
                    Quantization::Auto | Quantization::None | Quantization::Sq8 | Quantization::Rabitq(_),
            }) => Version::First,
        }
    }
}

impl Stored for KeyColumn {
    fn format(&self) -> Version {
        let KeyColumn {
            column: _,
            descending: _,
            nulls_first: _,
            expression,
            class,
            exclusion,
            class_parameters: _,
            statistics: _,
            collation: _,
        } = self;
        let is_maxsim = class.as_ref().is_some_and(|class| class.ends_with("_maxsim_ops"));
        newest(expression).max(Version::Seventh.when(is_maxsim)).max(Version::Ninth.when(exclusion.is_some()))
    }
}

impl Stored for IndexText {
    fn format(&self) -> Version {
        let IndexText { sql: _, ty, columns: _, text_search, routines } = self;
        ty.format()
            .max(Version::Seventh.when(text_search.is_some()))
            .max(Version::Eighth.when(routines.is_some()))
            .max(Version::Ninth.when(routines.as_ref().is_some_and(|it| !it.types.is_empty())))
    }
}

impl Stored for Sequence {
    fn format(&self) -> Version {
        let Sequence {
            id: _,
            schema: _,
            name: _,
            owner: _,
            ty,
            start: _,
            increment: _,
            min: _,
            max: _,
            cycle: _,
            cache: _,
            next: _,
            exhausted: _,
            owned_by: _,
        } = self;
        ty.format()
    }
}

impl Stored for quiver_catalog::TextSearchObject {
    fn format(&self) -> Version {
        let quiver_catalog::TextSearchObject {
            oid: _,
            schema: _,
            name: _,
            owner: _,
            extension: _,
            definition: _,
        } = self;
        Version::Seventh
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quiver_base::{DatabaseId, EnumType, GroupId, SqlType};
    use quiver_catalog::UserType;

    #[test]
    fn a_value_needs_the_version_of_its_newest_part() {
        let mut database = Database::new(DatabaseId(20_000), "d", 10, GroupId(1));
        let put = |database: &Database| [CatalogEdit::PutDatabase(Arc::new(database.clone()))];
        assert_eq!(Version::of_edits(&put(&database)), Version::First);

        let ty = EnumType { oid: 20_001, name: "mood".to_owned(), labels: Vec::new() };
        assert_eq!(SqlType::Array(Box::new(SqlType::Enum(Box::new(ty.clone())))).format(), Version::Second);
        database.types.insert(
            ty.oid,
            Arc::new(UserType { schema: 2_200, name: ty.name.clone(), owner: 10, ty, range: None }),
        );
        assert_eq!(Version::of_edits(&put(&database)), Version::Second);

        let numerics = [None, Some((76, 76)), Some((77, 0)), Some((5, -1))].map(SqlType::Numeric);
        assert_eq!(numerics.map(|ty| ty.format() == Version::Fifth), [false, false, true, true]);

        let mut state = State::default();
        assert_eq!(state.format(), Version::First);
        state.catalog = Arc::new(state.catalog.with_edits(&put(&database)));
        assert_eq!(state.format(), Version::Second);
        state.backup_places = Arc::new(vec!["file:///backups".to_owned()]);
        assert_eq!(state.format(), Version::Fourth);

        let extension = |name: &str| [CatalogEdit::PutExtension(database.id, name.to_owned(), 2_200)];
        assert_eq!(Version::of_edits(&extension("pg_stat_statements")), Version::First);
        state.catalog = Arc::new(state.catalog.with_edits(&extension("pg_trgm")));
        assert_eq!(state.format(), Version::Seventh);
        assert_eq!(SqlType::Array(Box::new(SqlType::Tsvector)).format(), Version::Seventh);
    }
}
