//! Changes the catalog inside a transaction. A statement reads the catalog and then locks the objects that it changes. If the
//! catalog changed before the statement had all its locks, the statement is bound again and keeps the locks that it has, so it
//! never undoes a concurrent change. Each change is logged with the versions of the objects on which it is based, and the meta
//! group refuses it if these versions are no longer current.

use super::Txn;
use super::edit_locks::{EditLocks, exclusive_mode, existence, meaning, overloads};
use crate::locks::{Mode, Resource};
use crate::meta::CatalogChange;
use quiver_base::{Error, Result, SqlState, TableId, TableLock};
use quiver_catalog::{Basis, Catalog, CatalogEdit, CatalogObject};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// How often a statement may retreat from a deadlock. After that, it reports the next one.
const RETREATS_MAX: u32 = 100;

/// A statement that gives way to writers while it waits for its tables.
#[derive(Clone, Copy, Debug)]
pub(super) struct OnlineStatement {
    /// The position of its first lock among those of the transaction.
    mark: usize,
    retreats: u32,
}

impl Txn {
    /// Lets other transactions pass while the current statement waits for a table. This is for the statements that do not block
    /// writers in PostgreSQL.
    pub fn let_writers_pass(&mut self) {
        self.online.get_or_insert(OnlineStatement { mark: self.locks.set.mark(), retreats: 0 });
    }

    /// Locks a table for a statement that reads its rows and then changes it. An error may mean that the statement must be bound
    /// again: ask [`Txn::restart_if_catalog_changed`].
    pub async fn lock_table(&mut self, table: TableId, lock: TableLock) -> Result<()> {
        self.hold([Resource::Table(self.database_id, table)], lock.into()).await
    }

    /// Changes the catalog inside this transaction, and takes the necessary locks. The edits are based on the catalog at the
    /// start of the statement. An error may mean that the statement must be bound again: ask [`Txn::restart_if_catalog_changed`].
    pub async fn edit(&mut self, mut edits: Vec<CatalogEdit>) -> Result<()> {
        self.refuse_read_only()?;
        let (cluster, session) = (self.cluster.clone(), self.options.session);
        let altered = cluster.sequences.restart_altered(session, &self.base, &mut edits);
        let next = self.catalog.with_edits_and_consequences(&mut edits);
        self.protect_deferred_keys(&edits)?;
        let is_temporary = self.classify_edits(&next, &edits)?;
        let permanent: Vec<_> =
            edits.iter().zip(&is_temporary).filter(|(_, it)| !**it).map(|(edit, _)| edit.clone()).collect();
        let locks = EditLocks::new(&self.catalog, &next, &permanent);
        if locks.needs_temporary_object {
            return Err(Error::unsupported("a permanent object that depends on a temporary one"));
        }
        self.hold(self.tree_locks(&edits), Mode::EXCLUSIVE).await?;
        for resource in locks.exclusive {
            self.hold([resource], exclusive_mode(resource, &self.catalog, &next)).await?;
        }
        self.hold(locks.shared, Mode::SHARED).await?;
        let mut states = Vec::with_capacity(altered.len());
        for (database, sequence) in &altered {
            states.push(cluster.sequences.state(session, *database, sequence.id).await?);
        }
        for edit in &edits {
            if let Some(object) = edit.object() {
                self.made_from.entry(object).or_insert_with(|| self.base.version_of(object));
            }
            cluster.sequences.own.note(session, edit, &self.base, &next);
        }
        for ((database, sequence), state) in altered.iter().zip(states) {
            cluster.sequences.continue_altered(session, *database, sequence, state);
        }
        self.temporary_edits
            .extend((self.edits.len()..).zip(is_temporary).filter_map(|(at, it)| it.then_some(at)));
        self.edits.extend(edits);
        self.see(own_version(next));
        Ok(())
    }

    /// Keeps other transactions from dropping, renaming or overloading the objects that new definitions use. The statement may
    /// already have rewritten a table, so it starts again only if one of these objects has changed.
    pub async fn lock_used_objects(&mut self, mut objects: BTreeSet<CatalogObject>) -> Result<()> {
        objects.retain(|it| self.base.has(*it));
        if objects.is_empty() {
            return Ok(());
        }
        self.pin_term()?;
        self.pin_meta_term()?;
        let gained = self.locks.set.gained();
        self.acquire(
            objects.iter().flat_map(|it| [existence(*it), meaning(*it)]).collect::<BTreeSet<_>>(),
            Mode::SHARED,
        )
        .await?;
        let newest = self.cluster.replica.meta.catalog();
        let is_unchanged = |object: &CatalogObject| {
            newest.version_of(*object) == self.base.version_of(*object)
                && overloads(&newest, *object) == overloads(&self.base, *object)
        };
        if self.locks.set.gained() == gained || objects.iter().all(is_unchanged) {
            return Ok(());
        }
        self.catalog_changed_meanwhile = true;
        Err(outrun())
    }

    /// Takes locks that keep the objects to which the statement was bound from changing. A new lock does not cover the time
    /// before it was taken, so this fails if the catalog has changed since the statement began.
    async fn hold(
        &mut self,
        resources: impl IntoIterator<Item = Resource, IntoIter: Send>,
        mode: Mode,
    ) -> Result<()> {
        self.pin_term()?;
        self.pin_meta_term()?;
        let gained = self.locks.set.gained();
        let has_all = match &mut self.online {
            None => self.acquire(resources, mode).await.map(|_| true)?,
            Some(OnlineStatement { mark, retreats }) => {
                // Rows that were written under an exclusive lock on their table have no locks of their own.
                let may_retreat =
                    *retreats < RETREATS_MAX && self.staged.is_none() && self.buffer.is_flushed();
                let (set, mark) = (&self.locks.set, may_retreat.then_some(*mark));
                let has_all =
                    Box::pin(set.acquire_online(resources, mode, self.locks.timeout(), mark)).await?;
                *retreats += u32::from(!has_all);
                has_all
            }
        };
        let is_current = self.cluster.replica.meta.catalog().version == self.base.version;
        if has_all && (self.locks.set.gained() == gained || is_current) {
            return Ok(());
        }
        self.catalog_changed_meanwhile = true;
        Err(outrun())
    }

    /// Returns whether a statement failed only because another transaction changed the catalog before it had its locks. In that
    /// case, its catalog edits are undone and it has begun again, so the caller must bind it again.
    pub async fn restart_if_catalog_changed(&mut self) -> Result<bool> {
        if !std::mem::take(&mut self.catalog_changed_meanwhile) {
            return Ok(false);
        }
        self.undo_edits(self.edits_before);
        let online = self.online;
        self.begin_statement().await?;
        self.online = online;
        Ok(true)
    }

    /// If another transaction has changed the catalog, continues with the newest catalog, and under READ COMMITTED with a new
    /// snapshot. The statement must have finished its own reads and edits.
    pub async fn refresh_catalog(&mut self) -> Result<()> {
        match self.cluster.replica.meta.catalog().version == self.base.version {
            true => Ok(()),
            false => self.begin_statement().await,
        }
    }

    /// The edits that the current statement has made so far.
    pub fn statement_edits(&self) -> &[CatalogEdit] {
        self.edits.get(self.edits_before..).unwrap_or_default()
    }

    /// Undoes all edits except the first `keep`.
    pub(super) fn undo_edits(&mut self, keep: usize) {
        if self.edits.len() > keep {
            let undone = self.edits.split_off(keep);
            self.temporary_edits.retain(|at| *at < keep);
            self.cluster.sequences.own.forget(self.options.session, &undone, &self.edits);
            // The locks on the other objects may be released, after which others can change them.
            let edited: BTreeSet<_> = self.edits.iter().filter_map(CatalogEdit::object).collect();
            self.made_from.retain(|object, _| edited.contains(object));
            self.redo_edits();
        }
    }

    /// The objects that the transaction has changed, with the versions on which the changes are based.
    fn made_from(&self) -> Vec<Basis> {
        let objects: BTreeSet<_> = self.edits.iter().filter_map(CatalogEdit::object).collect();
        let basis = |object| (object, self.made_from.get(&object).copied().flatten());
        objects.into_iter().map(basis).collect()
    }

    /// The catalog change that is written to the log.
    pub(super) fn catalog_change(&self) -> CatalogChange {
        let edits = self.edits.iter().map(|edit| self.base.shortened(edit)).collect();
        CatalogChange { edits, made_from: self.made_from() }
    }

    /// Applies the transaction's edits on top of a newer catalog.
    pub(super) fn rebase(&mut self, newest: Arc<Catalog>) -> Result<()> {
        if !Arc::ptr_eq(&newest, &self.base) {
            if !newest.is_as_known(&self.made_from()) {
                return Err(outrun());
            }
            self.base = newest;
            self.redo_edits();
        }
        match self.catalog.databases.get(&self.database_id) {
            Some(_) => Ok(()),
            None => Err(Error::new(
                SqlState::INVALID_CATALOG_NAME,
                format!("database \"{}\" does not exist", self.database.name),
            )),
        }
    }

    pub(super) fn redo_edits(&mut self) {
        let mut catalog =
            self.temporary.as_ref().map_or_else(|| self.base.clone(), |space| space.laid_over(&self.base));
        if !self.edits.is_empty() {
            catalog = own_version(catalog.with_edits(&self.edits));
        }
        self.see(catalog);
    }

    fn see(&mut self, catalog: Arc<Catalog>) {
        if let Some(database) = catalog.databases.get(&self.database_id) {
            self.database = database.clone();
        }
        self.catalog = catalog;
    }
}

/// Gives a catalog with uncommitted edits a unique version, so that no other session finds a cached plan that was made from it.
pub(super) fn own_version(mut catalog: Catalog) -> Arc<Catalog> {
    static OWN_VERSION: AtomicU64 = AtomicU64::new(1 << 63);
    catalog.version = OWN_VERSION.fetch_add(1, Ordering::Relaxed);
    Arc::new(catalog)
}

fn outrun() -> Error {
    let message = "could not serialize access due to a concurrent change of the catalog";
    Error::new(SqlState::SERIALIZATION_FAILURE, message)
}
