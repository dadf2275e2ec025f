//! Copies objects from one store to another, for backups, the archive and restores.
//!
//! Objects are cut into parts. A pool of threads takes the parts of all objects from one queue, so that one large object fills
//! the network as well as many small ones do. Parts go from source to target through memory, within [`BYTES_IN_FLIGHT`]. An
//! object becomes visible in the target only after its checksum has been compared.

use super::local::TempFile;
use super::remote::{RemoteStore, in_steps};
use super::requests::{cancel, until_cancelled};
use super::upload::{Multipart, PARTS_MAX};
use super::{ObjectRef, Objects, Store, check_path, damaged, missing};
use bytes::Bytes;
use object_store::multipart::PartId;
use parking_lot::{Condvar, Mutex};
use quiver_base::{Error, Result, SqlState};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

/// The size of one step of a copy between local directories. It is small so that it fits in the CPU cache, which searches need
/// too.
const STEP_BYTES: u64 = 256 << 10;
/// The usual size of a part: above the 5 MiB that S3 requires, and a multiple of a huge page.
const PART_BYTES: u64 = 6 << 20;
/// The limit on the total size of the parts that one transfer holds in memory.
const BYTES_IN_FLIGHT: u64 = 64 << 20;
/// The number of requests that one transfer makes concurrently.
const REQUESTS_IN_FLIGHT: usize = 48;

/// A callback that receives the size of each copied part. It can end the transfer by returning an error.
pub type TransferProgress<'a> = &'a (dyn Fn(u64) -> Result<()> + Sync);

/// A callback that receives the reason why an object could not be copied. Unless it returns an error, the transfer continues
/// without that object.
pub type TransferFailure<'a> = &'a (dyn Fn(&ObjectRef, Error) -> Result<()> + Sync);

impl Objects {
    /// Copies objects to another store, where they are durable on return. An object that differs from its checksum fails with
    /// XX001 and leaves nothing in the target. The threads that copy have the caller's priority.
    pub fn copy_to(
        &self,
        objects: &[ObjectRef],
        target: &Arc<Objects>,
        progress: TransferProgress<'_>,
        failure: TransferFailure<'_>,
    ) -> Result<()> {
        objects.iter().try_for_each(|object| check_path(&object.path))?;
        // A node whose peers have a damaged object fetches it again, and then copies it once more.
        let repaired = Mutex::new(Vec::new());
        self.copy_once(objects, target, progress, &|object, error| {
            if !self.repairs(object, &error)? {
                return failure(object, error);
            }
            // Several parts of one object may fail.
            let mut repaired = repaired.lock();
            if !repaired.contains(object) {
                repaired.push(object.clone());
            }
            Ok(())
        })?;
        self.copy_once(&repaired.into_inner(), target, progress, failure)
    }

    fn copy_once(
        &self,
        objects: &[ObjectRef],
        target: &Arc<Objects>,
        progress: TransferProgress<'_>,
        failure: TransferFailure<'_>,
    ) -> Result<()> {
        if self.is_local() && target.is_local() {
            let copy =
                |object| self.copy_file(object, target, progress).or_else(|error| failure(object, error));
            return objects.iter().try_for_each(copy);
        }
        Transfer::new(&|object| self.source(object), target, objects, progress, failure).run()
    }

    /// As [`Objects::put`] for a path that always gets the same content. A remote store gets the parts concurrently, and no local
    /// copy is made.
    pub fn send(self: &Arc<Self>, path: &str, bytes: Bytes) -> Result<ObjectRef> {
        if self.is_local() {
            return self.put(path, &bytes);
        }
        check_path(path)?;
        let object =
            ObjectRef { path: path.to_owned(), bytes: bytes.len() as u64, crc32c: crc32c::crc32c(&bytes) };
        let source = |_: &ObjectRef| Ok(Source::Memory(bytes.clone()));
        Transfer::new(&source, self, std::slice::from_ref(&object), &|_| Ok(()), &|_, error| Err(error))
            .run()?;
        Ok(object)
    }

    /// Returns the objects that this store lacks, or has with the wrong length.
    pub fn absent_among(&self, objects: &[ObjectRef]) -> Result<Vec<ObjectRef>> {
        let (queue, absent) = (Mutex::new(objects.iter()), Mutex::new(Vec::new()));
        let threads = if self.is_local() { 1 } else { objects.len() };
        in_parallel(threads, || {
            loop {
                let Some(object) = queue.lock().next() else { return Ok(()) };
                match self.size(&object.path) {
                    Ok(bytes) if bytes == object.bytes => {}
                    Err(error) if error.state() != SqlState::UNDEFINED_FILE => {
                        *queue.lock() = [].iter();
                        return Err(error);
                    }
                    _ => absent.lock().push(object.clone()),
                }
            }
        })?;
        Ok(absent.into_inner())
    }

    fn size(&self, path: &str) -> Result<u64> {
        check_path(path)?;
        match &self.store {
            Store::Local(store) => store.size(path),
            Store::Remote(store) => store.size(path),
        }
    }

    fn copy_file(
        &self,
        object: &ObjectRef,
        target: &Arc<Objects>,
        progress: TransferProgress<'_>,
    ) -> Result<()> {
        self.require_whole_file(object)?;
        let mut writer = target.create(&object.path)?;
        let mut crc = 0;
        for step in in_steps(0..object.bytes, STEP_BYTES) {
            let bytes = self.get_range(&object.path, step)?;
            crc = crc32c::crc32c_append(crc, &bytes);
            writer.append(&bytes)?;
            progress(bytes.len() as u64)?;
        }
        if crc != object.crc32c {
            return Err(damaged(object, "its checksum is wrong"));
        }
        writer.finish().map(drop)
    }

    /// Fetches the file of an object in a local store if it is missing. A truncated file fails with XX001, because the I/O error
    /// of reading it would be retried forever.
    fn require_whole_file(&self, object: &ObjectRef) -> Result<()> {
        self.fetch_missing(object)?;
        match self.size(&object.path)? {
            bytes if bytes < object.bytes => {
                Err(damaged(object, &format!("it has {bytes} bytes, not {}", object.bytes)))
            }
            _ => Ok(()),
        }
    }

    /// Opens an object for a transfer. An intact copy in the cache saves the download.
    fn source(&self, object: &ObjectRef) -> Result<Source<'_>> {
        match &self.store {
            Store::Local(store) => {
                self.require_whole_file(object)?;
                File::open(store.file_path(&object.path)).map(Source::File).map_err(|cause| {
                    match cause.kind() {
                        std::io::ErrorKind::NotFound => missing(&object.path),
                        _ => Error::io(format!("reading object \"{}\"", object.path), cause),
                    }
                })
            }
            Store::Remote(store) => {
                let cached = intact_copy(&store.cache_path(&object.path), object);
                Ok(cached.map_or(Source::Remote(store), Source::File))
            }
        }
    }
}

fn intact_copy(path: &Path, object: &ObjectRef) -> Option<File> {
    let file = File::open(path).ok()?;
    let (mut buffer, mut crc) = (vec![0; STEP_BYTES as usize], 0);
    for step in in_steps(0..object.bytes, STEP_BYTES) {
        let bytes = &mut buffer[..(step.end - step.start) as usize];
        file.read_exact_at(bytes, step.start).ok()?;
        crc = crc32c::crc32c_append(crc, bytes);
    }
    (crc == object.crc32c).then_some(file)
}

/// Runs `work` on up to [`REQUESTS_IN_FLIGHT`] threads, the caller's among them. They are cancelled together with the caller.
fn in_parallel(threads: usize, work: impl Fn() -> Result<()> + Sync) -> Result<()> {
    let cancel = cancel();
    std::thread::scope(|scope| {
        // If the system cannot start more threads, fewer threads do the work.
        let help = |_| {
            std::thread::Builder::new().spawn_scoped(scope, || until_cancelled(cancel.clone(), &work)).ok()
        };
        let helpers: Vec<_> = (1..threads.min(REQUESTS_IN_FLIGHT)).filter_map(help).collect();
        helpers.into_iter().fold(work(), |all, helper| {
            all.and(
                helper
                    .join()
                    .unwrap_or_else(|_| Err(Error::internal("a thread that copies objects panicked"))),
            )
        })
    })
}

/// The source of an object's parts.
enum Source<'a> {
    File(File),
    Memory(Bytes),
    Remote(&'a RemoteStore),
}

/// The destination of an object's parts.
enum Sink<'a> {
    File(&'a super::LocalStore, TempFile),
    /// The object has one part, which is sent with one request.
    Whole(&'a RemoteStore),
    Parts(Multipart<'a>),
}

type Ends<'a> = Arc<(Source<'a>, Sink<'a>)>;

/// An object that is being copied. Dropping it removes what has been written of an unfinished object.
struct Copying<'a> {
    object: &'a ObjectRef,
    parts: Vec<Range<u64>>,
    /// The source and the sink. The first thread that needs them opens them.
    ends: Mutex<Option<Result<Ends<'a>>>>,
    done: Mutex<Vec<CopiedPart>>,
}

struct CopiedPart {
    number: usize,
    crc32c: u32,
    id: Option<PartId>,
}

/// The parts that no thread has taken yet.
struct Queue<'a> {
    objects: std::slice::Iter<'a, ObjectRef>,
    /// The object whose parts are being handed out, and the number of its next part.
    current: Option<(Arc<Copying<'a>>, usize)>,
    bytes_in_flight: u64,
}

type OpenSource<'a> = &'a (dyn Fn(&ObjectRef) -> Result<Source<'a>> + Sync);

struct Transfer<'a> {
    source: OpenSource<'a>,
    target: &'a Objects,
    objects: &'a [ObjectRef],
    progress: TransferProgress<'a>,
    failure: TransferFailure<'a>,
    /// The bytes that share the network with any one request. Its deadline allows for them.
    shared_bytes: u64,
    queue: Mutex<Queue<'a>>,
    has_room: Condvar,
}

/// A part that a thread has taken. Its bytes count as in flight until it is dropped.
struct Taken<'t, 'a> {
    transfer: &'t Transfer<'a>,
    bytes: u64,
}

impl Drop for Taken<'_, '_> {
    fn drop(&mut self) {
        self.transfer.queue.lock().bytes_in_flight -= self.bytes;
        self.transfer.has_room.notify_all();
    }
}

impl<'a> Transfer<'a> {
    fn new(
        source: OpenSource<'a>,
        target: &'a Objects,
        objects: &'a [ObjectRef],
        progress: TransferProgress<'a>,
        failure: TransferFailure<'a>,
    ) -> Transfer<'a> {
        let shared_bytes = objects.iter().map(|object| object.bytes).sum::<u64>().min(BYTES_IN_FLIGHT);
        let queue = Mutex::new(Queue { objects: objects.iter(), current: None, bytes_in_flight: 0 });
        Transfer { source, target, objects, progress, failure, shared_bytes, queue, has_room: Condvar::new() }
    }

    fn run(&self) -> Result<()> {
        let parts = self.objects.iter().map(|object| self.parts(object).len()).sum();
        in_parallel(parts, || {
            while let Some((copying, number, taken)) = self.next_part() {
                if let Err(error) = self
                    .copy_part(&copying, number, taken)
                    .or_else(|error| (self.failure)(copying.object, error))
                {
                    let mut queue = self.queue.lock();
                    (queue.objects, queue.current) = ([].iter(), None);
                    return Err(error);
                }
            }
            Ok(())
        })
    }

    /// Splits an object into parts. An empty object has one empty part.
    fn parts(&self, object: &ObjectRef) -> Vec<Range<u64>> {
        let usual = match &self.target.store {
            Store::Local(_) => PART_BYTES,
            Store::Remote(store) => store.part_bytes().min(PART_BYTES),
        };
        let mut parts = in_steps(0..object.bytes, usual.max(object.bytes.div_ceil(PARTS_MAX)));
        parts.resize(parts.len().max(1), 0..0);
        parts
    }

    /// Takes the next part from the queue, as soon as there is room for it in memory.
    fn next_part(&self) -> Option<(Arc<Copying<'a>>, usize, Taken<'_, 'a>)> {
        let mut queue = self.queue.lock();
        while queue.bytes_in_flight >= BYTES_IN_FLIGHT {
            self.has_room.wait(&mut queue);
        }
        let (copying, number) = match queue.current.take() {
            Some(current) => current,
            None => {
                let object = queue.objects.next()?;
                let parts = self.parts(object);
                (Arc::new(Copying { object, parts, ends: Mutex::default(), done: Mutex::default() }), 0)
            }
        };
        queue.current = (number + 1 < copying.parts.len()).then(|| (copying.clone(), number + 1));
        let bytes = copying.parts[number].end - copying.parts[number].start;
        queue.bytes_in_flight += bytes;
        Some((copying, number, Taken { transfer: self, bytes }))
    }

    fn open(&self, copying: &Copying<'a>) -> Result<Ends<'a>> {
        let source = (self.source)(copying.object)?;
        let target: &'a Objects = self.target;
        let sink = match &target.store {
            Store::Local(store) => Sink::File(store, store.create_temp()?),
            Store::Remote(store) if copying.parts.len() == 1 => Sink::Whole(store),
            Store::Remote(store) => Sink::Parts(store.begin_multipart(&copying.object.path)?),
        };
        Ok(Arc::new((source, sink)))
    }

    /// Copies one part. The thread that copies an object's last part finishes the object.
    fn copy_part(&self, copying: &Copying<'a>, number: usize, taken: Taken<'_, 'a>) -> Result<()> {
        let (object, range) = (copying.object, copying.parts[number].clone());
        let ends = copying.ends.lock().get_or_insert_with(|| self.open(copying)).clone()?;
        let (source, sink) = &*ends;
        let failed = |doing: &str, cause| Error::io(format!("{doing} object \"{}\"", object.path), cause);
        let bytes = match source {
            Source::Memory(bytes) => bytes.slice(range.start as usize..range.end as usize),
            Source::Remote(_) if range.is_empty() => Bytes::new(),
            Source::Remote(store) => store.get_part_among(&object.path, range.clone(), self.shared_bytes)?,
            Source::File(file) => {
                let mut bytes = vec![0; taken.bytes as usize];
                file.read_exact_at(&mut bytes, range.start).map_err(|cause| failed("reading", cause))?;
                Bytes::from(bytes)
            }
        };
        let (crc32c, length) = (crc32c::crc32c(&bytes), taken.bytes);
        let id = match sink {
            Sink::File(_, temp) => {
                let room = self.target.check_room(range.start, bytes.len());
                room.and_then(|()| temp.file.write_all_at(&bytes, range.start))
                    .map_err(|cause| failed("writing", cause))?;
                drop(bytes);
                None
            }
            Sink::Whole(_) if crc32c != object.crc32c => {
                return Err(damaged(object, "its checksum is wrong"));
            }
            Sink::Whole(store) => {
                self.unless_stored(object, store.put_among(&object.path, bytes, self.shared_bytes))?;
                None
            }
            Sink::Parts(upload) => Some(upload.put_part(number, bytes, self.shared_bytes)?),
        };
        drop(taken);
        if let Sink::File(_, temp) = sink
            && copying.parts.len() > 1
        {
            // The disk works while later parts arrive, and not only after the last one.
            temp.file.sync_data().map_err(|cause| failed("writing", cause))?;
        }
        (self.progress)(length)?;
        let mut done = copying.done.lock();
        done.push(CopiedPart { number, crc32c, id });
        if done.len() < copying.parts.len() {
            return Ok(());
        }
        done.sort_unstable_by_key(|part| part.number);
        let whole = done.iter().zip(&copying.parts).fold(0, |crc, (part, range)| {
            crc32c::crc32c_combine(crc, part.crc32c, (range.end - range.start) as usize)
        });
        match sink {
            _ if whole != object.crc32c => Err(damaged(object, "its checksum is wrong")),
            Sink::File(store, temp) => store.publish(&object.path, &temp.path, &temp.file),
            Sink::Whole(_) => Ok(()),
            Sink::Parts(upload) => {
                let ids = done.drain(..).filter_map(|part| part.id).collect();
                self.unless_stored(object, upload.complete(ids, object.bytes))
            }
        }
    }

    /// An append-only bucket refuses to overwrite an object. That is not a failure if an earlier attempt stored the object and
    /// only its response was lost.
    fn unless_stored(&self, object: &ObjectRef, written: Result<()>) -> Result<()> {
        let is_stored = || self.target.size(&object.path).is_ok_and(|bytes| bytes == object.bytes);
        match written {
            Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE && is_stored() => Ok(()),
            written => written,
        }
    }
}
