//! Copies between stores, paged listings, and reads that outlive their statement.

use crate::objects::testing::{Fault, FaultyStore};
use crate::objects::*;
use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tempfile::TempDir;

struct Opened {
    dir: TempDir,
    store: Arc<FaultyStore>,
    objects: Arc<Objects>,
}

fn open_on(store: Arc<FaultyStore>, is_local: bool) -> Opened {
    let dir = tempfile::tempdir().unwrap();
    let options = ObjectsOptions {
        read_patience: Duration::ZERO,
        write_patience: Duration::ZERO,
        part_bytes: 100,
        ..ObjectsOptions::new(dir.path())
    };
    let objects = match is_local {
        true => Objects::local(dir.path(), Arc::new(RealFs)),
        false => Objects::remote(store.clone(), "p", options),
    };
    Opened { dir, store, objects: objects.unwrap() }
}

fn open(is_local: bool) -> Opened {
    open_on(Arc::default(), is_local)
}

fn content(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|at| (at % 251) as u8).collect()
}

fn copy(from: &Opened, objects: &[ObjectRef], to: &Opened) -> Result<()> {
    from.objects.copy_to(objects, &to.objects, &|_| Ok(()), &|_, error| Err(error))
}

#[test]
fn objects_arrive_whole_between_all_kinds_of_stores() {
    for (from, to) in [(true, true), (true, false), (false, true), (false, false)] {
        let (from, to) = (open(from), open(to));
        let put = |bytes: usize| from.objects.put(&format!("a/{bytes}"), &content(bytes)).unwrap();
        let objects = [0, 1, 100, 101, 7_777].map(put);
        if !from.objects.is_local() {
            fs::remove_file(from.dir.path().join("a/7777")).unwrap();
            fs::write(from.dir.path().join("a/101"), [0; 101]).unwrap();
        }
        assert_eq!(to.objects.absent_among(&objects).unwrap().len(), 5);
        let copied = AtomicU64::new(0);
        let count = |bytes| {
            copied.fetch_add(bytes, Ordering::Relaxed);
            Ok(())
        };
        from.objects.copy_to(&objects, &to.objects, &count, &|_, error| Err(error)).unwrap();
        assert_eq!(copied.into_inner(), 7_979);
        assert_eq!(to.objects.absent_among(&objects).unwrap(), []);
        for object in &objects {
            assert_eq!(to.objects.read(object).unwrap(), content(object.bytes as usize));
        }
    }
}

#[test]
fn a_damaged_object_is_not_copied() {
    for (is_local, bytes, left) in
        [(true, 50, 50), (false, 50, 50), (false, 550, 550), (true, 50, 7), (false, 550, 7)]
    {
        let (from, to) = (open(true), open(is_local));
        let objects = ["a/damaged", "a/intact"].map(|path| from.objects.put(path, &content(bytes)).unwrap());
        fs::write(from.dir.path().join("a/damaged"), vec![1; left]).unwrap();
        let error = copy(&from, &objects[..1], &to).unwrap_err();
        assert_eq!(error.state(), SqlState::DATA_CORRUPTED);
        assert!(error.message().contains("a/damaged"), "{error}");
        from.objects.copy_to(&objects, &to.objects, &|_| Ok(()), &|_, _| Ok(())).unwrap();
        assert_eq!(to.objects.absent_among(&objects).unwrap(), objects[..1]);
    }
}

#[test]
fn a_refused_overwrite_of_the_same_object_is_no_failure() {
    let to = open(false);
    to.store.inject(Fault::Deny, 1);
    assert!(to.objects.send("a", Bytes::from_static(b"rows")).is_err());
    to.store.inject(Fault::Deny, 1);
    to.store.inject(Fault::LoseAnswer, 1);
    let object = to.objects.send("a", Bytes::from_static(b"rows")).unwrap();
    to.objects.verify(&object).unwrap();
}

#[test]
fn listings_go_by_pages_directories_and_offsets() {
    for is_local in [true, false] {
        let Opened { dir: _dir, store, objects } = open(is_local);
        let paths: Vec<String> = (0..30).map(|at| format!("log/{}/{at:02}", at / 10)).collect();
        paths.iter().for_each(|path| drop(objects.put(path, b"x").unwrap()));
        // The failure of a later page must not start the listing again.
        let before = store.requests();
        store.inject(Fault::Fail, 2);
        store.inject(Fault::Pass, 3);
        assert_eq!(objects.list("log").unwrap().len(), 30);
        assert!(is_local || store.requests() - before == 30_u64.div_ceil(FaultyStore::PAGE as u64) + 2);
        assert_eq!(objects.list_directories("log").unwrap(), ["0", "1", "2"]);
        assert_eq!(objects.list_directories("").unwrap(), ["log"]);
        assert_eq!(objects.list_after("log/1", Some("log/1/16")).unwrap().len(), 3);
        objects.delete_all(&paths[1..]).unwrap();
        assert_eq!(objects.list("").unwrap().len(), 1);
    }
}

/// Runs a read and cancels it while the store holds back its answers.
fn cancel_during<T: std::fmt::Debug + Send>(store: &FaultyStore, read: impl FnOnce() -> Result<T> + Send) {
    let (cancel, before) = (Arc::new(AtomicBool::new(false)), store.requests());
    store.pause(true);
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| until_cancelled(Some(cancel.clone()), read));
        while store.requests() == before {
            std::thread::sleep(Duration::from_millis(1));
        }
        cancel.store(true, Ordering::Release);
        assert_eq!(reading.join().unwrap().unwrap_err().state(), SqlState::QUERY_CANCELED);
    });
    store.pause(false);
}

#[test]
fn a_read_outlives_the_statement_that_began_it() {
    let writer = open(false);
    let object = writer.objects.put("a/b", &content(950)).unwrap();
    let Opened { dir: _dir, store, objects } = open_on(writer.store.clone(), false);
    let before = store.requests();
    let parts = std::slice::from_ref(&(10..60));
    cancel_during(&store, || objects.read_parts("a/b", parts));
    assert_eq!(objects.read_parts("a/b", parts).unwrap().0[0], content(60)[10..]);
    assert_eq!(store.requests() - before, 1);
    cancel_during(&store, || objects.map(&object));
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    while !objects.is_at_hand("a/b") {
        assert!(std::time::Instant::now() < deadline, "the object does not reach the cache");
        std::thread::sleep(Duration::from_millis(1));
    }
    assert_eq!(objects.map(&object).unwrap().len(), 950);
    assert_eq!(store.requests() - before, 11, "each part is fetched once");
}

#[test]
fn a_url_with_credentials_opens_only_what_an_earlier_release_stored_there() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/a?key=secret", dir.path().display());
    for url in
        [url.as_str(), "s3://key:secret@bucket/a", "s3://bucket?key=secret", "https://host/a?sig=secret"]
    {
        let error = Objects::open_with(url, ObjectsOptions::new(dir.path())).unwrap_err();
        assert_eq!(error.state(), SqlState::INVALID_PARAMETER_VALUE);
        assert!(!format!("{error:?}").contains("secret"), "{error:?}");
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    fs::create_dir(dir.path().join("a?key=secret")).unwrap();
    Objects::open_with(&url, ObjectsOptions::new(dir.path())).unwrap();
}
