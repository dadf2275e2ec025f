//! CREATE VIEW: resolves the query, and stores it with the schemas of its objects and the columns that its stars stand for.

pub(in crate::ddl) mod alter;
pub(in crate::ddl) mod materialized;
pub(in crate::ddl) mod options;

use super::constraint::skipping;
use super::done;
use super::names::{creation_schema, is_taken, split};
use crate::ddl::names::check_row_type;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, Query};
use options::changed_options;
use quiver_analyzer::bind::{Binder, collation_of_field};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType, TableId};
use quiver_catalog::{
    CatalogEdit, Database, Securable, TEMPORARY_ALIAS, TEMPORARY_SCHEMA, TEMPORARY_SCHEMA_NAME, View,
};
use quiver_parser::ddl::CreateView;
use quiver_parser::{folded, text_of};
use quiver_pg_catalog::declared_columns;
use quiver_pg_catalog::dependencies::Site;
use quiver_types::without_modifier;
use quiver_wire::backend::is_told;
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// CREATE [OR REPLACE] VIEW.
pub(super) async fn create_view(ctx: &mut StatementContext<'_>, create: &CreateView) -> Result<Outcome> {
    let mut name = split(ctx, &create.name)?;
    let is_temporary = [Some(TEMPORARY_ALIAS), Some(TEMPORARY_SCHEMA_NAME)].contains(&name.schema.as_deref());
    if !is_temporary && reads_temporary(ctx, &create.query) {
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
        check_replacement(before, &made)?;
        (made.owner, made.triggers) = (before.owner, before.triggers.clone());
        made.defaults.clone_from(&before.defaults);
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
    let binder = Binder::new(ctx, &[]).for_definition();
    let bound = binder.bind_alone(query)?;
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
    let defined = binder.define(&Site::View(search_path.clone(), Vec::new()), &text_of(query))?;
    let is_computed =
        |at: &usize| !is_told(bound.schema.field(*at)) && without_modifier(&columns[*at].1) != columns[*at].1;
    let collation = |at| Some((at, collation_of_field(bound.schema.field(at))?.to_owned()));
    Ok(View {
        collations: (0..columns.len()).filter_map(collation).collect(),
        domains: bound.domains.iter().enumerate().filter_map(|(at, it)| Some((at, (*it)?))).collect(),
        computed: (0..columns.len()).filter(is_computed).collect(),
        id,
        schema,
        name: name.to_owned(),
        owner: ctx.current_role(),
        columns,
        reads: defined.relations(&binder.database),
        sql: defined.sql,
        search_path,
        options: Default::default(),
        defaults: Vec::new(),
        triggers: Vec::new(),
        calls: Vec::new(),
        resolved: Default::default(),
    })
}

/// Whether a query names a temporary table or view.
pub(super) fn reads_temporary(ctx: &StatementContext<'_>, query: &Query) -> bool {
    let database = ctx.txn.database();
    let is_temporary = |id| database.is_temporary(Securable::Relation(id));
    // An invalid query is reported when the view is defined.
    let defined =
        || Binder::new(ctx, &[]).define(&Site::View(ctx.settings.search_path(), Vec::new()), &text_of(query));
    database.has_temporary_schema()
        && defined().is_ok_and(|it| it.relations(&database).into_iter().any(is_temporary))
}

/// A replaced view keeps its columns; new ones come after them.
fn check_replacement(before: &View, made: &View) -> Result<()> {
    let (old_columns, columns) = (declared_columns(before), declared_columns(made));
    let invalid = |message: String| Error::new(SqlState::INVALID_TABLE_DEFINITION, message);
    if columns.len() < before.columns.len() {
        return Err(invalid("cannot drop columns from view".to_owned()));
    }
    for (at, ((old, old_type), (new, new_type))) in old_columns.iter().zip(&columns).enumerate() {
        if old != new {
            return Err(invalid(format!("cannot change name of view column \"{old}\" to \"{new}\""))
                .with_hint("Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead."));
        }
        // A view of an earlier release does not say which of its columns are computed.
        if old_type != new_type && before.columns[at].1 != made.columns[at].1 {
            return Err(invalid(format!(
                "cannot change data type of view column \"{old}\" from {old_type} to {new_type}"
            )));
        }
    }
    Ok(())
}

/// Views that read one of these relations, directly or through others.
fn readers(database: &Database, of: &[TableId]) -> Vec<Arc<View>> {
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
