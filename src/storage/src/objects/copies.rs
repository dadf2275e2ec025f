//! Replicates objects in a cluster without a shared store, where every node keeps them on its own disk. An object is sent to the
//! other nodes before its write counts as complete. A missing object is fetched from them, and verified against the checksum in
//! its manifest.

use super::{ObjectRef, Objects, Store, damaged};
use quiver_base::{Error, Result};
use std::fmt;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

/// The other nodes that keep the same objects. All methods block.
pub trait Copies: Send + Sync + fmt::Debug {
    /// Sends an object that is durable on this node to the other nodes. Returns once it is durable on a majority.
    fn spread(&self, object: &ObjectRef, file: &Path) -> Result<()>;
    /// The objects among `objects`, all of which are on this node, that no majority has at the moment.
    fn lacking(&self, objects: &[ObjectRef]) -> Vec<ObjectRef>;
    /// Fetches an object from any node that has it, and writes its bytes to `into`.
    fn fetch(&self, object: &ObjectRef, into: &mut (dyn Write + Send)) -> Result<()>;
}

impl Objects {
    /// Enables replication to other nodes. This has no effect on a store that the nodes share.
    pub fn set_copies(&self, copies: Arc<dyn Copies>) {
        if self.copies.set(copies).is_err() {
            tracing::warn!(
                "object store: object replication was set up twice; keeping the first setup (this is a \
                 bug, please report it)"
            );
        }
    }

    /// Whether each node keeps its own copies of the objects.
    pub fn has_copies(&self) -> bool {
        self.copies.get().is_some() && self.is_local()
    }

    pub(super) fn spread(&self, written: &ObjectRef) -> Result<()> {
        match (&self.store, self.copies.get()) {
            (Store::Local(store), Some(copies)) => copies.spread(written, &store.file_path(&written.path)),
            _ => Ok(()),
        }
    }

    /// Returns once a majority has all of these objects, which were written on this node. Each was replicated when it was
    /// written, but that may have been hours ago, and a recipient may have lost its disk since.
    pub(crate) fn secure(&self, objects: &[ObjectRef]) -> Result<()> {
        match self.copies.get().filter(|_| self.is_local()) {
            Some(copies) => copies.lacking(objects).iter().try_for_each(|object| self.spread(object)),
            None => Ok(()),
        }
    }

    /// Whether an object would have to be fetched from another node.
    pub fn is_missing(&self, object: &ObjectRef) -> bool {
        match &self.store {
            Store::Local(store) if self.has_copies() => !store.file_path(&object.path).exists(),
            _ => false,
        }
    }

    /// Whether an object is known to be on this node's disk. Does no I/O.
    pub fn is_known_here(&self, path: &str) -> bool {
        self.here.lock().contains(path)
    }

    pub(super) fn note_here(&self, path: &str) {
        if self.has_copies() {
            self.here.lock().insert(path.to_owned());
        }
    }

    /// Checks that an object which was known to be on this node's disk is still there, and fetches it if it is gone.
    pub fn look_again(&self, object: &ObjectRef) -> Result<()> {
        self.here.lock().remove(&object.path);
        self.have_here(object)
    }

    /// Fetches an object if this node lacks it. Does no I/O if the object is already known to be here.
    pub fn have_here(&self, object: &ObjectRef) -> Result<()> {
        if !self.is_known_here(&object.path) {
            self.fetch_missing(object)?;
            self.note_here(&object.path);
        }
        Ok(())
    }

    /// Fetches an object if this node lacks it. If no node has the object, the error names it.
    pub fn fetch_missing(&self, object: &ObjectRef) -> Result<()> {
        match self.copies.get().filter(|_| self.is_missing(object)) {
            Some(copies) => self.take_copy(object, |into| copies.fetch(object, into)),
            None => Ok(()),
        }
    }

    /// Stores the bytes that `write` produces as a durable copy of an object, provided that their size and checksum match.
    pub fn take_copy(
        &self,
        object: &ObjectRef,
        write: impl FnOnce(&mut (dyn Write + Send)) -> Result<()>,
    ) -> Result<()> {
        super::check_path(&object.path)?;
        let Store::Local(store) = &self.store else {
            return Err(Error::internal("received an object copy although the nodes share an object store"));
        };
        let mut copy = Copy { objects: self, file: store.create_temp()?, bytes: 0, crc32c: 0 };
        write(&mut copy)?;
        if (copy.bytes, copy.crc32c) != (object.bytes, object.crc32c) {
            return Err(damaged(
                object,
                "the copy from another node does not match the size and checksum in the manifest",
            ));
        }
        store.publish(&object.path, &copy.file.path, &copy.file.file)?;
        self.note_here(&object.path);
        Ok(())
    }

    /// The file of an object on this node's disk, or `None` if there is none.
    pub fn file_of(&self, path: &str) -> Result<Option<std::path::PathBuf>> {
        super::check_path(path)?;
        Ok(match &self.store {
            Store::Local(store) => Some(store.file_path(path)).filter(|file| file.exists()),
            Store::Remote(_) => None,
        })
    }
}

/// A temporary file that tracks the size and the checksum of the bytes written to it.
struct Copy<'a> {
    objects: &'a Objects,
    file: super::local::TempFile,
    bytes: u64,
    crc32c: u32,
}

impl Write for Copy<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.objects.check_room(self.bytes, bytes.len())?;
        self.file.write(bytes)?;
        self.bytes += bytes.len() as u64;
        self.crc32c = crc32c::crc32c_append(self.crc32c, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::objects::RealFs;
    use parking_lot::Mutex;

    /// Another node, with a store of its own.
    #[derive(Debug)]
    struct Other {
        objects: Arc<Objects>,
        spread: Mutex<Vec<String>>,
    }

    impl Copies for Other {
        fn spread(&self, object: &ObjectRef, file: &Path) -> Result<()> {
            self.spread.lock().push(object.path.clone());
            let bytes = std::fs::read(file).unwrap();
            self.objects.take_copy(object, |into| {
                into.write_all(&bytes).unwrap();
                Ok(())
            })
        }

        fn lacking(&self, objects: &[ObjectRef]) -> Vec<ObjectRef> {
            let is_lost = |it: &&ObjectRef| self.objects.file_of(&it.path).unwrap().is_none();
            objects.iter().filter(is_lost).cloned().collect()
        }

        fn fetch(&self, object: &ObjectRef, into: &mut (dyn Write + Send)) -> Result<()> {
            into.write_all(&self.objects.get(&object.path)?).unwrap();
            Ok(())
        }
    }

    #[test]
    fn what_others_have_lost_since_is_spread_again() {
        let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let open = |dir: &tempfile::TempDir| Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let other = Arc::new(Other { objects: open(&there), spread: Mutex::default() });
        let objects = open(&here);
        objects.set_copies(other.clone());
        let written = [objects.put("a/kept", b"a").unwrap(), objects.put("a/lost", b"b").unwrap()];
        other.objects.delete("a/lost").unwrap();
        other.spread.lock().clear();
        objects.secure(&written).unwrap();
        assert_eq!(*other.spread.lock(), ["a/lost"]);
        assert_eq!(&other.objects.get("a/lost").unwrap()[..], b"b");
    }

    #[test]
    fn a_transfer_repairs_a_damaged_file_and_copies_it() {
        for damaged in [&b"rats"[..], b"r"] {
            let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
            let [objects, theirs, archive] =
                dirs.each_ref().map(|dir| Objects::local(dir.path(), Arc::new(RealFs)).unwrap());
            objects.set_copies(Arc::new(Other { objects: theirs, spread: Mutex::default() }));
            let written = [objects.put("a/b.data", b"rows").unwrap()];
            std::fs::write(dirs[0].path().join("a/b.data"), damaged).unwrap();
            objects.copy_to(&written, &archive, &|_| Ok(()), &|_, error| Err(error)).unwrap();
            assert_eq!(&archive.read(&written[0]).unwrap()[..], b"rows");
        }
    }

    #[test]
    fn a_reader_repairs_a_damaged_file_that_it_opens() {
        for damaged in [&b"rats"[..], b"r"] {
            let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let open = |dir: &tempfile::TempDir| Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
            let other = Arc::new(Other { objects: open(&dirs[1]), spread: Mutex::default() });
            let object = other.objects.put("a/b.data", b"rows").unwrap();
            std::fs::create_dir(dirs[0].path().join("a")).unwrap();
            std::fs::write(dirs[0].path().join("a/b.data"), damaged).unwrap();
            let objects = open(&dirs[0]);
            objects.set_copies(other);
            assert_eq!(&objects.map(&object).unwrap()[..], b"rows");
        }
    }

    #[test]
    fn what_is_written_here_is_there_and_what_is_lost_here_comes_back() {
        let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let open = |dir: &tempfile::TempDir| Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let other = Arc::new(Other { objects: open(&there), spread: Mutex::default() });
        let objects = open(&here);
        objects.set_copies(other.clone());
        let object = objects.put("a/b.data", b"rows").unwrap();
        assert_eq!(*other.spread.lock(), ["a/b.data"]);
        std::fs::remove_file(here.path().join("a/b.data")).unwrap();
        assert!(objects.is_missing(&object));
        assert_eq!(&objects.read(&object).unwrap()[..], b"rows");
        std::fs::remove_file(here.path().join("a/b.data")).unwrap();
        assert_eq!(&objects.map(&object).unwrap()[..], b"rows");
        assert!(!objects.is_missing(&object));
        std::fs::remove_file(here.path().join("a/b.data")).unwrap();
        std::fs::write(there.path().join("a/b.data"), b"rats").unwrap();
        let error = objects.read(&object).unwrap_err();
        assert!(error.message().contains("a/b.data"), "{error}");
        assert!(objects.is_missing(&object), "a wrong copy is not kept");
    }
}
