//! Binds and validates the keys of CREATE INDEX (columns and expressions) and the predicate of a partial index.

use super::time_constants::with_fixed_times;
use crate::ddl::names::{row_site, type_names};
use crate::ddl::tables::column_checks::is_system_column;
use crate::index_compiler::{as_written, server_binder, without_parentheses};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, DFSchemaRef, ScalarValue, TableReference};
use datafusion::logical_expr::{Expr, Volatility};
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::bind::{Binder, Clause, callee_of, checked_type};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType};
use quiver_catalog::{
    Column, Database, Index, IndexText, KeyColumn, Privileges, RoutineVolatility, Securable, Table, UserType,
    enum_within,
};
use quiver_parser::{column_name, folded};
use quiver_pg_catalog::dependencies::Object;
use quiver_pg_catalog::live_columns;
use quiver_types::{from_datafusion, is_vector_like, without_modifier};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

/// A key of an index that is being created.
#[derive(Clone, Debug)]
pub(in crate::ddl) struct Key {
    /// The key as the catalog stores it, still without its operator class.
    pub(in crate::ddl) column: KeyColumn,
    /// The key's type.
    pub(in crate::ddl) ty: SqlType,
}

/// Binds one key.
pub(in crate::ddl) fn key(ctx: &StatementContext<'_>, table: &Table, item: &ast::IndexColumn) -> Result<Key> {
    let options = item.column.options;
    let descending = options.asc == Some(false);
    let nulls_first = options.nulls_first.unwrap_or(descending);
    let expr = without_parentheses(&item.column.expr);
    refuse_system_columns(table, expr, Clause::IndexExpression)?;
    let name = match expr {
        ast::Expr::Identifier(name) => Some(name),
        ast::Expr::CompoundIdentifier(path) => match &path[..] {
            [qualifier, name] if folded(qualifier) == table.name => Some(name),
            _ => None,
        },
        _ => None,
    };
    // In parentheses, the name may also be that of the table, whose whole row is meant then.
    if let Some(ident) = name
        && (*expr == item.column.expr || find(table, &folded(ident)).is_some())
    {
        let name = folded(ident);
        let column = find(table, &name).ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))
        })?;
        let key = KeyColumn { descending, nulls_first, ..KeyColumn::ascending(column.id) };
        return Ok(Key { column: key, ty: column.ty.clone() });
    }
    let bound = Bound::of(ctx, table, expr, Clause::IndexExpression)?;
    let ty = key_type(expr, bound.ty);
    let text = stored(ctx, table, expr, ty.clone(), bound.columns)?;
    let key =
        KeyColumn { descending, nulls_first, expression: Some(text), ..KeyColumn::ascending(ColumnId(0)) };
    Ok(Key { column: key, ty })
}

/// The type of a key whose expression has the type `ty`. Only a cast, a field of a row and an item of an array say how many
/// dimensions they have.
pub(in crate::ddl) fn key_type(expr: &ast::Expr, ty: SqlType) -> SqlType {
    match without_parentheses(expr) {
        ast::Expr::Cast { .. } => ty,
        ast::Expr::CompoundFieldAccess { .. } if is_vector_like(ty.leaf()) => ty,
        _ => without_modifier(&ty),
    }
}

/// The part of an index's default name that its columns give. A name that is repeated gets a number.
pub(in crate::ddl) fn key_names(table: &Table, index: &Index) -> String {
    let of_column = |id: &ColumnId| table.columns[usize::from(id.0) - 1].name.clone();
    let of_key = |key: &KeyColumn| match &key.expression {
        Some(text) => {
            let name = quiver_parser::parse_expression(&text.sql).ok().map(|expr| column_name(&expr));
            name.filter(|name| name != "?column?").unwrap_or_else(|| "expr".to_owned())
        }
        None => of_column(&key.column),
    };
    let mut names: Vec<String> = Vec::new();
    for name in index.columns.iter().map(of_key).chain(index.include.iter().map(of_column)) {
        let numbered = (1..=names.len()).map(|number| format!("{name}{number}"));
        let free = std::iter::once(name.clone()).chain(numbered).find(|it| !names.contains(it));
        names.extend(free);
    }
    names.join("_")
}

/// PostgreSQL's error for a system column in an index or a generation expression.
fn refuse_system_columns(table: &Table, expr: &ast::Expr, place: Clause) -> Result<()> {
    let found = ast::visit_expressions(expr, |expr| match expr {
        ast::Expr::Identifier(it) if is_system_column(&folded(it)) && find(table, &folded(it)).is_none() => {
            ControlFlow::Break(folded(it))
        }
        _ => ControlFlow::Continue(()),
    });
    let ControlFlow::Break(name) = found else { return Ok(()) };
    Err(match place {
        Clause::IndexExpression | Clause::IndexPredicate => {
            Error::unsupported("index creation on system columns")
        }
        _ if name == "tableoid" => Error::unsupported("tableoid in a generation expression"),
        _ => {
            let message = format!("cannot use system column \"{name}\" in column generation expression");
            Error::new(SqlState::INVALID_COLUMN_REFERENCE, message)
        }
    })
}

/// Binds the condition of a partial index.
pub(in crate::ddl) fn predicate(
    ctx: &StatementContext<'_>,
    table: &Table,
    expr: &ast::Expr,
) -> Result<IndexText> {
    let expr = without_parentheses(expr);
    refuse_system_columns(table, expr, Clause::IndexPredicate)?;
    let bound = Bound::of(ctx, table, expr, Clause::IndexPredicate)?;
    stored(ctx, table, expr, bound.ty, bound.columns)
}

/// Converts a bound expression to the form that the catalog stores.
pub(in crate::ddl) fn stored(
    ctx: &StatementContext<'_>,
    table: &Table,
    expr: &ast::Expr,
    ty: SqlType,
    columns: Vec<ColumnId>,
) -> Result<IndexText> {
    // Indexes are compiled without their database, so they cannot look up composite types and domains.
    let (names, is_row) = (type_names(ctx), |ty: &SqlType| quiver_catalog::row_within(ty).is_some());
    let cast = ast::visit_expressions(expr, |expr| match expr {
        ast::Expr::Cast { data_type, .. }
            if names.sql_type(data_type).is_ok_and(|ty| is_row(&ty))
                || names.declared_domain(data_type).is_some() =>
        {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    if cast.is_break() || is_row(&ty) {
        return Err(Error::unsupported(
            "an index expression that builds a value of a composite type or a domain",
        ));
    }
    let defined = Binder::new(ctx, &[]).define(&row_site(table), &quiver_parser::text_of(expr))?;
    if defined
        .needs()
        .iter()
        .any(|it| matches!(it, Object::Type(oid) if quiver_base::ranges::DefinedRange::OIDS.contains(oid)))
    {
        return Err(Error::unsupported(
            "an index expression that builds a value of a user-defined range type",
        )
        .with_hint("Store the range in a generated column."));
    }
    let has_enum = !other_enums(&ctx.txn.database(), table, &defined.needs()).is_empty();
    let has_call = defined.needs().iter().any(|it| matches!(it, Object::Routine(_)));
    let sql = with_fixed_times(ctx, table, defined.sql)?;
    let text_search = crate::ddl::text_search::copy_for(&ctx.txn.database(), &table.columns, &sql, &columns)?;
    let mut text = IndexText { sql, ty, columns, text_search, routines: None };
    if has_call || has_enum {
        copy_routines(ctx, table, &mut text)?;
    }
    Ok(text)
}

/// The enum types that an expression needs, apart from those that it can get from the columns of its table.
fn other_enums<'d>(database: &'d Database, table: &Table, needs: &BTreeSet<Object>) -> Vec<&'d UserType> {
    let named = needs.iter().filter_map(|it| match it {
        Object::Type(oid) => database.enum_named_by(*oid),
        _ => None,
    });
    let of_columns: Vec<u32> = table.columns.iter().filter_map(|it| enum_within(it.ty.leaf())).collect();
    named.filter(|it| !of_columns.contains(&it.ty.oid)).collect()
}

/// Gives an expression the user-defined functions and enum types that it uses, and checks that they mean the same without a session.
pub(in crate::ddl) fn copy_routines(
    ctx: &StatementContext<'_>,
    table: &Table,
    text: &mut IndexText,
) -> Result<()> {
    let (binder, schema, sql) = (Binder::new(ctx, &[]), row(table)?, text.sql.clone());
    let bind = |binder: &Binder| {
        let expr = as_written(binder, table, &sql)?;
        binder.expression(&expr, &schema, Clause::IndexExpression).map(|it| it.to_string())
    };
    let own = bind(&binder)?;
    if binder.reads.calls(|_| true) {
        return Err(Error::unsupported("a function in an index that is no longer IMMUTABLE"));
    }
    let mut copy = std::mem::take(&mut *binder.reads.compiled.lock());
    let (database, has_call) = (ctx.txn.database(), !copy.routines.is_empty());
    let needs = Binder::new(ctx, &[]).resolve(&row_site(table), &sql)?.needs();
    for ty in other_enums(&database, table, &needs) {
        copy.add_enum(&database, ty);
    }
    if !has_call && copy.types.is_empty() {
        return Ok(());
    }
    text.routines = Some(Box::new(copy));
    match bind(&server_binder(Some(ctx.cluster.clone()), ctx.engine, table, &[text])?) {
        Ok(stored) if stored == own => Ok(()),
        // A copy hides the objects that it lacks, such as collations, which the server's own database may have.
        _ if !has_call => {
            text.routines = None;
            Ok(())
        }
        _ => Err(Error::unsupported(
            "an index on a function that depends on the search path or on a user-defined type",
        )),
    }
}

/// Fails with 42P17 if the session's time zone gives a constant another value than the index has for it. The analyser converts
/// a constant at once, so no call is left that would show the dependency.
pub(in crate::ddl) fn check_time_constants(
    ctx: &StatementContext<'_>,
    table: &Table,
    text: &IndexText,
    place: Clause,
) -> Result<()> {
    let schema = row(table)?;
    let constants = |binder: &Binder| -> Result<Vec<ScalarValue>> {
        let bound = binder.expression(&as_written(binder, table, &text.sql)?, &schema, place)?;
        let mut found = Vec::new();
        let visited = bound.apply(|expr| {
            if let Expr::Literal(value, _) = expr
                && value.data_type().is_temporal()
            {
                found.push(value.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        });
        visited.map_err(from_datafusion)?;
        Ok(found)
    };
    let own = constants(&Binder::new(ctx, &[]))?;
    match constants(&server_binder(Some(ctx.cluster.clone()), ctx.engine, table, &[text])?) {
        Ok(stored) if stored != own => Err(not_immutable(place)),
        _ => Ok(()),
    }
}

fn not_immutable(place: Clause) -> Error {
    let message = format!("functions in {} must be marked IMMUTABLE", place.name().trim_end_matches('s'));
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

fn find<'a>(table: &'a Table, name: &str) -> Option<&'a Column> {
    live_columns(table).into_iter().find(|column| column.name == name)
}

/// An expression's type and the columns it reads.
struct Bound {
    ty: SqlType,
    columns: Vec<ColumnId>,
    expr: Expr,
    schema: DFSchemaRef,
}

impl Bound {
    fn of(ctx: &StatementContext<'_>, table: &Table, expr: &ast::Expr, place: Clause) -> Result<Bound> {
        let binder = Binder::new(ctx, &[]);
        let schema = row(table)?;
        let bound = binder.row_expression(expr, table, &schema, place)?;
        // A compiled function does not check the privilege when it is called.
        let access = crate::privileges::access(ctx);
        let compiled = binder.reads.compiled.lock().routines.clone();
        compiled
            .iter()
            .try_for_each(|it| access.require(Securable::Function(it.oid), Privileges::EXECUTE))?;
        let mut columns = Vec::new();
        let mut problem = None;
        bound
            .apply(|expr| {
                match expr {
                    Expr::Column(column) => {
                        columns.extend(find(table, &column.name).map(|column| column.id));
                    }
                    other if is_fixed(other, &binder, &schema) => {}
                    other => problem = problem.take().or_else(|| refused(other, place)),
                }
                Ok(TreeNodeRecursion::Continue)
            })
            .map_err(from_datafusion)?;
        if let Some(problem) = problem {
            return Err(problem);
        }
        let bound = match place {
            Clause::IndexPredicate => binder.boolean(bound, &schema, "WHERE")?,
            _ => bound,
        };
        columns.sort();
        columns.dedup();
        Ok(Bound { ty: binder.type_of(&bound, &schema)?, columns, expr: bound, schema })
    }
}

/// Binds an expression over a table row and checks that it is allowed in `place`. Also returns the row's schema.
pub(in crate::ddl) fn bound(
    ctx: &StatementContext<'_>,
    table: &Table,
    expr: &ast::Expr,
    place: Clause,
) -> Result<(Expr, DFSchemaRef)> {
    let bound = Bound::of(ctx, table, expr, place)?;
    Ok((bound.expr, bound.schema))
}

/// As [`bound`], for the expression of a generated column. A call of a model may be the whole expression, although it is not immutable.
pub(in crate::ddl) fn generation(
    ctx: &StatementContext<'_>,
    table: &Table,
    column: &Column,
    expr: &ast::Expr,
) -> Result<(Expr, DFSchemaRef)> {
    let schema = row(table)?;
    refuse_system_columns(table, expr, Clause::Generation)?;
    let whole = Binder::new(ctx, &[]).row_expression(expr, table, &schema, Clause::Generation)?;
    let is_model = matches!(&whole, Expr::ScalarFunction(call) if call.func.name().starts_with("embed"));
    let Some(embedding) =
        column.generated.as_deref().and_then(quiver_parser::admin::Embedding::of).filter(|_| is_model)
    else {
        return bound(ctx, table, expr, Clause::Generation);
    };
    bound(ctx, table, &embedding.input, Clause::Generation)?;
    quiver_backends::functions::usable_model(&ctx.txn.access(table.owner), &embedding.model)?;
    if !matches!(column.ty, SqlType::Vector(_) | SqlType::Halfvec(_)) || column.domain.is_some() {
        let message =
            format!("column \"{}\" must have type vector or halfvec to hold embeddings", column.name);
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    if embedding.is_async && (column.not_null || table.is_temporary()) {
        let message = format!("column \"{}\" cannot be filled in the background", column.name);
        return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
            .with_hint("Use embed() for a column that is NOT NULL or in a temporary table."));
    }
    Ok((whole, schema))
}

fn refused(expr: &Expr, place: Clause) -> Option<Error> {
    match expr {
        _ if place == Clause::Generation
            && callee_of(expr)
                .is_some_and(|(it, _)| it.routine.volatility == RoutineVolatility::Immutable) =>
        {
            None
        }
        // As in PostgreSQL, the checks of a domain do not count.
        Expr::ScalarFunction(call)
            if checked_type(expr).is_some() && call.func.signature().volatility == Volatility::Stable =>
        {
            None
        }
        Expr::ScalarFunction(call)
            if place != Clause::Transform && call.func.signature().volatility != Volatility::Immutable =>
        {
            let message = match place {
                Clause::Generation if call.func.name().starts_with("embed") => {
                    "a call of a model must be the whole generation expression, and name its model with a constant".to_owned()
                }
                Clause::Generation => "generation expression is not immutable".to_owned(),
                _ => return Some(not_immutable(place)),
            };
            Some(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message))
        }
        _ => None,
    }
}

/// Whether a call of a function that can depend on the session's time zone is independent of it with these arguments.
fn is_fixed(expr: &Expr, binder: &Binder, schema: &DFSchema) -> bool {
    let Expr::ScalarFunction(call) = expr else { return false };
    let has_zone = |arg: &Expr| matches!(binder.type_of(arg, schema), Ok(SqlType::Timestamptz(_)) | Err(_));
    let name = call.func.name();
    match (name, call.args.len()) {
        ("date_bin", _) | ("date_trunc", 3) | ("timezone" | "age", 2) | ("to_timestamp", 1) => true,
        ("date_trunc" | "date_part", _) => !call.args.iter().any(has_zone),
        _ => name.starts_with("extract_") && !call.args.iter().any(has_zone),
    }
}

/// The schema of a table row, qualified with the table's name.
pub(crate) fn row(table: &Table) -> Result<DFSchemaRef> {
    let qualifier = TableReference::bare(table.name.as_str());
    let fields = live_columns(table)
        .into_iter()
        .map(|column| (Some(qualifier.clone()), Arc::new(column.ty.field(&column.name, true))))
        .collect();
    let schema = DFSchema::new_with_metadata(fields, std::collections::HashMap::new());
    Ok(Arc::new(schema.map_err(from_datafusion)?))
}
