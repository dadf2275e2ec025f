//! Exclusion constraints. A transaction locks the groups of its keys, which are the values that the constraint compares with `=`,
//! and then looks for conflicts in the newest state. It keeps these locks, so no other transaction passes a check of the same
//! group before it ends.

mod rule;
mod search;

use super::insert::blocking;
use super::{ConflictMode, InsertOutcome, Prior, RowRef, Txn};
use crate::Locked;
use crate::locks::{Mode, Resource};
use arrow::array::UInt32Array;
use arrow::compute::take_record_batch;
use arrow::record_batch::RecordBatch;
use hashbrown::HashMap;
use quiver_base::{
    Error, IndexId, LockWait, Result, RowLock, SqlState, SqlType, interrupt_flag, interruptible,
};
use quiver_catalog::{Index, Table};
use quiver_storage::{OrderDef, key_hash};
use rule::{Keys, Rule, Span};
use search::Search;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Whether an exclusion constraint can have a key of this type.
pub fn can_exclude_by(ty: &SqlType) -> bool {
    OrderDef::takes(&ty.arrow_type()) && !matches!(ty, SqlType::Jsonb | SqlType::Tsquery)
}

/// Two rows that violate an exclusion constraint.
#[derive(Debug)]
pub struct ExclusionConflict {
    /// The row that was written first.
    pub earlier: RecordBatch,
    /// The other row.
    pub later: RecordBatch,
    /// The position in the checked batch of the row that has the conflict.
    pub position: usize,
}

impl Txn {
    /// The columns of whole rows that [`Txn::find_exclusion_conflict`] needs.
    pub fn exclusion_inputs(
        &self,
        table: &Arc<Table>,
        index: &Index,
        rows: &RecordBatch,
    ) -> Result<RecordBatch> {
        Rule::new(table, &self.layout(table), index)?.inputs_of(rows)
    }

    /// Checks rows that have been written, given their [inputs](Txn::exclusion_inputs). It waits for transactions that have
    /// checked rows of the same groups, or are changing a conflicting row.
    pub async fn find_exclusion_conflict(
        &mut self,
        table: &Arc<Table>,
        index: &Index,
        inputs: &RecordBatch,
    ) -> Result<Option<ExclusionConflict>> {
        let rule = Arc::new(Rule::new(table, &self.layout(table), index)?);
        // A later statement has changed a column's type, and has checked all rows itself.
        if !rule.accepts(inputs) {
            return Ok(None);
        }
        let keys = Arc::new(rule.keys(inputs)?);
        let (search, mark) = self.search_groups(table, &rule, &keys, true).await?;
        let age = |row: &RowRef| (self.is_own(row), row.row, row.shard);
        let pairs = search.conflicts().filter_map(|it| {
            let mut pair = [it.holder?, it.conflicting?];
            pair.sort_unstable_by_key(age);
            Some((pair, it.position))
        });
        let first =
            pairs.min_by_key(|([earlier, later], position)| (age(later), age(earlier), Reverse(*position)));
        let conflict = first.map(|([earlier, later], position)| {
            Ok(ExclusionConflict {
                earlier: self.fetch(table, &[earlier])?,
                later: self.fetch(table, &[later])?,
                position,
            })
        });
        self.release_probes(mark);
        conflict.transpose()
    }

    /// [`Txn::insert`] with [`ConflictMode::Skip`], which also leaves out the rows that the exclusion constraints among the
    /// `arbiters` refuse. An empty list of arbiters stands for all constraints.
    pub async fn insert_unless_excluded(
        &mut self,
        table: &Arc<Table>,
        batch: &RecordBatch,
        arbiters: &[IndexId],
    ) -> Result<InsertOutcome> {
        self.begin_write(table).await?;
        let is_arbiter = |index: &&Index| arbiters.is_empty() || arbiters.contains(&index.id);
        let mut screens = Vec::new();
        for index in table.exclusions().filter(is_arbiter) {
            screens.push(self.screen(table, index, batch).await?);
        }
        let has_unique_arbiter = table.indexes.iter().filter(is_arbiter).any(|index| index.unique);
        let (mut outcome, mut waiting) = (InsertOutcome::default(), Vec::new());
        for row in 0..batch.num_rows() {
            let prior_of = |screens: &[Screen]| screens.iter().find_map(|screen| screen.prior(row));
            let mut prior = prior_of(&screens);
            // An earlier row refuses this one only if no unique key refuses that row.
            if has_unique_arbiter
                && matches!(prior, Some(Prior::SameBatch(earlier)) if waiting.binary_search(&earlier).is_ok())
            {
                let rows = std::mem::take(&mut waiting);
                for skipped in self.insert_some(table, (batch, &rows), arbiters, &mut outcome).await? {
                    screens.iter_mut().for_each(|screen| screen.withdraw(skipped));
                }
                prior = prior_of(&screens);
            }
            match prior {
                Some(prior) => outcome.conflicts.push((row, prior)),
                None => {
                    screens.iter_mut().for_each(|screen| screen.admit(row));
                    waiting.push(row);
                }
            }
        }
        if !waiting.is_empty() {
            self.insert_some(table, (batch, &waiting), arbiters, &mut outcome).await?;
        }
        outcome.conflicts.sort_unstable_by_key(|(row, _)| *row);
        Ok(outcome)
    }

    /// Inserts some rows of a batch and adds them to `outcome`. Returns those that a unique key has refused.
    async fn insert_some(
        &mut self,
        table: &Arc<Table>,
        (batch, rows): (&RecordBatch, &[usize]),
        arbiters: &[IndexId],
        outcome: &mut InsertOutcome,
    ) -> Result<Vec<usize>> {
        let some =
            take_record_batch(batch, &UInt32Array::from_iter_values(rows.iter().map(|row| *row as u32)))?;
        let own = self.insert(table, &some, ConflictMode::Skip(arbiters.to_vec())).await?;
        outcome.inserted.extend(own.inserted.iter().map(|(at, row)| (rows[*at], *row)));
        outcome.conflicts.extend(own.conflicts.iter().map(|(at, prior)| match prior {
            Prior::SameBatch(earlier) => (rows[*at], Prior::SameBatch(rows[*earlier])),
            Prior::Row(_) => (rows[*at], *prior),
        }));
        Ok(own.conflicts.iter().map(|(at, _)| rows[*at]).collect())
    }

    /// Finds the stored rows with which proposed rows would conflict.
    async fn screen(&mut self, table: &Arc<Table>, index: &Index, batch: &RecordBatch) -> Result<Screen> {
        if !index.deferral.is_never() {
            let message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_table(self.schema_name(table), &table.name)
                .with_constraint(&index.name));
        }
        let rule = Arc::new(Rule::new(table, &self.layout(table), index)?);
        let keys = Arc::new(rule.keys(&rule.inputs_of(batch)?)?);
        let (stored, mark) = self.search_groups(table, &rule, &keys, false).await?;
        self.release_probes(mark);
        let conflicting_rows: Vec<RowRef> = stored.conflicts().filter_map(|it| it.conflicting).collect();
        self.refuse_unseen_rows(&conflicting_rows)?;
        if !conflicting_rows.is_empty() {
            // The result depends on these rows, which a serializable transaction has to record.
            self.read_view().note_read(table, || None);
        }
        Ok(Screen { rule, keys, stored, admitted: HashMap::new() })
    }

    /// Locks the groups of some keys, and searches them. No other transaction can end the conflicting rows until
    /// [`Txn::release_probes`] is called with the returned mark.
    async fn search_groups(
        &mut self,
        table: &Arc<Table>,
        rule: &Arc<Rule>,
        keys: &Arc<Keys>,
        is_written: bool,
    ) -> Result<(Search, usize)> {
        let is_alone = self.locks.is_alone_in(table);
        let groups = keys.rows.iter().flatten().filter(|_| !is_alone);
        let groups: BTreeSet<Resource> =
            groups.map(|key| Resource::key(self.database_id, rule.order.id, key_hash(&key.group))).collect();
        self.locks.set.pack_if_many();
        loop {
            let mark = self.locks.set.mark();
            self.locks.set.reserve(groups.len())?;
            self.acquire(Vec::from_iter(groups.iter().copied()), Mode::EXCLUSIVE).await?;
            let search =
                self.search_newest(table, Search::new(rule.clone(), keys.clone(), is_written)).await?;
            let rows: BTreeSet<RowRef> =
                search.conflicts().flat_map(|it| [it.holder, it.conflicting]).flatten().collect();
            let others: Vec<RowRef> =
                rows.iter().copied().filter(|row| !is_alone && !self.is_own(row)).collect();
            self.locks.set.reserve(others.len())?;
            let probe = Mode::from(RowLock::Probe);
            let busy = {
                let _running = self.locks.attempts.request(None);
                self.locks.set.try_acquire_each(&mut others.iter().copied().map(Resource::Row), probe, drop)
            };
            let is_settled = busy.is_none() && self.are_live(&others);
            let expired =
                if is_settled { self.expired_among(table, rows.iter().copied())? } else { Vec::new() };
            if is_settled && expired.is_empty() {
                return Ok((search, mark));
            }
            // The transaction that is changing a row may go on to check the same group, so this one waits without its new locks.
            self.locks.set.release_since(mark, |resource, mode| mode == probe || groups.contains(&resource));
            if let Some(busy) = busy {
                self.acquire([busy], probe).await?;
                self.release_probes(mark);
            } else if expired.is_empty() {
                tokio::task::yield_now().await;
            } else {
                let locked = self.lock_rows(table, &expired, RowLock::Remove, LockWait::Block).await?;
                let unchanged = expired.into_iter().zip(locked).filter(|(_, it)| *it == Locked::Same);
                self.end_expired(&unchanged.map(|(row, _)| row).collect::<Vec<_>>())?;
            }
        }
    }

    /// Runs a search over what is committed now and what this transaction has written.
    async fn search_newest(&self, table: &Table, search: Search) -> Result<Search> {
        let (source, newest) = (self.source(), self.group.leases.take(|| self.group.last_commit()));
        let shards: Vec<_> =
            table.shards.iter().map(|shard| (*shard, source.snapshot(*shard, newest.read_ts))).collect();
        if search.is_short() {
            return search.run(&shards);
        }
        let flag = interrupt_flag();
        blocking(move || interruptible(flag, || search.run(&shards))).await
    }

    fn release_probes(&self, mark: usize) {
        self.locks.set.release_since(mark, |_, mode| mode == Mode::from(RowLock::Probe));
    }
}

/// Decides for one constraint which of the proposed rows are inserted.
struct Screen {
    rule: Arc<Rule>,
    keys: Arc<Keys>,
    stored: Search,
    /// The spans and positions of the rows that have been admitted, by group.
    admitted: HashMap<Vec<u8>, BTreeSet<(Vec<Span>, usize)>>,
}

impl Screen {
    /// The stored or admitted row that conflicts with a proposed one.
    fn prior(&self, row: usize) -> Option<Prior> {
        let key = self.keys.rows[row].as_ref()?;
        if let Some(conflicting) = self.stored.conflicting_row(key) {
            return Some(Prior::Row(conflicting));
        }
        let admitted = self.admitted.get(&key.group)?;
        let before_end = match self.rule.overlapped(&key.spans) {
            Some([_, end]) => admitted.range(..(vec![[end.clone(), Vec::new()]], 0)),
            None => admitted.range::<(Vec<Span>, usize), _>(..),
        };
        let mut near = before_end.rev().take(if self.rule.keeps_rows_disjoint() { 1 } else { usize::MAX });
        near.find(|(spans, _)| self.rule.conflicts(spans, &key.spans)).map(|(_, row)| Prior::SameBatch(*row))
    }

    fn admit(&mut self, row: usize) {
        if let Some(key) = &self.keys.rows[row] {
            self.admitted.entry(key.group.clone()).or_default().insert((key.spans.clone(), row));
        }
    }

    fn withdraw(&mut self, row: usize) {
        if let Some(key) = &self.keys.rows[row]
            && let Some(admitted) = self.admitted.get_mut(&key.group)
        {
            admitted.remove(&(key.spans.clone(), row));
        }
    }
}
