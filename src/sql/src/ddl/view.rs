//! CREATE VIEW: a query bound once to see that it can be, kept as text with its names' search_path.

use super::constraint::skipping;
use super::done;
use super::names::{creation_schema, is_taken, split};
use super::view_options::changed_options;
use crate::ddl::names::check_row_type;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, Query, visit_relations};
use quiver_analyzer::bind::{Binder, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType, TableId};
use quiver_cluster::{
    CatalogEdit, Database, Securable, TEMPORARY_ALIAS, TEMPORARY_SCHEMA, TEMPORARY_SCHEMA_NAME, Table, View,
};
use quiver_parser::ddl::CreateView;
use quiver_parser::{folded, text_of};
use quiver_wire::notice::Notice;
use std::ops::ControlFlow;
use std::sync::Arc;

/// CREATE [OR REPLACE] VIEW.
pub(super) async fn create_view(ctx: &mut StatementContext<'_>, create: &CreateView) -> Result<Outcome> {
    let mut name = split(ctx, &create.name)?;
    let is_temporary = [Some(TEMPORARY_ALIAS), Some(TEMPORARY_SCHEMA_NAME)].contains(&name.schema.as_deref());
    if !is_temporary && reads_temporary(ctx, &create.query)? {
        if name.schema.replace(TEMPORARY_ALIAS.to_owned()).is_some() {
            return Err(Error::new(
                SqlState::INVALID_TABLE_DEFINITION,
                "cannot create temporary relation in non-temporary schema",
            ));
        }
        ctx.notices.push(Notice::new(
            SqlState::SUCCESSFUL_COMPLETION,
            format!("view \"{}\" will be a temporary view", name.name),
        ));
    }
    let schema = creation_schema(ctx, &name)?;
    let before = ctx.txn.database().view_named(schema.id, &name.name).cloned();
    // The statement was authorised for the schema that it names, and may have moved to the temporary one.
    if before.as_ref().is_some_and(|it| {
        it.schema == TEMPORARY_SCHEMA && !crate::privileges::access(ctx).has_privileges_of(it.owner)
    }) {
        return Err(crate::privileges::denied(format!("must be owner of view {}", name.name)));
    }
    match &before {
        Some(_) if create.or_replace => {}
        Some(_) if create.if_not_exists => {
            let message = format!("relation \"{}\" already exists, skipping", name.name);
            skipping(ctx, SqlState::DUPLICATE_TABLE, message);
            return done("CREATE VIEW");
        }
        None if !is_taken(&ctx.txn.database(), schema.id, &name.name) => {}
        _ => {
            let message = format!("relation \"{}\" already exists", name.name);
            return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
        }
    }
    check_row_type(&ctx.txn.database(), schema.id, &name.name)?;
    let id = before.as_ref().map_or_else(|| TableId(ctx.txn.new_oid()), |before| before.id);
    let mut made = define(ctx, (id, schema.id, &name.name), &create.query, &create.columns)?;
    if let Some(before) = &before {
        check_replacement(before, &made.columns)?;
        (made.owner, made.triggers) = (before.owner, before.triggers.clone());
    }
    let reads = &made.reads;
    if readers(&ctx.txn.database(), &[id]).iter().any(|reader| reads.contains(&reader.id))
        || reads.contains(&id)
    {
        let message = format!("infinite recursion detected in rules for relation \"{}\"", name.name);
        return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    made.options = changed_options(Default::default(), &create.parameters, false)?;

    ctx.txn.edit(vec![CatalogEdit::PutView(ctx.session.database_id, Arc::new(made))]).await?;
    done("CREATE VIEW")
}

/// A new view over a query. `names` renames its first columns.
pub(super) fn define(
    ctx: &StatementContext<'_>,
    (id, schema, name): (TableId, u32, &str),
    query: &Query,
    names: &[Ident],
) -> Result<View> {
    if quiver_parser::writes(query) {
        let message = "views must not contain data-modifying statements in WITH";
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    // Columns that a table gets later are not those of the view's `*`.
    let mut query = Binder::new(ctx, &[]).or_with_untyped_columns(|binder| binder.spelled_out(query))?;
    super::text_search::qualify_names(ctx, &mut query);
    super::routine_dependencies::qualify_calls(ctx, &mut query);
    let bound = Binder::new(ctx, &[]).for_definition().bind_alone(&query)?;
    let mut columns: Vec<(String, SqlType)> = bound
        .schema
        .fields()
        .iter()
        .map(|field| (field.name().clone(), SqlType::of_field(field).unwrap_or(SqlType::Text)))
        .collect();
    if names.len() > columns.len() {
        let message = "CREATE VIEW specifies more column names than columns";
        return Err(Error::new(SqlState::SYNTAX_ERROR, message));
    }
    for (column, given) in columns.iter_mut().zip(names) {
        column.0 = folded(given);
    }
    for (position, (column, _)) in columns.iter().enumerate() {
        if columns[..position].iter().any(|(earlier, _)| earlier == column) {
            let message = format!("column \"{column}\" specified more than once");
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
        }
    }
    let mut search_path = ctx.settings.search_path();
    search_path.retain(|it| {
        schema == TEMPORARY_SCHEMA || ![TEMPORARY_ALIAS, TEMPORARY_SCHEMA_NAME].contains(&it.as_str())
    });
    let view = View {
        id,
        schema,
        name: name.to_owned(),
        owner: ctx.current_role(),
        columns,
        sql: text_of(&query),
        search_path,
        reads: relations_of(ctx, &query)?,
        options: Default::default(),
        triggers: Vec::new(),
        calls: Vec::new(),
    };
    // A materialized view needs the locks on its functions before it is filled.
    Ok(View { calls: super::routine_dependencies::calls_of_view(ctx, &view), ..view })
}

/// Whether a query names a temporary table or view.
pub(super) fn reads_temporary(ctx: &StatementContext<'_>, query: &Query) -> Result<bool> {
    let database = ctx.txn.database();
    Ok(database.has_temporary_schema()
        && relations_of(ctx, query)?.into_iter().any(|id| database.is_temporary(Securable::Relation(id))))
}

/// A replaced view keeps its columns; new ones come after them.
fn check_replacement(before: &View, columns: &[(String, SqlType)]) -> Result<()> {
    let invalid = |message: String| Error::new(SqlState::INVALID_TABLE_DEFINITION, message);
    if columns.len() < before.columns.len() {
        return Err(invalid("cannot drop columns from view".to_owned()));
    }
    for ((old, old_type), (new, new_type)) in before.columns.iter().zip(columns) {
        if old != new {
            return Err(invalid(format!("cannot change name of view column \"{old}\" to \"{new}\""))
                .with_hint("Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead."));
        }
        if old_type != new_type {
            return Err(invalid(format!(
                "cannot change data type of view column \"{old}\" from {old_type} to {new_type}"
            )));
        }
    }
    Ok(())
}

/// Tables and views that a query names.
fn relations_of(ctx: &StatementContext<'_>, query: &Query) -> Result<Vec<TableId>> {
    let database = ctx.txn.database();
    let mut names = Vec::new();
    let _ = visit_relations(query, |name| {
        names.push(name.clone());
        ControlFlow::<()>::Continue(())
    });
    let path = ctx.settings.search_path();
    let mut reads = Vec::new();
    for name in names {
        let name = relation_name(&name, &ctx.session.database)?;
        // The first query of the outermost WITH RECURSIVE hides a relation of its name, such as the recursive view itself.
        let first =
            query.with.as_ref().filter(|with| with.recursive).and_then(|with| with.cte_tables.first());
        if name.schema.is_none() && first.is_some_and(|cte| folded(&cte.alias.name) == name.name) {
            continue;
        }
        let table = quiver_analyzer::bind::find_table(&database, &path, &name).map(|table| table.id);
        let found =
            table.or_else(|| quiver_analyzer::bind::find_view(&database, &path, &name).map(|view| view.id));
        reads.extend(found.filter(|id| !reads.contains(id)));
    }
    Ok(reads)
}

/// Views that read one of these relations, directly or through others.
pub(super) fn readers(database: &Database, of: &[TableId]) -> Vec<Arc<View>> {
    let mut known: Vec<TableId> = of.to_vec();
    let mut found: Vec<Arc<View>> = Vec::new();
    loop {
        let next = database
            .views
            .values()
            .find(|view| !known.contains(&view.id) && view.reads.iter().any(|read| known.contains(read)));
        let Some(next) = next else { return found };
        known.push(next.id);
        found.push(next.clone());
    }
}

/// 0A000 if a change of a table would change a view's columns, or what it can find.
pub(super) fn check_readers(ctx: &StatementContext<'_>, table: &Table) -> Result<()> {
    check_readers_of(ctx, table.id, "table", &table.name)
}

pub(super) fn check_readers_of(
    ctx: &StatementContext<'_>,
    id: TableId,
    kind: &str,
    name: &str,
) -> Result<()> {
    let Some(view) = changed_readers(ctx, id).into_iter().next() else { return Ok(()) };
    let message = format!("cannot alter {kind} {name} because view {} would change", view.name);
    Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

/// Views whose columns are others since a relation has changed, or that do not find what they read.
pub(super) fn changed_readers(ctx: &StatementContext<'_>, id: TableId) -> Vec<Arc<View>> {
    let binder = Binder::new(ctx, &[]);
    let is_same = |view: &Arc<View>| binder.view_columns(view).is_ok_and(|columns| columns == view.columns);
    let mut readers = readers(&ctx.txn.database(), &[id]);
    readers.retain(|view| !is_same(view));
    readers
}
