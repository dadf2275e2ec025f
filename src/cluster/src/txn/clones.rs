//! Gives new tables the rows of other tables by cloning their shards. The clones exist immediately, but other transactions cannot
//! find them before this one commits their tables. If it does not commit, they are dropped like any shard without a table. See
//! docs/internals/clones.md.

use super::buffer::split_write;
use super::commit::ENTRY_BYTES;
use super::{Txn, outdated};
use crate::command::{Command, Kind};
use crate::proposer::Stamp;
use crate::threads::blocking;
use bytes::Bytes;
use quiver_base::{ColumnId, DatabaseId, IndexId, Result, ShardId, SqlType, Timestamp};
use quiver_catalog::{Catalog, CatalogEdit, Column, Database, Securable, Sequence, Table};
use quiver_storage::{CloneSource, ShardWrite};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of shards that one log entry clones. Other commits wait while it is applied.
const SHARDS_PER_ENTRY: usize = 128;
/// The oid of pg_database, which is the class of comments on databases.
const PG_DATABASE: u32 = 1262;

impl Txn {
    /// Creates a database with the properties of `empty` and the contents of this transaction's database. As in PostgreSQL, the
    /// objects keep their oids. An error may mean that the statement has to start again: ask [`Txn::restart_if_catalog_changed`].
    pub async fn clone_database(&mut self, empty: &Database) -> Result<()> {
        let source = self.database();
        // The clone stays in the source's group, whose log orders it among the source's commits and merges.
        let mut clone = Database { id: empty.id, ..empty.with_contents_of(&source) };
        clone.acls.remove(&Securable::Database);
        clone.comments.remove(&(PG_DATABASE, source.id.0, 0));
        let mut tables = Vec::new();
        for table in source.tables.values() {
            let shards = self.new_shards(table.schema, table.shards.len());
            let cloned = Arc::new(Table { shards, ..Table::clone(table) });
            clone.tables.insert(table.id, cloned.clone());
            tables.push((table.clone(), cloned));
        }
        for sequence in source.sequences.values() {
            clone.sequences.insert(sequence.id, Arc::new(self.at_current_position(sequence).await));
        }
        self.edit(vec![CatalogEdit::PutDatabase(Arc::new(clone))]).await?;
        self.clone_rows(empty.id, &tables, None).await
    }

    /// A copy of a sequence that continues with the value which the sequence would give next. The catalog has only an upper
    /// bound.
    pub async fn at_current_position(&self, sequence: &Sequence) -> Sequence {
        let mut copy = sequence.clone();
        // A sequence that has just been dropped has only that bound.
        if let Ok((last, is_called)) =
            self.cluster.sequences.state(self.options.session, self.database_id, sequence.id).await
        {
            copy.set_position(if is_called { sequence.after(last) } else { Some(last) });
        }
        copy
    }

    /// Gives the second table of each pair, which is new in `database`, the rows of the first, as `past` or else the current
    /// statement sees them. Both tables have the same columns, and equivalent indexes and shards in the same order.
    pub async fn clone_rows(
        &mut self,
        database: DatabaseId,
        tables: &[(Arc<Table>, Arc<Table>)],
        past: Option<&Txn>,
    ) -> Result<()> {
        let view = past.unwrap_or(self).read_view();
        let (as_of, staged) = (view.read_ts(), self.staged.filter(|_| past.is_none()));
        let (mut blobs, mut clones, mut in_memory) = (Vec::new(), BTreeMap::new(), 0);
        for (source, clone) in tables {
            view.note_read(source, || None);
            view.snapshots(source)?;
            self.check_snapshot_fits(source, past)?;
            let (indexes, columns) = self.renamed_files(source, clone);
            for (&shard, &id) in source.shards.iter().zip(&clone.shards) {
                let origin =
                    CloneSource { shard, as_of, staged, indexes: indexes.clone(), columns: columns.clone() };
                blobs.push((id.0, Bytes::from(origin.encode())));
                clones.insert(shard, id);
                in_memory += self.group.shard(shard).map_or(0, |it| it.stats().memtable_bytes as usize);
                self.cloned_indexes.extend(clone.indexes.iter().map(|index| (id, index.id)));
            }
        }
        // The memory is checked now, because applying the entry cannot fail.
        self.cluster.scheduler.admit_write(&self.cluster).await?;
        drop(self.cluster.memory().try_reserve("the unflushed rows of a clone", in_memory)?);
        for some in blobs.chunks(SHARDS_PER_ENTRY) {
            self.propose_for_clones(Kind::Clone, some.to_vec(), as_of).await?;
        }
        for (&source, &clone) in &clones {
            self.delete_later_rows(source, clone, as_of).await?;
        }
        for (source, write) in self.buffer.writes_to(|shard| past.is_none() && clones.contains_key(&shard))? {
            self.amend(clones[&source], write, as_of).await?;
        }
        for (source, clone) in tables {
            self.reconcile_columns(database, source, clone).await?;
        }
        Ok(())
    }

    /// Raises 40001 if the transaction's snapshot is older than the table's constraints or than the clone's rows.
    fn check_snapshot_fits(&self, source: &Table, past: Option<&Txn>) -> Result<()> {
        let Some(first) = &self.snapshot_catalog else { return Ok(()) };
        let version = |catalog: &Catalog| {
            Some(catalog.databases.get(&self.database_id)?.tables.get(&source.id)?.version)
        };
        let fits = past.map_or_else(
            || version(first) == version(&self.base),
            |past| past.lease.read_ts <= self.lease.read_ts,
        );
        if fits { Ok(()) } else { Err(outdated(source)) }
    }

    /// The clone's ids for the indexes and columns under which the source's manifests list their index files.
    fn renamed_files(
        &self,
        source: &Arc<Table>,
        clone: &Arc<Table>,
    ) -> (BTreeMap<IndexId, IndexId>, BTreeMap<ColumnId, ColumnId>) {
        let (old, new) = (self.layout(source), self.layout(clone));
        let mut indexes: BTreeMap<_, _> =
            source.indexes.iter().zip(&clone.indexes).map(|(old, new)| (old.id, new.id)).collect();
        // Column 0 stands for a whole index.
        let stored = old.columns.iter().map(|column| column.id).chain([ColumnId(0)]);
        let mut columns: BTreeMap<_, _> = stored.map(|id| (id, id)).collect();
        // The layouts differ only if an expression could not be compiled. Its files are then built again.
        if (old.computed.len(), old.orders.len()) == (new.computed.len(), new.orders.len()) {
            indexes.extend(old.orders.iter().zip(&new.orders).map(|(old, new)| (old.file_id, new.file_id)));
            columns.extend(old.computed.iter().zip(&new.computed).map(|(old, new)| (old.def.id, new.def.id)));
        }
        (indexes, columns)
    }

    /// Deletes the rows of a clone that were committed after its timestamp, but that flushes or merges had put into one segment
    /// with earlier rows.
    async fn delete_later_rows(&mut self, source: ShardId, clone: ShardId, as_of: Timestamp) -> Result<()> {
        let shard = self.group.shard(clone);
        if self.group.has_dropped(source)
            || shard.as_ref().is_some_and(|it| it.snapshot(as_of, None).is_outdated())
        {
            return Err(crate::read_snapshots::outdated());
        }
        let Some(shard) = shard else { return Ok(()) };
        for segment in shard.later_segments(as_of) {
            let shard = shard.clone();
            let deletes = blocking(move || shard.later_rows(segment, as_of)).await?;
            self.bookkeeping.try_grow("a transaction's deletes", size_of_val(&deletes[..]))?;
            self.amend(clone, ShardWrite { deletes, ..ShardWrite::default() }, as_of).await?;
        }
        Ok(())
    }

    async fn amend(&mut self, clone: ShardId, write: ShardWrite, as_of: Timestamp) -> Result<()> {
        for piece in split_write(write, ENTRY_BYTES) {
            self.propose_for_clones(Kind::AmendClone, vec![(clone.0, Bytes::from(piece.encode()?))], as_of)
                .await?;
        }
        Ok(())
    }

    async fn propose_for_clones(
        &mut self,
        kind: Kind,
        blobs: Vec<(u64, Bytes)>,
        as_of: Timestamp,
    ) -> Result<()> {
        let stamp = Stamp::checked_in(self.pin_term()?).with_ts(as_of);
        let command = Command { blobs, ..Command::new(kind, self.name_in_log().await?) };
        self.cluster.log.propose_data(&self.group, &command, stamp).await?.into_result()
    }

    /// Checks the clone's columns against those of its segments. The source is not locked, so its segments may have been written
    /// for a later version of its columns than the clone has.
    async fn reconcile_columns(&mut self, database: DatabaseId, source: &Table, clone: &Table) -> Result<()> {
        let newest = self.cluster.catalog();
        if let Some((of, table)) = source.shards.first().and_then(|shard| newest.keeper_of(*shard)) {
            let stored = newest.with_retained_columns(of, table);
            if source.columns.iter().zip(&stored.columns).any(|(old, new)| new.dropped && !old.dropped) {
                return Err(outdated(source));
            }
        }
        // A column that is added to the clone must not get the id, and thus the values, of one that was added to the source.
        let last = clone.shards.iter().filter_map(|id| self.group.shard(*id)?.last_stored_column()).max();
        let unknown = clone.columns.len() as u16 + 1..=last.map_or(0, |last| last.0);
        if unknown.is_empty() {
            return Ok(());
        }
        let mut padded = Table { version: clone.version + 1, ..clone.clone() };
        padded.columns.extend(unknown.map(dropped_column));
        self.edit(vec![CatalogEdit::PutTable(database, Arc::new(padded))]).await
    }
}

fn dropped_column(id: u16) -> Column {
    Column {
        id: ColumnId(id),
        name: format!("........pg.dropped.{id}........"),
        ty: SqlType::Int4,
        not_null: false,
        default: None,
        identity: None,
        missing: None,
        dropped: true,
        generated: None,
        domain: None,
        collation: None,
        declares_row_type: false,
    }
}
