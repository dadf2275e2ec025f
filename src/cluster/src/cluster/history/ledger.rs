//! Compares one data directory with the history records of its object store, and appends to them. It does not depend on Raft.
//! Every method blocks.

use super::kept;
use super::receipt::Receipt;
use super::record::{Progress, Record};
use crate::data_directory::HISTORY_FILE;
use quiver_base::{Error, NodeId, Result, SqlState};
use quiver_storage::Objects;
use std::collections::{BTreeSet, HashSet};
use std::path::Path;
use std::sync::Arc;

/// How often a leader reads the newest record again after another writer took the next number.
const TRIES: usize = 5;

/// A leader's view of its own history.
pub(super) trait Standpoint {
    /// The progress when the leader's term began. Records of earlier leaders cannot be ahead of it.
    fn inherited(&self) -> &Progress;
    /// The current progress.
    fn current(&self) -> &Progress;
    /// The objects that the leader's manifests name.
    fn named(&self) -> HashSet<String>;
    /// The named objects, and those that the leader is about to publish or delete.
    fn known(&self) -> HashSet<String>;
    /// Whether no other node votes, so that a refusal to start takes nothing down that was running.
    fn is_alone(&self) -> bool;
    /// Whether the log in the bucket shows that no later history exists.
    fn is_proven_newest(&self) -> Result<bool>;
}

/// The result of an attempt to write a record.
#[derive(Debug)]
pub(super) enum Recorded {
    Written,
    /// No later history has used the store, but the record could not be written.
    Unwritten(Error),
    /// The store belongs to a later history. The string describes the evidence.
    Overtaken(String),
}

/// How the objects in a store differ from those of a history.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) stored: Vec<String>,
    /// The objects that a manifest names and the store lacks.
    pub(super) missing: Vec<String>,
    /// The stored objects that this history does not know. They are leftovers of a crash, or belong to another history.
    pub(super) unknown: Vec<String>,
}

/// One node's view of the records in its store.
#[derive(Debug)]
pub(super) struct Ledger {
    objects: Arc<Objects>,
    cluster: u64,
    node: NodeId,
    receipt: Receipt,
    /// The last record that this process wrote.
    written: Option<Record>,
    /// Whether `keep_if_incomplete` has compared the store with the manifests since another process last wrote a record.
    is_surveyed: bool,
    /// Objects that must not be deleted, as of the last call of `record` that did not fail.
    pub(super) kept: BTreeSet<String>,
}

impl Ledger {
    /// Opens the ledger of the node with this data directory.
    pub(super) fn open(objects: Arc<Objects>, dir: &Path, cluster: u64, node: NodeId) -> Result<Ledger> {
        let receipt = Receipt::open(dir, HISTORY_FILE)?;
        Ok(Ledger {
            objects,
            cluster,
            node,
            receipt,
            written: None,
            is_surveyed: false,
            kept: BTreeSet::new(),
        })
    }

    /// Checks that no later history has used the store, and records the progress of this one.
    pub(super) fn record(&mut self, own: &dyn Standpoint) -> Result<Recorded> {
        for _ in 0..TRIES {
            let newest = self.newest()?;
            if let Some(newest) = &newest
                && let Some(why) = self.why_behind(newest, own)
                && (newest.cluster != self.cluster || !own.is_proven_newest()?)
            {
                return Ok(Recorded::Overtaken(why));
            }
            if newest.as_ref().is_none_or(|newest| self.is_from_the_past(newest)) {
                // The writer of the objects is unknown. It is a release without records, or a history whose records were lost.
                let survey = self.survey(own)?;
                if let Some(why) = survey.describe_missing() {
                    if own.is_alone() {
                        return Ok(Recorded::Overtaken(why));
                    }
                    tracing::error!("{why}");
                }
                self.keep(survey.unknown)?;
            } else if self.written == newest
                && newest.as_ref().is_some_and(|it| it.progress == *own.current())
            {
                return Ok(Recorded::Written);
            }
            match self.append(newest.as_ref(), own.current()) {
                Ok(true) => return Ok(Recorded::Written),
                Ok(false) => {}
                Err(error) => return Ok(Recorded::Unwritten(error)),
            }
        }
        Err(contended())
    }

    /// Protects the unknown objects of a store that lacks named ones, because a later history may have merged the missing objects
    /// into them. Call it between `record` and a deletion.
    ///
    /// The record of another node is compared by log positions alone, and older copies of a whole cluster can reach these through
    /// elections.
    pub(super) fn keep_if_incomplete(&mut self, own: &dyn Standpoint) -> Result<()> {
        if !self.is_surveyed {
            let survey = self.survey(own)?;
            if let Some(why) = survey.describe_missing() {
                // A leader that was paused after `record` has listed the work of its successor, which is no loss.
                if matches!(self.record(own)?, Recorded::Overtaken(_)) {
                    return Err(contended());
                }
                tracing::error!("{why}");
                self.keep(survey.unknown)?;
            }
            self.is_surveyed = true;
        }
        Ok(())
    }

    /// Makes this history the store's newest one, whatever the records say. Objects that another history may need are protected.
    pub(super) fn take_over(&mut self, own: &dyn Standpoint) -> Result<Survey> {
        for _ in 0..TRIES {
            let (newest, survey) = (self.newest()?, self.survey(own)?);
            let is_behind = newest.as_ref().is_some_and(|newest| !self.has_reached(newest, own));
            // A later history also needs the objects that it shares with this one.
            let is_shared = !survey.unknown.is_empty() && (is_behind || !survey.missing.is_empty());
            // The list is written first, because once the record exists, the next start may delete objects.
            self.keep(if is_shared { survey.stored.clone() } else { survey.unknown.clone() })?;
            if self.append(newest.as_ref(), own.current())? {
                return Ok(survey);
            }
        }
        Err(contended())
    }

    /// Describes what this history would give up by taking the store over, if that includes objects. Changes nothing.
    pub(super) fn loss(&mut self, own: &dyn Standpoint) -> Result<Option<String>> {
        let (newest, survey) = (self.newest()?, self.survey(own)?);
        let later = survey.unknown.iter().filter(|path| !self.kept.contains(*path)).count();
        let behind = newest.and_then(|newest| self.why_behind(&newest, own)).filter(|_| later > 0);
        let behind = behind.map(|why| {
            format!("{why} The store has {later} objects that are unknown to the data directory.")
        });
        let reasons: Vec<String> = behind.into_iter().chain(survey.describe_missing()).collect();
        Ok((!reasons.is_empty()).then(|| reasons.join(" ")))
    }

    /// Reads the newest record, and the lists of kept objects if another process may have changed them.
    fn newest(&mut self) -> Result<Option<Record>> {
        let newest = Record::newest(&self.objects, self.written.as_ref())?;
        if newest.is_none() || newest != self.written {
            self.kept = kept::read(&self.objects)?;
            self.is_surveyed = false;
        }
        Ok(newest)
    }

    /// Whether this directory has seen later records than the store's newest one, which means that the store is the older copy.
    fn is_from_the_past(&self, newest: &Record) -> bool {
        newest.number + 1 < self.receipt.number
    }

    fn has_reached(&self, newest: &Record, own: &dyn Standpoint) -> bool {
        if newest.node != self.node {
            return own.inherited().reaches(&newest.progress);
        }
        // A copy of the directory that has diverged can have a log of any length, so only the token identifies it.
        (self.receipt.has(newest.token) || self.is_from_the_past(newest))
            && own.current().reaches(&newest.progress)
    }

    /// Why the record cannot be part of this history, if it cannot.
    fn why_behind(&self, newest: &Record, own: &dyn Standpoint) -> Option<String> {
        let at = chrono::DateTime::from_timestamp(newest.written_at, 0).unwrap_or_default();
        if newest.cluster != self.cluster {
            return Some(format!("Another cluster wrote the store's last history record, at {at}."));
        }
        (!self.has_reached(newest, own)).then(|| {
            format!(
                "The store's last history record, written at {at} after {} log entries, is not part of \
                 the history in the data directory, which has {} entries.",
                newest.progress.entries(),
                own.inherited().entries()
            )
        })
    }

    fn survey(&self, own: &dyn Standpoint) -> Result<Survey> {
        // Read before the listing, because an object that is published meanwhile may be missing from the listing.
        let named = own.named();
        let stored: Vec<String> =
            self.objects.list("shards")?.into_iter().map(|object| object.path).collect();
        let known = own.known();
        let mut missing: Vec<String> =
            named.into_iter().filter(|path| stored.binary_search(path).is_err()).collect();
        missing.sort();
        let unknown = stored.iter().filter(|path| !known.contains(*path)).cloned().collect();
        Ok(Survey { stored, missing, unknown })
    }

    fn keep(&mut self, mut paths: Vec<String>) -> Result<()> {
        paths.retain(|path| !self.kept.contains(path));
        if paths.is_empty() {
            return Ok(());
        }
        let list = kept::write(&self.objects, &paths)?;
        tracing::warn!(
            objects = paths.len(),
            list,
            "object store: found objects that a newer copy of the data directory may need; they are kept \
             until you delete the list object and restart"
        );
        self.kept.extend(paths);
        Ok(())
    }

    /// Writes the record after `newest`. Returns false if another writer may have been first.
    fn append(&mut self, newest: Option<&Record>, progress: &Progress) -> Result<bool> {
        let (number, previous) = newest.map_or((1, 0), |newest| (newest.number + 1, newest.token));
        let record = Record {
            number,
            cluster: self.cluster,
            node: self.node,
            token: self.receipt.prepare(number, previous)?,
            written_at: chrono::Utc::now().timestamp(),
            progress: progress.clone(),
        };
        let is_written = record.write(&self.objects)?;
        self.written = is_written.then_some(record);
        Ok(is_written)
    }
}

impl Survey {
    fn describe_missing(&self) -> Option<String> {
        let (first, count) = (self.missing.first()?, self.missing.len());
        Some(format!(
            "The object store lacks {count} objects that the data directory needs, among them \"{first}\"."
        ))
    }
}

fn contended() -> Error {
    Error::new(SqlState::OBJECT_IN_USE, "another server keeps writing history records to the object store")
}

#[cfg(test)]
mod tests;
