//! Lists and stops the sessions of other nodes. The leader lists a follower's session, but only the follower knows which reads
//! the session runs there, and only the follower can stop them. Each node also counts its own statements for pg_stat_statements,
//! and the leader adds the counts up when the view is read.

use super::info::Activity;
use super::{Backends, PIDS, SessionInfo, Stop};
use quiver_cluster::{Cluster, SessionService};
use quiver_stat_statements::{Counts, Key, KeyPattern, StatStatements};
use quiver_types::Clock;
use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Weak;

/// The maximum size of a node's response. A session's query takes up to a kilobyte, and more once it is escaped.
const ANSWER_BYTES_MAX: usize = 900 << 10;
/// The maximum number of patterns in one request to reset statistics.
const PATTERNS_MAX: usize = 8_192;
const STATES: [&str; 4] = ["idle", "active", "idle in transaction", "idle in transaction (aborted)"];

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    /// Lists the sessions. The response has a line for each session, with its pid and its [`Status`].
    List,
    /// Stops a session. The response says whether the session exists.
    Stop {
        pid: i32,
        terminates: bool,
    },
    /// Reads statement statistics. The response is the [`Page`] that begins at this key.
    Statements {
        from: Option<Key>,
    },
    ResetStatements(Vec<KeyPattern>),
}

/// As many of a node's statement statistics as fit in one response, in the order of their keys.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Page {
    entries: Vec<(Key, String, Counts)>,
    /// The first key that did not fit.
    next: Option<Key>,
}

impl Page {
    fn of(statements: &StatStatements, from: Option<Key>) -> Page {
        let mut listed = statements.list();
        listed.retain(|entry| Some(entry.key) >= from);
        listed.sort_unstable_by_key(|entry| entry.key);
        let (mut page, mut bytes) = (Page::default(), 0);
        for entry in listed {
            let entry = (entry.key, entry.text.to_string(), entry.counts());
            bytes += serde_json::to_vec(&entry).map_or(0, |json| json.len() + 1);
            if bytes > ANSWER_BYTES_MAX {
                page.next = Some(entry.0);
                break;
            }
            page.entries.push(entry);
        }
        page
    }
}

/// A session's activity as pg_stat_activity shows it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Status {
    /// The state, as an index into [`STATES`].
    state: usize,
    /// When the state last changed, in microseconds since 1970.
    pub state_change_us: i64,
    /// The current or last statement.
    pub query: String,
    /// The value of `application_name`.
    pub application_name: String,
    /// When the transaction began, in microseconds since 1970.
    pub transaction_start_us: i64,
    /// When the statement began, in microseconds since 1970.
    pub statement_start_us: i64,
}

impl Status {
    /// The status of a session on this node.
    pub fn of(session: &SessionInfo) -> Status {
        let Activity { state, state_change_us, query, application_name } = session.activity();
        let state = STATES.iter().position(|known| *known == state).unwrap_or_default();
        let (transaction_start_us, statement_start_us) =
            (session.transaction_start_us(), session.statement_start_us());
        Status { state, state_change_us, query, application_name, transaction_start_us, statement_start_us }
    }

    /// The state as pg_stat_activity shows it.
    pub fn state(&self) -> &'static str {
        STATES.get(self.state).unwrap_or(&STATES[0])
    }

    /// Chooses between a session's status on the leader and its status on its own node. The node on which the session is
    /// active, or was last active, takes precedence.
    pub fn or_remote(self, remote: Option<Status>) -> Status {
        let Some(remote) = remote else { return self };
        let is_there =
            self.state == 0 && (remote.state != 0 || remote.statement_start_us >= self.statement_start_us);
        if is_there { remote } else { Status { application_name: remote.application_name, ..self } }
    }
}

/// Answers requests from other nodes about the sessions of this node.
#[derive(Debug)]
pub struct LocalSessions(pub Weak<Backends>);

impl SessionService for LocalSessions {
    fn answer(&self, request: &str) -> String {
        let (Some(backends), Ok(request)) = (self.0.upgrade(), serde_json::from_str(request)) else {
            return String::new();
        };
        match request {
            Request::Stop { pid, terminates } => {
                let stop = if terminates { Stop::Terminate } else { Stop::Cancel };
                backends.find(pid).map(|session| session.interrupt.request(stop)).is_some().to_string()
            }
            Request::Statements { from } => {
                serde_json::to_string(&Page::of(&backends.statements, from)).unwrap_or_default()
            }
            Request::ResetStatements(patterns) => {
                patterns.into_iter().for_each(|pattern| backends.statements.reset(pattern));
                String::new()
            }
            Request::List => {
                let mut listed: Vec<_> = backends.list().iter().map(|it| (it.pid, Status::of(it))).collect();
                // Idle sessions are the first to be left out.
                listed.sort_by_key(|(_, status)| status.state == 0);
                let mut lines = String::new();
                for line in listed.iter().filter_map(|session| serde_json::to_string(session).ok()) {
                    if lines.len() + line.len() < ANSWER_BYTES_MAX {
                        lines.extend([&line, "\n"]);
                    }
                }
                lines
            }
        }
    }
}

/// Whether a session's client is connected to another node.
pub fn is_remote(cluster: &Cluster, pid: i32) -> bool {
    pid / PIDS != super::first_pid(cluster.membership().own_number()) / PIDS
}

/// The status of each session on the other nodes, by pid. Nodes that do not respond are left out.
pub async fn remote_statuses(cluster: &Cluster) -> HashMap<i32, Status> {
    let answers = ask(cluster, &Request::List).await;
    answers
        .iter()
        .flat_map(|answer| answer.lines())
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect()
}

/// Stops a session, on whichever node its client is connected to.
pub(crate) async fn stop_anywhere(cluster: &Cluster, session: &SessionInfo, stop: Stop) {
    let request = Request::Stop { pid: session.pid, terminates: stop != Stop::Cancel };
    let has_heard =
        is_remote(cluster, session.pid) && ask(cluster, &request).await.iter().any(|it| it == "true");
    // A follower forwards a cancel to the leader itself.
    if !has_heard || stop != Stop::Cancel {
        session.interrupt.request(stop);
    }
}

/// The texts and counts for pg_stat_statements, summed over this node and the other nodes that respond.
pub async fn statements_of_all_nodes(
    cluster: &Cluster,
    backends: &Backends,
) -> BTreeMap<Key, (String, Counts)> {
    let own = backends.statements.list().into_iter();
    let mut all: BTreeMap<_, _> =
        own.map(|entry| (entry.key, (entry.text.to_string(), entry.counts()))).collect();
    let mut from = None;
    loop {
        let answers = ask(cluster, &Request::Statements { from }).await;
        let pages: Vec<Page> =
            answers.iter().filter_map(|answer| serde_json::from_str(answer).ok()).collect();
        // The next request to all nodes starts at the key where the shortest page ends.
        let next = pages.iter().filter_map(|page| page.next).min();
        let entries = pages.into_iter().flat_map(|page| page.entries);
        for (key, text, counts) in entries.filter(|(key, ..)| next.is_none_or(|next| *key < next)) {
            match all.entry(key) {
                Entry::Occupied(mut known) => known.get_mut().1.merge(counts),
                Entry::Vacant(place) => drop(place.insert((text, counts))),
            }
        }
        if next <= from {
            return all;
        }
        from = next;
    }
}

/// Resets entries of pg_stat_statements on this node and on the other nodes that respond.
pub(crate) async fn reset_statements_everywhere(
    cluster: &Cluster,
    backends: &Backends,
    patterns: &[KeyPattern],
) {
    patterns.iter().for_each(|pattern| backends.statements.reset(*pattern));
    for patterns in patterns.chunks(PATTERNS_MAX) {
        ask(cluster, &Request::ResetStatements(patterns.to_vec())).await;
    }
}

async fn ask(cluster: &Cluster, request: &Request) -> Vec<String> {
    cluster.router().ask_about_sessions(&serde_json::to_string(request).unwrap_or_default()).await
}
