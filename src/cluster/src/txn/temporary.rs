//! The temporary objects of a session. A transaction changes them as it changes any others, but its commit applies those changes
//! to the session's memory in place of the log.

use super::Txn;
use super::edits::own_version;
use crate::Cluster;
use crate::data::{DataGroup, is_temporary};
use parking_lot::Mutex;
use quiver_base::{Error, Result, ShardId, SqlState, Term, batch_bytes};
use quiver_catalog::{Catalog, CatalogEdit, CatalogObject, ON_COMMIT_OPTION};
use quiver_storage::{MappedRows, Shard, ShardWrite, TemporaryStore};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The rows of temporary tables that are not in files may use the memory limit divided by this. No flush can free that memory for
/// other writers.
const MEMORY_DIVISOR: usize = 4;

/// The committed temporary objects of one session. Dropping it frees them.
#[derive(Default)]
pub struct TemporarySpace {
    objects: Mutex<Option<Objects>>,
    /// The files of its temporary tables, and of the other rows that its transactions cannot keep in memory.
    mapped: Arc<MappedRows>,
}

quiver_base::opaque_debug!(TemporarySpace);

struct Objects {
    cluster: Arc<Cluster>,
    group: Arc<DataGroup>,
    session: u64,
    /// The term in which the oids were given out. They are not in the log, so a later leader gives them out again.
    term: Term,
    /// The edits that add the objects to a catalog.
    edits: BTreeMap<Subject, CatalogEdit>,
    /// Its shards, each with the bytes of its rows in memory.
    shards: BTreeMap<ShardId, usize>,
    /// The committed catalog that was last requested. `catalog` is the same catalog with the temporary objects.
    base: Arc<Catalog>,
    catalog: Arc<Catalog>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Object(CatalogObject),
    Comment((u32, u32, u32)),
}

/// The part of a committing transaction that does not go to the log.
pub(super) struct TemporaryChanges {
    edits: Vec<CatalogEdit>,
    writes: Vec<(ShardId, ShardWrite)>,
}

impl TemporarySpace {
    /// Whether the session has no temporary objects, apart from an empty temporary schema.
    pub fn is_empty(&self) -> bool {
        self.objects.lock().as_ref().is_none_or(|it| it.edits.len() <= 1)
    }

    /// A committed catalog as the session sees it.
    pub fn laid_over(&self, base: &Arc<Catalog>) -> Arc<Catalog> {
        let mut objects = self.objects.lock();
        let Some(objects) = objects.as_mut() else { return base.clone() };
        if !Arc::ptr_eq(base, &objects.base) {
            let mut catalog = base.with_edits(&objects.edits.values().cloned().collect::<Vec<_>>());
            // Only a sequence has moved, which keeps plans valid.
            if base.definitions == objects.base.definitions {
                catalog.definitions = objects.catalog.definitions;
            } else {
                let renewed = objects.edits.values_mut().filter_map(|edit| {
                    let CatalogEdit::PutTable(database, table) = edit else { return None };
                    *table = Arc::new(catalog.databases.get(database)?.renewed_temporary_table(table)?);
                    Some(edit.clone())
                });
                let renewed: Vec<_> = renewed.collect();
                if !renewed.is_empty() {
                    catalog = catalog.with_edits(&renewed);
                }
            }
            (objects.base, objects.catalog) = (base.clone(), own_version(catalog));
        }
        objects.catalog.clone()
    }
}

impl Objects {
    fn apply(&mut self, edits: Vec<CatalogEdit>) {
        let replaced: Vec<ShardId> =
            edits.iter().flat_map(|edit| self.catalog.shards_changed_by(edit)).collect();
        self.catalog = own_version(self.catalog.with_edits(&edits));
        self.cluster.sequences.own.keep(self.session, &edits);
        let made: Vec<ShardId> = edits
            .iter()
            .flat_map(
                |edit| if let CatalogEdit::PutTable(_, it) = edit { it.shards.clone() } else { Vec::new() },
            )
            .collect();
        for shard in &made {
            self.shards.entry(*shard).or_default();
        }
        for shard in replaced
            .into_iter()
            .chain(made)
            .filter(|it| self.catalog.owner_of(*it).is_none())
            .collect::<Vec<_>>()
        {
            self.free(shard);
        }
        for edit in edits {
            let (subject, exists) = match (&edit, edit.object()) {
                (CatalogEdit::PutComment(_, key, text), _) => (Subject::Comment(*key), text.is_some()),
                (CatalogEdit::RestartSequence(..), _) | (_, None) => continue,
                (_, Some(object)) => (Subject::Object(object), self.catalog.has(object)),
            };
            match exists {
                true => self.edits.insert(subject, edit),
                false => self.edits.remove(&subject),
            };
        }
    }

    fn set_resident(&mut self, shard: ShardId, bytes: usize) {
        let before = self.shards.insert(shard, bytes).unwrap_or(0);
        self.group.temporary_bytes.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
    }

    fn free(&mut self, shard: ShardId) {
        self.set_resident(shard, 0);
        self.shards.remove(&shard);
        self.group.temporary_shards.write().remove(&shard);
        self.cluster.ids.forget_rows(shard);
    }
}

impl Drop for Objects {
    fn drop(&mut self) {
        self.shards.clone().into_keys().for_each(|shard| self.free(shard));
        self.cluster.sequences.own.forget_kept(self.session);
    }
}

impl Txn {
    /// Lets a new transaction see and change the temporary objects of its session.
    pub fn with_temporary_space(mut self, space: Arc<TemporarySpace>) -> Txn {
        let is_used = space.objects.lock().is_some();
        (self.mapped, self.temporary) = (Some(space.mapped.clone()), Some(space));
        if is_used {
            self.redo_edits();
        }
        self
    }

    /// Drops the temporary objects if the leader has changed since they were created, and reports that once.
    pub(super) fn check_temporary_space(&mut self) -> Result<()> {
        self.check_mapped_rows()?;
        let is_outdated = |objects: &mut Objects| objects.term != *self.cluster.replica.meta.term.borrow();
        let Some(lost) = self.temporary.as_ref().and_then(|space| space.objects.lock().take_if(is_outdated))
        else {
            return Ok(());
        };
        self.redo_edits();
        if lost.edits.len() <= 1 {
            return Ok(());
        }
        Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "the temporary objects of this session were lost when the leader changed",
        ))
    }

    /// Tells for each edit whether it concerns a temporary object. `next` is the catalog with the edits.
    pub(super) fn classify_edits(&self, next: &Catalog, edits: &[CatalogEdit]) -> Result<Vec<bool>> {
        let after = next.databases.get(&self.database_id);
        // DISCARD drops the schema before the functions in it.
        let had_any = self.database.has_temporary_schema() || !self.temporary_edits.is_empty();
        match after.filter(|it| had_any || it.has_temporary_schema()) {
            Some(after) => edits.iter().map(|edit| edit.is_temporary(&self.database, after)).collect(),
            None => Ok(vec![false; edits.len()]),
        }
    }

    /// Separates the changes of temporary objects from the others. Everything that can fail for them happens here, before the
    /// commit.
    pub(super) fn take_temporary_changes(&mut self) -> Result<Option<TemporaryChanges>> {
        let keeps_rows = |shard| {
            self.catalog.owner_of(shard).is_some_and(|(_, table)| table.option(ON_COMMIT_OPTION).is_none())
        };
        let writes = self.buffer.writes_to(|shard| is_temporary(shard) && keeps_rows(shard))?;
        if writes.is_empty() && self.temporary_edits.is_empty() {
            return Ok(None);
        }
        self.refuse_excess(&writes)?;
        let positions = std::mem::take(&mut self.temporary_edits);
        let mut at = 0..;
        let edits =
            self.edits.extract_if(.., |_| at.next().is_some_and(|at| positions.binary_search(&at).is_ok()));
        Ok(Some(TemporaryChanges { edits: edits.collect(), writes }))
    }

    fn refuse_excess(&self, writes: &[(ShardId, ShardWrite)]) -> Result<()> {
        let is_mapped = |batch| self.temporary.as_ref().is_some_and(|space| space.mapped.contains(batch));
        let inserts = writes.iter().flat_map(|(_, write)| &write.inserts);
        let added: usize = inserts
            .map(|it| {
                size_of_val(&it.row_ids[..]) + if is_mapped(&it.batch) { 0 } else { batch_bytes(&it.batch) }
            })
            .sum();
        let (memory, limit) = (self.cluster.memory(), self.cluster.memory().limit_bytes() / MEMORY_DIVISOR);
        let of_group = |group: &Arc<DataGroup>| group.temporary_bytes.load(Ordering::Relaxed);
        if added == 0
            || memory.used_bytes() <= limit
            || added + self.cluster.replica.data.values().map(of_group).sum::<usize>() <= limit
        {
            return Ok(());
        }
        Err(Error::new(SqlState::OUT_OF_MEMORY, format!("temporary tables would exceed their limit of {} MB", limit >> 20))
            .with_detail("The row ids and the newest rows of all temporary tables may use a quarter of the server's memory limit. So may their other rows if the disk is full.")
            .with_hint("Use a permanent table for these rows."))
    }

    /// Applies the changes if the rest of the transaction has committed.
    pub(super) fn end_temporary_changes(&mut self, changes: TemporaryChanges, has_committed: bool) {
        let Some(space) = self.temporary.as_ref().filter(|_| has_committed) else {
            return self.cluster.sequences.own.forget(self.options.session, &changes.edits, &[]);
        };
        let store =
            TemporaryStore { memory: self.memory.budget(), mapped: &space.mapped, disk: self.cluster.disk() };
        let mut space = space.objects.lock();
        let objects = space.get_or_insert_with(|| Objects {
            cluster: self.cluster.clone(),
            group: self.group.clone(),
            session: self.options.session,
            term: self.meta_term.unwrap_or(Term(0)),
            edits: BTreeMap::new(),
            shards: BTreeMap::new(),
            base: self.base.clone(),
            catalog: self.base.clone(),
        });
        if !changes.edits.is_empty() {
            objects.apply(changes.edits);
        }
        for (id, write) in changes.writes {
            let shard = self
                .group
                .temporary_shards
                .write()
                .entry(id)
                .or_insert_with(|| Shard::temporary(id, self.group.env.clone()))
                .clone();
            objects.set_resident(id, shard.commit_temporary(write, store));
        }
        space.take_if(|objects| objects.edits.is_empty());
    }
}
