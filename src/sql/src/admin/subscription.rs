//! CREATE, ALTER and DROP SUBSCRIPTION. They change the catalog and the slot on the publisher; `workers/subscription` moves the rows.

use super::database::refuse_in_block;
use super::model::skip_if;
use super::{denied, role_oid, run_ddl, skipping};
use crate::privileges::access;
use crate::publisher::Publisher;
use quiver_analyzer::context::StatementContext;
use quiver_backends::{Backends, parse_lsn};
use quiver_base::{DatabaseId, Error, Result, SqlState};
use quiver_catalog::{
    BOOTSTRAP_ROLE, CatalogEdit, External, ExternalKind, Schema, SubscribedTable, Subscription,
};
use quiver_parser::admin::{Options, SubscriptionCommand as Command};
use quiver_wire::notice::Notice;
use quiver_wire::outgoing::Target;
use std::collections::BTreeMap;
use std::sync::Arc;

/// pg_dump and most other tools skip a schema with this prefix, and no statement can create one.
const PROGRESS_SCHEMA: &str = "pg_subscriptions";

/// The options that stay with a subscription. All are Boolean but those with a list of values.
const KEPT: [(&str, &[&str]); 10] = [
    ("create_tables", &[]),
    ("disable_on_error", &[]),
    ("run_as_owner", &[]),
    ("password_required", &[]),
    ("binary", &[]),
    ("two_phase", &[]),
    ("failover", &[]),
    ("streaming", &["parallel"]),
    ("origin", &["any", "none"]),
    ("synchronous_commit", &["local", "remote_write", "remote_apply"]),
];

/// The options of one statement. Whoever uses one takes it out, so that none is ignored.
struct Given(BTreeMap<String, String>);

impl Given {
    fn of(options: &Options) -> Given {
        Given(options.expose().iter().cloned().collect())
    }

    fn boolean(&mut self, name: &str) -> Result<Option<bool>> {
        self.0
            .remove(name)
            .map(|value| match value.to_ascii_lowercase().as_str() {
                "true" | "on" | "1" => Ok(true),
                "false" | "off" | "0" => Ok(false),
                _ => Err(syntax(format!("{name} requires a Boolean value"))),
            })
            .transpose()
    }

    /// Moves the options that are kept, and the slot, into a subscription.
    fn keep(&mut self, subscription: &mut Subscription) -> Result<()> {
        for (name, words) in KEPT {
            let value = match self.0.get(name).map(|it| it.to_ascii_lowercase()) {
                Some(word) if words.contains(&word.as_str()) => self.0.remove(name).map(|_| word),
                Some(word) if name == "origin" => {
                    return Err(invalid(format!("unrecognized origin value: \"{word}\"")));
                }
                _ if name == "synchronous_commit" => {
                    self.boolean(name)?.map(|it| if it { "on" } else { "off" }.to_owned())
                }
                _ => self.boolean(name)?.map(|it| it.to_string()),
            };
            subscription.options.extend(value.map(|value| (name.to_owned(), value)));
        }
        if subscription.is_on("two_phase") {
            return Err(Error::unsupported("a subscription with two_phase"));
        }
        if let Some(slot) = self.0.remove("slot_name") {
            subscription.slot = (slot != "none").then_some(slot);
        }
        let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
        match &subscription.slot {
            Some(slot) if !(1..64).contains(&slot.len()) || !slot.bytes().all(is_plain) => {
                Err(Error::new(SqlState::INVALID_NAME, format!("invalid replication slot name \"{slot}\""))
                    .with_hint("Set slot_name to at most 63 lower case letters, numbers and underscores."))
            }
            None if subscription.is_enabled => {
                Err(syntax("an enabled subscription needs a slot_name".to_owned()))
            }
            _ => Ok(()),
        }
    }

    fn finish(self) -> Result<()> {
        self.0
            .keys()
            .next()
            .map_or(Ok(()), |name| Err(syntax(format!("unrecognized subscription parameter: \"{name}\""))))
    }
}

pub(super) async fn execute(
    ctx: &mut StatementContext<'_>,
    name: &str,
    command: &Command,
) -> Result<&'static str> {
    if !access(ctx).is_superuser() {
        return Err(denied(format!("permission denied for subscription {name}"))
            .with_detail("Only superusers may manage subscriptions."));
    }
    let database = ctx.txn.database();
    let named = |name: &str| database.subscriptions().find(|(it, _)| it.name == name);
    if let Command::Create { connection, publications, options } = command {
        named(name).map_or(Ok(()), |_| Err(exists(name)))?;
        let (connection, slot) = (connection.clone(), Some(name.to_owned()));
        let mut subscription = Subscription { connection, slot, home: home(ctx), ..Subscription::default() };
        change_publications(&mut subscription, name, "set", publications)?;
        return create(ctx, name, subscription, Given::of(options)).await.map(|()| "CREATE SUBSCRIPTION");
    }
    let Some((object, subscription)) = named(name) else {
        let error = Error::new(SqlState::UNDEFINED_OBJECT, format!("subscription \"{name}\" does not exist"));
        return skip_if(ctx, matches!(command, Command::Drop { if_exists: true }), error)
            .map(|()| "DROP SUBSCRIPTION");
    };
    let (mut object, mut subscription) = (External::clone(object), subscription.clone());
    subscription.is_enabled = subscription.runs_in(ctx.cluster.replica().cluster_id(), database.id);
    match command {
        Command::Create { .. } => {}
        Command::Drop { .. } => {
            return drop_subscription(ctx, &object, &subscription).await.map(|()| "DROP SUBSCRIPTION");
        }
        Command::Connection(connection) => {
            Target::parse(connection.expose())?;
            subscription.connection = connection.clone();
        }
        Command::Enable(true) if subscription.slot.is_none() => {
            let message = "cannot enable subscription that does not have a slot name";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Command::Enable(true) => (subscription.is_enabled, subscription.home) = (true, home(ctx)),
        Command::Enable(false) => subscription.is_enabled = false,
        Command::Set(options) => {
            let mut given = Given::of(options);
            given.keep(&mut subscription).and_then(|()| given.finish())?;
        }
        Command::Skip(options) => {
            let mut given = Given::of(options);
            subscription.skip =
                given.0.remove("lsn").filter(|it| it != "none").map(|it| parse_lsn(&it)).transpose()?;
            given.finish()?;
        }
        Command::Owner(owner) => {
            object.owner = role_oid(ctx, owner)?;
            if !ctx.txn.access(object.owner).is_superuser() {
                return Err(denied("the owner of a subscription must be a superuser"));
            }
        }
        Command::Rename(new) => object.name = named(new).map_or(Ok(new.clone()), |_| Err(exists(new)))?,
        Command::Publications { verb, names, options } => {
            change_publications(&mut subscription, name, verb, names)?;
            alter_tables(ctx, &object, &mut subscription, Given::of(options), *verb == "refresh").await?;
        }
    }
    put(ctx, object, subscription).await.map(|()| "ALTER SUBSCRIPTION")
}

async fn create(
    ctx: &mut StatementContext<'_>,
    name: &str,
    mut subscription: Subscription,
    mut given: Given,
) -> Result<()> {
    let connects = given.boolean("connect")?.unwrap_or(true);
    let mut step = |option: &str| match given.boolean(option)? {
        Some(true) if !connects => {
            Err(syntax(format!("connect = false and {option} = true are mutually exclusive options")))
        }
        value => Ok(value.unwrap_or(connects)),
    };
    let (creates_slot, copies) = (step("create_slot")?, step("copy_data")?);
    subscription.is_enabled = step("enabled")?;
    given.keep(&mut subscription).and_then(|()| given.finish())?;
    if creates_slot {
        refuse_in_block(ctx, "CREATE SUBSCRIPTION ... WITH (create_slot = true)")?;
        subscription
            .slot
            .as_ref()
            .ok_or_else(|| syntax("slot_name = NONE requires create_slot = false".to_owned()))?;
    }
    Target::parse(subscription.connection.expose())?;
    let mut publisher = if connects { Some(Publisher::connect(name, &subscription).await?) } else { None };
    match &mut publisher {
        Some(publisher) => refresh(ctx, publisher, &mut subscription, copies, false).await?,
        None => ctx.notices.push(Notice {
            hint: Some(
                "Create the replication slot, enable the subscription, and refresh its publications."
                    .to_owned(),
            ),
            ..Notice::warning(SqlState::WARNING, "subscription was created, but is not connected")
        }),
    }
    let (oid, owner) = (ctx.txn.new_oid(), ctx.current_role());
    create_progress(ctx, oid).await?;
    let object = External {
        oid,
        name: name.to_owned(),
        owner,
        kind: ExternalKind::Subscription(Subscription::default()),
    };
    put(ctx, object, subscription.clone()).await?;
    // The slot comes last, because nothing takes it back if the statement fails or is run again.
    match publisher.filter(|_| creates_slot) {
        Some(mut publisher) => create_slot(ctx, &mut publisher, &subscription).await,
        None => Ok(()),
    }
}

/// Creates the table for the position of a subscription, unless it exists.
async fn create_progress(ctx: &mut StatementContext<'_>, subscription: u32) -> Result<()> {
    let database = ctx.txn.database();
    if database.schema_named(PROGRESS_SCHEMA).is_none() {
        let schema =
            Schema { id: ctx.txn.new_oid(), name: PROGRESS_SCHEMA.to_owned(), owner: BOOTSTRAP_ROLE };
        ctx.txn.edit(vec![CatalogEdit::PutSchema(database.id, Arc::new(schema))]).await?;
    }
    let (table, told) = (progress_table(subscription), ctx.notices.len());
    let keeper = ctx.txn.catalog().role_name(BOOTSTRAP_ROLE).map(quiver_functions::quote_ident);
    run_ddl(ctx, &format!("CREATE TABLE IF NOT EXISTS {table} (id bigint PRIMARY KEY, value text NOT NULL)"))
        .await?;
    ctx.notices.truncate(told);
    run_ddl(ctx, &format!("ALTER TABLE {table} OWNER TO {}", keeper.unwrap_or_default())).await
}

async fn create_slot(
    ctx: &mut StatementContext<'_>,
    publisher: &mut Publisher,
    subscription: &Subscription,
) -> Result<()> {
    let slot = subscription.slot.as_deref().unwrap_or_default();
    publisher.create_slot(slot, subscription.is_on("failover")).await?;
    skipping(ctx, format!("created replication slot \"{slot}\" on publisher"));
    Ok(())
}

fn change_publications(
    subscription: &mut Subscription,
    name: &str,
    verb: &str,
    names: &[String],
) -> Result<()> {
    let own = &mut subscription.publications;
    if verb == "set" {
        own.clear();
    }
    for publication in names {
        let place = format!("publication \"{publication}\" is");
        match (own.iter().position(|it| it == publication), verb == "drop") {
            (Some(at), true) => drop(own.remove(at)),
            (None, false) => own.push(publication.clone()),
            (Some(_), false) => {
                return Err(Error::new(
                    SqlState::DUPLICATE_OBJECT,
                    format!("{place} already in subscription \"{name}\""),
                ));
            }
            (None, true) => {
                return Err(Error::new(
                    SqlState::INVALID_OBJECT_DEFINITION,
                    format!("{place} not in subscription \"{name}\""),
                ));
            }
        }
    }
    if own.is_empty() {
        return Err(Error::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            "cannot drop all the publications from a subscription",
        ));
    }
    Ok(())
}

/// The refresh of ALTER SUBSCRIPTION … PUBLICATION.
async fn alter_tables(
    ctx: &mut StatementContext<'_>,
    object: &External,
    subscription: &mut Subscription,
    mut given: Given,
    is_refresh: bool,
) -> Result<()> {
    let refreshes = is_refresh || given.boolean("refresh")?.unwrap_or(true);
    let (copies, resyncs) =
        (given.boolean("copy_data")?.unwrap_or(true), given.boolean("resync")?.unwrap_or(false));
    given.finish()?;
    if resyncs && !(copies && refreshes) {
        return Err(syntax("resync = true requires refresh and copy_data".to_owned()));
    }
    if !refreshes {
        return Ok(());
    }
    refuse_in_block(ctx, "ALTER SUBSCRIPTION with refresh")?;
    let mut publisher = Publisher::connect(&object.name, subscription).await?;
    refresh(ctx, &mut publisher, subscription, copies, resyncs).await?;
    if resyncs {
        create_progress(ctx, object.oid).await?;
    }
    let Some(slot) = subscription.slot.as_deref().filter(|_| resyncs) else { return Ok(()) };
    if publisher.slot_position(slot).await?.is_none() {
        publisher.drop_slot(slot).await?;
        create_slot(ctx, &mut publisher, subscription).await?;
    }
    Ok(())
}

/// Makes the tables of a subscription those of its publications. With `resyncs`, all are copied again.
async fn refresh(
    ctx: &mut StatementContext<'_>,
    publisher: &mut Publisher,
    subscription: &mut Subscription,
    copies: bool,
    resyncs: bool,
) -> Result<()> {
    if let Some(missing) = publisher.missing_publication(&subscription.publications).await? {
        let message = format!("publication \"{missing}\" does not exist on the publisher");
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
    }
    let known = std::mem::take(&mut subscription.tables);
    let all = publisher.tables(&subscription.publications).await?;
    for published in &all {
        let database = ctx.txn.database();
        // A renamed table leaves its local table to the one that has taken its name.
        let is_taken = |old: &SubscribedTable| {
            all.iter()
                .any(|it| it.oid != published.oid && it.schema == old.source.1 && it.name == old.source.2)
        };
        let old =
            published.among(&known).filter(|it| database.tables.contains_key(&it.table) && !is_taken(it));
        if old.is_none() && published.local(&database).is_none() && subscription.is_on("create_tables") {
            let columns = publisher.columns(published).await?;
            let (statements, notes) = published.definition(&database, &columns);
            notes.into_iter().for_each(|note| skipping(ctx, note));
            for sql in statements {
                run_ddl(ctx, &sql).await?;
            }
        }
        let table =
            old.map(|it| it.table).or_else(|| published.local(&ctx.txn.database())).ok_or_else(|| {
                let message = format!("relation \"{}.{}\" does not exist", published.schema, published.name);
                Error::new(SqlState::UNDEFINED_TABLE, message)
                    .with_hint("Create the table, or set the option create_tables.")
            })?;
        let source = (published.oid, published.schema.clone(), published.name.clone());
        let replaces = resyncs || (copies && old.is_some_and(|it| it.source.0 != published.oid));
        subscription.tables.push(match old.filter(|_| !replaces) {
            Some(old) => SubscribedTable { source, ..old.clone() },
            None => SubscribedTable { id: ctx.txn.new_oid(), table, source, copies, replaces },
        });
    }
    Ok(())
}

async fn drop_subscription(
    ctx: &mut StatementContext<'_>,
    object: &External,
    subscription: &Subscription,
) -> Result<()> {
    let database = ctx.txn.database();
    let slot = subscription.slot.as_deref().filter(|_| subscription.home == home(ctx));
    if slot.is_some() {
        refuse_in_block(ctx, "DROP SUBSCRIPTION")?;
    }
    let paused = Paused(ctx.session.server()?, (database.id, object.oid));
    paused.0.workers.paused.lock().push(paused.1);
    ctx.txn.keep(paused);
    run_ddl(ctx, &format!("DROP TABLE IF EXISTS {}", progress_table(object.oid))).await?;
    ctx.txn.edit(vec![CatalogEdit::DropExternal(database.id, object.oid)]).await?;
    let Some(slot) = slot else { return Ok(()) };
    let dropped = async { Publisher::connect(&object.name, subscription).await?.drop_slot(slot).await };
    let was_there = dropped.await.map_err(|error| {
        error.with_hint(
            "Use ALTER SUBSCRIPTION ... DISABLE to disable the subscription, and then use ALTER SUBSCRIPTION ... \
             SET (slot_name = NONE) to disassociate it from the slot.",
        )
    })?;
    if was_there {
        skipping(ctx, format!("dropped replication slot \"{slot}\" on publisher"));
    }
    Ok(())
}

/// Keeps the worker of a subscription stopped until the transaction ends, so that it frees its slot and its locks.
struct Paused(Arc<Backends>, (DatabaseId, u32));

impl Drop for Paused {
    fn drop(&mut self) {
        let mut paused = self.0.workers.paused.lock();
        if let Some(at) = paused.iter().position(|it| *it == self.1) {
            paused.swap_remove(at);
        }
    }
}

async fn put(ctx: &mut StatementContext<'_>, object: External, subscription: Subscription) -> Result<()> {
    let object = External { kind: ExternalKind::Subscription(subscription), ..object };
    ctx.txn.edit(vec![CatalogEdit::PutExternal(ctx.session.database_id, Arc::new(object))]).await
}

fn home(ctx: &StatementContext<'_>) -> (u64, DatabaseId) {
    (ctx.cluster.replica().cluster_id(), ctx.session.database_id)
}

fn exists(name: &str) -> Error {
    Error::new(SqlState::DUPLICATE_OBJECT, format!("subscription \"{name}\" already exists"))
}

fn syntax(message: String) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message)
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The name of the table in which a subscription keeps its position.
pub(crate) fn progress_table(subscription: u32) -> String {
    format!("{PROGRESS_SCHEMA}.progress_{subscription}")
}
