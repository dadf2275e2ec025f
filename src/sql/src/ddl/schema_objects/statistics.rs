//! The definitions of statistics objects, and how they follow their tables. They are validated and kept for dumps, and change no plan.

use crate::ddl::index::key;
use crate::ddl::names::{choose, row_site, stored_text, table, type_names};
use crate::privileges::access;
use datafusion::sql::sqlparser::ast::{Expr, ObjectName};
use quiver_analyzer::bind::{Binder, Clause, RelationName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType};
use quiver_catalog::{
    CatalogEdit, Database, ExtendedStatistics, ObjectDefinition, SchemaObject, SchemaObjectKind, Securable,
    Table,
};
use quiver_parser::ddl::{CreateStatistics, Like};
use quiver_pg_catalog::live_columns;
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// PostgreSQL's limits on the columns and expressions of an object, and on its target.
const KEYS_MAX: usize = 8;
const TARGET_MAX: i32 = 10_000;

/// The name and the definition of a new object.
pub(super) fn define(
    ctx: &StatementContext<'_>,
    create: &CreateStatistics,
) -> Result<(RelationName, ExtendedStatistics)> {
    let (table, database) = (owned_table(ctx, &create.table)?, ctx.txn.database());
    if create.keys.len() > KEYS_MAX {
        return Err(Error::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("cannot have more than {KEYS_MAX} columns in statistics"),
        ));
    }
    let (columns, expressions, reads) = Default::default();
    let mut made = ExtendedStatistics {
        table: table.id,
        columns,
        expressions,
        reads,
        kinds: kinds(create)?,
        target: -1,
    };
    let words =
        create.keys.iter().map(|key| add_key(ctx, &table, key, &mut made)).collect::<Result<Vec<_>>>()?;
    if made.columns.len() == 1 && made.expressions.is_empty() {
        return Err(Error::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            "extended statistics require at least 2 columns",
        ));
    }
    if create.keys.len() == 1 && !create.kinds.is_empty() {
        let message =
            "when building statistics on a single expression, statistics kinds may not be specified";
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    made.columns.sort();
    let name = match &create.name {
        Some(name) => crate::ddl::names::split(ctx, name)?,
        None => RelationName {
            schema: database.schemas.get(&table.schema).map(|it| it.name.clone()),
            name: default_name(&database, &table, &words),
        },
    };
    Ok((name, made))
}

fn owned_table(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<Arc<Table>> {
    let (name, _) = super::lookup::with_path(ctx, name)?;
    let found = table(ctx, &name).map_err(|error| {
        if error.state() != SqlState::WRONG_OBJECT_TYPE && type_names(ctx).composite(&name).is_none() {
            return error;
        }
        Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot define statistics for relation \"{}\"", name.name),
        )
    })?;
    match ctx.txn.database().protected(Securable::Relation(found.id)) {
        Some(relation) if !access(ctx).may_alter(&relation) => Err(relation.not_owned()),
        _ if found.is_temporary() => Err(Error::unsupported("a statistics object on a temporary table")),
        _ => Ok(found),
    }
}

fn kinds(create: &CreateStatistics) -> Result<String> {
    let all = ExtendedStatistics::KINDS;
    if let Some(other) = create.kinds.iter().find(|it| all.iter().all(|(name, _)| name != it)) {
        return Err(Error::new(SqlState::SYNTAX_ERROR, format!("unrecognized statistics kind \"{other}\"")));
    }
    let is_wanted = |name: &str| create.kinds.is_empty() || create.kinds.iter().any(|it| it == name);
    Ok(all
        .iter()
        .filter(|(name, _)| create.keys.len() > 1 && is_wanted(name))
        .map(|(_, letter)| letter)
        .collect())
}

/// Adds a column or an expression, and returns its word in the object's default name.
fn add_key<'t>(
    ctx: &StatementContext<'_>,
    table: &'t Table,
    mut key: &Expr,
    made: &mut ExtendedStatistics,
) -> Result<&'t str> {
    while let Expr::Nested(inner) = key {
        key = inner;
    }
    let (binder, row) = (Binder::new(ctx, &[]), key::row(table)?);
    let value = binder.row_expression(key, table, &row, Clause::Check)?;
    let (ty, mut read) = (binder.type_of(&value, &row)?, live_columns(table));
    read.retain(|column| value.column_refs().iter().any(|it| it.name == column.name));
    let duplicate = |what| {
        Err(Error::new(SqlState::DUPLICATE_COLUMN, format!("duplicate {what} in statistics definition")))
    };
    if !made.kinds.is_empty() && matches!(ty.leaf(), SqlType::Json | SqlType::Jsonpath | SqlType::Geometry(_))
    {
        let message = format!(
            "{key} cannot be used in statistics because its type {ty} has no default btree operator class"
        );
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if let (&[column], Some(_)) = (read.as_slice(), value.try_as_col()) {
        if made.columns.contains(&column.id) {
            return duplicate("column name");
        }
        made.columns.push(column.id);
        return Ok(&column.name);
    }
    let sql = stored_text(ctx, &row_site(table), key)?;
    if made.expressions.contains(&sql) {
        return duplicate("expression");
    }
    made.expressions.push(sql);
    made.reads.extend(read.iter().map(|it| it.id));
    Ok("expr")
}

fn default_name(database: &Database, table: &Table, words: &[&str]) -> String {
    let is_taken =
        |name: &str| database.object_in(table.schema, (SchemaObjectKind::Statistics, name, None)).is_some();
    choose(&table.name, &words.join("_"), "stat", is_taken)
}

/// The value that SET STATISTICS stores.
pub(super) fn target(ctx: &mut StatementContext<'_>, target: i32) -> Result<i32> {
    if target < -1 {
        return Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("statistics target {target} is too low"),
        ));
    }
    if target > TARGET_MAX {
        ctx.notices.push(Notice::warning(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("lowering statistics target to {TARGET_MAX}"),
        ));
    }
    Ok(target.min(TARGET_MAX))
}

/// The edits that copy the objects of `source` to a new table, for LIKE … INCLUDING STATISTICS.
pub(in crate::ddl) fn copies(
    ctx: &mut StatementContext<'_>,
    like: &Like,
    source: &Table,
    table: &Table,
) -> Vec<CatalogEdit> {
    let (mut database, mut edits) = (ctx.txn.database(), Vec::new());
    let name = |id: &ColumnId| source.columns[usize::from(id.0) - 1].name.as_str();
    let renumbered = |ids: &[ColumnId]| {
        ids.iter().filter_map(|id| Some(table.columns.iter().find(|it| it.name == name(id))?.id)).collect()
    };
    for object in
        database.clone().objects.values().filter(|_| like.including.statistics && !table.is_temporary())
    {
        let Some(old) = object.statistics().filter(|it| it.table == source.id) else { continue };
        let words: Vec<&str> =
            old.columns.iter().map(name).chain(old.expressions.iter().map(|_| "expr")).collect();
        let (columns, reads) = (renumbered(&old.columns), renumbered(&old.reads));
        let definition = ObjectDefinition::Statistics(ExtendedStatistics {
            table: table.id,
            columns,
            reads,
            target: -1,
            ..old.clone()
        });
        let (oid, name, class) =
            (ctx.txn.new_oid(), default_name(&database, table, &words), object.kind().class());
        let copy = Arc::new(SchemaObject {
            oid,
            schema: table.schema,
            name,
            owner: table.owner,
            definition,
            resolved: Default::default(),
        });
        Arc::make_mut(&mut database).objects.insert(oid, copy.clone());
        edits.push(CatalogEdit::PutSchemaObject(database.id, copy));
        let comment = database.comments.get(&(class, object.oid, 0)).filter(|_| like.including.comments);
        edits.extend(
            comment.map(|text| CatalogEdit::PutComment(database.id, (class, oid, 0), Some(text.clone()))),
        );
    }
    edits
}

/// Drops the objects that have lost their table or one of their columns. That needs no CASCADE.
pub(in crate::ddl) async fn drop_orphans(ctx: &mut StatementContext<'_>) -> Result<()> {
    let database = ctx.txn.database();
    let is_orphan = |it: &ExtendedStatistics| {
        let mut positions = it.columns.iter().chain(&it.reads).map(|id| usize::from(id.0) - 1);
        database.tables.get(&it.table).is_none_or(|table| positions.any(|at| table.columns[at].dropped))
    };
    let orphans = database.objects.values().filter(|it| it.statistics().is_some_and(is_orphan));
    let edits: Vec<_> = orphans.map(|it| CatalogEdit::DropSchemaObject(database.id, it.oid)).collect();
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}
