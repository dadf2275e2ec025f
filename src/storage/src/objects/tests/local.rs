//! Tests that objects in a directory survive a power cut once they have been put, and that every sync is needed for that.

use crate::objects::testing::LossyFs;
use crate::objects::*;
use std::fs;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

fn open() -> (tempfile::TempDir, Arc<Objects>) {
    let dir = tempfile::tempdir().unwrap();
    let objects = Objects::open_with(
        &format!("file://{}", dir.path().join("new/store").display()),
        ObjectsOptions::new(dir.path().join("cache")),
    );
    (dir, objects.unwrap())
}

#[test]
fn objects_are_put_read_listed_and_deleted() {
    let (_dir, objects) = open();
    assert!(objects.list("").unwrap().is_empty(), "the probe is gone");
    let content: Vec<u8> = (0..700_000u32).map(|byte| byte as u8).collect();
    let small = objects.put("shards/1/2/small", b"hello").unwrap();
    let mut writer = objects.create("shards/1/3/large").unwrap();
    content.chunks(100_001).for_each(|chunk| writer.append(chunk).unwrap());
    assert!(objects.get("shards/1/3/large").is_err(), "not there before it is finished");
    let large = writer.finish().unwrap();
    assert_eq!((large.bytes, large.crc32c), (700_000, crc32c::crc32c(&content)));

    assert_eq!(objects.read(&large).unwrap(), content);
    assert_eq!(&objects.get_range(&large.path, 300..310).unwrap(), &content[300..310]);
    assert!(objects.get_range(&large.path, 699_999..700_001).is_err());
    let map = objects.map(&large).unwrap();
    assert_eq!(&**map, &content[..]);
    assert!(Arc::ptr_eq(&map, &objects.map(&large).unwrap()));
    objects.verify(&small).unwrap();

    let paths = |prefix| objects.list(prefix).unwrap().into_iter().map(|info| info.path).collect::<Vec<_>>();
    assert_eq!(paths(""), ["shards/1/2/small", "shards/1/3/large"]);
    assert_eq!(paths("shards/1/3"), ["shards/1/3/large"]);
    assert!(paths("shards/1/4").is_empty());

    objects.delete(&large.path).unwrap();
    objects.delete(&large.path).unwrap();
    assert_eq!(&**map, &content[..], "what is mapped stays readable");
    drop(map);
    for error in [objects.map(&large).unwrap_err(), objects.get(&large.path).unwrap_err()] {
        assert_eq!(error.state(), SqlState::UNDEFINED_FILE);
        assert_eq!(error.message(), "object \"shards/1/3/large\" does not exist");
    }
    assert_eq!(paths(""), ["shards/1/2/small"]);
}

/// The directory may be shared by several machines, under different names.
#[test]
fn of_many_who_make_an_object_one_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/a b/ü~#[x]//y%", dir.path().display());
    let open = |cache: usize| {
        let cache = dir.path().join(cache.to_string());
        Objects::open_with(&url, ObjectsOptions::new(cache)).unwrap()
    };
    let made: Vec<bool> = std::thread::scope(|scope| {
        let make = |at: usize| move || open(at).put_new("MARK", &[at as u8]).unwrap();
        let threads: Vec<_> = (0..8).map(|at| scope.spawn(make(at))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    assert_eq!(made.iter().filter(|made| **made).count(), 1);
    let first = made.iter().position(|made| *made).unwrap();
    let objects = open(9);
    assert_eq!(objects.get("MARK").unwrap(), [first as u8][..]);
    objects.put("shards/1/x", b"1").unwrap();
    let paths: Vec<String> = objects.list("").unwrap().into_iter().map(|info| info.path).collect();
    assert_eq!(paths, ["MARK", "shards/1/x"]);
    objects.delete("shards/1/x").unwrap();
    assert!(objects.list("shards").unwrap().is_empty());
}

#[test]
fn empty_directories_go_and_come_back() {
    let (dir, objects) = open();
    for _ in 0..2 {
        objects.put("shards/1/x", b"1").unwrap();
        objects.delete("shards/1/x").unwrap();
        assert!(!dir.path().join("new/store/shards").exists());
    }
}

#[test]
fn paths_stay_inside() {
    let (_dir, objects) = open();
    for path in ["", "/x", "a//b", "../x", "a/../../x", ".tmp/x", "a/.hidden", "a\\b"] {
        assert!(objects.put(path, b"x").is_err(), "{path}");
        assert!(objects.get(path).is_err(), "{path}");
        assert!(objects.delete(path).is_err(), "{path}");
    }
}

#[test]
fn damage_is_named() {
    let (dir, objects) = open();
    let object = objects.put("a/b", b"some content").unwrap();
    fs::write(dir.path().join("new/store/a/b"), b"some c0ntent").unwrap();
    for error in [
        objects.map(&object).unwrap_err(),
        objects.read(&object).unwrap_err(),
        objects.verify(&object).unwrap_err(),
    ] {
        assert_eq!(error.state(), SqlState::DATA_CORRUPTED);
        assert!(error.message().contains("object \"a/b\""), "{error}");
    }
}

#[test]
fn a_full_disk_and_a_read_only_one_are_told_apart() {
    let dir = tempfile::tempdir().unwrap();
    let fs = Arc::new(LossyFs::new(dir.path()));
    let objects = Objects::local(dir.path(), fs.clone()).unwrap();
    for (kind, state) in [
        (io::ErrorKind::StorageFull, SqlState::DISK_FULL),
        (io::ErrorKind::ReadOnlyFilesystem, SqlState::IO_ERROR),
    ] {
        let mut writer = objects.create("a/full").unwrap();
        fs.fail(Some(kind));
        let failed = writer.append(&vec![0; 4 << 20]).unwrap_err();
        assert_eq!(failed.state(), state);
        assert!(failed.message().contains("object \"a/full\""), "{failed}");
        assert_eq!(writer.finish().unwrap_err().state(), state);
        assert_eq!(objects.create("a/full").unwrap_err().state(), state);
        fs.fail(None);
    }
    assert!(objects.list("").unwrap().is_empty());
}

#[test]
fn what_was_put_survives_a_power_cut() {
    let dir = tempfile::tempdir().unwrap();
    let fs = Arc::new(LossyFs::new(dir.path()));
    let objects = Objects::local(dir.path(), fs.clone()).unwrap();
    let mut put = Vec::new();
    let mut unfinished = objects.create("a/unfinished").unwrap();
    unfinished.append(b"x").unwrap();
    for path in ["a/b/c", "a/b/d", "a/e", "f"] {
        put.push(objects.put(path, path.as_bytes()).unwrap());
    }
    fs.power_cut().unwrap();
    let objects = Objects::local(dir.path(), fs.clone()).unwrap();
    put.iter().for_each(|object| objects.verify(object).unwrap());
    assert_eq!(objects.list("").unwrap().len(), 4);
    // Directories that an earlier process created are not assumed to be durable.
    put.push(objects.put("a/b/g", b"g").unwrap());
    fs.power_cut().unwrap();
    put.iter().for_each(|object| objects.verify(object).unwrap());
}

/// A file layer that skips one of the syncs.
#[derive(Debug)]
struct Skipping {
    fs: LossyFs,
    syncs: AtomicUsize,
    skipped: usize,
}

impl Skipping {
    fn sync(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if self.syncs.fetch_add(1, Ordering::Relaxed) == self.skipped { Ok(()) } else { sync() }
    }
}

impl LocalFs for Skipping {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.fs.create_dir(path)
    }
    fn create(&self, path: &Path) -> io::Result<File> {
        self.fs.create(path)
    }
    fn write(&self, file: &mut File, bytes: &[u8]) -> io::Result<()> {
        self.fs.write(file, bytes)
    }
    fn sync_file(&self, path: &Path, file: &File) -> io::Result<()> {
        self.sync(|| self.fs.sync_file(path, file))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.fs.rename(from, to)
    }
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.fs.link(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.fs.remove(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.sync(|| self.fs.sync_dir(path))
    }
}

#[test]
fn every_sync_is_needed() {
    // The first sync is for the directory of temporary files, whose loss is harmless.
    let survives = |skipped: usize| {
        let dir = tempfile::tempdir().unwrap();
        let fs = Arc::new(Skipping { fs: LossyFs::new(dir.path()), syncs: AtomicUsize::new(0), skipped });
        let objects = Objects::local(dir.path(), fs.clone()).unwrap();
        let object = objects.put("a/b/c", b"content").unwrap();
        fs.fs.power_cut().unwrap();
        (objects.verify(&object).is_ok(), fs.syncs.load(Ordering::Relaxed))
    };
    let (survived, syncs) = survives(usize::MAX);
    assert!(survived);
    assert_eq!(syncs, 5);
    for skipped in 1..syncs {
        assert!(!survives(skipped).0, "sync {skipped} was left out and nothing was lost");
    }
}

/// Many threads put objects concurrently into directories that do not exist yet.
#[test]
fn puts_at_once_are_all_durable() {
    let dir = tempfile::tempdir().unwrap();
    let fs = Arc::new(LossyFs::new(dir.path()));
    let objects = Objects::local(dir.path(), fs.clone()).unwrap();
    let put: Vec<ObjectRef> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..8)
            .map(|thread| {
                let objects = &objects;
                scope.spawn(move || {
                    let put = |at| {
                        objects.put(&format!("s/{at}/x{thread}"), b"gone").unwrap();
                        objects.delete(&format!("s/{at}/x{thread}")).unwrap();
                        objects.put(&format!("s/{at}/{thread}"), &[thread; 10]).unwrap()
                    };
                    (0..5).map(put).collect::<Vec<_>>()
                })
            })
            .collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    fs.power_cut().unwrap();
    put.iter().for_each(|object| objects.verify(object).unwrap());
}

#[test]
fn temporary_files_in_use_outlive_a_wrong_clock() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
    let mut writer = open().create("a/b").unwrap();
    writer.append(b"rows").unwrap();
    let left_over = dir.path().join(format!(".tmp/{}", "0f".repeat(16)));
    fs::write(&left_over, b"x").unwrap();
    let long_ago = std::time::SystemTime::now() - Duration::from_secs(48 * 3600);
    for file in fs::read_dir(dir.path().join(".tmp")).unwrap() {
        let file = File::options().write(true).open(file.unwrap().path()).unwrap();
        file.set_modified(long_ago).unwrap();
    }
    // Another node begins to use the directory.
    open();
    assert!(!left_over.exists());
    writer.finish().unwrap();
}
