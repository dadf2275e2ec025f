//! ALTER COLUMN … TYPE: computes the column's new values, checks the objects that depend on its type, and rewrites the existing
//! rows. A rewrite reads the newest rows under the statement's exclusive lock and writes them to new shards.

use crate::conform::conform;
use crate::ddl::constraint::{TableMaker, exclusion};
use crate::ddl::drop::generated_from;
use crate::ddl::index::class::{Method, key_class, vector_class};
use crate::ddl::index::key;
use crate::ddl::index::{check_dimensions, check_used};
use crate::ddl::names::type_names;
use crate::ddl::sequence::retyped;
use crate::dml::{DefaultValues, Defaults, RowChecks, row_schema};
use crate::index_compiler::as_written;
use arrow::array::{Array, RecordBatch};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column as ColumnName, DFSchema, ScalarValue, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, SortExpr, lit};
use datafusion::sql::sqlparser::ast::{self, DataType, Ident, ObjectName};
use futures::StreamExt;
use quiver_analyzer::bind::Clause;
use quiver_analyzer::bind::{Binder, can_assign};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, ConstraintKind, Index, IndexMethod, Table};
use quiver_cluster::ConflictMode;
use quiver_parser::folded;
use quiver_pg_catalog::dependencies::relation_within;
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, from_datafusion, is_text, without_modifier};
use std::ops::ControlFlow;
use std::sync::Arc;

/// A column whose values a rewrite replaces.
#[derive(Clone, Debug)]
pub(in crate::ddl) struct Conversion {
    pub(super) column: ColumnId,
    /// The column's type before the conversion.
    old: SqlType,
    /// The column's new value, as an expression over the old row.
    value: Expr,
    source: Source,
}

/// The origin of a column's values in a rewrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// The expression of the conversion.
    OldRow,
    /// The column's sequence.
    Sequence,
    /// The column's generation expression, once the other columns have their new values.
    NewRow,
}

impl Conversion {
    /// A conversion that gives a new column `value` in the existing rows.
    pub(in crate::ddl) fn of_new(table: &Table, column: ColumnId, value: Expr) -> Conversion {
        Conversion {
            column,
            old: table.columns[usize::from(column.0) - 1].ty.clone(),
            value,
            source: Source::OldRow,
        }
    }

    /// A conversion that computes a new generated column from columns which the same rewrite changes.
    pub(in crate::ddl) fn of_new_row(table: &Table, column: ColumnId) -> Conversion {
        let placeholder = column_of(table, &table.columns[usize::from(column.0) - 1].name);
        Conversion { source: Source::NewRow, ..Conversion::of_new(table, column, placeholder) }
    }

    /// As [`Self::of_new_row`], for a column that a model fills. The rewrite's query calls the model, so the expressions of the
    /// changed columns are repeated in its input.
    pub(in crate::ddl) fn of_embedding(
        maker: &TableMaker,
        column: ColumnId,
        value: Expr,
    ) -> Result<Conversion> {
        let conversion_of = |input: &ColumnName| {
            let id = maker.column(&input.name)?.id;
            maker.conversions.iter().find(|it| it.column == id)
        };
        let is_repeatable =
            |it: &Conversion| it.source == Source::OldRow && !quiver_exec::varies_in_statement(&it.value);
        if !value.column_refs().into_iter().filter_map(conversion_of).all(is_repeatable) {
            return Err(Error::unsupported(
                "embedding a column that the same statement fills with volatile values",
            )
            .with_hint("Add the embedding column in a separate statement."));
        }
        let replaced = value.transform_up(|expr| {
            let conversion = expr.try_as_col().and_then(conversion_of);
            Ok(conversion.map_or(Transformed::no(expr), |it| Transformed::yes(it.value.clone())))
        });
        Ok(Conversion::of_new(&maker.table, column, replaced.map_err(from_datafusion)?.data))
    }

    /// A conversion that fills a new column of the existing rows from its sequence.
    pub(in crate::ddl) fn of_sequence(table: &Table, column: ColumnId) -> Result<Conversion> {
        let ty = table.columns[usize::from(column.0) - 1].ty.arrow_type();
        let null = lit(ScalarValue::try_from(&ty).map_err(from_datafusion)?);
        Ok(Conversion { source: Source::Sequence, ..Conversion::of_new(table, column, null) })
    }
}

/// Runs SET DATA TYPE: changes the column's type, and records a conversion unless the stored values stay valid.
pub(in crate::ddl) fn change_type(
    ctx: &StatementContext<'_>,
    maker: &mut TableMaker,
    id: ColumnId,
    data_type: &DataType,
    using: Option<&ast::Expr>,
) -> Result<()> {
    let new = type_names(ctx).stored_type(data_type)?;
    let place = usize::from(id.0) - 1;
    let domain = type_names(ctx).declared_domain(data_type);
    maker.table.columns[place].domain = domain;
    maker.table.columns[place].declares_row_type = relation_within(&ctx.txn.database(), &new).is_some();
    maker.new_domains |= domain.is_some() || !ctx.txn.database().inner_domains(&new, None).is_empty();
    super::storage::reset_for_new_type(&mut maker.table, id);
    let column = maker.table.columns[place].clone();
    if let Some(generated) = generated_from(&maker.table, id)?.first() {
        let message = "cannot alter type of a column used by a generated column";
        let detail =
            format!("Column \"{}\" is used by generated column \"{}\".", column.name, generated.name);
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
    }
    if column.generated.is_some() && using.is_some_and(|using| !is_cast_of(ctx, using, &column.name, &new)) {
        let message = "cannot specify USING when altering type of generated column";
        let detail = format!("Column \"{}\" is a generated column.", column.name);
        return Err(Error::new(SqlState::INVALID_COLUMN_DEFINITION, message).with_detail(detail));
    }
    if using.is_none() && is_widening(&column.ty, &new) {
        maker.table.columns[place].ty = new;
        return Ok(());
    }
    if maker.conversions.iter().any(|conversion| conversion.column == id) {
        let message = format!("cannot alter type of column \"{}\" twice", column.name);
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let before = as_it_was(ctx, &maker.table, &maker.conversions);
    let value = value(ctx, &before, &column.name, &new, using)?;
    check_default(ctx, &column, &new)?;
    if let Some(identity) = column.identity {
        let database = ctx.txn.database();
        if let Some(sequence) = database.sequences.get(&identity.sequence) {
            if !quiver_types::is_integer(&new) {
                return Err(Error::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "identity column type must be smallint, integer, or bigint",
                ));
            }
            let changed = retyped(sequence, &new)?;
            maker.edits.push(CatalogEdit::PutSequence(ctx.session.database_id, Arc::new(changed)));
        }
    }
    keep_types_of_constants(ctx, &mut maker.table, id);
    if matches!(column.ty, SqlType::Varchar(_)) && !is_text(&new) {
        keep_casts_to_text(&mut maker.table, &column)?;
    }
    maker.table.columns[place].ty = new;
    retype_index_expressions(ctx, &mut maker.table, &column)?;
    maker.conversions.push(Conversion { column: id, old: column.ty, value, source: Source::OldRow });
    let checks = maker.table.constraints.iter().filter(
        |constraint| matches!(&constraint.kind, ConstraintKind::Check { columns, not_valid: false, .. } if columns.contains(&id)),
    );
    maker.new_checks.extend(checks.map(|constraint| constraint.name.clone()));
    let foreign_keys =
        maker.table.foreign_keys().filter(|(_, key)| key.validated && key.columns.contains(&id));
    maker.new_foreign_keys.extend(foreign_keys.map(|(constraint, _)| constraint.id));
    for index in maker.table.indexes.iter().filter(|index| index.reads(id)) {
        check_index(ctx, &maker.table, index)?;
        for (key, operator) in index.columns.iter().filter_map(|key| Some((key, key.exclusion?))) {
            exclusion::operator(ctx, &maker.table, index, key, operator.symbol())?;
        }
        maker.new_keys.extend(index.is_exclusion().then_some(index.id));
    }
    Ok(())
}

/// Whether USING only casts a column to its new type, as migration tools write for every change of a type.
fn is_cast_of(ctx: &StatementContext<'_>, using: &ast::Expr, column: &str, new: &SqlType) -> bool {
    let is_new =
        |ty: SqlType| ty == *new || ty == without_modifier(new) || ty == SqlType::Text && is_text(new);
    match using {
        ast::Expr::Identifier(name) => folded(name) == column,
        ast::Expr::Nested(inner) => is_cast_of(ctx, inner, column, new),
        ast::Expr::Cast { expr, data_type, .. } => {
            type_names(ctx).stored_type(data_type).is_ok_and(is_new) && is_cast_of(ctx, expr, column, new)
        }
        _ => false,
    }
}

/// A constant beside a column has taken the column's type, and keeps it when the column gets another.
fn keep_types_of_constants(ctx: &StatementContext<'_>, table: &mut Table, id: ColumnId) {
    let (binder, site, ty) = (
        Binder::new(ctx, &[]),
        crate::ddl::names::row_site(table),
        table.columns[usize::from(id.0) - 1].ty.clone(),
    );
    let checks = table.constraints.iter_mut().filter_map(|constraint| match &mut constraint.kind {
        ConstraintKind::Check { sql, columns, .. } if columns.contains(&id) => Some(sql),
        _ => None,
    });
    let of_indexes = table.indexes.iter_mut().flat_map(|index| {
        let texts = index.columns.iter_mut().flat_map(|key| &mut key.expression).chain(&mut index.predicate);
        texts.filter(|it| it.columns.contains(&id)).map(|it| &mut it.sql)
    });
    for sql in checks.chain(of_indexes) {
        if let Some(typed) = binder.with_typed_constants(&site, sql, &ty) {
            *sql = typed;
        }
    }
}

/// A check reads a `varchar` column as `text`, and goes on doing so when the column gets another type, such as an enum.
fn keep_casts_to_text(table: &mut Table, column: &quiver_catalog::Column) -> Result<()> {
    for constraint in &mut table.constraints {
        if let ConstraintKind::Check { sql, columns, .. } = &mut constraint.kind
            && columns.contains(&column.id)
        {
            *sql = with_casts_to_text(sql, &column.name)?;
        }
    }
    Ok(())
}

/// An expression with a cast to `text` wherever it reads the value of a column.
fn with_casts_to_text(sql: &str, column: &str) -> Result<String> {
    let is_column = |expr: &ast::Expr| match expr {
        ast::Expr::Identifier(name) => folded(name) == column,
        ast::Expr::CompoundIdentifier(path) => path.last().is_some_and(|name| folded(name) == column),
        _ => false,
    };
    let mut tree = quiver_parser::parse_expression(sql)?;
    // Operands are visited first, so a cast that the expression has already finds the new one below it, and removes it.
    let _ = ast::visit_expressions_mut(&mut tree, |expr| {
        match expr {
            ast::Expr::Cast { expr: operand, .. }
            | ast::Expr::IsNull(operand)
            | ast::Expr::IsNotNull(operand) => {
                if let ast::Expr::Cast { expr: inner, data_type: DataType::Text, .. } = &**operand
                    && is_column(inner)
                {
                    *operand = inner.clone();
                }
            }
            _ if is_column(expr) => {
                let (kind, operand) = (ast::CastKind::DoubleColon, Box::new(expr.clone()));
                *expr = ast::Expr::Cast {
                    kind,
                    expr: operand,
                    data_type: DataType::Text,
                    array: false,
                    format: None,
                };
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(quiver_parser::text_of(&tree))
}

/// Checks the expressions of indexes over a column that has a new type, and gives them the types that they now have. `old` is the
/// column as it was.
fn retype_index_expressions(
    ctx: &StatementContext<'_>,
    table: &mut Table,
    old: &quiver_catalog::Column,
) -> Result<()> {
    let changed = table.clone();
    let has_zone = |ty: &SqlType| matches!(ty, SqlType::Timestamptz(_));
    let gains_zone = has_zone(&changed.columns[usize::from(old.id.0) - 1].ty) && !has_zone(&old.ty);
    let type_of = |sql: &str, clause: Clause| -> Result<SqlType> {
        let expr = quiver_parser::parse_expression(sql)?;
        let (bound, schema) = key::bound(ctx, &changed, &expr, clause)?;
        Ok(key::key_type(&expr, Binder::new(ctx, &[]).type_of(&bound, &schema)?))
    };
    for index in table.indexes.iter_mut().filter(|index| index.reads(old.id)) {
        let refuses_conflicts = index.refuses_conflicts();
        let keys = index
            .columns
            .iter_mut()
            .flat_map(|key| &mut key.expression)
            .map(|it| (it, Clause::IndexExpression));
        for (text, clause) in keys.chain(index.predicate.iter_mut().map(|it| (it, Clause::IndexPredicate))) {
            text.ty = match type_of(&text.sql, clause) {
                // An index reads a `varchar` column as `text` too.
                Err(_) if matches!(old.ty, SqlType::Varchar(_)) => {
                    text.sql = with_casts_to_text(&text.sql, &old.name)?;
                    type_of(&text.sql, clause)?
                }
                found => found?,
            };
            if gains_zone && refuses_conflicts && text.columns.contains(&old.id) {
                key::check_time_constants(ctx, &changed, text, clause)?;
            }
        }
    }
    Ok(())
}

/// Whether stored values of type `old` are valid values of `new` without conversion.
fn is_widening(old: &SqlType, new: &SqlType) -> bool {
    match (old, new) {
        (SqlType::Varchar(_) | SqlType::Text, SqlType::Text | SqlType::Varchar(None)) => true,
        (SqlType::Varchar(Some(old)), SqlType::Varchar(Some(new))) => new >= old,
        (old, new) => old == new,
    }
}

/// The table with the types that its stored rows have.
fn as_it_was(ctx: &StatementContext<'_>, table: &Table, conversions: &[Conversion]) -> Table {
    let mut before = table.clone();
    // USING may read a column that the same statement drops.
    for old in ctx.txn.database().tables.get(&table.id).into_iter().flat_map(|it| live_columns(it)) {
        let column = &mut before.columns[usize::from(old.id.0) - 1];
        if column.dropped && table.columns.iter().all(|it| it.name != old.name) {
            *column = old.clone();
        }
    }
    for conversion in conversions {
        before.columns[usize::from(conversion.column.0) - 1].ty = conversion.old.clone();
    }
    // The stored rows may not satisfy the new NOT NULL constraints.
    before.columns.iter_mut().for_each(|column| column.not_null = false);
    before
}

/// USING, or the column itself, cast as an assignment would.
fn value(
    ctx: &StatementContext<'_>,
    table: &Table,
    name: &str,
    to: &SqlType,
    using: Option<&ast::Expr>,
) -> Result<Expr> {
    let binder = Binder::new(ctx, &[]);
    let (expr, schema) = match using {
        Some(using) => key::bound(ctx, table, using, Clause::Transform)?,
        None => (column_of(table, name), key::row(table)?),
    };
    let expr = binder.with_assignment_cast(expr, &schema, to)?;
    let from = binder.type_of(&expr, &schema)?;
    if from != SqlType::Unknown && !can_assign(&from, to) {
        let base = without_modifier(to);
        return Err(match using {
            Some(_) => Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "result of USING clause for column \"{name}\" cannot be cast automatically to type {base}"
                ),
            )
            .with_hint("You might need to add an explicit cast."),
            None => Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!("column \"{name}\" cannot be cast automatically to type {base}"),
            )
            .with_hint(format!(
                "You might need to specify \"USING {}::{to}\".",
                quiver_functions::quote_ident(name)
            )),
        });
    }
    binder.assigned(expr, &schema, to, name, CastContext::Assignment)
}

fn column_of(table: &Table, name: &str) -> Expr {
    Expr::Column(ColumnName::new(Some(TableReference::bare(table.name.as_str())), name))
}

/// Checks that the column's default has an assignment cast to the new type.
fn check_default(ctx: &StatementContext<'_>, column: &quiver_catalog::Column, to: &SqlType) -> Result<()> {
    let Some(default) = &column.default else { return Ok(()) };
    let binder = Binder::new(ctx, &[]);
    let schema = DFSchema::empty();
    let expr =
        binder.expression(&quiver_parser::parse_expression(&default.sql)?, &schema, Clause::Default)?;
    let from = binder.type_of(&expr, &schema)?;
    // A string without a type has been read as a value of the column's type.
    let old = if from == SqlType::Unknown { &column.ty } else { &from };
    if can_assign(old, to) {
        return Ok(());
    }
    Err(Error::new(
        SqlState::DATATYPE_MISMATCH,
        format!(
            "default for column \"{}\" cannot be cast automatically to type {}",
            column.name,
            without_modifier(to)
        ),
    ))
}

/// Checks that an index's operator classes accept the new types.
fn check_index(ctx: &StatementContext<'_>, table: &Table, index: &Index) -> Result<()> {
    for key in &index.columns {
        let ty = &table.type_of_key(key);
        let class = key.declared_class().map(|name| ObjectName::from(vec![Ident::new(name)]));
        let method = match index.method {
            IndexMethod::BTree => Method::BTree,
            IndexMethod::Hash => Method::Hash,
            IndexMethod::Brin => Method::Brin,
            IndexMethod::Gin => Method::Gin,
            IndexMethod::Gist => Method::Gist,
            IndexMethod::SpGist => Method::SpGist,
            IndexMethod::Bm25(_) => Method::Bm25,
            IndexMethod::Vector { kind, .. } => Method::of_kind(kind),
        };
        match index.method {
            IndexMethod::Gin | IndexMethod::Gist | IndexMethod::SpGist => {
                crate::ddl::index::inverted_class::inverted_class(
                    &ctx.txn.database(),
                    method,
                    class.as_ref(),
                    ty,
                )?;
                check_used(method, ty)?;
            }
            IndexMethod::BTree | IndexMethod::Hash | IndexMethod::Brin => {
                key_class(method, class.as_ref(), ty)?;
                let is_document = key.has_document_class() && *ty == SqlType::Jsonb;
                if !index.unique && !is_document && index.columns.first() == Some(key) {
                    check_used(method, ty)?;
                }
            }
            IndexMethod::Bm25(_) => crate::ddl::index::text_index::check_text_key(class.as_ref(), ty)?,
            IndexMethod::Vector { .. } => {
                vector_class(method, class.as_ref(), ty)?;
                check_dimensions(method, ty)?;
            }
        }
    }
    Ok(())
}

/// Gives the table new shards, and returns it as it was. Call it once all actions are known, and [`rewrite`] after the edit.
pub(in crate::ddl) fn move_rows(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    conversions: &[Conversion],
) -> Table {
    let before = super::table_options::without_expiration(as_it_was(ctx, &maker.table, conversions));
    maker.table.shards = ctx.txn.new_shards(before.schema, before.shards.len());
    // After the rewrite, no row predates any column.
    maker.table.columns.iter_mut().for_each(|column| column.missing = None);
    before
}

/// Writes every row of the table as it was to the table as it is, in the order of an index if one is given.
pub(in crate::ddl) async fn rewrite(
    ctx: &mut StatementContext<'_>,
    before: Table,
    table: &Arc<Table>,
    conversions: &[Conversion],
    order: Option<&Index>,
) -> Result<()> {
    // The rows get new checksums, so their files are verified before and after they are read.
    let shards = before.shards.clone();
    ctx.cluster.maintenance().check_files(&shards).await?;
    let is_affected = |index: &&Index| conversions.iter().any(|it| index.reads(it.column));
    let indexes: Vec<_> = table.indexes.iter().filter(is_affected).map(|index| index.id).collect();
    // Constraints must still be valid for the new types, even if the table is empty.
    let checks =
        RowChecks::new(&Binder::new(ctx, &[]), table)?.with_only_checks(&[]).with_only_indexes(&indexes);
    let binder = Binder::of_newest(ctx);
    let values = live_columns(table).into_iter().map(|column| {
        let conversion = conversions.iter().find(|conversion| conversion.column == column.id);
        let value = conversion.map_or_else(|| column_of(&before, &column.name), |found| found.value.clone());
        value.alias(column.name.as_str())
    });
    let values: Vec<Expr> = values.collect();
    let name = TableReference::bare(before.name.as_str());
    let order = order.map_or(Ok(Vec::new()), |index| sort_keys(&binder, &before, index))?;
    let rows = LogicalPlanBuilder::from(binder.scan(&Arc::new(before))?).alias(name);
    let rows = rows.and_then(LogicalPlanBuilder::build).map_err(from_datafusion)?;
    let plan = LogicalPlanBuilder::from(binder.sorted(rows, order)?)
        .project(values)
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)?;
    let is_from =
        |id: ColumnId, source: Source| conversions.iter().any(|it| it.column == id && it.source == source);
    let kept: Vec<ColumnId> =
        live_columns(table).into_iter().map(|it| it.id).filter(|id| !is_from(*id, Source::NewRow)).collect();
    let positions = live_columns(table).into_iter().enumerate();
    let numbered: Vec<usize> =
        positions.filter(|(_, column)| is_from(column.id, Source::Sequence)).map(|(at, _)| at).collect();
    let defaults = (!numbered.is_empty()).then(|| Defaults::new(&binder, table)).transpose()?;
    let (cluster, session) = (ctx.cluster.clone(), ctx.session.clone());
    let mut stream = binder.start(&plan).await?;
    while let Some(batch) = stream.next().await {
        let mut batch = conform(&batch.map_err(from_datafusion)?, &row_schema(table))?;
        if let Some(defaults) = &defaults {
            let sequences = DefaultValues { cluster: &cluster, session: &session };
            let mut columns = batch.columns().to_vec();
            for position in &numbered {
                columns[*position] = sequences.column(defaults, *position, batch.num_rows()).await?;
            }
            batch = RecordBatch::try_new(batch.schema(), columns)?;
        }
        if kept.len() < batch.num_columns() {
            batch = checks.completed_in_part(batch, &kept)?;
        }
        refuse_nulls(table, &batch)?;
        checks.check_indexes(&batch)?;
        let written = ctx.txn.insert(table, &batch, ConflictMode::Error).await;
        written.map_err(|error| not_unique(ctx, table, error))?;
    }
    if ctx.cluster.maintenance().check_files(&shards).await?.replaced > 0 {
        let message = format!("a file of table \"{}\" was damaged during the rewrite", table.name);
        return Err(
            Error::corrupt(message).with_hint("The file has been fetched again. Repeat the statement.")
        );
    }
    Ok(())
}

fn sort_keys(binder: &Binder, table: &Table, index: &Index) -> Result<Vec<SortExpr>> {
    let schema = key::row(table)?;
    let keys = table.sort_keys(index).into_iter().map(|at| {
        let key = &index.columns[at];
        let value = match &key.expression {
            Some(text) => {
                binder.expression(&as_written(binder, table, &text.sql)?, &schema, Clause::IndexExpression)?
            }
            None => column_of(table, &table.columns[usize::from(key.column.0) - 1].name),
        };
        Ok(value.sort(!key.descending, key.nulls_first))
    });
    keys.collect()
}

fn refuse_nulls(table: &Table, batch: &RecordBatch) -> Result<()> {
    let mut columns = live_columns(table).into_iter().zip(batch.columns());
    let Some((column, _)) = columns.find(|(column, array)| column.not_null && array.null_count() > 0) else {
        return Ok(());
    };
    Err(Error::new(
        SqlState::NOT_NULL_VIOLATION,
        format!("column \"{}\" of relation \"{}\" contains null values", column.name, table.name),
    )
    .with_column(&column.name))
}

/// Rewords a unique violation as the error that rebuilding the index would report.
fn not_unique(ctx: &StatementContext<'_>, table: &Table, error: Error) -> Error {
    let (Some(index), SqlState::UNIQUE_VIOLATION) = (error.constraint(), error.state()) else { return error };
    let database = ctx.txn.database();
    let schema = database.schemas.get(&table.schema).map_or("", |schema| schema.name.as_str());
    let detail = error.detail().unwrap_or_default().replace(" already exists.", " is duplicated.");
    Error::new(SqlState::UNIQUE_VIOLATION, format!("could not create unique index \"{index}\""))
        .with_detail(detail)
        .with_table(schema, &table.name)
        .with_constraint(index)
}
