//! LISTEN and NOTIFY. A session collects the actions of its transaction, and they take effect when it commits.
//!
//! All of this happens in the leader's memory: a session on a follower stays with the leader while it listens. A change of
//! leader ends such a session, so a client never misses a notification without noticing.

use indexmap::IndexSet;
use parking_lot::Mutex;
use quiver_base::{DatabaseId, Error, Result, SqlState};
use quiver_cluster::Undoable;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use tokio::sync::Notify;

const CHANNEL_BYTES_MAX: usize = 63;
const PAYLOAD_BYTES_MAX: usize = 7_999;
/// The maximum number of channels on which one session listens.
const CHANNELS_MAX: usize = 100_000;
/// The memory limit for the actions of one transaction.
const PENDING_BYTES_MAX: usize = 128 << 20;
/// The memory limit for the notifications that have not been sent to one listener yet. Listeners share each notification.
const QUEUED_BYTES_MAX: usize = 2 * PENDING_BYTES_MAX;
/// The memory that an action uses in addition to its strings.
const OVERHEAD_BYTES: usize = 96;

/// A message for the listeners of a channel.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Notification {
    /// The process id of the session that sent it.
    pub sender: i32,
    /// The channel's name.
    pub channel: String,
    /// The text.
    pub payload: String,
}

impl Notification {
    fn bytes(&self) -> usize {
        self.channel.len() + self.payload.len() + OVERHEAD_BYTES
    }
}

/// An action of a transaction. Duplicate notifications count once. LISTEN and UNLISTEN carry their position in the transaction,
/// so that they are never treated as duplicates.
#[derive(PartialEq, Eq, Hash)]
enum Action {
    Listen(String, usize),
    Unlisten(Option<String>, usize),
    Notify(Arc<Notification>),
}

impl Action {
    fn bytes(&self) -> usize {
        match self {
            Action::Notify(notification) => notification.bytes(),
            Action::Listen(..) | Action::Unlisten(..) => CHANNEL_BYTES_MAX + OVERHEAD_BYTES,
        }
    }
}

/// The channels and notifications of one session.
pub struct Mailbox {
    pid: i32,
    database: DatabaseId,
    state: Mutex<MailboxState>,
    arrived: Notify,
}

quiver_base::opaque_debug!(Mailbox);

#[derive(Default)]
struct MailboxState {
    pending: IndexSet<Action>,
    pending_bytes: usize,
    channels: IndexSet<String>,
    queued: VecDeque<Arc<Notification>>,
    /// The size of the queue. Once it has exceeded the limit it stays above it, which records that notifications were dropped.
    queued_bytes: usize,
}

impl Mailbox {
    pub(crate) fn new(pid: i32, database: DatabaseId) -> Arc<Mailbox> {
        Arc::new(Mailbox { pid, database, state: Mutex::default(), arrived: Notify::new() })
    }

    /// LISTEN.
    pub fn listen(&self, channel: &str) -> Result<()> {
        if self.state.lock().channels.len() >= CHANNELS_MAX {
            let message = format!("a session cannot listen on more than {CHANNELS_MAX} channels");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.add(Action::Listen(channel.to_owned(), self.position()))
    }

    /// UNLISTEN a channel, or all of them.
    pub fn unlisten(&self, channel: Option<&str>) -> Result<()> {
        self.add(Action::Unlisten(channel.map(str::to_owned), self.position()))
    }

    /// NOTIFY and `pg_notify()`.
    pub fn notify(&self, channel: &str, payload: &str) -> Result<()> {
        let invalid = |message| Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        match (channel.len(), payload.len()) {
            (0, _) => invalid("channel name cannot be empty"),
            (bytes, _) if bytes > CHANNEL_BYTES_MAX => invalid("channel name too long"),
            (_, bytes) if bytes > PAYLOAD_BYTES_MAX => invalid("payload string too long"),
            _ => {
                let (channel, payload) = (channel.to_owned(), payload.to_owned());
                self.add(Action::Notify(Arc::new(Notification { sender: self.pid, channel, payload })))
            }
        }
    }

    fn add(&self, action: Action) -> Result<()> {
        let (mut state, bytes) = (self.state.lock(), action.bytes());
        if state.pending_bytes + bytes > PENDING_BYTES_MAX {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "too many notifications in one transaction",
            ));
        }
        if state.pending.insert(action) {
            state.pending_bytes += bytes;
        }
        Ok(())
    }

    /// Whether the session listens on any channel.
    pub fn is_listening(&self) -> bool {
        !self.state.lock().channels.is_empty()
    }

    pub(crate) fn channels(&self) -> Vec<String> {
        self.state.lock().channels.iter().cloned().collect()
    }

    /// The share of the queue that is in use.
    pub(crate) fn usage(&self) -> f64 {
        (self.state.lock().queued_bytes as f64 / QUEUED_BYTES_MAX as f64).min(1.0)
    }

    /// Takes the notifications that wait to be sent. Fails if some were dropped, with an error that ends the session.
    pub fn take(&self) -> Result<VecDeque<Arc<Notification>>> {
        let state = &mut *self.state.lock();
        if state.queued_bytes > QUEUED_BYTES_MAX {
            let message = "terminating connection because too many notifications are waiting for it";
            return Err(Error::new(SqlState::ADMIN_SHUTDOWN, message));
        }
        state.queued_bytes = 0;
        state.queued.retain(|notification| state.channels.contains(&notification.channel));
        Ok(std::mem::take(&mut state.queued))
    }

    /// Returns when a notification may have arrived.
    pub async fn arrival(&self) {
        self.arrived.notified().await;
    }

    fn receive(&self, notification: &Arc<Notification>) {
        let mut state = self.state.lock();
        state.queued_bytes += notification.bytes();
        if state.queued_bytes > QUEUED_BYTES_MAX {
            state.queued = VecDeque::new();
        } else {
            state.queued.push_back(notification.clone());
        }
        self.arrived.notify_one();
    }
}

impl Undoable for Mailbox {
    fn position(&self) -> usize {
        self.state.lock().pending.len()
    }

    fn truncate(&self, position: usize) {
        let state = &mut *self.state.lock();
        if position < state.pending.len() {
            state.pending_bytes -=
                state.pending.drain(position..).map(|action| action.bytes()).sum::<usize>();
        }
    }
}

/// The listeners of all channels, and the order of the commits that notify them.
#[derive(Default)]
pub struct Channels(Mutex<ChannelsState>);

quiver_base::opaque_debug!(Channels);

#[derive(Default)]
struct ChannelsState {
    listeners: HashMap<(DatabaseId, String), HashMap<i32, Arc<Mailbox>>>,
    /// The commits in the order in which they began. A finished commit holds its notifications until all earlier commits finish.
    commits: BTreeMap<u64, Option<Committed>>,
}

type Committed = (DatabaseId, Vec<Arc<Notification>>);

impl Channels {
    /// Gives a transaction its place in the order of delivery; `None` if it has no actions. Call it before the commit
    /// releases the transaction's locks, so that a transaction that depends on this one comes later.
    pub fn begin_commit(self: &Arc<Self>, mailbox: &Arc<Mailbox>) -> Option<NotifyingCommit> {
        (mailbox.position() > 0).then(|| {
            let commits = &mut self.0.lock().commits;
            let place = commits.last_key_value().map_or(0, |(last, _)| last + 1);
            commits.insert(place, None);
            NotifyingCommit {
                channels: self.clone(),
                mailbox: mailbox.clone(),
                place,
                notifications: Vec::new(),
            }
        })
    }

    fn listen(&self, mailbox: &Arc<Mailbox>, channel: String) {
        mailbox.state.lock().channels.insert(channel.clone());
        self.0
            .lock()
            .listeners
            .entry((mailbox.database, channel))
            .or_default()
            .insert(mailbox.pid, mailbox.clone());
    }

    /// Removes a session from a channel, or from all of its channels.
    pub fn unlisten(&self, mailbox: &Mailbox, channel: Option<String>) {
        let left: Vec<String> = match channel {
            Some(channel) => mailbox.state.lock().channels.shift_take(&channel).into_iter().collect(),
            None => mailbox.state.lock().channels.drain(..).collect(),
        };
        for key in left.into_iter().map(|channel| (mailbox.database, channel)) {
            let listeners = &mut self.0.lock().listeners;
            if listeners.get_mut(&key).is_some_and(|own| own.remove(&mailbox.pid).is_some() && own.is_empty())
            {
                listeners.remove(&key);
            }
        }
    }
}

/// A commit in progress. Dropping it delivers its notifications. It has no notifications unless the commit has succeeded.
pub struct NotifyingCommit {
    channels: Arc<Channels>,
    mailbox: Arc<Mailbox>,
    place: u64,
    notifications: Vec<Arc<Notification>>,
}

impl NotifyingCommit {
    /// Carries out the actions of the transaction, which has committed.
    pub fn succeed(mut self) {
        self.mailbox.state.lock().pending_bytes = 0;
        let actions = std::mem::take(&mut self.mailbox.state.lock().pending);
        for action in actions {
            match action {
                Action::Listen(channel, _) => self.channels.listen(&self.mailbox, channel),
                Action::Unlisten(channel, _) => self.channels.unlisten(&self.mailbox, channel),
                Action::Notify(notification) => self.notifications.push(notification),
            }
        }
    }
}

impl Drop for NotifyingCommit {
    fn drop(&mut self) {
        let ChannelsState { listeners, commits } = &mut *self.channels.0.lock();
        commits.insert(self.place, Some((self.mailbox.database, std::mem::take(&mut self.notifications))));
        while let Some((database, notifications)) =
            commits.first_entry().filter(|first| first.get().is_some()).and_then(|first| first.remove())
        {
            for notification in notifications {
                let own = listeners.get(&(database, notification.channel.clone()));
                own.into_iter()
                    .flat_map(HashMap::values)
                    .for_each(|listener| listener.receive(&notification));
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn notifications_arrive_in_the_order_in_which_their_commits_began() {
        let (channels, listener) = (Arc::<Channels>::default(), Mailbox::new(9, DatabaseId(1)));
        channels.listen(&listener, "jobs".to_owned());
        let [first, failed, last] = [1, 2, 3].map(|pid| {
            let sender = Mailbox::new(pid, DatabaseId(1));
            sender.notify("jobs", "").unwrap();
            channels.begin_commit(&sender).unwrap()
        });
        last.succeed();
        drop(failed);
        assert!(listener.take().unwrap().is_empty());
        first.succeed();
        assert!(listener.take().unwrap().iter().map(|it| it.sender).eq([1, 3]));
    }

    #[test]
    fn a_listener_that_falls_too_far_behind_is_told() {
        let listener = Mailbox::new(9, DatabaseId(1));
        let large =
            Arc::new(Notification { sender: 1, channel: String::new(), payload: "x".repeat(1 << 20) });
        (0..QUEUED_BYTES_MAX >> 20).for_each(|_| listener.receive(&large));
        assert_eq!(Arc::strong_count(&large), 1);
        assert_eq!(listener.take().unwrap_err().state(), SqlState::ADMIN_SHUTDOWN);
    }
}
