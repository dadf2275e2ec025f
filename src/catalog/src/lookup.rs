//! Indexes over the catalog: objects by name, indexes and constraints by oid, sequences by their table, and tables by shard.
//! They are derived from the objects, kept up to date by edits, and never stored, so a decoded catalog must build them first.

use super::partitions::PartitionTrees;
use super::{Catalog, CatalogObject, Database, Schema, Sequence, Table, View};
use imbl::OrdSet;
use quiver_base::{DatabaseId, IndexId, ShardId, TableId};
use std::ops::Bound;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Pairs of a key's hash and the oid of an object that has this key. Several objects may share a hash, and within one change of
/// the catalog even a name, so a look-up compares the objects that it finds. The second set has the name of each relation and
/// constraint, whatever its schema, with the oid of its table, view or sequence.
#[derive(Clone, Debug, Default)]
pub struct Keys(OrdSet<(u64, u32)>, OrdSet<(Arc<str>, u32)>, PartitionTrees);

/// The tables that name each shard.
#[derive(Clone, Debug, Default)]
pub struct ShardOwners(OrdSet<(ShardId, DatabaseId, TableId)>);

/// The key of a relation's name. Schemas themselves are named in "schema" 0.
fn name_key(schema: u32, name: &str) -> u64 {
    xxh3_64_with_seed(name.as_bytes(), schema.into())
}

/// The key of the oid of an index or a constraint.
fn part_key(oid: u32) -> u64 {
    oid.into()
}

/// The key of the sequences that belong to a table.
fn owner_key(table: TableId) -> u64 {
    (1 << 32) | u64::from(table.0)
}

impl Database {
    /// A schema by name.
    pub fn schema_named(&self, name: &str) -> Option<&Arc<Schema>> {
        if name == super::TEMPORARY_ALIAS {
            return self.schemas.get(&super::TEMPORARY_SCHEMA);
        }
        self.candidates(name_key(0, name)).filter_map(|id| self.schemas.get(&id.0)).find(|it| it.name == name)
    }

    /// A table of a schema by name.
    pub fn table_named(&self, schema: u32, name: &str) -> Option<&Arc<Table>> {
        let mut tables = self.candidates(name_key(schema, name)).filter_map(|id| self.tables.get(&id));
        tables.find(|it| it.schema == schema && it.name == name)
    }

    /// A view of a schema by name. A materialized view is found as a table.
    pub fn view_named(&self, schema: u32, name: &str) -> Option<&Arc<View>> {
        let mut views = self.candidates(name_key(schema, name)).filter_map(|id| self.views.get(&id));
        views.find(|it| it.schema == schema && it.name == name && !self.tables.contains_key(&it.id))
    }

    /// A sequence of a schema by name.
    pub fn sequence_named(&self, schema: u32, name: &str) -> Option<&Arc<Sequence>> {
        let mut sequences = self.candidates(name_key(schema, name)).filter_map(|id| self.sequences.get(&id));
        sequences.find(|it| it.schema == schema && it.name == name)
    }

    /// An index of a schema by name: its table, and its position among that table's indexes.
    pub fn index_named(&self, schema: u32, name: &str) -> Option<(&Arc<Table>, usize)> {
        let tables = self.candidates(name_key(schema, name)).filter_map(|id| self.tables.get(&id));
        tables
            .filter(|table| table.schema == schema)
            .find_map(|table| Some((table, table.indexes.iter().position(|index| index.name == name)?)))
    }

    /// An index by oid: its table, and its position among that table's indexes.
    pub fn index(&self, id: IndexId) -> Option<(&Arc<Table>, usize)> {
        let mut tables = self.candidates(part_key(id.0)).filter_map(|id| self.tables.get(&id));
        tables.find_map(|table| Some((table, table.indexes.iter().position(|index| index.id == id)?)))
    }

    /// The oid of the table, index, sequence, view or composite type that has a name in a schema.
    pub fn relation_named(&self, schema: u32, name: &str) -> Option<u32> {
        let table = self.table_named(schema, name).map(|table| table.id.0);
        table
            .or_else(|| self.index_named(schema, name).map(|(table, at)| table.indexes[at].id.0))
            .or_else(|| self.sequence_named(schema, name).map(|sequence| sequence.id.0))
            .or_else(|| self.view_named(schema, name).map(|view| view.id.0))
            .or_else(|| self.composite_named(schema, name).map(|ty| ty.relation))
    }

    /// The table that has an index or a constraint with this oid.
    pub fn table_with_part(&self, oid: u32) -> Option<&Arc<Table>> {
        let mut tables = self.candidates(part_key(oid)).filter_map(|id| self.tables.get(&id));
        tables.find(|table| {
            table.indexes.iter().any(|it| it.id.0 == oid) || table.constraints.iter().any(|it| it.id == oid)
        })
    }

    /// The sequences that belong to the columns of a table.
    pub fn sequences_owned_by(&self, table: TableId) -> impl Iterator<Item = &Arc<Sequence>> {
        let sequences = self.candidates(owner_key(table)).filter_map(|id| self.sequences.get(&id));
        sequences.filter(move |sequence| sequence.owned_by.is_some_and(|(owner, _)| owner == table))
    }

    /// The tables, views and sequences of all schemas that have this name, and the tables that have an index or a constraint with
    /// this name.
    pub fn relations_using_name(&self, name: &str) -> impl Iterator<Item = TableId> + use<'_> {
        let name = Arc::<str>::from(name);
        self.keys.1.range((name.clone(), 0)..=(name, u32::MAX)).map(|(_, oid)| TableId(*oid))
    }

    /// The names of relations and constraints in all schemas that begin with `prefix`.
    pub fn names_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let names = self.keys.1.range((Arc::<str>::from(prefix), 0)..).map(|(name, _)| &**name);
        names.take_while(move |name| name.starts_with(prefix))
    }

    /// The entries of the relation with this oid in the set of names.
    fn name_entries(&self, oid: u32) -> Vec<(Arc<str>, u32)> {
        let id = TableId(oid);
        let mut names = Vec::from_iter(self.sequences.get(&id).map(|it| &it.name));
        names.extend(self.views.get(&id).map(|it| &it.name));
        if let Some(table) = self.tables.get(&id) {
            names.push(&table.name);
            names.extend(table.indexes.iter().map(|it| &it.name));
            names.extend(table.constraints.iter().map(|it| &it.name));
        }
        names.into_iter().map(|name| (name.as_str().into(), oid)).collect()
    }

    /// Puts a schema in place of the one that has its name. The objects of the old one stay behind, so this is not for a stored
    /// catalog.
    pub(super) fn replace_schema(&mut self, schema: &Schema) {
        if let Some(old) = self.schema_named(&schema.name).map(|it| it.id) {
            self.schemas.remove(&old);
        }
        self.schemas.insert(schema.id, Arc::new(schema.clone()));
        self.keys.0.insert((name_key(0, &schema.name), schema.id));
    }

    pub(super) fn partition_trees(&self) -> &PartitionTrees {
        &self.keys.2
    }

    fn candidates(&self, key: u64) -> impl Iterator<Item = TableId> + use<'_> {
        self.keys.0.range((key, 0)..=(key, u32::MAX)).map(|(_, oid)| TableId(*oid))
    }

    /// The entries of the schema or relation with this oid.
    fn entries(&self, oid: u32) -> Vec<(u64, u32)> {
        let id = TableId(oid);
        let mut keys = Vec::from_iter(self.schemas.get(&oid).map(|it| name_key(0, &it.name)));
        keys.extend(self.sequences.get(&id).map(|it| name_key(it.schema, &it.name)));
        keys.extend(self.sequences.get(&id).and_then(|it| it.owned_by).map(|(table, _)| owner_key(table)));
        keys.extend(self.views.get(&id).map(|it| name_key(it.schema, &it.name)));
        if let Some(table) = self.tables.get(&id) {
            keys.push(name_key(table.schema, &table.name));
            let indexes = table.indexes.iter();
            keys.extend(
                indexes.flat_map(|index| [name_key(table.schema, &index.name), part_key(index.id.0)]),
            );
            keys.extend(table.constraints.iter().map(|constraint| part_key(constraint.id)));
        }
        keys.into_iter().map(|key| (key, oid)).collect()
    }

    pub(super) fn build_keys(&mut self) {
        let relations = self.tables.keys().chain(self.sequences.keys()).chain(self.views.keys());
        let oids: Vec<u32> = relations.map(|id| id.0).chain(self.schemas.keys().copied()).collect();
        let names = oids.iter().flat_map(|oid| self.name_entries(*oid)).collect();
        let mut trees = PartitionTrees::default();
        self.tables.values().for_each(|table| trees.add(table));
        self.keys = Keys(oids.iter().flat_map(|oid| self.entries(*oid)).collect(), names, trees);
    }

    fn shard_entries<'a>(
        &self,
        table: &'a Table,
    ) -> impl Iterator<Item = (ShardId, DatabaseId, TableId)> + use<'a> {
        let database = self.id;
        table.shards.iter().map(move |shard| (*shard, database, table.id))
    }
}

impl Catalog {
    /// The table that a shard belongs to, and its database.
    pub fn owner_of(&self, shard: ShardId) -> Option<(DatabaseId, &Arc<Table>)> {
        let (found, database, table) = self.shard_owners.0.get_next(&(shard, DatabaseId(0), TableId(0)))?;
        let table = self.databases.get(database)?.tables.get(table)?;
        (*found == shard).then_some((*database, table))
    }

    /// The shards of all tables in ascending order, beginning after `last`.
    pub fn shards_after(&self, last: ShardId) -> impl Iterator<Item = ShardId> + use<'_> {
        let after = Bound::Excluded((last, DatabaseId(u32::MAX), TableId(u32::MAX)));
        self.shard_owners.0.range((after, Bound::Unbounded)).map(|(shard, ..)| *shard)
    }

    /// Builds the indexes of a catalog that was decoded.
    pub fn build_indexes(&mut self) {
        self.role_names = self.roles.values().map(|role| (role.name.clone(), role.id)).collect();
        for id in self.databases.keys().copied().collect::<Vec<_>>() {
            self.index_database(id);
        }
    }

    /// Builds the indexes of a database that has come into the catalog as a whole.
    pub(super) fn index_database(&mut self, id: DatabaseId) {
        let Some(database) = self.databases.get_mut(&id).map(Arc::make_mut) else { return };
        database.build_keys();
        self.shard_owners.0.extend(database.tables.values().flat_map(|table| database.shard_entries(table)));
    }

    /// Forgets the shards of a database that has left the catalog.
    pub(super) fn forget_shards(&mut self, database: &Database) {
        for entry in database.tables.values().flat_map(|table| database.shard_entries(table)) {
            self.shard_owners.0.remove(&entry);
        }
    }

    /// Takes an object out of the indexes before an edit changes it.
    pub(super) fn remove_entries(&mut self, object: CatalogObject) {
        let Some((id, oid)) = indexed(object) else { return };
        let Some(database) = self.databases.get_mut(&id).map(Arc::make_mut) else { return };
        database.tables.get(&TableId(oid)).into_iter().for_each(|table| database.keys.2.remove(table));
        for entry in database.entries(oid) {
            database.keys.0.remove(&entry);
        }
        for entry in database.name_entries(oid) {
            database.keys.1.remove(&entry);
        }
        for entry in database.tables.get(&TableId(oid)).into_iter().flat_map(|it| database.shard_entries(it))
        {
            self.shard_owners.0.remove(&entry);
        }
    }

    /// Puts an object into the indexes after an edit, if it still exists.
    pub(super) fn add_entries(&mut self, object: CatalogObject) {
        let Some((id, oid)) = indexed(object) else { return };
        let Some(database) = self.databases.get_mut(&id).map(Arc::make_mut) else { return };
        let entries = database.entries(oid);
        database.keys.0.extend(entries);
        let names = database.name_entries(oid);
        database.keys.1.extend(names);
        let table = database.tables.get(&TableId(oid));
        table.into_iter().for_each(|table| database.keys.2.add(table));
        self.shard_owners.0.extend(table.into_iter().flat_map(|table| database.shard_entries(table)));
    }
}

/// The database and oid of an object that has entries.
fn indexed(object: CatalogObject) -> Option<(DatabaseId, u32)> {
    match object {
        CatalogObject::Schema(database, oid) | CatalogObject::Relation(database, TableId(oid)) => {
            Some((database, oid))
        }
        _ => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::first_edits;
    use crate::{CatalogEdit, Index, IndexMethod, PUBLIC_SCHEMA};

    const DATABASE: DatabaseId = DatabaseId(5);

    /// A table whose index has the next oid.
    fn put(oid: u32, name: &str, shard: u64) -> CatalogEdit {
        let index = Index {
            id: IndexId(oid + 1),
            name: format!("{name}_idx"),
            method: IndexMethod::BTree,
            columns: Vec::new(),
            unique: false,
            options: Vec::new(),
            predicate: None,
            include: Vec::new(),
            nulls_equal: false,
            deferral: Default::default(),
        };
        let table = Table {
            id: TableId(oid),
            schema: PUBLIC_SCHEMA,
            name: name.to_owned(),
            owner: 10,
            columns: Vec::new(),
            constraints: Vec::new(),
            indexes: vec![index],
            shards: vec![ShardId(shard)],
            shard_key: Vec::new(),
            options: Vec::new(),
            version: 1,
            referrers: Vec::new(),
            disabled_foreign_keys: Vec::new(),
            row_security: Default::default(),
            triggers: Vec::new(),
            calls: Vec::new(),
            resolved: Default::default(),
            partitioning: None,
            partition_of: None,
        };
        CatalogEdit::PutTable(DATABASE, Arc::new(table))
    }

    #[test]
    fn indexes_follow_edits_and_equal_those_of_a_decoded_catalog() {
        let first = Catalog::default().with_edits(&first_edits(1, true));
        let made = first.with_edits(&[put(20_000, "a", 1), put(20_010, "b", 2), put(20_020, "c", 3)]);
        // The first two swap their names and shards, so that both have the same ones between the edits.
        let dropped = CatalogEdit::DropTable(DATABASE, TableId(20_020));
        let changed = made.with_edits(&[put(20_000, "b", 2), put(20_010, "a", 1), dropped]);
        let named =
            |catalog: &Catalog, name| catalog.databases[&DATABASE].relation_named(PUBLIC_SCHEMA, name);
        let owner = |catalog: &Catalog, shard| catalog.owner_of(ShardId(shard)).map(|(_, table)| table.id.0);
        let names = ["a", "b_idx", "c"];
        assert_eq!(names.map(|name| named(&made, name)), [Some(20_000), Some(20_011), Some(20_020)]);
        assert_eq!(names.map(|name| named(&changed, name)), [Some(20_010), Some(20_001), None]);
        assert_eq!(
            [0, 1, 2, 3].map(|shard| owner(&changed, shard)),
            [None, Some(20_010), Some(20_000), None]
        );
        let database = &changed.databases[&DATABASE];
        assert_eq!(database.index(IndexId(20_011)).unwrap().0.name, "a");
        assert_eq!(database.schema_named("public").unwrap().id, PUBLIC_SCHEMA);
        assert!(
            database.table_named(PUBLIC_SCHEMA, "a_idx").is_none() && database.table_named(11, "a").is_none()
        );

        let mut decoded: Catalog =
            rmp_serde::from_slice(&rmp_serde::to_vec_named(&changed).unwrap()).unwrap();
        decoded.build_indexes();
        assert_eq!(decoded.databases[&DATABASE].keys.0, database.keys.0);
        assert_eq!(decoded.databases[&DATABASE].keys.1, database.keys.1);
        assert_eq!(Vec::from_iter(database.relations_using_name("b_idx")), [TableId(20_000)]);
        assert_eq!(Vec::from_iter(database.names_with_prefix("a")), ["a", "a_idx"]);
        assert_eq!(decoded.shard_owners.0, changed.shard_owners.0);
        let without = changed.with_edits(&[CatalogEdit::DropDatabase(DATABASE)]);
        assert_eq!(without.shards_after(ShardId(0)).count(), 0);
    }
}
