//! Sessions of other nodes. The leader lists a follower's session, but only the follower knows what it reads there, and can stop it.

use super::info::Activity;
use super::{Backends, PIDS, SessionInfo, Stop};
use quiver_cluster::{Cluster, SessionService};
use quiver_types::Clock;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Weak;

/// The longest answer of a node. A session's query has up to a kilobyte, and more once it is escaped.
const ANSWER_BYTES_MAX: usize = 900 << 10;
const STATES: [&str; 4] = ["idle", "active", "idle in transaction", "idle in transaction (aborted)"];

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    /// Answered with a line for each session: a pid and its [`Status`].
    List,
    /// Answered with whether there is such a session.
    Stop { pid: i32, terminates: bool },
}

/// What pg_stat_activity shows of a session's work.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Status {
    /// A position in [`STATES`].
    state: usize,
    pub(crate) state_change_us: i64,
    pub(crate) query: String,
    pub(crate) application_name: String,
    pub(crate) transaction_start_us: i64,
    pub(crate) statement_start_us: i64,
}

impl Status {
    /// The status of a session on this node.
    pub(crate) fn of(session: &SessionInfo) -> Status {
        let Activity { state, state_change_us, query, application_name } = session.activity();
        let state = STATES.iter().position(|known| *known == state).unwrap_or_default();
        let (transaction_start_us, statement_start_us) =
            (session.transaction_start_us(), session.statement_start_us());
        Status { state, state_change_us, query, application_name, transaction_start_us, statement_start_us }
    }

    pub(crate) fn state(&self) -> &'static str {
        STATES.get(self.state).unwrap_or(&STATES[0])
    }

    /// Chooses between a session's status on the leader and that on its own node, by where it works or has worked last.
    pub(crate) fn or_remote(self, remote: Option<Status>) -> Status {
        let Some(remote) = remote else { return self };
        let is_there =
            self.state == 0 && (remote.state != 0 || remote.statement_start_us >= self.statement_start_us);
        if is_there { remote } else { Status { application_name: remote.application_name, ..self } }
    }
}

/// Answers other nodes about the sessions of this one.
#[derive(Debug)]
pub(crate) struct LocalSessions(pub(crate) Weak<Backends>);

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
pub(crate) fn is_remote(cluster: &Cluster, pid: i32) -> bool {
    pid / PIDS != super::first_pid(cluster.own_number()) / PIDS
}

/// The sessions of the other nodes that answer, by pid.
pub(crate) async fn remote_statuses(cluster: &Cluster) -> HashMap<i32, Status> {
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
    // A follower passes a cancel on to the leader by itself.
    if !has_heard || stop != Stop::Cancel {
        session.interrupt.request(stop);
    }
}

async fn ask(cluster: &Cluster, request: &Request) -> Vec<String> {
    cluster.ask_about_sessions(&serde_json::to_string(request).unwrap_or_default()).await
}
