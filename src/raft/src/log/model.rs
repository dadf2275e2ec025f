//! Runs random operations on the logs of several groups and compares each with a model. Whatever is truncated, replaced, removed
//! or moved by raft-engine, a restart must find exactly the same entries. Some groups write rarely, so that the files with their
//! last records are removed.
#![allow(clippy::unwrap_used)] // tests

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use quiver_base::GroupId;
use raft::Storage;
use raft::prelude::{ConfState, Entry, HardState};
use raft_engine::LogBatch;

use super::{GroupLog, GroupState, SharedLog};
use crate::fs::DiskFs;
use crate::testing::{Dice, run_seeds};

const GROUPS: u64 = 4;
const FILE_BYTES: u64 = 4 << 10;

/// The expected contents of a group's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Model {
    truncated: (u64, u64),
    /// Index and term.
    entries: Vec<(u64, u64)>,
    term: u64,
}

impl Model {
    fn last(&self) -> (u64, u64) {
        self.entries.last().copied().unwrap_or(self.truncated)
    }

    fn of(log: &GroupLog) -> Model {
        let entry = |index| {
            let found = log.entries(index, index + 1, None, raft::GetEntriesContext::empty(false)).unwrap();
            assert_eq!(found[0].index, index);
            assert_eq!(found[0].term, log.term(index).unwrap());
            (index, found[0].term)
        };
        Model {
            truncated: log.state.truncated,
            entries: (log.first()..=log.last()).map(entry).collect(),
            term: log.state.term,
        }
    }
}

struct Run {
    dice: Dice,
    shared: Arc<SharedLog>,
    logs: BTreeMap<u64, (GroupLog, Model)>,
}

impl Run {
    fn append(&mut self, group: u64, count: u64) {
        let (log, model) = self.logs.get_mut(&group).unwrap();
        // A new leader replaces uncommitted entries, possibly with fewer entries, the first of which may be of an earlier term.
        if self.dice.chance(20) {
            let kept = self.dice.below(model.entries.len() as u64 + 1) as usize;
            model.entries.truncate(kept);
            model.term += 1;
        }
        let first = model.last().0 + 1;
        let term = model.last().1 + self.dice.below(model.term - model.last().1 + 1);
        let data = vec![7; self.dice.below(300) as usize];
        let entries: Vec<Entry> = (first..first + count)
            .map(|index| Entry { index, term, data: data.clone().into(), ..Entry::default() })
            .collect();
        model.entries.extend(entries.iter().map(|entry| (entry.index, entry.term)));
        let mut batch = LogBatch::default();
        log.set_hard_state(&HardState { term: model.term, ..HardState::default() });
        log.append(&mut batch, entries).unwrap();
        log.flush_state(&mut batch, true).unwrap();
        self.shared.write(&mut batch).unwrap();
    }

    fn cut(&mut self, group: u64) {
        let (log, model) = self.logs.get_mut(&group).unwrap();
        let mut batch = LogBatch::default();
        if self.dice.chance(20) {
            // A snapshot replaces the whole log, including the entries after its index.
            let index = model.truncated.0 + 1 + self.dice.below(model.entries.len() as u64 + 9);
            *model = Model { truncated: (index, model.term + 1), entries: Vec::new(), term: model.term + 1 };
            log.reset(&mut batch, index, model.term, ConfState::default());
        } else if !model.entries.is_empty() {
            let count = if self.dice.chance(50) { model.entries.len() as u64 } else { 1 };
            model.truncated = model.entries.drain(..count as usize).next_back().unwrap();
            log.compact(&mut batch, model.truncated.0);
        }
        log.flush_state(&mut batch, false).unwrap();
        if !batch.is_empty() {
            self.shared.write(&mut batch).unwrap();
        }
    }

    fn create(&mut self, group: u64) {
        let index = 1 + self.dice.below(40);
        GroupLog::create(&self.shared, GroupId(group), &GroupState::after(1, index, 1)).unwrap();
        let log = GroupLog::open(self.shared.clone(), GroupId(group), 100).unwrap().unwrap();
        self.logs.insert(group, (log, Model { truncated: (index, 1), entries: Vec::new(), term: 1 }));
    }

    fn remove(&mut self, group: u64) {
        let (log, _) = self.logs.remove(&group).unwrap();
        let mut batch = LogBatch::default();
        log.remove(&mut batch);
        self.shared.write(&mut batch).unwrap();
    }

    /// Opens the log that an earlier run has left.
    fn start(dir: &Path, dice: Dice, models: BTreeMap<u64, Model>) -> Run {
        let shared = SharedLog::open(dir, FILE_BYTES, Arc::new(DiskFs)).unwrap();
        let groups: Vec<u64> = shared.groups().into_iter().map(|group| group.0).collect();
        assert_eq!(groups, models.keys().copied().collect::<Vec<_>>());
        let open = |(group, model): (u64, Model)| {
            let log = GroupLog::open(shared.clone(), GroupId(group), 100).unwrap().unwrap();
            assert_eq!(Model::of(&log), model, "group {group}");
            (group, (log, model))
        };
        let logs = models.into_iter().map(open).collect();
        Run { dice, shared, logs }
    }

    fn work(&mut self) {
        for _ in 0..self.dice.below(60) {
            // The first group gets most of the writes.
            let group = if self.dice.chance(70) { 0 } else { self.dice.below(GROUPS) };
            if !self.logs.contains_key(&group) {
                self.create(group);
                continue;
            }
            match self.dice.below(100) {
                0..60 => {
                    let count = 1 + self.dice.below(12);
                    self.append(group, count);
                }
                60..80 => self.cut(group),
                80..97 => drop(self.shared.purge().unwrap()),
                _ => self.remove(group),
            }
        }
    }
}

fn live(seed: u64) {
    let dir = tempfile::tempdir().unwrap();
    let (mut dice, mut models) = (Dice::new(seed), BTreeMap::new());
    for _ in 0..12 {
        let mut run = Run::start(dir.path(), dice, models);
        run.work();
        models = run.logs.into_iter().map(|(group, (_, model))| (group, model)).collect();
        dice = run.dice;
    }
}

#[test]
fn a_start_finds_what_was_there_and_nothing_else() {
    run_seeds(50, live);
}

#[test]
fn entries_can_be_read_while_a_purge_moves_them() {
    let dir = tempfile::tempdir().unwrap();
    let mut run = Run::start(dir.path(), Dice::new(1), BTreeMap::new());
    run.create(0);
    for quiet in 1..=20 {
        run.create(quiet);
        (0..10).for_each(|_| run.append(quiet, 3));
        // The busy group makes the files of the quiet one old enough to be removed.
        for _ in 0..10 {
            run.append(0, 20);
        }
        let (log, _) = run.logs.get_mut(&0).unwrap();
        let mut batch = LogBatch::default();
        log.compact(&mut batch, log.last());
        log.flush_state(&mut batch, false).unwrap();
        run.shared.write(&mut batch).unwrap();
        let (_, model) = run.logs.get_mut(&0).unwrap();
        model.truncated = model.last();
        model.entries.clear();
        let (shared, (log, _)) = (&run.shared, &run.logs[&quiet]);
        std::thread::scope(|scope| {
            let purge = scope.spawn(|| shared.purge().unwrap());
            while !purge.is_finished() {
                let entries = shared.fetch(GroupId(quiet), log.first(), log.last() + 1, None).unwrap();
                assert_eq!(entries.len() as u64, log.last() + 1 - log.first());
            }
        });
    }
}
