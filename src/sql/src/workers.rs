//! Runs a worker on the leader for each subscription and for each column that is embedded in the background.
//!
//! A worker is a client of its own server. It writes with ordinary statements, so constraints, generated columns, partitions and
//! indexes need nothing special, and its transaction ends with its session. See docs/internals/workers.md.

mod embedding;
mod keys;
mod subscription;

use crate::session::Shared;
use futures::future::BoxFuture;
use quiver_base::{ColumnId, DatabaseId, Error, Result, SqlState, TableId};
use quiver_catalog::{Catalog, Database, External, Table};
use quiver_models::Definition;
use quiver_wire::outgoing::Outgoing;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio_util::task::AbortOnDropHandle;

/// The time between checks of the catalog and of this node's role. A node without workers checks them only after a change.
const ROUND: Duration = Duration::from_millis(50);
/// The pauses of a worker after a first error, and after many.
const RETRY_MIN: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// Returns a stream on which a session of a role has begun without a login.
pub(crate) type OpenSession =
    Arc<dyn Fn(Arc<Catalog>, Arc<Database>, u32) -> BoxFuture<'static, Result<UnixStream>> + Send + Sync>;

/// What a worker is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Job {
    Subscription(DatabaseId, u32),
    Embedding(DatabaseId, TableId, ColumnId),
}

/// A worker's way to its server.
#[derive(Clone)]
struct Host {
    shared: Arc<Shared>,
    open_session: OpenSession,
    database: DatabaseId,
}

impl Host {
    fn database(&self) -> Result<Arc<Database>> {
        let found = self.shared.cluster.catalog().databases.get(&self.database).cloned();
        found.ok_or_else(|| Error::new(SqlState::INVALID_CATALOG_NAME, "the database has been dropped"))
    }

    /// Opens a session. That of a superuser skips ordinary triggers and foreign keys, as PostgreSQL's apply worker does.
    async fn connect(&self, role: u32, name: &str) -> Result<Outgoing> {
        let (catalog, database) = (self.shared.cluster.catalog(), self.database()?);
        let mut session =
            Outgoing::logged_in((self.open_session)(catalog.clone(), database, role).await?).await?;
        session.query(&format!("SET application_name = {}", quiver_functions::quote_literal(name))).await?;
        if catalog.roles.get(&role).is_some_and(|role| role.superuser) {
            session.query("SET session_replication_role = replica").await?;
        }
        Ok(session)
    }
}

/// Starts and stops workers as the catalog changes, until it is aborted. A worker restarts when its subscription or its model changes.
pub(crate) async fn supervise(shared: Arc<Shared>, open_session: OpenSession) {
    let mut running: HashMap<Job, (Arc<External>, AbortOnDropHandle<()>)> = HashMap::new();
    let mut seen = None;
    loop {
        tokio::time::sleep(ROUND).await;
        let (cluster, workers) = (&shared.cluster, &shared.backends.workers);
        let now =
            (cluster.leadership().is_serving(), cluster.catalog_version(), workers.paused.lock().clone());
        if seen.as_ref() == Some(&now) && !running.values().any(|(_, task)| task.is_finished()) {
            if running.is_empty() && now.2.is_empty() {
                tokio::select! {
                    () = cluster.wait_for_other_catalog(now.1) => {}
                    () = cluster.leadership().wait_until_serving_is(!now.0) => {}
                }
            }
            continue;
        }
        let catalog = cluster.catalog();
        let mut wanted = if now.0 { jobs(&catalog) } else { HashMap::new() };
        workers
            .subscriptions
            .lock()
            .retain(|(database, oid), _| wanted.contains_key(&Job::Subscription(*database, *oid)));
        workers.embeddings.lock().retain(|it, _| wanted.contains_key(&Job::Embedding(it.0, it.1, it.2)));
        wanted.retain(
            |job, _| !matches!(job, Job::Subscription(database, oid) if now.2.contains(&(*database, *oid))),
        );
        running.retain(|job, (object, task)| wanted.get(job) == Some(object) && !task.is_finished());
        for (job, object) in wanted {
            let (Job::Subscription(database, _) | Job::Embedding(database, ..)) = job;
            let host = Host { shared: shared.clone(), open_session: open_session.clone(), database };
            running.entry(job).or_insert_with(|| {
                let task = match job {
                    Job::Subscription(..) => tokio::spawn(subscription::run(host, object.clone())),
                    Job::Embedding(_, table, column) => tokio::spawn(embedding::run(host, table, column)),
                };
                (object, AbortOnDropHandle::new(task))
            });
        }
        let objects = catalog.databases.values().flat_map(|database| database.externals.values());
        let models = objects.filter_map(|it| Definition::new(&it.name, &it.model()?.options, None).ok());
        shared.backends.models.retain(&models.collect::<Vec<_>>());
        seen = Some(now);
    }
}

/// The workers that a catalog needs, each with its subscription or its model.
fn jobs(catalog: &Catalog) -> HashMap<Job, Arc<External>> {
    let mut jobs = HashMap::new();
    for database in catalog.databases.values() {
        jobs.extend(
            database.subscriptions().map(|(it, _)| (Job::Subscription(database.id, it.oid), it.clone())),
        );
        for (table, column, embedding) in quiver_pg_catalog::embedded_columns(database) {
            let model = database
                .model(&embedding.model)
                .filter(|_| embedding.is_async && table.partition_of.is_none());
            jobs.extend(model.map(|(it, _)| (Job::Embedding(database.id, table.id, column.id), it.clone())));
        }
    }
    jobs
}

/// Whether a worker's write to a table may run a function that a role other than a superuser has written.
fn runs_untrusted_code(catalog: &Catalog, database: &Database, table: &Arc<Table>) -> bool {
    let is_trusted = |role: u32| catalog.roles.get(&role).is_some_and(|role| role.superuser);
    let has_code = |table: &Arc<Table>| {
        !table.calls.is_empty()
            || table.triggers.iter().any(|it| keys::fires_in_replica(it))
            || table.columns.iter().any(|it| {
                !it.dropped && (it.domain.is_some() || !database.inner_domains(&it.ty, None).is_empty())
            })
    };
    database.routines.iter().any(|routine| !is_trusted(routine.owner))
        && std::iter::once(table).chain(&database.descendants(table.id)).any(has_code)
}
