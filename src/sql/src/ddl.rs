//! Runs CREATE, ALTER, DROP, TRUNCATE and COMMENT: validates each statement and applies it as catalog edits in the session's
//! transaction.

mod absent;
mod comment;
mod constraint;
mod dependencies;
mod drop;
mod extension;
mod index;
mod names;
mod objects;
mod partitions;
mod policy;
mod relation;
mod routine;
mod schema_objects;
mod sequence;
mod tables;
pub(crate) mod temporary;
mod text_search;
mod trigger;
mod types;
mod view;

pub(crate) use names::qualified_name;
pub(crate) use schema_objects::collations::adopt_collation;
pub(crate) use tables::create::is_skipped;
pub(crate) use tables::restored::create_restored;
pub(crate) use tables::storage_parameters::suspends_expiry;
pub(crate) use tables::table_options::report_expired;
pub(crate) use trigger::begin_truncate;

use crate::outcome::Outcome;
use crate::privileges::{self, Authorization, DropOwned};
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use dependencies::Intent;
pub(crate) use dependencies::{adopt_definitions, redirect_sequences};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Table;
use quiver_parser::admin::RoleSpec;
use quiver_parser::ddl::{
    Ddl, DetachMode, DomainChange, DropObjects, ObjectKind, RelationKind, TableAction, TableKind, TypeChange,
};
use std::sync::Arc;

/// Runs a DDL statement if the current role may.
pub(crate) async fn execute(ctx: &mut StatementContext<'_>, statement: &Ddl) -> Result<Outcome> {
    Box::pin(crate::dml::look_up_deferred_keys(ctx)).await?;
    temporary::prepare(ctx, statement).await?;
    let authorization = Authorization::begin(ctx, statement)?;
    if is_online(statement) {
        ctx.txn.let_writers_pass();
    }
    let before = ctx.txn.database();
    let outcome = Box::pin(change_named(ctx, statement)).await?;
    Box::pin(dependencies::follow(ctx, Intent::of(statement), &before)).await?;
    Box::pin(types::row_types::check(ctx, &before)).await?;
    tables::table_options::refuse_dependents_of_expiry(ctx)?;
    temporary::refuse_permanent_dependents(ctx)?;
    authorization.finish(ctx, statement).await?;
    Ok(outcome)
}

/// Whether PostgreSQL runs a statement beside the writers of its table, so that migrations count on it not to stop them.
fn is_online(statement: &Ddl) -> bool {
    use TableAction::{AttachPartition, DetachPartition, Storage, ValidateConstraint};
    let is_online_action = |action: &TableAction| {
        matches!(action, ValidateConstraint(_) | Storage(_) | AttachPartition { .. })
            || matches!(action, DetachPartition { mode: DetachMode::Concurrently | DetachMode::Finalize, .. })
    };
    match statement {
        Ddl::CreateIndex(create) => create.concurrently,
        Ddl::Drop(objects) => objects.concurrently,
        Ddl::AlterRelation(alter) => {
            alter.kind == RelationKind::Index || alter.actions.iter().all(is_online_action)
        }
        Ddl::AlterType(_, change) => {
            matches!(change, TypeChange::AddValue { .. } | TypeChange::RenameValue { .. })
        }
        Ddl::AlterDomain(_, change) => {
            !matches!(change, DomainChange::NotNull(true) | DomainChange::AddCheck(_, _, true))
        }
        _ => false,
    }
}

/// Changes the objects that an authorised statement names, with their partitions and the copies of their types.
async fn change_named(ctx: &mut StatementContext<'_>, statement: &Ddl) -> Result<Outcome> {
    let (before, trees) = (ctx.txn.database(), partitions::Trees::before(ctx, statement));
    let outcome = Box::pin(dispatch(ctx, statement)).await?;
    // A cloned tree is complete, and checking its bounds would read its rows.
    if !matches!(statement, Ddl::CloneTable(_)) {
        Box::pin(trees.reconcile(ctx)).await?;
    }
    Box::pin(types::renew_copies(ctx, &before)).await?;
    Ok(outcome)
}

async fn dispatch(ctx: &mut StatementContext<'_>, statement: &Ddl) -> Result<Outcome> {
    match statement {
        Ddl::CreateTable(create) if create.kind == TableKind::MaterializedView => {
            Box::pin(view::materialized::create(ctx, create)).await
        }
        Ddl::CreateTable(create) => tables::create::create_table(ctx, create).await,
        Ddl::CloneTable(statement) => Box::pin(tables::clone::clone_table(ctx, statement)).await,
        Ddl::CreateIndex(create) => index::create_index(ctx, create).await,
        Ddl::CreateView(create) => view::create_view(ctx, create).await,
        Ddl::CreateSchema(create) => objects::create_schema(ctx, create).await,
        Ddl::CreateSequence(create) => sequence::create_sequence(ctx, create).await,
        Ddl::CreateEnum { name, labels } => types::create_type(ctx, name, labels).await,
        Ddl::CreateComposite { name, attributes } => types::composites::create(ctx, name, attributes).await,
        Ddl::CreateRange(create) => types::ranges::create(ctx, create).await,
        Ddl::CreateDomain(create) => types::domains::create_domain(ctx, create).await,
        Ddl::CreateExtension(create) => extension::create_extension(ctx, create).await,
        Ddl::CreateTextSearch { kind, name, options } => text_search::create(ctx, *kind, name, options).await,
        Ddl::AlterRelation(alter) => relation::alter_relation(ctx, alter).await,
        Ddl::AlterSequence(alter) => sequence::alter_sequence(ctx, alter).await,
        Ddl::AlterSchema(name, change) => objects::alter_schema(ctx, name, change).await,
        Ddl::AlterType(name, change) => types::alter_type(ctx, name, change).await,
        Ddl::AlterDomain(name, change) => types::domains::alter_domain(ctx, name, change).await,
        Ddl::AlterExtension(name, change) => extension::alter_extension(ctx, name, change).await,
        Ddl::AlterTextSearch { kind, name, change } => text_search::alter(ctx, *kind, name, change).await,
        Ddl::Drop(objects) => drop_statement(ctx, objects).await,
        Ddl::DropAbsent { kind, objects, if_exists } => absent::drop_absent(ctx, kind, objects, *if_exists),
        Ddl::Refresh { name, concurrently, with_data } => {
            Box::pin(view::materialized::refresh(ctx, name, *concurrently, *with_data)).await
        }
        Ddl::Cluster { table, index } => {
            Box::pin(tables::cluster::cluster(ctx, table.as_ref(), index.as_ref())).await
        }
        Ddl::Truncate(truncate) => tables::truncate::truncate(ctx, truncate).await,
        Ddl::Comment(target, text) => comment::comment(ctx, target, text.as_deref()).await,
        Ddl::Grant(grant) => privileges::grant(ctx, grant).await,
        Ddl::DefaultPrivileges(alter) => privileges::alter_default_privileges(ctx, alter).await,
        Ddl::ReassignOwned { roles, to } => privileges::reassign_owned(ctx, roles, to).await,
        Ddl::DropOwned { roles, cascade } => drop_owned(ctx, roles, *cascade).await,
        Ddl::Routine(statement) => Box::pin(routine::execute(ctx, statement)).await,
        Ddl::SchemaObject(statement) => Box::pin(schema_objects::execute(ctx, statement)).await,
        Ddl::Trigger(statement) => Box::pin(trigger::execute(ctx, statement)).await,
        Ddl::CreatePolicy(create) => policy::create_policy(ctx, create).await,
        Ddl::AlterPolicy(alter) => policy::alter_policy(ctx, alter).await,
        Ddl::DropPolicy(drop) => policy::drop_policy(ctx, drop).await,
    }
}

/// DISCARD TEMP.
pub(crate) async fn discard_temporary(ctx: &mut StatementContext<'_>) -> Result<()> {
    let names = vec![vec![Ident::new(quiver_catalog::TEMPORARY_ALIAS)].into()];
    let drop = Ddl::Drop(DropObjects {
        kind: ObjectKind::Schema,
        names,
        if_exists: true,
        cascade: true,
        concurrently: false,
    });
    let (before, told) = (ctx.txn.database(), ctx.notices.len());
    Box::pin(change_named(ctx, &drop)).await?;
    Box::pin(dependencies::follow(ctx, Intent::CASCADE, &before)).await?;
    ctx.notices.truncate(told);
    Ok(())
}

/// DROP OWNED.
async fn drop_owned(ctx: &mut StatementContext<'_>, roles: &[RoleSpec], cascade: bool) -> Result<Outcome> {
    let owned = DropOwned::begin(ctx, roles).await?;
    while let Some(drop) = owned.next_statement(&ctx.txn.database(), cascade) {
        let before = ctx.txn.catalog().definitions;
        Box::pin(change_named(ctx, &drop)).await.map_err(|error| owned.refusal(error))?;
        if ctx.txn.catalog().definitions == before {
            return Err(Error::internal("DROP OWNED did not find an object by its name"));
        }
    }
    owned.finish(ctx).await?;
    done("DROP OWNED")
}

async fn drop_statement(ctx: &mut StatementContext<'_>, objects: &DropObjects) -> Result<Outcome> {
    let &DropObjects { kind, ref names, if_exists, cascade, concurrently } = objects;
    if concurrently && ctx.in_block {
        let message = "DROP INDEX CONCURRENTLY cannot run inside a transaction block";
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    if kind == ObjectKind::Schema {
        text_search::leave_schemas(ctx, names, cascade).await?;
        Box::pin(types::composites::leave_schemas(ctx, names, cascade)).await?;
    }
    match kind {
        ObjectKind::Type => types::drop_types(ctx, names, if_exists).await,
        ObjectKind::Domain => types::domains::drop_domains(ctx, names, if_exists).await,
        ObjectKind::Extension => extension::drop_extension(ctx, names, if_exists, cascade).await,
        ObjectKind::TextSearch(kind) => text_search::drop_objects(ctx, kind, names, if_exists).await,
        _ => drop::drop_objects(ctx, kind, if_exists, names, cascade).await,
    }
}

/// The table of the index with a name, if there is such an index.
pub(crate) fn index_of(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<Option<Arc<Table>>> {
    let name = names::split(ctx, name)?;
    Ok(names::index(ctx, &name).map(|(table, _)| table))
}

/// An outcome with a command tag and no row count.
fn done(tag: &str) -> Result<Outcome> {
    Ok(Outcome::Done(tag.to_owned()))
}
