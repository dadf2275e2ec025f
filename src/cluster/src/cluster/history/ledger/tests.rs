//! Simulates data directories that are copied, started in any order, and run concurrently on one store.
#![allow(clippy::unwrap_used)] // tests

use super::*;
use quiver_base::{GroupId, LogIndex};
use quiver_raft::testing::{Dice, run_seeds};
use quiver_storage::objects::testing::LossyFs;
use std::path::PathBuf;

const NODE: NodeId = NodeId(1);

/// A data directory with its server.
#[derive(Clone)]
struct DataDirectory {
    dir: PathBuf,
    cluster: u64,
    progress: Progress,
    named: HashSet<String>,
}

impl Standpoint for DataDirectory {
    fn is_proven_newest(&self) -> Result<bool> {
        Ok(false)
    }

    fn inherited(&self) -> &Progress {
        &self.progress
    }

    fn current(&self) -> &Progress {
        &self.progress
    }

    fn named(&self) -> HashSet<String> {
        self.named.clone()
    }

    fn known(&self) -> HashSet<String> {
        self.named.clone()
    }

    fn is_alone(&self) -> bool {
        true
    }
}

impl DataDirectory {
    fn append(&mut self) {
        self.progress.applied.entry(GroupId(1)).or_insert(LogIndex(0)).0 += 1;
    }
}

struct World {
    root: tempfile::TempDir,
    objects: Arc<Objects>,
    names: u64,
}

impl World {
    fn new() -> (World, DataDirectory) {
        let root = tempfile::tempdir().unwrap();
        let store = root.path().join("store");
        let objects = Objects::local(&store, Arc::new(LossyFs::new(&store))).unwrap();
        let mut world = World { root, objects, names: 0 };
        let directory = DataDirectory {
            dir: world.new_dir(),
            cluster: 1,
            progress: Progress::default(),
            named: HashSet::new(),
        };
        (world, directory)
    }

    fn new_name(&mut self) -> u64 {
        self.names += 1;
        self.names
    }

    fn new_dir(&mut self) -> PathBuf {
        let name = self.new_name().to_string();
        let dir = self.root.path().join(name);
        std::fs::create_dir(&dir).unwrap();
        dir
    }

    fn new_object(&mut self) -> String {
        let path = format!("shards/1/{}", self.new_name());
        self.objects.put(&path, b"rows").unwrap();
        path
    }

    fn copy(&mut self, directory: &DataDirectory) -> DataDirectory {
        let dir = self.new_dir();
        if directory.dir.join(HISTORY_FILE).exists() {
            std::fs::copy(directory.dir.join(HISTORY_FILE), dir.join(HISTORY_FILE)).unwrap();
        }
        DataDirectory { dir, ..directory.clone() }
    }

    fn stored(&self) -> HashSet<String> {
        self.objects.list("shards").unwrap().into_iter().map(|object| object.path).collect()
    }

    fn ledger(&self, directory: &DataDirectory) -> Ledger {
        Ledger::open(self.objects.clone(), &directory.dir, directory.cluster, NODE).unwrap()
    }

    /// Writes a record. Returns the ledger if the store accepts the directory.
    fn record(&self, directory: &DataDirectory) -> Option<Ledger> {
        let mut ledger = self.ledger(directory);
        match ledger.record(directory).unwrap() {
            Recorded::Written => Some(ledger),
            Recorded::Overtaken(_) => None,
            Recorded::Unwritten(error) => panic!("{error}"),
        }
    }

    /// Collects garbage as a leader does. Returns whether the store accepts the directory.
    fn sweep(&self, directory: &DataDirectory) -> bool {
        let listed = self.stored();
        let Some(ledger) = self.record(directory) else { return false };
        let garbage =
            listed.iter().filter(|path| !directory.named.contains(*path) && !ledger.kept.contains(*path));
        garbage.for_each(|path| self.objects.delete(path).unwrap());
        true
    }
}

fn run(seed: u64) {
    let (mut dice, (mut world, first)) = (Dice::new(seed), World::new());
    assert!(world.sweep(&first));
    let (mut directories, mut newest, mut set_aside) = (vec![first], 0, HashSet::new());
    for _ in 0..60 {
        let at = if dice.chance(50) { newest } else { dice.below(directories.len() as u64) as usize };
        let mut directory = directories[at].clone();
        let is_accepted = match dice.below(10) {
            // Commits, and the elections of starts that are refused, do not contact the store.
            0 | 1 => {
                directory.append();
                None
            }
            2 | 3 => {
                directories.push(world.copy(&directory));
                None
            }
            // A flush or a merge. The server may die before its publish, and does nothing after it.
            4..=6 => {
                let object = world.new_object();
                let is_accepted = world.record(&directory).is_some();
                if is_accepted && dice.chance(80) {
                    directory.named.retain(|_| seed.is_multiple_of(2));
                    directory.named.insert(object);
                    directory.append();
                }
                Some(is_accepted)
            }
            7 | 8 => Some(world.sweep(&directory)),
            _ => {
                set_aside.extend(world.stored().difference(&directory.named).cloned());
                directory.cluster = world.new_name();
                let missing = world.ledger(&directory).take_over(&directory).unwrap().missing;
                directory.named.retain(|path| !missing.contains(path));
                Some(true)
            }
        };
        match is_accepted {
            Some(true) => newest = at,
            Some(false) => assert_ne!(at, newest, "the newest history is refused"),
            None => {}
        }
        directories[at] = directory;
        let stored = world.stored();
        assert!(directories[newest].named.is_subset(&stored), "the newest history lacks objects");
        assert!(set_aside.is_subset(&stored), "objects that a recovery set aside were deleted");
    }
}

#[test]
fn simulation_of_copied_folders_loses_no_object_of_the_newest_history() {
    run_seeds(20, run);
}

#[test]
fn a_copy_is_refused_after_a_publish_however_long_its_own_log_grows() {
    let (mut world, mut directory) = World::new();
    assert!(world.sweep(&directory));
    let mut copy = world.copy(&directory);
    let object = world.new_object();
    world.record(&directory).unwrap();
    directory.named.insert(object);
    (0..100).for_each(|_| copy.append());
    assert!(!world.sweep(&copy));
    assert!(world.ledger(&copy).loss(&copy).unwrap().is_some());
    assert!(world.sweep(&directory));
    assert_eq!(world.stored(), directory.named);
}

#[test]
fn a_crash_between_receipt_and_record_leaves_a_folder_that_is_accepted() {
    let (world, directory) = World::new();
    let mut ledger = world.record(&directory).unwrap();
    let newest = ledger.written.clone().unwrap();
    ledger.receipt.prepare(newest.number + 1, newest.token).unwrap();
    assert!(world.sweep(&directory));
}

#[test]
fn a_store_without_records_keeps_unknown_objects_and_refuses_a_folder_that_misses_some() {
    let (mut world, mut directory) = World::new();
    let later = world.new_object();
    let mut older = world.copy(&directory);
    older.named.insert("shards/1/merged-away".to_owned());
    assert!(!world.sweep(&older));
    directory.named.insert(world.new_object());
    assert!(world.sweep(&directory));
    world.new_object();
    assert!(world.sweep(&directory));
    directory.named.insert(later);
    assert_eq!(world.stored(), directory.named);
}

#[test]
fn another_node_is_accepted_once_it_has_applied_what_was_recorded() {
    let (mut world, mut leader) = World::new();
    let mut follower = world.copy(&leader);
    leader.append();
    assert!(world.sweep(&leader));
    let mut ledger = Ledger::open(world.objects.clone(), &follower.dir, follower.cluster, NodeId(2)).unwrap();
    assert!(matches!(ledger.record(&follower), Ok(Recorded::Overtaken(_))));
    follower.append();
    assert!(matches!(ledger.record(&follower), Ok(Recorded::Written)));
}

#[test]
fn an_older_copy_that_reaches_the_record_of_another_node_keeps_a_merged_segment() {
    let (mut world, mut leader) = World::new();
    assert!(world.sweep(&leader));
    leader.named.insert(world.new_object());
    let mut older = world.copy(&leader);
    let merged = world.new_object();
    leader.named = HashSet::from([merged.clone()]);
    leader.append();
    assert!(world.sweep(&leader));
    // An election adds an entry where the later history has its publish.
    older.append();
    let mut ledger = Ledger::open(world.objects.clone(), &older.dir, older.cluster, NodeId(2)).unwrap();
    assert!(matches!(ledger.record(&older), Ok(Recorded::Written)));
    ledger.keep_if_incomplete(&older).unwrap();
    assert_eq!(ledger.kept, BTreeSet::from([merged]));
}

#[test]
fn a_paused_leader_keeps_nothing_that_its_successor_has_written() {
    let (mut world, mut paused) = World::new();
    paused.named.insert(world.new_object());
    let mut ledger = world.record(&paused).unwrap();
    let mut successor = world.copy(&paused);
    successor.named = HashSet::from([world.new_object()]);
    successor.append();
    assert!(world.sweep(&successor));
    assert_eq!(world.stored(), successor.named);
    assert!(ledger.keep_if_incomplete(&paused).is_err());
    assert!(kept::read(&world.objects).unwrap().is_empty());
}
