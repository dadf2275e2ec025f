//! Determines the locks that a catalog change needs. It locks the changed objects exclusively, and also any new names, so that
//! two objects never get the same name. It takes shared locks on the objects to which the changed ones newly refer, so that no
//! other transaction drops them meanwhile.

use crate::locks::{Mode, Resource};
use quiver_base::TableLock;
use quiver_base::{DatabaseId, IndexId, TableId};
use quiver_catalog::CatalogObject;
use quiver_catalog::{
    Catalog, CatalogEdit, Database, External, RoutineCall, Securable, domain_of, enum_within, row_within,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The class of a commented object is the oid of its catalog in PostgreSQL.
const PG_CLASS: u32 = 1259;
const PG_NAMESPACE: u32 = 2615;

/// The locks of a change, sorted so that all transactions take them in the same order.
#[derive(Debug, Default)]
pub(super) struct EditLocks {
    pub(super) exclusive: BTreeSet<Resource>,
    pub(super) shared: BTreeSet<Resource>,
    /// Whether a changed object refers to a temporary one.
    pub(super) needs_temporary_object: bool,
}

/// The names that an object occupies, and the objects on which it depends.
#[derive(Debug, Default)]
struct Claims {
    names: BTreeSet<Resource>,
    needs: BTreeSet<CatalogObject>,
}

impl EditLocks {
    /// `before` is the catalog without the edits, `after` the one with them.
    pub(super) fn new(before: &Catalog, after: &Catalog, edits: &[CatalogEdit]) -> EditLocks {
        let mut locks = EditLocks::default();
        let mut needs = BTreeSet::new();
        let objects: BTreeSet<CatalogObject> = edits.iter().filter_map(CatalogEdit::object).collect();
        for object in objects {
            if let CatalogObject::Acl(database, securable) = object {
                locks.exclusive.insert(acl(database, securable));
                needs.insert(CatalogObject::Database(database));
            } else if before.has(object) {
                locks.exclusive.insert(itself(object));
                // A concurrent GRANT depends on the object's owner and columns.
                locks.exclusive.extend(object.securable().map(|(database, it)| acl(database, it)));
                if !after.has(object) {
                    locks.exclusive.insert(existence(object));
                }
            }
            let (old, new) = (Claims::of(before, object), Claims::of(after, object));
            locks.exclusive.extend(new.names.difference(&old.names));
            // The uncommitted definitions of other transactions cannot be rewritten, so a change of what their names mean waits.
            let is_in_definitions = matches!(
                object,
                CatalogObject::Schema(..)
                    | CatalogObject::Type(..)
                    | CatalogObject::Routine(..)
                    | CatalogObject::SchemaObject(..)
            );
            if is_in_definitions && (old.names != new.names || loses_members(before, after, object)) {
                let concerned = overloads(after, object).into_iter().chain([object]);
                locks.exclusive.extend(concerned.filter(|it| before.has(*it)).map(meaning));
            }
            needs.extend(new.needs.difference(&old.needs).copied());
        }
        for edit in edits {
            match edit {
                CatalogEdit::PutTable(database, table) if table.may_use_text_search() => {
                    needs.insert(CatalogObject::TextSearch(*database));
                }
                // The view was bound to the current columns of the relations that it reads.
                CatalogEdit::PutView(database, view) => {
                    needs.extend(view.reads.iter().map(|read| CatalogObject::Relation(*database, *read)));
                }
                CatalogEdit::PutComment(database, (class, oid, _), Some(_)) => {
                    needs.extend(commented(after, *database, *class, *oid));
                }
                _ => {}
            }
        }
        let mut needed = needs.iter().filter_map(|object| object.securable());
        locks.needs_temporary_object = needed.any(|(id, object)| {
            after.databases.get(&id).is_some_and(|it| it.has_temporary_schema() && it.is_temporary(object))
        });
        // Objects that the edits create need no lock, because other transactions cannot see them yet. Predefined roles cannot be
        // dropped.
        locks.shared = needs.into_iter().filter(|object| before.has(*object)).map(existence).collect();
        // A GRANT in a database with open access starts from the grants to PUBLIC, which ALTER DATABASE may be about to remove.
        for edit in edits {
            if let CatalogEdit::PutAcl(database, ..) = edit
                && before.databases.get(database).is_some_and(|it| it.open_access)
            {
                locks.shared.insert(itself(CatalogObject::Database(*database)));
            }
        }
        locks
    }
}

/// The mode of one of the [exclusive](EditLocks::exclusive) locks. A new index, trigger or foreign key blocks the writers of a
/// table, but not the transactions that only lock its rows.
pub(super) fn exclusive_mode(resource: Resource, before: &Catalog, after: &Catalog) -> Mode {
    let Resource::Table(database, id) = resource else { return Mode::EXCLUSIVE };
    let [before, after] = [before, after].map(|catalog| {
        let table = catalog.databases.get(&database)?.tables.get(&id)?;
        Some((table.schema, &table.name, &table.columns, &table.shards, &table.partition_of))
    });
    if before.is_some() && before == after { TableLock::ShareRowExclusive.into() } else { Mode::EXCLUSIVE }
}

/// One lock covers the ACLs of a relation and of its columns.
fn acl(database: DatabaseId, securable: Securable) -> Resource {
    Resource::Object(CatalogObject::Acl(database, securable.whole()))
}

fn itself(object: CatalogObject) -> Resource {
    match object {
        CatalogObject::Relation(database, id) => Resource::Table(database, id),
        other => Resource::Object(other),
    }
}

/// The routines or operators that have the same schema and name as `object`.
pub(super) fn overloads(catalog: &Catalog, object: CatalogObject) -> Vec<CatalogObject> {
    if let CatalogObject::SchemaObject(database, oid) = object
        && let Some(all) = catalog.databases.get(&database).map(|it| &it.objects)
        && let Some(own) = all.get(&oid)
    {
        let named = all.values().filter(|it| (it.schema, &it.name) == (own.schema, &own.name));
        return named.map(|it| CatalogObject::SchemaObject(database, it.oid)).collect();
    }
    let CatalogObject::Routine(database, oid) = object else { return Vec::new() };
    let routines = catalog.databases.get(&database).map(|it| &it.routines);
    let found = routines.and_then(|all| all.get(oid).map(|it| all.along(&[it.schema], &it.name)));
    found.into_iter().flatten().map(|it| CatalogObject::Routine(database, it.oid)).collect()
}

fn loses_members(before: &Catalog, after: &Catalog, object: CatalogObject) -> bool {
    let CatalogObject::Type(database, oid) = object else { return false };
    let versions = before.databases.get(&database).zip(after.databases.get(&database));
    versions.is_some_and(|(before, after)| after.has_other_members(oid, before))
}

/// The lock that keeps an object from being dropped. A reference to a relation also depends on its columns and bounds, and a
/// reference to a text search object or a model on its name and definition, so these objects are locked as a whole.
pub(super) fn existence(object: CatalogObject) -> Resource {
    match object {
        CatalogObject::TextSearch(_) | CatalogObject::External(..) => itself(object),
        CatalogObject::Relation(database, id) => Resource::Table(database, id),
        other => Resource::Existence(other),
    }
}

/// The lock that keeps an object's name from changing its meaning in a definition. A reference by id needs only the object's
/// existence, and does not delay a rename.
pub(super) fn meaning(object: CatalogObject) -> Resource {
    shared_name("meaning", &format!("{object:?}"))
}

fn shared_name(kind: &str, name: &str) -> Resource {
    Resource::Name(0, xxh3_64(format!("{kind} {name}").as_bytes()))
}

fn local_name(database: DatabaseId, schema: u32, name: &str) -> Resource {
    let bytes = [&database.0.to_le_bytes(), name.as_bytes()].concat();
    Resource::Name(schema, xxh3_64(&bytes))
}

/// The object to which a comment is attached.
fn commented(catalog: &Catalog, database: DatabaseId, class: u32, oid: u32) -> Option<CatalogObject> {
    match class {
        PG_CLASS => {
            let of_index = catalog.databases.get(&database)?.index(IndexId(oid));
            Some(CatalogObject::Relation(database, of_index.map_or(TableId(oid), |(table, _)| table.id)))
        }
        PG_NAMESPACE => Some(CatalogObject::Schema(database, oid)),
        _ => None,
    }
}

impl Claims {
    fn of(catalog: &Catalog, object: CatalogObject) -> Claims {
        let mut claims = Claims::default();
        match object {
            CatalogObject::Role(id) => {
                let Some(role) = catalog.roles.get(&id) else { return claims };
                claims.names.insert(shared_name("role", &role.name));
                for grant in &role.member_of {
                    claims.needs_role(grant.role);
                    claims.needs_role(grant.grantor);
                }
                for setting in role.settings.iter().filter(|setting| setting.database != 0) {
                    claims.needs.insert(CatalogObject::Database(DatabaseId(setting.database)));
                }
            }
            CatalogObject::Database(id) => {
                let Some(database) = catalog.databases.get(&id) else { return claims };
                claims.names.insert(shared_name("database", &database.name));
                claims.needs_role(database.owner);
            }
            CatalogObject::Schema(database, id) => {
                let schema = catalog.databases.get(&database).and_then(|found| found.schemas.get(&id));
                let Some(schema) = schema else { return claims };
                claims.names.insert(local_name(database, 0, &schema.name));
                claims.needs_role(schema.owner);
            }
            CatalogObject::Relation(database, id) => {
                if let Some(database) = catalog.databases.get(&database) {
                    claims.add_relation(database, id);
                }
            }
            CatalogObject::Type(database, id) => {
                let Some(found) = catalog.databases.get(&database) else { return claims };
                if let Some(found) = found.types.get(&id) {
                    let difference = found.range.as_ref().and_then(|it| it.difference);
                    let difference = difference.filter(|oid| *oid >= quiver_catalog::FIRST_USER_OID);
                    claims.needs.extend(difference.map(|oid| CatalogObject::Routine(database, oid)));
                    claims.add_named(database, found.schema, found.owner, &found.name);
                }
                if let Some(found) = found.composites.get(&id) {
                    claims.add_named(database, found.schema, found.owner, &found.name);
                    let types =
                        found.row.fields.iter().filter_map(|(_, ty)| enum_within(ty).or(row_within(ty)));
                    let types = types.chain(found.domains.values().copied().map(domain_of));
                    claims.needs.extend(types.map(|ty| CatalogObject::Type(database, ty)));
                }
                if let Some(found) = found.domains.get(&id) {
                    claims.needs_routines(database, &found.calls);
                    let types = enum_within(&found.base)
                        .or(row_within(&found.base))
                        .into_iter()
                        .chain(found.parent.map(domain_of));
                    claims.needs.extend(types.map(|ty| CatalogObject::Type(database, ty)));
                    claims.add_named(database, found.schema, found.owner, &found.name);
                }
            }
            CatalogObject::Acl(database, securable) => {
                let stored = catalog.databases.get(&database).and_then(|found| found.acls.get(&securable));
                let Some(stored) = stored else { return claims };
                stored.roles().for_each(|role| claims.needs_role(role));
                if let Securable::Defaults { role, schema, .. } = securable {
                    claims.needs_role(role);
                    claims.needs.insert(CatalogObject::Schema(database, schema));
                }
            }
            CatalogObject::TextSearch(database) => {
                for object in catalog.databases.get(&database).iter().flat_map(|it| it.text_search.iter()) {
                    claims.needs.insert(CatalogObject::Schema(database, object.schema));
                    claims.needs_role(object.owner);
                }
            }
            CatalogObject::Routine(database, id) => {
                if let Some(it) = catalog.databases.get(&database).and_then(|found| found.routines.get(id)) {
                    claims.add_named(
                        database,
                        it.schema,
                        it.owner,
                        &format!("{}{:?}", it.name, it.input_types()),
                    );
                    claims.needs.extend(it.needed_types().map(|ty| CatalogObject::Type(database, ty)));
                    claims.needs.extend(
                        it.calls
                            .iter()
                            .copied()
                            .chain(it.supports())
                            .map(|oid| CatalogObject::Routine(database, oid)),
                    );
                }
            }
            CatalogObject::External(database, id) => {
                if let Some(it) = catalog.databases.get(&database).and_then(|found| found.externals.get(&id))
                {
                    claims.names.insert(shared_name(&format!("{} in {}", it.noun(), database.0), &it.name));
                    claims.needs.insert(CatalogObject::Database(database));
                    let users = it.model().into_iter().flat_map(|model| &model.users);
                    users.chain([&it.owner]).for_each(|role| claims.needs_role(*role));
                }
            }
            CatalogObject::SchemaObject(database, id) => {
                if let Some(it) = catalog.databases.get(&database).and_then(|found| found.objects.get(&id)) {
                    claims.add_named(database, it.schema, it.owner, &format!("{:?}", it.key()));
                    claims
                        .needs
                        .extend(it.statistics().map(|it| CatalogObject::Relation(database, it.table)));
                    claims.needs.extend(it.function().map(|oid| CatalogObject::Routine(database, oid)));
                    claims.needs.extend(it.needed_types().map(|ty| CatalogObject::Type(database, ty)));
                }
            }
            CatalogObject::Extensions(_) => {}
        }
        claims
    }

    fn needs_routines(&mut self, database: DatabaseId, calls: &[RoutineCall]) {
        self.needs.extend(calls.iter().map(|it| CatalogObject::Routine(database, it.routine)));
    }

    fn needs_role(&mut self, role: u32) {
        self.needs.insert(CatalogObject::Role(role));
    }

    fn add_relation(&mut self, database: &Database, id: TableId) {
        if let Some(table) = database.tables.get(&id) {
            self.add_named(database.id, table.schema, table.owner, &table.name);
            self.needs_routines(database.id, &table.calls);
            self.needs
                .extend(table.triggers.iter().map(|it| CatalogObject::Routine(database.id, it.function)));
            for index in &table.indexes {
                self.names.insert(local_name(database.id, table.schema, &index.name));
                let called = index.texts().filter_map(|it| it.routines.as_ref()).flat_map(|it| &it.routines);
                self.needs.extend(called.map(|it| CatalogObject::Routine(database.id, it.oid)));
            }
            for column in &table.columns {
                let default = column.default.as_ref().and_then(|default| default.sequence);
                let sequences = default.into_iter().chain(column.identity.map(|identity| identity.sequence));
                self.needs.extend(sequences.map(|sequence| CatalogObject::Relation(database.id, sequence)));
                let names =
                    |it: &&Arc<External>| column.generated.as_ref().is_some_and(|sql| sql.contains(&it.name));
                let models = database.externals.values().filter(|it| it.model().is_some()).filter(names);
                self.needs.extend(models.map(|it| CatalogObject::External(database.id, it.oid)));
                let ty =
                    if column.dropped { None } else { enum_within(&column.ty).or(row_within(&column.ty)) };
                self.needs.extend(
                    ty.into_iter()
                        .chain(column.domain.map(domain_of))
                        .map(|ty| CatalogObject::Type(database.id, ty)),
                );
            }
        }
        if let Some(sequence) = database.sequences.get(&id) {
            self.add_named(database.id, sequence.schema, sequence.owner, &sequence.name);
            self.needs
                .extend(sequence.owned_by.map(|(table, _)| CatalogObject::Relation(database.id, table)));
        }
        if let Some(view) = database.views.get(&id) {
            self.add_named(database.id, view.schema, view.owner, &view.name);
            self.needs_routines(database.id, &view.calls);
            self.needs
                .extend(view.triggers.iter().map(|it| CatalogObject::Routine(database.id, it.function)));
        }
    }

    fn add_named(&mut self, database: DatabaseId, schema: u32, owner: u32, name: &str) {
        self.names.insert(local_name(database, schema, name));
        self.needs.insert(CatalogObject::Schema(database, schema));
        self.needs_role(owner);
    }
}
