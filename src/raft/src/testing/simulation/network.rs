//! The simulated network, which loses, duplicates and delays frames and partitions nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::NodeId;

use super::SimulatedClock;
use crate::testing::Dice;
use crate::wire::Wire;

/// The state of all links.
#[derive(Clone, Debug, Default)]
pub struct Links {
    /// The percentage of frames that are lost.
    pub loss_percent: u64,
    /// The percentage of frames that arrive twice.
    pub double_percent: u64,
    /// The maximum additional delay of a frame. Delays reorder frames.
    pub delay_max: Duration,
    /// Directed pairs between which nothing passes.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// The incoming bandwidth of nodes with slow links, in bytes per second.
    slow: BTreeMap<NodeId, u64>,
}

/// Frames of at least this size are transferred one after another on a slow link. Smaller frames overtake them.
const BULK_BYTES: usize = 1 << 10;

impl Links {
    /// Cuts the link from one node to the other, in that direction only.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// Cuts everything between the two sides, both ways.
    pub fn partition(&mut self, one: &[NodeId], other: &[NodeId]) {
        for (a, b) in one.iter().flat_map(|a| other.iter().map(|b| (*a, *b))) {
            self.cut.extend([(a, b), (b, a)]);
        }
    }

    /// Limits the bandwidth of the links to a node.
    pub fn slow_down(&mut self, to: NodeId, bytes_per_second: u64) {
        self.slow.insert(to, bytes_per_second);
    }

    /// How long a frame takes on a slow link.
    pub(super) fn transfer_time(&self, to: NodeId, frame: &Bytes) -> Duration {
        let rate = self.slow.get(&to).filter(|_| frame.len() >= BULK_BYTES);
        rate.map_or(Duration::ZERO, |rate| Duration::from_micros(frame.len() as u64 * 1_000_000 / rate))
    }

    /// Removes all faults of the network.
    pub fn heal(&mut self) {
        *self = Links::default();
    }

    /// How long each copy of a frame takes to arrive; none if it is lost.
    pub(super) fn delays(&self, from: NodeId, to: NodeId, dice: &mut Dice) -> Vec<Duration> {
        if self.cut.contains(&(from, to)) || dice.chance(self.loss_percent) {
            return Vec::new();
        }
        let copies = if dice.chance(self.double_percent) { 2 } else { 1 };
        let extra = self.delay_max.as_micros() as u64;
        (0..copies).map(|_| Duration::from_micros(200 + dice.below(300) + dice.below(extra + 1))).collect()
    }
}

/// The frames that nodes have sent.
#[derive(Clone, Default)]
pub(super) struct Outgoing(Arc<Mutex<Sent>>);

#[derive(Default)]
struct Sent {
    /// The frames that have not been dispatched yet.
    frames: Vec<(NodeId, NodeId, Bytes)>,
    /// Until when slow links are busy, by sender and receiver.
    busy_until: BTreeMap<(NodeId, NodeId), Duration>,
    /// Bytes of large frames by receiver.
    bulk_bytes: BTreeMap<NodeId, u64>,
    /// The number of all frames by receiver.
    counts: BTreeMap<NodeId, u64>,
}

impl Outgoing {
    pub(super) fn take(&self) -> Vec<(NodeId, NodeId, Bytes)> {
        std::mem::take(&mut self.0.lock().frames)
    }

    /// Occupies a link for `time` after its earlier transfers. Returns the time from now until the link is free again.
    pub(super) fn occupy(&self, from: NodeId, to: NodeId, now: Duration, time: Duration) -> Duration {
        if time.is_zero() {
            return time;
        }
        let mut sent = self.0.lock();
        let busy_until = sent.busy_until.entry((from, to)).or_default();
        *busy_until = now.max(*busy_until) + time;
        *busy_until - now
    }

    pub(super) fn bulk_bytes(&self, to: NodeId) -> u64 {
        self.0.lock().bulk_bytes.get(&to).copied().unwrap_or_default()
    }

    pub(super) fn frames(&self, to: NodeId) -> u64 {
        self.0.lock().counts.get(&to).copied().unwrap_or_default()
    }
}

pub(super) struct SimulatedWire {
    pub(super) from: NodeId,
    pub(super) sent: Outgoing,
    pub(super) clock: SimulatedClock,
}

impl Wire for SimulatedWire {
    fn send(&self, to: NodeId, frame: Bytes) {
        let mut sent = self.sent.0.lock();
        if frame.len() >= BULK_BYTES {
            *sent.bulk_bytes.entry(to).or_default() += frame.len() as u64;
        }
        *sent.counts.entry(to).or_default() += 1;
        sent.frames.push((self.from, to, frame));
    }

    fn is_sending(&self, to: NodeId) -> bool {
        self.sent.0.lock().busy_until.get(&(self.from, to)).is_some_and(|until| *until > self.clock.now())
    }
}
