//! Compares this node's copy of an object with its checksum again, and replaces a damaged copy.
//!
//! A query trusts a file that was verified when it was first mapped, but a disk can damage the file later. A read that
//! fails makes its file *suspect*. The next reader then opens the file again, which checks it and replaces it if necessary.

use super::{ObjectMap, ObjectRef, Objects, Store, check_mapped};
use crate::off_the_runtime;
use quiver_base::{Error, Result, SqlState};
use std::sync::Arc;

/// The result of checking a copy.
#[derive(Clone, Debug)]
pub(crate) enum CopyState {
    /// The copy is intact, or this node has none.
    Intact,
    /// The copy was damaged, and has been fetched again.
    Replaced,
    /// The copy is damaged or missing, and no other could be fetched.
    Damaged(Error),
}

impl Objects {
    /// Checks the file of an object on this node. Readers that have mapped a damaged file fail, and later readers open it again.
    pub(crate) fn check_copy(&self, object: &ObjectRef) -> Result<CopyState> {
        if !self.is_at_hand(&object.path) {
            return Ok(CopyState::Intact);
        }
        // This reads the whole file and may download it, whereas the caller may have expected a short read.
        off_the_runtime(|| self.check_and_replace(object))
    }

    fn check_and_replace(&self, object: &ObjectRef) -> Result<CopyState> {
        let checked = self
            .map_unchecked(object)
            .and_then(|map| check_mapped(object, &map.mapped()).inspect_err(|_| map.mapped().mark_damaged()));
        let damage = match checked {
            Ok(()) => return Ok(CopyState::Intact),
            Err(error) if is_damage(&error) => error,
            Err(error) => return Err(error),
        };
        crate::counters::count_damaged_copy();
        self.drop_cached(std::slice::from_ref(&object.path));
        let fetched = match (&self.store, self.copies.get()) {
            (Store::Remote(_), _) => self.map(object).map(drop),
            (Store::Local(_), Some(copies)) => self.take_copy(object, |into| copies.fetch(object, into)),
            (Store::Local(_), None) => Err(damage.clone()),
        };
        match fetched {
            Ok(()) => {
                tracing::warn!(
                    error = %damage,
                    "object verification: a file was damaged and has been fetched again; check this node's disk"
                );
                Ok(CopyState::Replaced)
            }
            Err(error) => {
                tracing::error!(
                    error = %damage, cause = %error,
                    "object verification: a file is damaged and no intact copy could be fetched; rebuild the \
                     index or restore the table from a backup"
                );
                Ok(CopyState::Damaged(damage))
            }
        }
    }

    /// Whether a read of the object has failed, so that opening it may check and fetch it.
    pub(crate) fn is_suspect(&self, object: &ObjectRef) -> bool {
        self.maps.is_suspect(&object.path)
    }

    /// Checks a file that is suspect, provided that a bucket or another node may have an intact copy. Any other file counts as
    /// intact.
    pub(crate) fn check_suspect(&self, object: &ObjectRef) -> Result<CopyState> {
        if !self.maps.take_suspicion(&object.path) || (self.is_local() && !self.has_copies()) {
            return Ok(CopyState::Intact);
        }
        self.maps.pause_checks(&object.path);
        let state = self.check_copy(object);
        // The check of a large file may take longer than the pause.
        self.maps.pause_checks(&object.path);
        state
    }

    /// Maps an object and decodes it. A file that was damaged after its verification is replaced, and decoded once more.
    pub(crate) fn map_as<T>(
        &self,
        object: &ObjectRef,
        decode: impl Fn(Arc<ObjectMap>) -> Result<T>,
    ) -> Result<T> {
        let open = || self.map(object).and_then(|map| map.check_read(decode(map.clone())));
        match open() {
            Err(_) if matches!(self.check_suspect(object)?, CopyState::Replaced) => open(),
            opened => opened,
        }
    }

    /// Opens an object. If this node's file is damaged and other nodes have copies, replaces the file and opens it once more.
    pub(super) fn repairing<T>(&self, object: &ObjectRef, open: impl Fn() -> Result<T>) -> Result<T> {
        self.check_suspect(object)?;
        match open() {
            Err(error) if self.repairs(object, &error)? => open(),
            opened => opened,
        }
    }

    /// Whether an error reports a damaged file, and another node's copy has now replaced that file.
    pub(super) fn repairs(&self, object: &ObjectRef, error: &Error) -> Result<bool> {
        Ok(error.state() == SqlState::DATA_CORRUPTED
            && self.has_copies()
            && !matches!(self.check_copy(object)?, CopyState::Damaged(_)))
    }

    /// Maps an object, and verifies it unless this process has done so.
    pub(super) fn map_verified(&self, object: &ObjectRef) -> Result<Arc<ObjectMap>> {
        let map = self.map_unchecked(object)?;
        if self.maps.is_verified(&object.path) {
            return Ok(map);
        }
        let _flight = self.maps.enter(&object.path);
        if !self.maps.is_verified(&object.path) {
            check_mapped(object, &map.mapped())?;
            self.maps.set_verified(&object.path);
        }
        Ok(map)
    }

    /// Downloads an object from a remote store and checks it. Returns the damage, if there is any.
    pub(crate) fn check_in_bucket(&self, object: &ObjectRef) -> Result<Option<Error>> {
        if self.is_local() {
            return Ok(None);
        }
        match self.verify(object) {
            Err(error) if is_damage(&error) => {
                crate::counters::count_damaged_copy();
                tracing::error!(
                    %error,
                    "object verification: an object in the store is damaged or missing; restore it from a backup"
                );
                Ok(Some(error))
            }
            verified => verified.map(|()| None),
        }
    }
}

fn is_damage(error: &Error) -> bool {
    matches!(error.state(), SqlState::DATA_CORRUPTED | SqlState::UNDEFINED_FILE)
}
