//! Finds the objects of the catalog that generate the rows with given keys.
//!
//! Each row of a system relation belongs to one schema, table, view, sequence, type or domain. The rows about a column, an index,
//! a constraint or a row type belong to their table. A selection may contain more objects than necessary, because the scan
//! filters the rows afterwards.

use super::CatalogContext;
use crate::dependencies::{Holder, Object};
use quiver_base::TableId;
use quiver_catalog::{Composite, Database, Domain, FIRST_USER_OID, Schema, Sequence, Table, UserType, View};
use quiver_exec::KeySet;
use quiver_types::oids::{EXTENSION_TYPES, enum_of, relation_of_row_type, row_type};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A name of at least this many bytes may have been truncated to fit into 63.
pub(crate) const CUT_NAME_BYTES_MIN: usize = 60;

/// The meaning of the values of an indexed column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    /// The oid of the object to which the row belongs, or of a part of that object.
    Oid,
    /// The same, or 0 in the rows of any object.
    OptionalOid,
    /// The same, or the oid of a table or index to which a foreign key of the object refers.
    ReferencedOid,
    /// The oid of the table, or of an index of the table, of which the object is a partition.
    ParentOid,
    /// The name of a relation.
    RelationName,
    /// The same, or the name of a table to which a foreign key of the object refers.
    ReferencedRelationName,
    /// The name of a constraint.
    ConstraintName,
    /// The name of a constraint to which a foreign key of the object refers.
    ReferencedConstraintName,
    SchemaName,
    TypeName,
    /// `pg_type.typtype`.
    TypeKind,
    /// `pg_depend.objid`.
    Dependent,
    /// `pg_depend.refobjid`.
    DependedOn,
}

impl Key {
    /// The oids of the objects whose rows may have one of `keys`. `None` if any object's rows may.
    pub(crate) fn objects(self, context: &CatalogContext, keys: &KeySet) -> Option<BTreeSet<u32>> {
        let (database, mut found) = (&*context.database, BTreeSet::new());
        for oid in keys.numbers.iter().filter_map(|key| u32::try_from(*key).ok()) {
            self.add_by_oid(database, oid, &mut found)?;
        }
        for name in &keys.texts {
            self.add_by_name(database, name, &mut found)?;
        }
        if self == Key::DependedOn {
            let partitions = found.iter().flat_map(|oid| database.partitions(TableId(*oid)));
            let named = partitions.map(|it| it.id.0).chain(with_definition_over(context, &found));
            found.extend(named.collect::<Vec<_>>());
        }
        if matches!(
            self,
            Key::DependedOn
                | Key::ReferencedOid
                | Key::ReferencedRelationName
                | Key::ReferencedConstraintName
        ) {
            let tables = found.iter().filter_map(|oid| database.tables.get(&TableId(*oid)));
            let referrers: Vec<_> =
                tables.flat_map(|table| &table.referrers).map(|referrer| referrer.table.0).collect();
            // Partitions have copies of the foreign keys of their ancestors.
            let partitions = referrers.iter().flat_map(|oid| database.descendants(TableId(*oid)));
            found.extend(partitions.map(|partition| partition.id.0));
            found.extend(referrers);
        }
        if self == Key::ParentOid {
            return Some(
                found.iter().flat_map(|oid| database.partitions(TableId(*oid))).map(|it| it.id.0).collect(),
            );
        }
        Some(found)
    }

    fn add_by_oid(self, database: &Database, oid: u32, found: &mut BTreeSet<u32>) -> Option<()> {
        let id = TableId(oid);
        match self {
            Key::OptionalOid | Key::ReferencedOid if oid == 0 => return None,
            // The oids of column defaults lie among those of row types, and do not lead back to a table.
            Key::Dependent if relation_of_row_type(oid).is_some() => return None,
            // No index has the users of a type, a sequence, a function or a text search object, or the members of a schema or an
            // extension.
            Key::DependedOn
                if oid == crate::context::oids::STAT_STATEMENTS
                    || database.schemas.contains_key(&oid)
                    || oid >= FIRST_USER_OID
                        && !database.tables.contains_key(&id)
                        && !database.views.contains_key(&id)
                        && database.table_with_part(oid).is_none() =>
            {
                return None;
            }
            Key::DependedOn => found.extend(database.sequences_owned_by(id).map(|sequence| sequence.id.0)),
            _ => {}
        }
        found.insert(oid);
        if database.tables.contains_key(&id) {
            return Some(());
        }
        let has_trigger_or_policy = |table: &&Arc<Table>| {
            table.triggers.iter().any(|it| it.oid == oid)
                || table.row_security.policies.iter().any(|it| it.id == oid)
        };
        let is_unknown =
            self == Key::Dependent && oid >= FIRST_USER_OID && !database.sequences.contains_key(&id);
        let table = database
            .table_with_part(oid)
            .or_else(|| is_unknown.then(|| database.tables.values().find(has_trigger_or_policy))?);
        found.extend(table.map(|table| table.id.0));
        found.extend(relation_of_row_type(oid).or_else(|| enum_of(oid)).map(|(object, _)| object));
        let domains =
            database.domains.values().filter(|domain| domain.checks.iter().any(|check| check.id == oid));
        found.extend(domains.map(|domain| domain.oid));
        Some(())
    }

    fn add_by_name(self, database: &Database, name: &str, found: &mut BTreeSet<u32>) -> Option<()> {
        let (types, domains) = (database.types.values(), database.domains.values());
        match self {
            Key::SchemaName => found.extend(database.schema_named(name).map(|schema| schema.id)),
            // Tables and views have composite row types, and base types for their arrays.
            Key::TypeKind if matches!(name, "b" | "c") => return None,
            Key::TypeKind => found.extend(types.map(|ty| ty.ty.oid).chain(domains.map(|domain| domain.oid))),
            Key::TypeName => {
                found.extend(
                    EXTENSION_TYPES.into_iter().filter(|(_, own)| name.ends_with(own)).map(|(oid, _)| oid),
                );
                found.extend(relations_with_type_name(database, name)?);
                let is_array = name.starts_with('_');
                let is_named = |own: &str| {
                    own == name || is_array && crate::context::type_names::array_name(own) == name
                };
                found.extend(types.filter(|ty| is_named(&ty.name)).map(|ty| ty.ty.oid));
                found.extend(domains.filter(|domain| is_named(&domain.name)).map(|domain| domain.oid));
            }
            Key::ConstraintName => {
                found.extend(database.relations_using_name(name).map(|id| id.0));
                let domains = domains.filter(|domain| domain.checks.iter().any(|check| check.name == name));
                found.extend(domains.map(|domain| domain.oid));
                // information_schema names a NOT NULL constraint after the oids of its schema and table and the number of its
                // column.
                found.extend(
                    name.strip_suffix("_not_null")
                        .and_then(|name| name.split('_').nth(1)?.parse::<u32>().ok()),
                );
            }
            _ => found.extend(relations_named(database, name)),
        }
        Some(())
    }
}

/// The objects with a definition that uses one of some relations, or that does not resolve.
fn with_definition_over(context: &CatalogContext, relations: &BTreeSet<u32>) -> Vec<u32> {
    let is_wanted =
        |object: Object| matches!(object.whole(), Object::Relation(id) if relations.contains(&id.0));
    let uses_one = |holder: &Holder<'_>| {
        let all = holder
            .resolutions(&context.database, |site, sql| context.resolver.resolution(context, site, sql));
        all.iter().any(|it| it.as_ref().is_none_or(|it| Object::of_resolution(it).any(is_wanted)))
    };
    Holder::all(&context.database).filter(uses_one).map(Holder::oid).collect()
}

/// The relations that use a name, including those of composite types.
fn relations_named(database: &Database, name: &str) -> impl Iterator<Item = u32> {
    let composites = database.composites.values().filter(move |it| it.name == name);
    database.relations_using_name(name).map(|id| id.0).chain(composites.map(|it| it.relation))
}

/// The relations whose row type or array type may have this name. An array type has the name of its relation after one or more
/// underscores. `None` if the name may have been truncated.
pub(crate) fn relations_with_type_name(database: &Database, name: &str) -> Option<BTreeSet<u32>> {
    let underscores = name.len() - name.trim_start_matches('_').len();
    if underscores > 0 && name.len() >= CUT_NAME_BYTES_MIN {
        return None;
    }
    Some((0..=underscores).flat_map(|skipped| relations_named(database, &name[skipped..])).collect())
}

/// The objects for which rows are generated. The default is all objects. They are always visited in the order of their oids.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Selection<'a> {
    pub(crate) objects: Option<&'a BTreeSet<u32>>,
    /// The names of the relations that are looked up, if the lookup is by name.
    pub(crate) names: Option<&'a BTreeSet<String>>,
}

impl Selection<'_> {
    pub(crate) fn contains(self, oid: u32) -> bool {
        self.objects.is_none_or(|objects| objects.contains(&oid))
    }

    /// Whether rows about the system relation with this name are wanted.
    pub(crate) fn contains_name(self, name: &str) -> bool {
        self.names.is_none_or(|names| names.contains(name))
    }

    fn among<'c, T>(
        self,
        all: impl Iterator<Item = &'c Arc<T>>,
        get: impl Fn(u32) -> Option<&'c Arc<T>>,
    ) -> Vec<&'c Arc<T>> {
        match self.objects {
            Some(objects) => objects.iter().copied().filter_map(get).collect(),
            None => all.collect(),
        }
    }

    pub(crate) fn schemas(self, context: &CatalogContext) -> Vec<&Arc<Schema>> {
        self.among(context.database.schemas.values(), |oid| context.database.schemas.get(&oid))
    }

    pub(crate) fn tables(self, context: &CatalogContext) -> Vec<&Arc<Table>> {
        self.among(context.database.tables.values(), |oid| context.database.tables.get(&TableId(oid)))
    }

    pub(crate) fn views(self, context: &CatalogContext) -> Vec<&Arc<View>> {
        let mut views = self.stored_queries(context);
        views.retain(|view| !context.database.tables.contains_key(&view.id));
        views
    }

    /// The views and the queries of materialized views.
    pub(crate) fn stored_queries(self, context: &CatalogContext) -> Vec<&Arc<View>> {
        self.among(context.database.views.values(), |oid| context.database.views.get(&TableId(oid)))
    }

    pub(crate) fn sequences(self, context: &CatalogContext) -> Vec<&Arc<Sequence>> {
        self.among(context.database.sequences.values(), |oid| context.database.sequences.get(&TableId(oid)))
    }

    pub(crate) fn types(self, context: &CatalogContext) -> Vec<&Arc<UserType>> {
        self.among(context.database.types.values(), |oid| context.database.types.get(&oid))
    }

    /// Composite types are selected by the oids of their relations.
    pub(crate) fn composites(self, context: &CatalogContext) -> Vec<&Arc<Composite>> {
        let all = &context.database.composites;
        self.among(all.values(), |oid| all.get(&row_type(oid)).filter(|it| it.relation == oid))
    }

    pub(crate) fn domains(self, context: &CatalogContext) -> Vec<&Arc<Domain>> {
        self.among(context.database.domains.values(), |oid| context.database.domains.get(&oid))
    }

    /// The comments on the selected objects, each with its class, object and column.
    pub(crate) fn comments(self, context: &CatalogContext) -> Vec<(&(u32, u32, u32), &String)> {
        let comments = &context.database.comments;
        let Some(objects) = self.objects else { return comments.iter().collect() };
        // Comments are sorted by class first, and there are few classes.
        let next_class = |from: u32| comments.get_next(&(from, 0, 0)).map(|((class, ..), _)| *class);
        let classes = std::iter::successors(next_class(0), |class| next_class(class.checked_add(1)?));
        let of_class = |class| {
            objects.iter().flat_map(move |oid| comments.range((class, *oid, 0)..=(class, *oid, u32::MAX)))
        };
        classes.flat_map(of_class).collect()
    }
}
