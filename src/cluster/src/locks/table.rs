//! The lock table: the holders and the queue of each locked resource, and the search for deadlocks.

use super::modes::{Mode, Modes};
use super::packs::{Pack, packed_bytes};
use super::{Owner, Resource, Waiting};
use crate::RowRef;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use quiver_base::{Error, SqlState};
use std::collections::{BTreeMap, HashSet, VecDeque};
use tokio::sync::oneshot;

#[derive(Debug)]
struct Waiter {
    owner: Owner,
    mode: Mode,
    granted: oneshot::Sender<()>,
    waiting: Waiting,
    /// Later requests may pass this one for as long as one of these holders remains.
    yields_for: Vec<Owner>,
}

/// A locked resource. Most have one holder and no queue, and there may be millions of them.
#[derive(Debug)]
struct Slot {
    /// Has no modes if this holder has left while others remain.
    first: (Owner, Modes),
    more: Option<Box<More>>,
}

#[derive(Debug, Default)]
struct More {
    /// The holders besides the first.
    holders: Vec<(Owner, Modes)>,
    queue: VecDeque<Waiter>,
    /// The later versions of a row that are locked through this slot.
    versions: Vec<RowRef>,
}

impl Slot {
    fn holders(&self) -> impl Iterator<Item = (Owner, Modes)> + '_ {
        let others = self.more.iter().flat_map(|more| more.holders.iter().copied());
        std::iter::once(self.first).chain(others).filter(|(_, modes)| !modes.is_empty())
    }

    fn modes_of(&self, owner: Owner) -> Modes {
        self.holders().find(|(holder, _)| *holder == owner).map(|(_, modes)| modes).unwrap_or_default()
    }

    fn set_modes(&mut self, owner: Owner, modes: Modes) {
        let at = self.more.as_ref().and_then(|more| more.holders.iter().position(|(it, _)| *it == owner));
        match at {
            Some(at) if modes.is_empty() => drop(self.more().holders.swap_remove(at)),
            Some(at) => self.more().holders[at].1 = modes,
            None if self.first.0 == owner || self.first.1.is_empty() => self.first = (owner, modes),
            None if modes.is_empty() => {}
            None => self.more().holders.push((owner, modes)),
        }
    }

    fn grant(&mut self, owner: Owner, mode: Mode) {
        self.set_modes(owner, self.modes_of(owner).with(mode));
    }

    fn conflicting_holders(&self, owner: Owner, mode: Mode) -> impl Iterator<Item = Owner> + '_ {
        self.holders().filter(move |(it, modes)| *it != owner && modes.conflict_with(mode)).map(|(it, _)| it)
    }

    /// The owners that keep a request from being granted, if it has this position in the queue. As in PostgreSQL, a request for a
    /// row waits only for holders, so that a waiting DELETE does not hold up the checks of foreign keys.
    fn blockers(
        &self,
        resource: Resource,
        (owner, mode): (Owner, Mode),
        position: usize,
    ) -> impl Iterator<Item = Owner> + '_ {
        let ahead = self.queue().take(if matches!(resource, Resource::Row(_)) { 0 } else { position });
        let ahead = ahead
            .filter(move |it| Modes::default().with(it.mode).conflict_with(mode) && !self.is_yielding(it));
        self.conflicting_holders(owner, mode).chain(ahead.map(|it| it.owner))
    }

    fn is_yielding(&self, waiter: &Waiter) -> bool {
        !waiter.yields_for.is_empty()
            && self.conflicting_holders(waiter.owner, waiter.mode).any(|it| waiter.yields_for.contains(&it))
    }

    fn queue(&self) -> impl Iterator<Item = &Waiter> {
        self.more.iter().flat_map(|more| more.queue.iter())
    }

    fn more(&mut self) -> &mut More {
        self.more.get_or_insert_default()
    }
}

/// The answer to a request that does not wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    /// The lock has been granted now.
    Granted,
    /// The owner had it already, or a stronger one.
    Held,
    /// The request would have to wait at this position of the queue.
    Busy(usize),
}

/// A lock as `pg_locks` shows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ListedLock {
    pub(crate) resource: Resource,
    pub(crate) session: u64,
    pub(crate) mode: Mode,
    pub(crate) granted: bool,
}

#[derive(Debug, Default)]
pub(super) struct LockTable {
    slots: HashMap<Resource, Slot>,
    waiting: BTreeMap<Owner, Resource>,
    /// For a new version of a row, the slot of an earlier version whose holders and waiters it has inherited.
    inherited: HashMap<RowRef, Resource>,
    packs: Vec<Pack>,
}

impl LockTable {
    /// The resource under which locks on this one are kept. All other methods expect such a resource.
    pub(super) fn resolve(&self, resource: Resource) -> Resource {
        match resource {
            Resource::Row(row) if !self.inherited.is_empty() => {
                self.inherited.get(&row).copied().unwrap_or(resource)
            }
            other => other,
        }
    }

    pub(super) fn attempt(&mut self, owner: Owner, resource: Resource, mode: Mode) -> Attempt {
        let slot = match self.slots.entry(resource) {
            Entry::Occupied(slot) => slot.into_mut(),
            Entry::Vacant(place) => {
                let packed = self.packs.iter_mut().find_map(|pack| Some((pack.mode_of(resource)?, pack)));
                let Some((held, pack)) = packed else {
                    place.insert(Slot { first: (owner, Modes::default().with(mode)), more: None });
                    return Attempt::Granted;
                };
                let first = (pack.owner, Modes::default().with(held));
                if first.0 == owner && first.1.cover(mode) {
                    return Attempt::Held;
                }
                pack.unpack(resource, held);
                place.insert(Slot { first, more: None })
            }
        };
        let held = slot.modes_of(owner);
        if held.cover(mode) {
            return Attempt::Held;
        }
        // A holder goes ahead of those that wait for it, or each would wait for the other.
        let position = slot.queue().take_while(|waiter| !held.conflict_with(waiter.mode)).count();
        if slot.blockers(resource, (owner, mode), position).next().is_some() {
            return Attempt::Busy(position);
        }
        slot.grant(owner, mode);
        Attempt::Granted
    }

    /// Moves an owner's uncontended locks into its pack with this number, and adds the other locks to `left`. Returns the bytes
    /// by which the pack has grown.
    pub(super) fn pack(
        &mut self,
        (owner, number): (Owner, usize),
        locks: &[(Resource, Mode)],
        left: &mut Vec<(Resource, Mode)>,
    ) -> usize {
        let at =
            self.packs.iter().position(|it| (it.owner, it.number) == (owner, number)).unwrap_or_else(|| {
                self.packs.push(Pack::new(owner, number));
                self.packs.len() - 1
            });
        let mut grown = 0;
        for &(resource, mode) in locks {
            let is_alone =
                |slot: &Slot| slot.more.is_none() && slot.first == (owner, Modes::default().with(mode));
            match (packed_bytes(resource, mode), self.slots.entry(resource)) {
                (Some(bytes), Entry::Occupied(slot)) if is_alone(slot.get()) => {
                    slot.remove();
                    self.packs[at].add(resource, mode);
                    grown += bytes;
                }
                _ => left.push((resource, mode)),
            }
        }
        grown
    }

    /// Removes an owner's packs from a number on. The caller releases their unpacked locks.
    pub(super) fn remove_packs(&mut self, owner: Owner, first: usize) -> Vec<Pack> {
        self.packs.extract_if(.., |it| it.owner == owner && it.number >= first).collect()
    }

    /// Queues a request that was [busy](Attempt::Busy). Fails with 40P01 if the wait would never end.
    pub(super) fn enqueue(
        &mut self,
        (owner, mode): (Owner, Mode),
        resource: Resource,
        position: usize,
        waiting: Waiting,
    ) -> Result<oneshot::Receiver<()>, Error> {
        let (granted, receiver) = oneshot::channel();
        if let Some(slot) = self.slots.get_mut(&resource) {
            slot.more()
                .queue
                .insert(position, Waiter { owner, mode, granted, waiting, yields_for: Vec::new() });
            self.waiting.insert(owner, resource);
        }
        while let Some(cycle) = self.cycle(owner.session) {
            if !cycle.iter().any(|it| self.let_overtake(*it)) && !cycle.iter().any(|it| self.withdraw(*it)) {
                let error = self.deadlock(&cycle);
                self.leave_queue(owner, resource);
                return Err(error);
            }
        }
        Ok(receiver)
    }

    /// Lets later requests pass a waiting one until the holders that block it now have all left. Returns false if they may pass
    /// already.
    pub(super) fn give_way(&mut self, owner: Owner, resource: Resource) -> bool {
        let Some(slot) = self.slots.get_mut(&resource) else { return false };
        let found = slot.queue().enumerate().find(|(_, it)| it.owner == owner && !slot.is_yielding(it));
        let Some((at, mode)) = found.map(|(at, it)| (at, it.mode)) else { return false };
        slot.more().queue[at].yields_for = slot.conflicting_holders(owner, mode).collect();
        self.admit(resource);
        true
    }

    /// Grants the request of a session that waits only because of the order of a queue. That breaks a cycle without an error.
    fn let_overtake(&mut self, session: u64) -> bool {
        let Some((resource, slot, at, waiter)) = self.waits_of(session).next() else { return false };
        let is_free = slot.conflicting_holders(waiter.owner, waiter.mode).next().is_none();
        if is_free {
            self.wake(resource, at);
        }
        is_free
    }

    /// Withdraws the request of a session that can retreat. That breaks a cycle without an error.
    fn withdraw(&mut self, session: u64) -> bool {
        let found = self
            .waits_of(session)
            .find(|(.., it)| matches!(it.waiting, Waiting::Tentative | Waiting::Retreating));
        let Some((owner, resource)) = found.map(|(resource, _, _, it)| (it.owner, resource)) else {
            return false;
        };
        self.leave_queue(owner, resource);
        true
    }

    fn wake(&mut self, resource: Resource, position: usize) {
        if let Some(slot) = self.slots.get_mut(&resource)
            && let Some(waiter) = slot.more().queue.remove(position)
        {
            slot.grant(waiter.owner, waiter.mode);
            self.waiting.remove(&waiter.owner);
            // A waiter that has given up releases the lock with its set.
            let _ = waiter.granted.send(());
        }
    }

    /// Takes a mode away from a holder, and grants the requests that can go on.
    pub(super) fn release(&mut self, owner: Owner, resource: Resource, mode: Mode) {
        let Entry::Occupied(mut entry) = self.slots.entry(resource) else { return };
        let slot = entry.get_mut();
        slot.set_modes(owner, slot.modes_of(owner).without(mode));
        if slot.more.is_some() {
            self.admit(resource);
        } else if slot.first.1.is_empty() {
            entry.remove();
        }
    }

    /// Replaces the modes of a holder with a weaker one.
    pub(super) fn downgrade(&mut self, owner: Owner, resource: Resource, mode: Mode) {
        if let Some(slot) = self.slots.get_mut(&resource).filter(|slot| slot.modes_of(owner).cover(mode)) {
            slot.set_modes(owner, Modes::default().with(mode));
            self.admit(resource);
        }
    }

    /// Grants the unblocked requests in order. Removes the slot once it has no holders or waiters.
    fn admit(&mut self, resource: Resource) {
        while let Some(slot) = self.slots.get(&resource) {
            let is_free = |(at, it): (usize, &Waiter)| {
                slot.blockers(resource, (it.owner, it.mode), at).next().is_none()
            };
            let next = slot.queue().enumerate().position(is_free);
            if let Some(at) = next {
                self.wake(resource, at);
                continue;
            }
            if slot.holders().next().is_none() {
                let versions =
                    self.slots.remove(&resource).and_then(|slot| slot.more).map(|more| more.versions);
                for version in versions.unwrap_or_default() {
                    self.inherited.remove(&version);
                }
            }
            return;
        }
    }

    pub(super) fn leave_queue(&mut self, owner: Owner, resource: Resource) {
        if self.waiting.get(&owner) != Some(&resource) {
            return;
        }
        self.waiting.remove(&owner);
        if let Some(slot) = self.slots.get_mut(&resource) {
            slot.more().queue.retain(|waiter| waiter.owner != owner);
            self.admit(resource);
        }
    }

    pub(super) fn holds(&self, owner: Owner, resource: Resource, mode: Mode) -> bool {
        self.slots.get(&resource).is_some_and(|slot| slot.modes_of(owner).cover(mode))
    }

    /// Lets the locks on a row version hold for its successor too, unless that has been locked by itself already.
    pub(super) fn extend_to(&mut self, old: RowRef, new: RowRef) {
        let resource = self.resolve(Resource::Row(old));
        if !self.inherited.contains_key(&new)
            && !self.slots.contains_key(&Resource::Row(new))
            && self.packs.iter().all(|pack| pack.mode_of(Resource::Row(new)).is_none())
            && let Some(slot) = self.slots.get_mut(&resource)
        {
            slot.more().versions.push(new);
            self.inherited.insert(new, resource);
        }
    }

    /// [`Self::extend_to`] for the transaction that replaces a version. Nothing needs to be inherited if it is the only one with
    /// an interest in the row. Versions before `old` are forgotten, so a row that is always in demand needs no more memory over
    /// time.
    pub(super) fn pass_on(&mut self, old: RowRef, new: RowRef) {
        let resource = self.resolve(Resource::Row(old));
        let Some(more) = self.slots.get_mut(&resource).and_then(|slot| slot.more.as_mut()) else { return };
        for version in more.versions.extract_if(.., |it| *it != old && *it != new) {
            self.inherited.remove(&version);
        }
        self.extend_to(old, new);
    }

    /// The requests of a session that wait, each with its position in the queue.
    fn waits_of(&self, session: u64) -> impl Iterator<Item = (Resource, &Slot, usize, &Waiter)> {
        let sets = Owner { session, set: 0 }..=Owner { session, set: u64::MAX };
        self.waiting.range(sets).filter_map(|(owner, resource)| {
            let slot = self.slots.get(resource)?;
            let (at, waiter) = slot.queue().enumerate().find(|(_, waiter)| waiter.owner == *owner)?;
            Some((*resource, slot, at, waiter))
        })
    }

    /// The resource that a session waits for.
    pub(super) fn awaited(&self, session: u64) -> Option<Resource> {
        self.waits_of(session).next().map(|(resource, ..)| resource)
    }

    /// The other sessions that a session waits for.
    pub(super) fn blockers(&self, session: u64) -> Vec<u64> {
        let owners = self
            .waits_of(session)
            .flat_map(|(resource, slot, at, it)| slot.blockers(resource, (it.owner, it.mode), at));
        owners.map(|other| other.session).filter(|other| *other != session).collect()
    }

    /// The sessions of a cycle of waits through `start`, in order, if there is one.
    fn cycle(&self, start: u64) -> Option<Vec<u64>> {
        let mut seen = HashSet::new();
        let mut path = vec![(start, self.blockers(start))];
        while let Some((_, blockers)) = path.last_mut() {
            match blockers.pop() {
                Some(next) if next == start => {
                    return Some(path.into_iter().map(|(session, _)| session).collect());
                }
                Some(next) if seen.insert(next) => path.push((next, self.blockers(next))),
                Some(_) => {}
                None => {
                    path.pop();
                }
            }
        }
        None
    }

    fn deadlock(&self, cycle: &[u64]) -> Error {
        let line = |(at, session): (usize, &u64)| {
            let blocker = cycle[(at + 1) % cycle.len()];
            let what =
                match self.waits_of(*session).next().map(|(resource, _, _, it)| (resource, it.mode.name())) {
                    Some((Resource::Table(database, table), mode)) => {
                        format!("{mode} on relation {table} of database {database}")
                    }
                    Some((Resource::Object(object) | Resource::Existence(object), mode)) => {
                        format!("{mode} on {object}")
                    }
                    Some((Resource::Name(schema, _), _)) => {
                        format!("ExclusiveLock on a name of schema {schema}")
                    }
                    Some((Resource::Advisory(key), mode)) => format!("{mode} on advisory lock {key}"),
                    _ => format!("ShareLock on transaction {blocker}"),
                };
            format!("Process {session} waits for {what}; blocked by process {blocker}.")
        };
        let detail: Vec<String> = cycle.iter().enumerate().map(line).collect();
        Error::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
            .with_detail(detail.join("\n"))
            .with_hint("See server log for query details.")
    }

    /// The locks that are held or awaited. Locks on keys and rows, of which there may be millions, are listed only if they have
    /// waiters.
    pub(super) fn list(&self) -> Vec<ListedLock> {
        let mut list = Vec::new();
        for (resource, slot) in &self.slots {
            if matches!(resource, Resource::Key(..) | Resource::Row(_)) && slot.queue().next().is_none() {
                continue;
            }
            let listed = |owner: Owner, mode, granted| ListedLock {
                resource: *resource,
                session: owner.session,
                mode,
                granted,
            };
            for (owner, modes) in slot.holders() {
                list.extend(modes.iter().map(|mode| listed(owner, mode, true)));
            }
            list.extend(slot.queue().map(|waiter| listed(waiter.owner, waiter.mode, false)));
        }
        list
    }

    /// The numbers of locked resources and of owners that wait.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.slots.len() + self.inherited.len(), self.waiting.len())
    }
}
