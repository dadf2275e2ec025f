//! BACKUP, SHOW BACKUPS and RESTORE TABLE. They require a superuser, because a backup contains every role's rows.

mod counterparts;

use crate::ddl;
use crate::outcome::{Outcome, Tag};
use arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray};
use arrow::datatypes::{Schema, SchemaRef};
use counterparts::Counterparts;
use datafusion::scalar::ScalarValue;
use quiver_analyzer::bind::{find_table, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::redact_url;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_cluster::{
    BackupInfo, BackupProgress, ConflictMode, OpenedBackup, Wanted, list_backups, show_moment,
};
use quiver_exec::Rows;
use quiver_parser::{BackupCommand, RestoreTable};
use quiver_types::Clock;
use quiver_types::decode::{InputStyle, value_from_text};
use quiver_wire::notice::Notice;
use std::sync::Arc;
use tokio::sync::mpsc;

/// The size of the local disk cache that RESTORE TABLE uses for a backup's objects.
const CACHE_BYTES: u64 = 4 << 30;
/// The maximum number of restored batches queued for writing.
const BATCHES_WAITING: usize = 2;

const TIME: SqlType = SqlType::Timestamptz(None);

/// The columns of a statement's result.
pub(crate) fn columns(command: &BackupCommand) -> Option<SchemaRef> {
    let columns: &[(&str, SqlType)] = match command {
        BackupCommand::Take(_) => &[
            ("backup", SqlType::Text),
            ("time", TIME),
            ("objects", SqlType::Int8),
            ("new_objects", SqlType::Int8),
            ("bytes", SqlType::Int8),
            ("new_bytes", SqlType::Int8),
        ],
        BackupCommand::Show(_) => &[
            ("backup", SqlType::Text),
            ("time", TIME),
            ("archived_until", TIME),
            ("bytes", SqlType::Int8),
            ("new_bytes", SqlType::Int8),
            ("version", SqlType::Text),
            ("cluster", SqlType::Text),
            ("place", SqlType::Text),
        ],
        BackupCommand::Table(_) => return None,
    };
    let fields: Vec<_> = columns.iter().map(|(name, ty)| ty.field(name, true)).collect();
    Some(Arc::new(Schema::new(fields)))
}

/// Runs a statement about backups.
pub(crate) async fn execute(ctx: &mut StatementContext<'_>, command: &BackupCommand) -> Result<Outcome> {
    if !crate::privileges::access(ctx).is_superuser() {
        let message = "permission denied: only superusers can create, list and restore backups";
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    match command {
        BackupCommand::Take(place) => take(ctx, command, place.as_deref()).await,
        BackupCommand::Show(place) => show(ctx, command, place.as_deref()).await,
        BackupCommand::Table(restore) => restore_table(ctx, restore).await,
    }
}

async fn take(
    ctx: &mut StatementContext<'_>,
    command: &BackupCommand,
    place: Option<&str>,
) -> Result<Outcome> {
    if ctx.in_block {
        let message = "BACKUP cannot run inside a transaction block";
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    let Some(place) = place.or(ctx.cluster.archive()) else {
        let message = "BACKUP requires a destination, because no archive is configured";
        return Err(Error::new(SqlState::SYNTAX_ERROR, message)
            .with_hint("Use BACKUP TO 's3://bucket/prefix', or start the server with --archive."));
    };
    let taken = ctx.cluster.backups().back_up(place, BackupProgress::of_session(ctx.session.pid)).await?;
    if taken.is_in_memory {
        let message = "the backup is on a file system in memory and will be lost when the machine restarts";
        ctx.notices.push(Notice::warning(SqlState::WARNING, message));
    }
    let number = |value: u64| -> ArrayRef { Arc::new(Int64Array::from(vec![value as i64])) };
    let columns = vec![
        Arc::new(StringArray::from(vec![taken.id])) as ArrayRef,
        times([Some(taken.at)]),
        number(taken.objects.0),
        number(taken.objects.1),
        number(taken.bytes.0),
        number(taken.bytes.1),
    ];
    rows(command, columns, Tag::Fixed("BACKUP".to_owned()))
}

async fn show(
    ctx: &mut StatementContext<'_>,
    command: &BackupCommand,
    place: Option<&str>,
) -> Result<Outcome> {
    let places = match place {
        Some(place) => vec![place.to_owned()],
        None => ctx.cluster.backups().destinations(),
    };
    let mut found: Vec<BackupInfo> = Vec::new();
    for at in places {
        let (own, scratch) = (at.clone(), ctx.cluster.backups().scratch_dir().join("list"));
        match blocking(move || list_backups(&own, &scratch)).await {
            Ok(backups) => found.extend(backups),
            Err(error) if place.is_some() => return Err(error),
            Err(error) => {
                let message =
                    format!("backups in \"{}\" cannot be listed: {}", redact_url(&at), error.message());
                ctx.notices.push(Notice::warning(error.state(), message));
            }
        }
    }
    found.sort_by(|a, b| (a.at, &a.id).cmp(&(b.at, &b.id)));
    let texts = |of: fn(&BackupInfo) -> &str| -> ArrayRef {
        Arc::new(found.iter().map(|backup| Some(of(backup))).collect::<StringArray>())
    };
    let numbers = |of: fn(&BackupInfo) -> u64| -> ArrayRef {
        Arc::new(found.iter().map(|backup| Some(of(backup) as i64)).collect::<Int64Array>())
    };
    let columns = vec![
        texts(|backup| &backup.id),
        times(found.iter().map(|backup| Some(backup.at))),
        times(found.iter().map(|backup| backup.archived_until)),
        numbers(|backup| backup.bytes),
        numbers(|backup| backup.new_bytes),
        texts(|backup| &backup.release),
        texts(|backup| &backup.cluster),
        texts(|backup| &backup.place),
    ];
    rows(command, columns, Tag::Fixed("SHOW".to_owned()))
}

fn times(micros: impl IntoIterator<Item = Option<u64>>) -> ArrayRef {
    let times = micros.into_iter().map(|time| time.map(|time| time as i64));
    Arc::new(TimestampMicrosecondArray::from_iter(times).with_timezone("+00:00"))
}

fn rows(command: &BackupCommand, columns: Vec<ArrayRef>, tag: Tag) -> Result<Outcome> {
    let schema = self::columns(command).unwrap_or_else(|| Arc::new(Schema::empty()));
    let batch = RecordBatch::try_new(schema.clone(), columns)?;
    Ok(Outcome::Rows { schema, rows: Rows::Batches(vec![batch]), tag })
}

async fn restore_table(ctx: &mut StatementContext<'_>, restore: &RestoreTable) -> Result<Outcome> {
    let (until, suspends_expiry) =
        (moment(ctx, restore.until.as_deref())?, ddl::suspends_expiry(&restore.parameters)?);
    let wanted = Wanted { backup: restore.backup.clone(), until, suspends_expiry };
    let scratch = ctx.cluster.backups().scratch_dir().join(format!("table-{}", ctx.session.pid));
    let opened = {
        let (place, scratch, memory) = (restore.place.clone(), scratch.clone(), ctx.cluster.memory().clone());
        blocking(move || OpenedBackup::open(&place, &wanted, &scratch, CACHE_BYTES, memory)).await
    };
    let restored = match opened {
        Ok(opened) => {
            if let Some(warning) = &opened.gap_warning {
                ctx.notices.push(Notice::warning(SqlState::WARNING, warning.clone()));
            } else if until.is_some_and(|until| until > opened.archived_until && until != u64::MAX) {
                let message = format!(
                    "the table is restored as of {}, because no later change before the requested time is archived",
                    show_moment(opened.archived_until)
                );
                ctx.notices.push(Notice::warning(SqlState::WARNING, message));
            }
            copy_rows(ctx, restore, opened, suspends_expiry).await
        }
        Err(error) => Err(error),
    };
    // The directory holds only this statement's cache.
    drop(std::fs::remove_dir_all(&scratch));
    restored.map(|rows| Outcome::Done(format!("RESTORE {rows}")))
}

/// Creates the table and copies its rows from the backup.
async fn copy_rows(
    ctx: &mut StatementContext<'_>,
    restore: &RestoreTable,
    mut opened: OpenedBackup,
    suspends_expiry: bool,
) -> Result<usize> {
    let own = ctx.txn.database();
    let catalog = opened.catalog();
    // Match by name, because the backup may come from another cluster with different OIDs.
    let database = catalog.databases.values().find(|database| database.name == own.name);
    let database = database.cloned().ok_or_else(|| {
        let message = format!("the backup has no database \"{}\"", own.name);
        Error::new(SqlState::INVALID_CATALOG_NAME, message)
    })?;
    let name = relation_name(&restore.table, &own.name)?;
    let source = find_table(&database, &ctx.settings.search_path(), &name).cloned().ok_or_else(|| {
        Error::new(SqlState::UNDEFINED_TABLE, format!("the backup has no table \"{name}\""))
    })?;
    let is_own = opened.is_of(ctx.cluster);
    let counterparts = Counterparts::new([catalog, ctx.txn.catalog()], [database.clone(), own], is_own);
    let mut adapted = counterparts.table(&source, ctx.notices)?;
    ddl::adopt_definitions(ctx, (&database, &source), &mut adapted, is_own)?;
    if suspends_expiry {
        adapted.suspend_expiry();
    }
    let table = ddl::create_restored(ctx, &adapted, &restore.name).await?;
    let types = |table: &quiver_catalog::Table| -> Vec<SqlType> {
        quiver_pg_catalog::live_columns(table).iter().map(|column| column.ty.clone()).collect()
    };
    let types: Vec<(SqlType, SqlType)> = types(&source).into_iter().zip(types(&table)).collect();
    let (sender, mut batches) = mpsc::channel(BATCHES_WAITING);
    let cluster = Arc::clone(ctx.cluster);
    let reading = tokio::task::spawn_blocking(move || {
        database.leaves(&source).iter().try_fold(0, |expired, leaf| {
            // A partition may have its parent's columns in another order.
            let own = quiver_pg_catalog::live_columns(leaf);
            let columns = quiver_pg_catalog::live_columns(&source).into_iter();
            let order: Vec<usize> =
                columns.filter_map(|it| own.iter().position(|own| own.name == it.name)).collect();
            let more = opened.read_rows(&cluster, &database, leaf, suspends_expiry, &mut |batch| {
                let gone =
                    |_| Error::new(SqlState::QUERY_CANCELED, "canceling statement due to user request");
                sender.blocking_send(batch.project(&order)?).map_err(gone)
            });
            more.map(|more| expired + more)
        })
    });
    let mut rows = 0;
    while let Some(batch) = batches.recv().await {
        let schema = crate::dml::row_schema(&table);
        let columns = batch
            .columns()
            .iter()
            .zip(&types)
            .map(|(values, (old, new))| counterparts.values(values, old, new));
        let batch = RecordBatch::try_new(schema.clone(), columns.collect::<Result<_>>()?)?;
        rows += ctx.txn.insert(&table, &batch, ConflictMode::Error).await?.inserted.len();
    }
    let expired =
        reading.await.map_err(|panic| Error::internal(format!("reading a backup failed: {panic}")))??;
    ddl::report_expired(ctx, expired, suspends_expiry);
    Ok(rows)
}

/// Parses a timestamp with the session's settings, into microseconds since 1970.
fn moment(ctx: &StatementContext<'_>, text: Option<&str>) -> Result<Option<u64>> {
    let style = ctx.settings.input_style(ctx.session.transaction_start_us());
    text.map(|text| read_moment(text, &style)).transpose()
}

/// Parses a timestamp as PostgreSQL does in UTC, into microseconds since 1970. `latest` is later than any other time.
pub fn parse_moment(text: &str) -> Result<u64> {
    read_moment(text, &InputStyle { now_us: quiver_backends::now_us(), ..InputStyle::default() })
}

fn read_moment(text: &str, style: &InputStyle) -> Result<u64> {
    if text.eq_ignore_ascii_case("latest") {
        return Ok(u64::MAX);
    }
    match value_from_text(&TIME, text, style)? {
        ScalarValue::TimestampMicrosecond(Some(micros), _) if (0..i64::MAX).contains(&micros) => {
            Ok(micros as u64)
        }
        _ => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("\"{text}\" is not a valid time to restore to"),
        )),
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(Error::internal(format!("reading backups failed: {panic}"))))
}
