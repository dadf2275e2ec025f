//! Subscriptions in the system catalogs, and the view `quiver.subscriptions`, which also shows their lag and their errors.

use super::nodes::columns;
use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use quiver_backends::{SubscriptionStatus, show_lsn};
use quiver_base::SqlType::{Float8, Int8, Name, Text};
use quiver_base::{Error, Result};
use quiver_catalog::{External, Subscription};
use quiver_types::catalog::FixedColumn;
use quiver_wire::outgoing::Parameters;
use std::sync::LazyLock;

pub(crate) static SUBSCRIPTIONS: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    columns([
        ("name", Name),
        ("state", Text),
        ("tables", Int8),
        ("copied_tables", Int8),
        ("applied_lsn", Text),
        ("lag_seconds", Float8),
        ("error", Text),
        ("hint", Text),
    ])
});

fn with_status(
    context: &CatalogContext,
) -> impl Iterator<Item = (&External, &Subscription, SubscriptionStatus)> {
    context.database.subscriptions().map(|(object, subscription)| {
        let key = (context.database.id, object.oid);
        let status =
            context.session.server().ok().and_then(|it| it.workers.subscriptions.lock().get(&key).cloned());
        (&**object, subscription, status.unwrap_or_default())
    })
}

fn lsn(position: u64) -> Cell {
    (position > 0).then(|| show_lsn(position)).into()
}

pub(crate) fn pg_subscription(context: &CatalogContext, rows: &mut Rows<'_>) {
    let is_superuser = context.access().is_superuser();
    for database in context.catalog.databases.values() {
        for (object, it) in database.subscriptions() {
            let option =
                |name: &str, default: &str| Cell::from(it.options.get(name).map_or(default, String::as_str));
            let connection = Parameters::without_secrets(it.connection.expose());
            rows.push([
                ("oid", object.oid.into()),
                ("subdbid", database.id.0.into()),
                ("subskiplsn", show_lsn(it.skip.unwrap_or(0)).into()),
                ("subname", object.name.as_str().into()),
                ("subowner", object.owner.into()),
                ("subenabled", it.runs_in(context.cluster().replica().cluster_id(), database.id).into()),
                ("subbinary", it.is_on("binary").into()),
                ("substream", it.options.get("streaming").map_or("f", |mode| &mode[..1]).into()),
                ("subtwophasestate", "d".into()),
                ("subdisableonerr", it.is_on("disable_on_error").into()),
                ("subpasswordrequired", true.into()),
                ("subrunasowner", it.is_on("run_as_owner").into()),
                ("subconninfo", is_superuser.then_some(connection).into()),
                ("subslotname", it.slot.as_deref().into()),
                ("subsynccommit", option("synchronous_commit", "off")),
                ("subpublications", it.publications.clone().into()),
                ("suborigin", option("origin", "any")),
            ]);
        }
    }
}

pub(crate) fn pg_subscription_rel(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (object, subscription, status) in with_status(context) {
        for table in subscription.tables.iter().filter(|it| context.database.tables.contains_key(&it.table)) {
            let state = match status.copied.contains(&table.id) || !table.copies {
                true => "r",
                false if status.is_copying => "d",
                false => "i",
            };
            rows.push([
                ("srsubid", object.oid.into()),
                ("srrelid", table.table.0.into()),
                ("srsubstate", state.into()),
                ("srsublsn", Cell::Null),
            ]);
        }
    }
}

pub(crate) fn pg_stat_subscription(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (object, _, status) in with_status(context) {
        rows.push([
            ("subid", object.oid.into()),
            ("subname", object.name.as_str().into()),
            ("pid", status.pid.into()),
            ("leader_pid", Cell::Null),
            ("relid", Cell::Null),
            ("received_lsn", lsn(status.received)),
            ("last_msg_send_time", status.last_message.map(|(sent, _)| sent).into()),
            ("last_msg_receipt_time", status.last_message.map(|(_, received)| received).into()),
            ("latest_end_lsn", lsn(status.applied)),
            ("latest_end_time", status.applied_as_of.into()),
        ]);
    }
}

pub(crate) fn pg_stat_subscription_stats(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (object, _, status) in with_status(context) {
        rows.push([
            ("subid", object.oid.into()),
            ("subname", object.name.as_str().into()),
            ("apply_error_count", status.error_counts.1.cast_signed().into()),
            ("sync_error_count", status.error_counts.0.cast_signed().into()),
            ("stats_reset", Cell::Null),
        ]);
    }
}

/// An error may quote the values of a row, so only superusers see its text.
pub(crate) fn subscriptions(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    context.cluster().leadership().require_leader()?;
    let is_superuser = context.access().is_superuser();
    for (object, subscription, status) in with_status(context) {
        let state = match subscription.runs_in(context.cluster().replica().cluster_id(), context.database.id)
        {
            false => "disabled",
            true if status.error.is_some() => "failing",
            true if status.is_copying => "copying",
            true if status.pid.is_some() => "streaming",
            true => "starting",
        };
        let copied = subscription.tables.iter().filter(|it| status.copied.contains(&it.id) || !it.copies);
        let error = status.error.as_ref().filter(|_| is_superuser);
        let text = |error: &Error| {
            [Some(error.message()), error.detail()].into_iter().flatten().collect::<Vec<_>>().join(": ")
        };
        rows.push([
            ("name", object.name.as_str().into()),
            ("state", state.into()),
            ("tables", subscription.tables.len().into()),
            ("copied_tables", copied.count().into()),
            ("applied_lsn", lsn(status.applied)),
            ("lag_seconds", status.lag_seconds().map_or(Cell::Null, Cell::Float)),
            ("error", error.map(text).into()),
            ("hint", error.and_then(Error::hint).into()),
        ]);
    }
    Ok(())
}
