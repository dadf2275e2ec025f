//! Inserts and updates rows: routes them to shards, checks them against every unique key under key locks, assigns their row ids,
//! and buffers them.

use super::refused_row::RefusedRow;
use super::{ConflictMode, InsertOutcome, Prior, RowRef, Txn};
use crate::Locked;
use crate::bypass::placeholder_bytes;
use crate::keys::{KeyValues, as_shown, columns, duplicate_key, is_routed_by, shard_positions};
use crate::locks::{Mode, Resource};
use crate::txn::read::SnapshotSource;
use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::Schema;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use hashbrown::{HashMap, HashSet};
use quiver_base::{ColumnId, Error, IndexId, LockWait, Result, RowId, RowLock, ShardId, batch_bytes};
use quiver_catalog::Table;
use quiver_storage::{LINEAGE_STRIDE, RowBatch, TableLayout, encode_key};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The key look-ups for more rows than this run on a blocking thread.
const INLINE_ROWS_MAX: usize = 256;
/// A piece of a large update has at least this size, even if its rows are wide and therefore few.
const LARGE_UPDATE_BYTES: usize = 256 << 10;
/// How often a statement tries to get all its locks together. After that, it keeps the locks that it has while it waits for the
/// others.
const TOGETHER_MAX: usize = 50;

/// A batch of new rows, with the data that its checks need.
#[derive(Debug)]
struct Incoming {
    batch: RecordBatch,
    /// For each row, the position of its shard in `shards`.
    shard_at: Vec<usize>,
    shards: Vec<ShardId>,
    keys: Vec<KeyValues>,
    /// For each key, whether its value determines the shard of a row.
    routed: Vec<bool>,
    layout: Arc<TableLayout>,
    /// Which rows have expired already, if the table has a time to live. Such a row occupies no key, and is deleted immediately.
    expired: Vec<bool>,
}

/// For each key and each new row, the existing row that has the same key value.
type Priors = Vec<Vec<Option<RowRef>>>;

impl Incoming {
    fn new(txn: &Txn, table: &Arc<Table>, batch: &RecordBatch) -> Result<Incoming> {
        let layout = txn.layout(table);
        let fields: Vec<_> = layout.columns.iter().map(|column| column.field.clone()).collect();
        if fields.len() != batch.num_columns() {
            return Err(Error::internal(format!("table {} has {} live columns", table.id, fields.len())));
        }
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let (schema, columns) = (Arc::new(Schema::new(fields)), batch.columns().to_vec());
        let batch = RecordBatch::try_new_with_options(schema, columns, &options)?;
        let keys = layout.keys.iter().map(|key| KeyValues::new(&layout, key, &batch));
        Ok(Incoming {
            shard_at: shard_positions(table, &layout, &batch)?,
            shards: table.shards.clone(),
            keys: keys.collect::<Result<_>>()?,
            routed: layout.keys.iter().map(|key| is_routed_by(table, key)).collect(),
            expired: txn.expired_on_arrival(table, &layout, &batch)?,
            batch,
            layout,
        })
    }

    fn is_expired(&self, row: usize) -> bool {
        self.expired.get(row) == Some(&true)
    }

    /// Whether every key depends only on the listed columns, directly or through computed columns.
    fn has_keys_over(&self, columns: &[ColumnId]) -> bool {
        let is_of_them = |id: &ColumnId| match self.layout.computed(*id) {
            Some(computed) => computed.of.columns().iter().all(|id| columns.contains(id)),
            None => columns.contains(id),
        };
        self.keys.iter().all(|key| key.def.columns.iter().all(is_of_them))
    }

    fn rows(&self) -> usize {
        self.batch.num_rows()
    }

    /// The locks on all keys, sorted so that all transactions take them in the same order.
    fn resources(&self, database: quiver_base::DatabaseId) -> Vec<Resource> {
        let key_resources = |key: &KeyValues| {
            let id = key.def.id;
            let hashes =
                key.encoded.iter().flatten().map(move |(_, hash)| Resource::key(database, id, *hash));
            hashes.collect::<Vec<_>>()
        };
        let mut resources: Vec<Resource> = self.keys.iter().flat_map(key_resources).collect();
        resources.sort_unstable();
        resources.dedup();
        resources
    }

    /// Looks the keys up in the newest committed state and in the rows that this transaction has staged.
    fn committed_priors(&self, source: &SnapshotSource) -> Result<Priors> {
        let newest = source.group.last_commit();
        let mut priors: Priors = vec![vec![None; self.rows()]; self.keys.len()];
        for (at, shard) in self.shards.iter().enumerate() {
            if source.group.shard(*shard).is_none() {
                continue;
            }
            for ((key, routed), priors) in self.keys.iter().zip(&self.routed).zip(&mut priors) {
                let all = self.shards.len() == 1 || !routed;
                let wanted: Vec<u32> = (0..self.rows())
                    .filter(|row| all || self.shard_at[*row] == at)
                    .map(|row| row as u32)
                    .collect();
                if wanted.is_empty() {
                    continue;
                }
                let values = take_rows(&key.values, &wanted, self.rows())?;
                let found = source.find_keys(*shard, newest, &self.layout, &key.def, &values)?;
                for (row, found) in wanted.iter().zip(found) {
                    if let Some(row_id) = found {
                        priors[*row as usize] = Some(RowRef { shard: *shard, row: row_id });
                    }
                }
            }
        }
        Ok(priors)
    }
}

pub(super) fn take_rows(values: &[ArrayRef], wanted: &[u32], rows: usize) -> Result<Vec<ArrayRef>> {
    if wanted.len() == rows {
        return Ok(values.to_vec());
    }
    let wanted = UInt32Array::from(wanted.to_vec());
    values.iter().map(|array| Ok(take(array, &wanted, None)?)).collect()
}

/// The result of the key checks: which rows are inserted.
struct Verdict {
    accepted: Vec<u32>,
    conflicts: Vec<(usize, Prior)>,
    /// For each position of a deferrable key, the rows that are inserted although they duplicate that key.
    duplicates: BTreeMap<usize, Vec<u32>>,
    /// Whether the check has found existing rows, which it may have locked.
    met_rows: bool,
}

impl Txn {
    /// Inserts rows. `batch` has the table's live columns in order, and has already been checked for types, NOT NULL and CHECK.
    /// Waits for transactions that hold one of the keys.
    pub async fn insert(
        &mut self,
        table: &Arc<Table>,
        batch: &RecordBatch,
        mode: ConflictMode,
    ) -> Result<InsertOutcome> {
        self.begin_write(table).await?;
        self.cluster.maintenance().admit_rows(batch_bytes(batch)).await?;
        let filled = self.filled_unless_bypassed(batch).await?;
        let incoming = Arc::new(Incoming::new(self, table, filled.as_ref().unwrap_or(batch))?);
        let verdict = self.check_keys(table, &incoming, &mode).await?;
        let inserted = self.add(&incoming, &verdict.accepted)?;
        self.note_inserted(table, &incoming.batch, &verdict.accepted, &verdict.conflicts)?;
        self.cluster.usage().inserted(self.database_id, table.id, inserted.len());
        self.stage_if_large().await?;
        Ok(InsertOutcome { inserted, conflicts: verdict.conflicts })
    }

    /// Updates rows in which any column may change.
    #[cfg(test)]
    pub(crate) async fn update(
        &mut self,
        table: &Arc<Table>,
        rows: &[RowRef],
        new_rows: &RecordBatch,
    ) -> Result<Vec<RowRef>> {
        self.update_in_part(table, rows, new_rows, &[]).await
    }

    /// Replaces locked row versions with `new_rows`, row for row, and returns the new versions. Keys are checked after all old
    /// versions have been deleted.
    ///
    /// The columns in `kept` keep their values. If all unique keys depend only on those columns, they need no check: another
    /// transaction that wants such a key waits for the old row.
    pub async fn update_in_part(
        &mut self,
        table: &Arc<Table>,
        rows: &[RowRef],
        new_rows: &RecordBatch,
        kept: &[ColumnId],
    ) -> Result<Vec<RowRef>> {
        self.begin_write(table).await?;
        self.cluster.maintenance().admit_rows(batch_bytes(new_rows)).await?;
        if rows.len() != new_rows.num_rows() {
            return Err(Error::internal("an update must bring one new row for each old one"));
        }
        let filled = self.filled_unless_bypassed(new_rows).await?;
        let incoming = Arc::new(Incoming::new(self, table, filled.as_ref().unwrap_or(new_rows))?);
        let keeps_keys = self.keeps_keys(table, &incoming, rows, kept)?;
        if keeps_keys.contains(&false) {
            let rekeyed = rows.iter().zip(&keeps_keys).filter(|(_, keeps)| !**keeps).map(|(row, _)| *row);
            Box::pin(self.lock_for_removal(table, &rekeyed.collect::<Vec<_>>())).await?;
        }
        self.note_ended(table, rows)?;
        self.end_rows(rows)?;
        let accepted = if incoming.has_keys_over(kept) {
            (0..incoming.rows() as u32).collect()
        } else {
            Box::pin(self.check_keys(table, &incoming, &ConflictMode::Error)).await?.accepted
        };
        let inserted = self.add(&incoming, &accepted)?;
        self.note_replaced(inserted.iter().map(|(at, new)| (rows[*at], *new, keeps_keys[*at])));
        let is_large =
            || rows.len() >= LINEAGE_STRIDE as usize || batch_bytes(new_rows) >= LARGE_UPDATE_BYTES;
        if !incoming.layout.vector_indexes.is_empty() && is_large() {
            self.note_lineage(rows, &inserted);
        }
        self.note_inserted(table, &incoming.batch, &accepted, &[])?;
        self.cluster.usage().updated(self.database_id, table.id, inserted.len());
        self.stage_if_large().await?;
        Ok(inserted.into_iter().map(|(_, row)| row).collect())
    }

    /// Tells the shards which rows a large update has replaced, so that the new versions can keep their places in the graphs.
    fn note_lineage(&self, old: &[RowRef], new: &[(usize, RowRef)]) {
        let mut by_shard: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (at, new) in new.iter().filter(|(at, new)| old[*at].shard == new.shard) {
            by_shard.entry(new.shard).or_default().push((old[*at].row, new.row));
        }
        for (shard, replaced) in by_shard {
            if let Some(shard) = self.group.shard(shard) {
                shard.note_replacements(&replaced);
            }
        }
    }

    /// For each updated row, whether it keeps its values in all keys to which a foreign key could refer.
    fn keeps_keys(
        &self,
        table: &Table,
        new: &Incoming,
        rows: &[RowRef],
        kept: &[ColumnId],
    ) -> Result<Vec<bool>> {
        let set = table.key_columns_except(kept);
        let mut keeps = vec![true; rows.len()];
        if !set.is_empty() {
            let old = self.fetch_columns(&new.layout, &set, rows)?;
            for (old, new) in old.columns().chunks(1).zip(columns(&new.layout, &new.batch, &set)?.chunks(1)) {
                for (row, keeps) in keeps.iter_mut().enumerate() {
                    *keeps &= encode_key(old, row)? == encode_key(new, row)?;
                }
            }
        }
        Ok(keeps)
    }

    /// Locks the keys of new rows, and finds the rows that have them. Those that the statement goes on to update stay locked.
    async fn check_keys(
        &mut self,
        table: &Table,
        incoming: &Arc<Incoming>,
        mode: &ConflictMode,
    ) -> Result<Verdict> {
        self.locks.set.pack_if_many();
        let mut before = self.locks.set.mark();
        let checked = self.check_keys_since(&mut before, table, incoming, mode).await;
        match &checked {
            Ok(verdict) => {
                self.release_unneeded(before, incoming, mode, verdict);
                for (key, rows) in &verdict.duplicates {
                    self.defer_key(
                        table,
                        incoming.keys[*key].def.id,
                        quiver_storage::take_batch(&incoming.batch, &UInt32Array::from(rows.clone()))?,
                    )?;
                }
            }
            Err(_) => self.release_checks(before, |_| true),
        }
        checked
    }

    async fn check_keys_since(
        &mut self,
        before: &mut usize,
        table: &Table,
        incoming: &Arc<Incoming>,
        mode: &ConflictMode,
    ) -> Result<Verdict> {
        let alone = self.locks.is_alone_in(table);
        let keys = if alone { Vec::new() } else { incoming.resources(self.database_id) };
        let row_mode = match mode {
            ConflictMode::Report(_) => RowLock::Replace,
            ConflictMode::ReportToSetKey(_) => RowLock::Remove,
            ConflictMode::Error | ConflictMode::Skip(_) => RowLock::Probe,
        };
        self.cover_own_keys(&incoming.layout, &incoming.keys, &incoming.shards)?;
        let (mut attempts, mut met_rows) = (0, false);
        loop {
            attempts += 1;
            let patient = attempts > TOGETHER_MAX;
            if !self.lock_together(&keys, Mode::EXCLUSIVE, *before, patient).await? {
                continue;
            }
            let priors = self.priors(incoming).await?;
            let mut owners: Vec<RowRef> = priors.iter().flatten().flatten().copied().collect();
            owners.retain(|row| !self.is_own(row));
            if *mode == ConflictMode::Error
                && table.expiration().is_none()
                && table.indexes.iter().all(|it| it.deferral.is_never())
            {
                owners.truncate(1);
            }
            met_rows |= !owners.is_empty();
            let rows: Vec<Resource> = owners.iter().filter(|_| !alone).copied().map(Resource::Row).collect();
            if !self.lock_together(&rows, row_mode.into(), *before, patient).await? {
                continue;
            }
            // A row that its holder has meanwhile deleted or updated no longer occupies the key.
            if !self.are_live(&owners) {
                tokio::task::yield_now().await;
                continue;
            }
            let expired = self.expired_among(table, priors.iter().flatten().flatten().copied())?;
            if !expired.is_empty() {
                self.release_checks(*before, |_| true);
                let locked = self.lock_rows(table, &expired, RowLock::Remove, LockWait::Block).await?;
                let unchanged = expired.into_iter().zip(locked).filter(|(_, it)| *it == Locked::Same);
                self.end_expired(&unchanged.map(|(row, _)| row).collect::<Vec<_>>())?;
                *before = self.locks.set.mark();
                continue;
            }
            // A serializable transaction that has looked for the key and not found it must be retried.
            if *mode != ConflictMode::Error || self.has_read_serializably(table) {
                self.refuse_unseen_rows(&owners)?;
            }
            return Ok(Verdict { met_rows, ..self.judge(table, incoming, &priors, mode)? });
        }
    }

    /// Locks all these keys or rows together. If one is not free, this releases the other locks of the check, waits for that one,
    /// and returns false. Statements that want the same locks in another order then do not deadlock. A `patient` caller keeps its
    /// locks instead, so that it makes progress even if some are always taken.
    async fn lock_together(
        &self,
        resources: &[Resource],
        mode: Mode,
        mark: usize,
        patient: bool,
    ) -> Result<bool> {
        let _running = self.locks.attempts.request(None);
        self.locks.set.reserve(resources.len())?;
        if patient {
            return self.acquire(resources.iter().copied(), mode).await.map(|_| true);
        }
        let Some(busy) = self.locks.set.try_acquire_each(&mut resources.iter().copied(), mode, drop) else {
            return Ok(true);
        };
        self.release_checks(mark, |_| true);
        self.acquire([busy], mode).await.map(|_| false)
    }

    /// Releases some of the locks that a check has taken since a mark. Those of a locking query that runs meanwhile have other
    /// modes.
    fn release_checks(&self, mark: usize, is_done_with: impl Fn(Resource) -> bool) {
        self.locks.set.release_since(mark, |resource, mode| {
            let is_of_check = matches!(resource, Resource::Key(..))
                || [RowLock::Probe, RowLock::Replace, RowLock::Remove].map(Mode::from).contains(&mode);
            is_of_check && is_done_with(resource)
        });
    }

    /// Releases the locks on the rows that the statement leaves unchanged, and on the keys of the rows that are not inserted.
    fn release_unneeded(&self, before: usize, incoming: &Incoming, mode: &ConflictMode, verdict: &Verdict) {
        let mut needed: HashSet<Resource> = HashSet::new();
        let rows: Vec<usize> = match mode {
            _ if verdict.conflicts.is_empty() && !verdict.met_rows => return,
            _ if verdict.conflicts.is_empty() => {
                return self.release_checks(before, |lock| matches!(lock, Resource::Row(_)));
            }
            ConflictMode::Skip(_) => verdict.accepted.iter().map(|row| *row as usize).collect(),
            ConflictMode::Error | ConflictMode::Report(_) | ConflictMode::ReportToSetKey(_) => {
                (0..incoming.rows()).collect()
            }
        };
        for key in &incoming.keys {
            needed.extend(
                rows.iter()
                    .filter_map(|row| Some(Resource::key(self.database_id, key.def.id, key.hash(*row)?))),
            );
        }
        if !matches!(mode, ConflictMode::Skip(_)) {
            needed.extend(verdict.conflicts.iter().filter_map(|(_, prior)| match prior {
                Prior::Row(row) => Some(self.cluster.locks.resolve(Resource::Row(*row))),
                Prior::SameBatch(_) => None,
            }));
        }
        self.release_checks(before, |lock| !needed.contains(&lock));
    }

    async fn priors(&self, incoming: &Arc<Incoming>) -> Result<Priors> {
        if incoming.keys.is_empty() {
            return Ok(Vec::new());
        }
        let source = self.source();
        let mut priors = if incoming.rows() <= INLINE_ROWS_MAX {
            incoming.committed_priors(&source)?
        } else {
            let incoming = incoming.clone();
            blocking(move || incoming.committed_priors(&source)).await?
        };
        for (key, priors) in incoming.keys.iter().zip(&mut priors) {
            for (row, prior) in priors.iter_mut().enumerate() {
                if prior.is_none() {
                    *prior =
                        self.own_keys.find(&incoming.layout, key, row, &incoming.shards, &self.buffer)?;
                }
            }
        }
        Ok(priors)
    }

    /// Decides on the rows in order. Each row raises an error, is reported as a conflict, or is accepted, after which later rows
    /// conflict with its keys.
    fn judge(
        &self,
        table: &Table,
        incoming: &Incoming,
        priors: &Priors,
        mode: &ConflictMode,
    ) -> Result<Verdict> {
        let is_reported = |index: IndexId| match mode {
            ConflictMode::Error => false,
            ConflictMode::Report(indexes)
            | ConflictMode::ReportToSetKey(indexes)
            | ConflictMode::Skip(indexes) => indexes.is_empty() || indexes.contains(&index),
        };
        let accepted = Vec::with_capacity(incoming.rows());
        let mut verdict =
            Verdict { accepted, conflicts: Vec::new(), duplicates: BTreeMap::new(), met_rows: false };
        let mut taken: Vec<HashMap<&[u8], usize>> =
            incoming.keys.iter().map(|_| HashMap::with_capacity(incoming.rows())).collect();
        #[allow(clippy::needless_range_loop)] // a row's number is its place in many lists
        for row in 0..incoming.rows() {
            let prior = |at: usize| {
                let in_batch =
                    || taken[at].get(incoming.keys[at].bytes(row)?).map(|row| Prior::SameBatch(*row));
                priors[at][row].map(Prior::Row).or_else(in_batch)
            };
            let found: Vec<Option<Prior>> = (0..incoming.keys.len()).map(prior).collect();
            let mut clashes = incoming.keys.iter().zip(&found);
            if let Some(prior) = clashes.find_map(|(key, prior)| prior.filter(|_| is_reported(key.def.id))) {
                verdict.conflicts.push((row, prior));
                continue;
            }
            for (at, key) in incoming.keys.iter().enumerate().filter(|(at, _)| found[*at].is_some()) {
                if !self.may_defer(table, key.def.id) {
                    let key = as_shown(table, &incoming.layout, key, &incoming.batch)?;
                    return Err(duplicate_key(table, &self.schema_name(table), &key, row)
                        .with_source(RefusedRow(row)));
                }
                verdict.duplicates.entry(at).or_default().push(row as u32);
            }
            for (key, taken) in incoming.keys.iter().zip(&mut taken) {
                if let Some(bytes) = key.bytes(row).filter(|_| !incoming.is_expired(row)) {
                    taken.insert(bytes, row);
                }
            }
            verdict.accepted.push(row as u32);
        }
        Ok(verdict)
    }

    /// Assigns new row ids to the accepted rows and buffers them.
    fn add(&mut self, incoming: &Incoming, accepted: &[u32]) -> Result<Vec<(usize, RowRef)>> {
        let mut inserted = Vec::with_capacity(accepted.len());
        for (at, shard) in incoming.shards.iter().enumerate() {
            let rows: Vec<u32> =
                accepted.iter().copied().filter(|row| incoming.shard_at[*row as usize] == at).collect();
            if rows.is_empty() {
                continue;
            }
            let batch = if rows.len() == incoming.rows() {
                incoming.batch.clone()
            } else {
                quiver_storage::take_batch(&incoming.batch, &UInt32Array::from(rows.clone()))?
            };
            self.memory.try_grow("a transaction's rows", batch_bytes(&batch))?;
            let first = self.cluster.ids.allocate_rows(&self.group, *shard, rows.len() as u64);
            let row_ids: Vec<RowId> = (first.0..first.0 + rows.len() as u64).map(RowId).collect();
            let refs = rows
                .iter()
                .zip(&row_ids)
                .map(|(row, id)| (*row as usize, RowRef { shard: *shard, row: *id }));
            inserted.extend(refs);
            let position = self.buffer.position();
            for key in &incoming.keys {
                for (row, id) in rows.iter().zip(&row_ids) {
                    if let Some(hash) = key.hash(*row as usize) {
                        let new = RowRef { shard: *shard, row: *id };
                        self.own_keys.add(key.def.id, &incoming.shards, hash, new, position);
                    }
                }
            }
            self.has_placeholders |= self.parcel.is_some() && placeholder_bytes(&batch) > 0;
            self.buffer.insert(*shard, RowBatch { batch, row_ids });
        }
        inserted.sort_unstable_by_key(|(row, _)| *row);
        if incoming.expired.contains(&true) {
            let expired = inserted.iter().filter(|(row, _)| incoming.is_expired(*row));
            self.end_expired(&expired.map(|(_, row)| *row).collect::<Vec<_>>())?;
        }
        Ok(inserted)
    }
}

/// Runs work that may read from disk on a blocking thread, so that it does not stall the async threads.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|panic| Err(Error::internal(format!("a storage task failed: {panic}"))))
}
