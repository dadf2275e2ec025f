//! Follows the publications of a PostgreSQL server.
//!
//! The publisher's position commits in the same transaction as the rows, and is acknowledged only afterwards. Each transaction of the
//! publisher is therefore applied once and whole, whichever side crashes.
//!
//! | file | job |
//! |---|---|
//! | `definitions.rs` | Writes the DDL for tables and columns like the publisher's |
//! | `progress.rs` | The table that has the position and the copied tables |
//! | `copy.rs` | Copies the existing rows |
//! | `stream.rs` | Reads the stream, and decides when to commit and what to acknowledge |
//! | `target.rs` | Matches a published table with the local one, and follows its columns |
//! | `changes.rs` | Combines the changes of a table, and writes them in batches |

mod changes;
mod copy;
mod definitions;
mod progress;
mod stream;
mod target;

use super::{Host, RETRY_MAX, RETRY_MIN};
use crate::publisher::Publisher;
use progress::Progress;
use quiver_backends::{SubscriptionStatus, show_lsn};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{BOOTSTRAP_ROLE, External, Subscription};
use quiver_functions::quote_ident;
use quiver_wire::outgoing::Outgoing;
use std::sync::Arc;

/// The hint for a change that only a new copy can follow.
const RESYNC: &str =
    "To copy the tables again, run ALTER SUBSCRIPTION ... REFRESH PUBLICATION WITH (resync = true).";

/// A subscription with its server.
struct Worker<'a> {
    host: &'a Host,
    object: &'a External,
    subscription: &'a Subscription,
}

/// One connection's work on a subscription.
struct Apply<'a> {
    worker: &'a Worker<'a>,
    /// The session on this server.
    local: Outgoing,
    progress: Progress,
    /// A second connection to the publisher, for questions while the first one streams.
    questions: Option<Publisher>,
}

/// How changes are applied again after an error. Each transaction then commits alone, so that the error names the failing one and
/// all earlier ones are kept.
#[derive(Clone, Copy, Default)]
struct Caution {
    /// The position from which transactions are combined again.
    until: u64,
    /// Whether each change is written alone, too. Combined changes may pass through a state that a second unique key forbids.
    is_by_row: bool,
}

/// Whether an error says nothing about the changes: a lost connection, a deadlock, a lack of resources or a shutdown.
fn is_transient(error: &Error) -> bool {
    ["08", "40", "53", "55006", "57"].iter().any(|it| error.state().code().starts_with(it))
}

/// Follows a subscription until the task is aborted. After an error, it starts again from the last commit.
pub(super) async fn run(host: Host, object: Arc<External>) {
    let Some(subscription) = object.subscription() else { return };
    let worker = Worker { host: &host, object: &object, subscription };
    let (mut pause, mut caution) = (RETRY_MIN, Caution::default());
    let is_enabled = subscription.runs_in(host.shared.cluster.replica().cluster_id(), host.database);
    worker.status(|status| drop(status.error.take_if(|_| is_enabled)));
    loop {
        let before = worker.status(|status| {
            (status.pid, status.is_copying) = (None, false);
            status.applied
        });
        let Err(error) = Box::pin(worker.follow(is_enabled, caution)).await else {
            return std::future::pending().await;
        };
        let (received, applied, is_copying) = worker.status(|it| (it.received, it.applied, it.is_copying));
        let is_by_row = error.state() == SqlState::UNIQUE_VIOLATION;
        let was_hasty = applied >= caution.until || (is_by_row && !caution.is_by_row);
        if was_hasty && received > applied && !is_transient(&error) {
            caution = Caution { until: received, is_by_row };
            continue;
        }
        worker.report(&error, is_copying);
        if subscription.is_on("disable_on_error")
            && !is_transient(&error)
            && let Err(error) = worker.disable().await
        {
            tracing::warn!(%error, subscription = object.name, "subscription: could not disable it after an error; retrying");
        }
        pause = if applied > before { RETRY_MIN } else { (pause * 2).min(RETRY_MAX) };
        tokio::time::sleep(pause).await;
    }
}

impl Worker<'_> {
    fn status<T>(&self, change: impl FnOnce(&mut SubscriptionStatus) -> T) -> T {
        let mut all = self.host.shared.backends.workers.subscriptions.lock();
        change(all.entry((self.host.database, self.object.oid)).or_default())
    }

    fn report(&self, error: &Error, is_copying: bool) {
        let earlier = self.status(|status| {
            *(if is_copying { &mut status.error_counts.0 } else { &mut status.error_counts.1 }) += 1;
            (status.pid, status.is_copying) = (None, false);
            status.error.replace(error.clone())
        });
        if earlier.is_none_or(|earlier| earlier.message() != error.message()) {
            let (subscription, hint) = (&self.object.name, error.hint());
            tracing::warn!(%error, subscription, hint, "subscription: could not apply changes; retrying (see quiver.subscriptions)");
        }
    }

    async fn disable(&self) -> Result<()> {
        let mut session = self.host.connect(BOOTSTRAP_ROLE, &self.object.name).await?;
        session
            .query(&format!("ALTER SUBSCRIPTION {} DISABLE", quote_ident(&self.object.name)))
            .await
            .map(drop)
    }

    /// Copies and streams until an error occurs. A disabled subscription only reads its progress for the views.
    async fn follow(&self, is_enabled: bool, caution: Caution) -> Result<()> {
        let (catalog, name) = (self.host.shared.cluster.catalog(), &self.object.name);
        if !catalog.roles.get(&self.object.owner).is_some_and(|role| role.superuser) {
            return Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "the owner of a subscription must be a superuser",
            )
            .with_hint("Use ALTER SUBSCRIPTION ... OWNER TO."));
        }
        let mut local = self.host.connect(self.object.owner, &format!("subscription {name}")).await?;
        let progress = Progress::read(&mut local, self.object.oid).await.map_err(|error| {
            if error.state() == SqlState::UNDEFINED_TABLE { error.with_hint(RESYNC) } else { error }
        })?;
        self.status(|status| {
            (status.applied, status.copied) = (status.applied.max(progress.position), progress.tables())
        });
        let Some(slot) = self.subscription.slot.as_deref().filter(|_| is_enabled) else { return Ok(()) };
        let mut publisher = Publisher::connect(name, self.subscription).await?;
        let confirmed = publisher.slot_position(slot).await?.ok_or_else(|| {
            let message =
                format!("replication slot \"{slot}\" does not exist on the publisher, or has lost its log");
            Error::new(SqlState::UNDEFINED_OBJECT, message).with_hint(RESYNC)
        })?;
        let (tables, known) = (&self.subscription.tables, progress.tables());
        let uncopied: Vec<_> = tables.iter().filter(|it| it.copies && !known.contains(&it.id)).collect();
        let starts_anew = uncopied.len() == tables.len();
        // The publisher would silently start at the later position.
        if !starts_anew && progress.position > 0 && confirmed > progress.position {
            let (theirs, ours) = (show_lsn(confirmed), show_lsn(progress.position));
            let message = format!(
                "replication slot \"{slot}\" is at {theirs}, past the position {ours} of the subscription"
            );
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail("Another subscriber has used the slot, or this database is an older copy.")
                .with_hint(RESYNC));
        }
        let pid = local.query("SELECT pg_catalog.pg_backend_pid()").await?.rows.concat();
        self.status(|status| status.pid = pid.iter().flatten().find_map(|it| it.parse().ok()));
        let mut apply = Apply { worker: self, local, progress, questions: None };
        let copied_at =
            if uncopied.is_empty() { None } else { Some(apply.copy(&mut publisher, &uncopied).await?) };
        let start = copied_at.filter(|_| starts_anew).unwrap_or(apply.progress.position.max(confirmed));
        let copied = copied_at.map(|at| (at, uncopied.iter().map(|it| it.id).collect()));
        if starts_anew && copied_at.is_some() {
            // The publisher may be another server than before, with lower positions.
            self.status(|it| (it.applied, it.received) = (it.applied.min(start), it.received.min(start)));
        }
        publisher.start(slot, start, self.subscription).await?;
        stream::Stream::new(apply, publisher, start, copied, caution).run().await
    }
}

impl Apply<'_> {
    async fn questions(&mut self) -> Result<&mut Publisher> {
        let Worker { object, subscription, .. } = self.worker;
        Ok(match &mut self.questions {
            Some(publisher) => publisher,
            none => none.insert(Publisher::connect(&object.name, subscription).await?),
        })
    }
}
