//! Tests of a remote store with network failures, and of its cache directory.

use crate::objects::testing::{Fault, FaultyStore};
use crate::objects::*;
use std::fs;
use tempfile::TempDir;

struct Remote {
    dir: TempDir,
    store: Arc<FaultyStore>,
}

impl Remote {
    fn new() -> Remote {
        Remote { dir: tempfile::tempdir().unwrap(), store: Arc::default() }
    }

    fn open(&self, cache_bytes_max: u64) -> Arc<Objects> {
        self.open_at("some/prefix", cache_bytes_max)
    }

    fn open_at(&self, prefix: &str, cache_bytes_max: u64) -> Arc<Objects> {
        let options = ObjectsOptions {
            cache_bytes_max,
            tries_min: 3,
            read_patience: Duration::ZERO,
            write_patience: Duration::ZERO,
            request_timeout: Duration::from_millis(200),
            part_bytes: 100,
            ..ObjectsOptions::new(self.dir.path())
        };
        Objects::remote(self.store.clone(), prefix, options).unwrap()
    }

    /// The number of uploads that have begun and are not known to have ended.
    fn notes(&self) -> usize {
        fs::read_dir(self.dir.path().join(".uploads")).unwrap().count()
    }

    fn cached(&self, object: &ObjectRef) -> PathBuf {
        self.dir.path().join(&object.path)
    }

    /// Puts objects of 150 bytes, then reopens the store with an empty cache.
    fn with_objects(&self, count: u8, cache_bytes_max: u64) -> (Vec<ObjectRef>, Arc<Objects>) {
        let objects = self.open(u64::MAX);
        let put = (0..count).map(|at| objects.put(&format!("o/{at}"), &[at; 150]).unwrap()).collect();
        let _ = fs::remove_dir_all(self.dir.path().join("o"));
        (put, self.open(cache_bytes_max))
    }
}

#[test]
fn small_and_large_objects_come_back() {
    let remote = Remote::new();
    let objects = remote.open(u64::MAX);
    objects.probe().unwrap();
    for bytes in [0, 1, 99, 100, 101, 1234] {
        let content: Vec<u8> = (0..bytes).map(|at| (at % 251) as u8).collect();
        let object = objects.put(&format!("a/{bytes}"), &content).unwrap();
        assert_eq!(objects.read(&object).unwrap(), content);
        objects.verify(&object).unwrap();
        assert_eq!(&**objects.map(&object).unwrap(), &content[..]);
        fs::remove_file(remote.cached(&object)).unwrap();
        assert_eq!(&**remote.open(u64::MAX).map(&object).unwrap(), &content[..]);
        let range = bytes as u64 / 3..bytes as u64;
        assert_eq!(objects.get_range(&object.path, range).unwrap(), content[bytes / 3..]);
    }
    let list = objects.list("a").unwrap();
    assert_eq!(list.len(), 6);
    assert_eq!(list[5], ObjectInfo { path: "a/99".into(), bytes: 99 });
    objects.delete("a/99").unwrap();
    objects.delete("a/99").unwrap();
    assert_eq!(objects.list("").unwrap().len(), 5);
    let gone = objects.get("a/99").unwrap_err();
    assert_eq!(gone.state(), SqlState::UNDEFINED_FILE);
    assert_eq!(gone.message(), "object \"a/99\" does not exist");
    assert!(fs::read_dir(remote.dir.path().join(".tmp")).unwrap().next().is_none());
}

#[test]
fn parts_of_several_pieces_are_downloaded_to_their_places() {
    let remote = Remote::new();
    let options = || ObjectsOptions { part_bytes: (5 << 20) + 3, ..ObjectsOptions::new(remote.dir.path()) };
    let open = || Objects::remote(remote.store.clone(), "prefix", options()).unwrap();
    let content: Vec<u8> = (0..(10 << 20) + 77).map(|at| (at % 251) as u8).collect();
    let object = open().put("a/large", &content).unwrap();
    fs::remove_file(remote.cached(&object)).unwrap();
    remote.store.inject(Fault::LoseAnswer, 2);
    assert!(**open().map(&object).unwrap() == content[..]);
}

#[test]
fn failures_that_pass_are_not_noticed() {
    let remote = Remote::new();
    let objects = remote.open(u64::MAX);
    for fault in [Fault::Fail, Fault::Hang, Fault::LoseAnswer] {
        for bytes in [50, 250] {
            remote.store.inject(fault, 2);
            let object = objects.put(&format!("a/{fault:?}{bytes}"), &vec![7; bytes]).unwrap();
            remote.store.inject(fault, 1);
            assert_eq!(objects.read(&object).unwrap().len(), bytes);
        }
    }
}

#[test]
fn failures_that_stay_are_reported_in_bounded_time() {
    let remote = Remote::new();
    let objects = remote.open(u64::MAX);
    for (fault, state, words, requests) in [
        (Fault::Fail, SqlState::IO_ERROR, "injected", 3),
        (Fault::Hang, SqlState::IO_ERROR, "no response within 0.2 s", 3),
        (Fault::Deny, SqlState::INSUFFICIENT_PRIVILEGE, "permission denied", 1),
        (Fault::NoBucket, SqlState::UNDEFINED_FILE, "the bucket does not exist", 1),
    ] {
        let before = remote.store.requests();
        remote.store.inject(fault, 3);
        let error = objects.put("a/b", b"x").unwrap_err();
        assert_eq!(error.state(), state, "{error}");
        assert!(error.message().contains("object \"a/b\"") && error.message().contains(words), "{error}");
        assert_eq!(remote.store.requests() - before, requests);
        remote.store.clear();
    }
    assert!(objects.list("").unwrap().is_empty());
}

/// A store escapes some characters. A listing must return the paths that were put, and no foreign objects.
#[test]
fn listings_give_back_the_paths_that_were_put() {
    let remote = Remote::new();
    let names = ["shards/1/a", "shards/10/b", "x~y#[z]/ü %41*", "CLUSTER"];
    for prefix in ["", "a", "a b/ü~#[x]//y%", "%61", "..", "日本/{}|^`\"<>?*"] {
        let objects = remote.open_at(prefix, u64::MAX);
        assert!(objects.list("").unwrap().iter().all(|info| prefix.is_empty() || info.path.is_empty()));
        for name in names {
            objects.put(name, name.as_bytes()).unwrap();
        }
        let paths =
            |of: &str| objects.list(of).unwrap().into_iter().map(|info| info.path).collect::<Vec<_>>();
        assert_eq!(paths("shards"), ["shards/1/a", "shards/10/b"], "{prefix}");
        assert_eq!(paths("shards/1"), ["shards/1/a"], "{prefix}");
        for info in objects.list("").unwrap() {
            objects.delete(&info.path).unwrap();
        }
        assert!(paths("").is_empty(), "{prefix}");
    }
}

#[test]
fn of_many_who_make_an_object_one_succeeds() {
    let remote = Remote::new();
    let objects = remote.open(u64::MAX);
    let made: Vec<bool> = std::thread::scope(|scope| {
        let make = |at: u8| {
            let objects = objects.clone();
            move || objects.put_new("MARK", &[at]).unwrap()
        };
        let threads: Vec<_> = (0..8).map(|at| scope.spawn(make(at))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    assert_eq!(made.iter().filter(|made| **made).count(), 1);
    let first = made.iter().position(|made| *made).unwrap();
    assert_eq!(objects.get("MARK").unwrap(), [first as u8][..]);
    // A writer whose response was lost is told that the object exists. It has to read the object to see whether it is its own.
    remote.store.inject(Fault::LoseAnswer, 1);
    assert!(!objects.put_new("OTHER", b"x").unwrap());
    assert_eq!(objects.get("OTHER").unwrap(), b"x"[..]);
}

#[test]
fn uploads_that_were_cut_off_are_ended() {
    let remote = Remote::new();
    let objects = remote.open(u64::MAX);
    // The fault that was injected last applies first, so the upload begins but no part arrives.
    remote.store.inject(Fault::Fail, 100);
    remote.store.inject(Fault::Pass, 1);
    objects.put("a/b", &[7; 350]).unwrap_err();
    assert_eq!((remote.store.uploads(), remote.notes()), (1, 1));
    remote.store.clear();
    drop(objects);
    // The next process finds the notes.
    let objects = remote.open(u64::MAX);
    let deadline = std::time::Instant::now() + Duration::from_secs(120);
    while remote.notes() > 0 {
        assert!(std::time::Instant::now() < deadline, "they are still noted");
        std::thread::sleep(Duration::from_millis(10));
    }
    objects.put("a/b", &[7; 350]).unwrap();
    assert_eq!((remote.store.uploads(), remote.notes()), (0, 0));
}

#[test]
fn a_write_outlasts_a_server_that_is_busy_for_a_while() {
    let remote = Remote::new();
    let options = ObjectsOptions {
        tries_min: 1,
        read_patience: Duration::ZERO,
        part_bytes: 100,
        ..ObjectsOptions::new(remote.dir.path())
    };
    let objects = Objects::remote(remote.store.clone(), "p", options).unwrap();
    remote.store.inject(Fault::Fail, 6);
    let object = objects.put("a/b", &[7; 350]).unwrap();
    objects.verify(&object).unwrap();
    remote.store.inject(Fault::Fail, 1);
    assert_eq!(objects.get("a/b").unwrap_err().state(), SqlState::IO_ERROR, "a reader is told soon");
    // A process that is shutting down does not wait for the store to recover.
    remote.store.inject(Fault::Fail, 1_000);
    let writing = std::thread::spawn({
        let objects = objects.clone();
        move || objects.put("a/c", &[7; 350]).unwrap_err().state()
    });
    std::thread::sleep(Duration::from_millis(100));
    objects.close();
    assert_eq!(writing.join().unwrap(), SqlState::ADMIN_SHUTDOWN);
}

#[test]
fn parts_of_a_very_large_object_are_larger() {
    let remote = Remote::new();
    let objects = remote.open(u64::MAX);
    // One byte more than fits in the maximum number of parts of the usual size.
    let content: Vec<u8> = (0..1_000_001_u32).map(|at| (at % 251) as u8).collect();
    let object = objects.put("a/b", &content).unwrap();
    objects.verify(&object).unwrap();
    assert_eq!(remote.store.uploads(), 0);
}

#[test]
fn one_download_serves_all_who_ask() {
    let remote = Remote::new();
    let (put, objects) = remote.with_objects(1, u64::MAX);
    let before = remote.store.requests();
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| assert_eq!(objects.map(&put[0]).unwrap().len(), 150));
        }
    });
    assert_eq!(remote.store.requests() - before, 2, "two parts, once each");
}

#[test]
fn the_cache_drops_what_nobody_reads() {
    let remote = Remote::new();
    let (put, objects) = remote.with_objects(5, 350);
    let held = objects.map(&put[0]).unwrap();
    drop(objects.map(&put[1]).unwrap());
    drop(objects.map(&put[2]).unwrap());
    let cached = || put.iter().map(|object| remote.cached(object).exists()).collect::<Vec<_>>();
    assert_eq!(cached(), [true, false, true, false, false], "the one in use stays, though it is older");
    let second = objects.map(&put[2]).unwrap();
    let third = objects.map(&put[3]).unwrap();
    assert_eq!(cached(), [true, false, true, true, false], "all in use: the bound gives way");
    assert_eq!(objects.maps.cached_bytes(), 450);
    drop((held, second, third));
    drop(objects.map(&put[4]).unwrap());
    assert_eq!(cached(), [false, false, false, true, true]);
    assert_eq!(objects.maps.cached_bytes(), 300);
    objects.delete(&put[4].path).unwrap();
    assert!(!remote.cached(&put[4]).exists());
}

#[test]
fn the_cache_outlives_the_process_and_is_checked() {
    let remote = Remote::new();
    let (put, objects) = remote.with_objects(2, u64::MAX);
    put.iter().for_each(|object| drop(objects.map(object).unwrap()));
    fs::write(remote.cached(&put[1]), [9; 150]).unwrap();
    let objects = remote.open(u64::MAX);
    let before = remote.store.requests();
    drop(objects.map(&put[0]).unwrap());
    assert_eq!(remote.store.requests(), before, "it was still there");
    assert_eq!(&**objects.map(&put[1]).unwrap(), &[1; 150], "fetched again, since it was damaged");
    assert!(remote.store.requests() > before);

    let wrong = ObjectRef { crc32c: 1, ..put[0].clone() };
    let objects = remote.open(u64::MAX);
    for error in [objects.map(&wrong).unwrap_err(), objects.verify(&wrong).unwrap_err()] {
        assert_eq!(error.state(), SqlState::DATA_CORRUPTED);
        assert!(error.message().contains("object \"o/0\""), "{error}");
    }
    // The new limit is smaller than the content of the cache.
    let objects = remote.open(100);
    drop(objects.map(&put[1]).unwrap());
    assert!(!remote.cached(&put[0]).exists());
}

#[tokio::test]
async fn workers_of_another_runtime_may_call() {
    let remote = Remote::new();
    let objects = remote.open(u64::MAX);
    let object = objects.put("a/b", b"x").unwrap();
    assert_eq!(objects.read(&object).unwrap(), b"x"[..]);
    drop(objects);
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    Objects::open(&url, dir.path()).await.unwrap();
}

#[test]
fn urls_are_checked() {
    for url in ["", "x", "file://relative", "s3://", "ftp://host/x", "s3:///prefix"] {
        let error = Objects::open_with(url, ObjectsOptions::new("unused")).unwrap_err();
        assert_eq!(error.state(), SqlState::INVALID_PARAMETER_VALUE, "{url}");
        assert!(error.message().contains(&format!("invalid object store URL \"{url}\"")), "{error}");
    }
    let error = Objects::open_with("file:///proc/quiver", ObjectsOptions::new("unused")).unwrap_err();
    assert!(error.message().contains("/proc/quiver"), "{error}");
}

#[test]
fn what_is_fetched_ahead_drops_nothing() {
    let remote = Remote::new();
    let (put, objects) = remote.with_objects(3, 300);
    put.iter().for_each(|object| objects.prefetch(object).unwrap());
    assert_eq!(objects.maps.cached_bytes(), 300);
    let before = remote.store.requests();
    put.iter().for_each(|object| objects.prefetch(object).unwrap());
    assert_eq!(remote.store.requests(), before, "two are there, and there is no room for the third");
}

#[test]
fn idle_open_files_are_closed_to_make_room_and_hot_ones_stay() {
    let remote = Remote::new();
    let (put, objects) = remote.with_objects(6, 450);
    let all = crate::caches::open_files::OpenFiles::new(100);
    objects.set_open_files(&all);
    let files = crate::caches::open_files::Files::new(&all, false);
    let read = |at: usize| files.get_while(at, |_| true, || objects.map(&put[at])).unwrap();
    let cached = || (0..6).filter(|at| remote.cached(&put[*at]).exists()).collect::<Vec<_>>();
    let held = read(0);
    (1..6).for_each(|at| drop(read(at)));
    assert_eq!(cached().len(), 6, "all were read just now");
    assert!(objects.is_trim_due() && !objects.is_trim_due());
    read(1);
    objects.make_room_closing(0, 0, Default::default());
    assert_eq!(cached(), [0, 1, 5]);
    assert_eq!((held[0], read(2)[0]), (0, 2));
}
