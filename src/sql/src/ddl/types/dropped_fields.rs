//! Takes a table's dropped columns out of the stored values of its row type, which `CREATE TABLE … AS` and materialized views can have.
//!
//! Storage matches fields by position, so these tables are rewritten. If one of them cannot be, all keep their old fields, because one
//! may be filled from another.

use crate::ddl::constraint::TableMaker;
use crate::ddl::tables::alter::refuse_pending;
use crate::ddl::tables::retype::{Conversion, move_rows, rewrite};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray, new_null_array};
use arrow::datatypes::DataType;
use datafusion::common::{Column as ColumnName, TableReference};
use datafusion::logical_expr::expr_fn::SimpleScalarUDF;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarUDF, Signature, Volatility};
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, RecordType, Result, SqlType, TableLock};
use quiver_catalog::{CatalogEdit, Column, Database, Securable, Table};
use quiver_parser::{folded, parse_expression};
use quiver_pg_catalog::dependencies::{Holder, is_same_type, row_type};
use quiver_pg_catalog::live_columns;
use quiver_types::to_datafusion;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Rewrites the tables whose columns have fields that a statement has dropped. `before` is the database as the statement found it.
pub(in crate::ddl) async fn follow(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    let now = ctx.txn.database();
    let stored = ctx.txn.statement_edits().iter().filter_map(|edit| match edit {
        CatalogEdit::PutTable(_, table) => Some(table.id),
        _ => None,
    });
    let changes = BTreeSet::from_iter(stored)
        .into_iter()
        .filter_map(|id| RowChange::of(before.tables.get(&id)?, now.tables.get(&id)?));
    let changes = Arc::new(RowChanges(changes.collect()));
    if changes.0.is_empty() {
        return Ok(());
    }
    let (access, mut tables) = (crate::privileges::access(ctx), Vec::new());
    for table in now.tables.values() {
        let columns = changes.outdated_columns(table);
        if columns.is_empty() {
            continue;
        }
        let is_own = now.protected(Securable::Relation(table.id)).is_some_and(|it| access.may_alter(&it));
        if !is_own || !columns.iter().all(|column| can_follow(table, column)) {
            return Ok(());
        }
        tables.push(table.clone());
    }
    for table in tables {
        convert(ctx, &table, &changes).await?;
    }
    Ok(())
}

/// Whether a column can lose a field without affecting a key, a partition or another definition of its table.
fn can_follow(table: &Arc<Table>, column: &Column) -> bool {
    let is_named = |name: &ast::Ident| [&column.name, &table.name].contains(&&folded(name));
    let may_read = |sql: &str| {
        let Ok(expr) = parse_expression(sql) else { return true };
        let found = ast::visit_expressions(&expr, |expr| match expr {
            ast::Expr::Identifier(name) if is_named(name) => ControlFlow::Break(()),
            ast::Expr::CompoundIdentifier(path) if path.iter().any(is_named) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        found.is_break()
    };
    !column.declares_row_type
        && column.default.is_none()
        && column.generated.is_none()
        && !table.is_partitioned()
        && table.partition_of.is_none()
        && !table.indexes.iter().any(|index| index.reads(column.id))
        && !Holder::Table(table).texts().into_iter().any(|(_, sql)| may_read(sql))
}

async fn convert(ctx: &mut StatementContext<'_>, table: &Table, changes: &Arc<RowChanges>) -> Result<()> {
    refuse_pending(ctx, table, "ALTER TABLE")?;
    ctx.txn.lock_table(table.id, TableLock::AccessExclusive).await?;
    ctx.txn.delete_expired(table).await?;
    let (mut maker, mut conversions) = (TableMaker::new(ctx, table.clone()), Vec::new());
    for column in changes.outdated_columns(table) {
        conversions.push(Conversion::of_new(table, column.id, new_value(changes.clone(), table, column)));
        maker.column_mut(column.id).ty = changes.new_type(&column.ty);
    }
    let before = move_rows(ctx, &mut maker, &conversions);
    let edits = maker.finish(ctx);
    ctx.txn.edit(edits).await?;
    let table = ctx.txn.database().tables.get(&table.id).cloned();
    rewrite(ctx, before, &table.ok_or_else(|| Error::internal("a table is gone"))?, &conversions, None).await
}

/// The new value of a column, as an expression over the old row.
fn new_value(changes: Arc<RowChanges>, table: &Table, column: &Column) -> Expr {
    let (old, new) = (column.ty.clone(), changes.new_type(&column.ty).arrow_type());
    let compute = move |args: &[ColumnarValue]| -> datafusion::common::Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(args)?;
        changes.new_values(&arrays[0], &old).map(ColumnarValue::Array).map_err(to_datafusion)
    };
    let signature = Signature::any(1, Volatility::Immutable);
    let function = SimpleScalarUDF::new_with_signature("drop_fields", signature, new, Arc::new(compute));
    let source = ColumnName::new(Some(TableReference::bare(table.name.as_str())), column.name.as_str());
    ScalarUDF::from(function).call(vec![Expr::Column(source)])
}

/// The change of a row type that has lost a field.
struct RowChange {
    old: RecordType,
    new: RecordType,
    /// For each new field, its position among the old ones, unless the same statement has added it.
    sources: Vec<Option<usize>>,
}

impl RowChange {
    /// `None` if the table has lost no column, has none left, or has a column whose values would need a conversion.
    fn of(old: &Table, new: &Table) -> Option<RowChange> {
        let (earlier, later) = (live_columns(old), live_columns(new));
        let sources: Vec<_> =
            later.iter().map(|column| earlier.iter().position(|it| it.id == column.id)).collect();
        let keeps_types = later
            .iter()
            .zip(&sources)
            .all(|(column, source)| source.is_none_or(|at| is_same_type(&earlier[at].ty, &column.ty)));
        if sources.iter().flatten().count() == earlier.len() || later.is_empty() || !keeps_types {
            return None;
        }
        let (SqlType::Record(old), SqlType::Record(new)) = (row_type(old), row_type(new)) else {
            return None;
        };
        Some(RowChange { old: *old, new: *new, sources })
    }
}

/// All such changes of a statement. They leave a copy of a row type alone that was already out of date.
struct RowChanges(Vec<RowChange>);

impl RowChanges {
    fn outdated_columns<'t>(&self, table: &'t Table) -> Vec<&'t Column> {
        let has_rows = |column: &&Column| matches!(column.ty.leaf(), SqlType::Record(_));
        live_columns(table).into_iter().filter(has_rows).filter(|it| self.new_type(&it.ty) != it.ty).collect()
    }

    /// The fields that a row type has now, each with its old position.
    fn fields<'a>(&'a self, row: &'a RecordType) -> Vec<(&'a (String, SqlType), Option<usize>)> {
        match self.0.iter().find(|it| it.old == *row) {
            Some(change) => change.new.fields.iter().zip(change.sources.iter().copied()).collect(),
            None => row.fields.iter().zip((0..).map(Some)).collect(),
        }
    }

    fn new_type(&self, old: &SqlType) -> SqlType {
        match old {
            SqlType::Array(item) => SqlType::Array(Box::new(self.new_type(item))),
            SqlType::Record(row) => {
                let fields = self.fields(row).into_iter().map(|((name, ty), source)| {
                    (name.clone(), source.map_or_else(|| ty.clone(), |at| self.new_type(&row.fields[at].1)))
                });
                SqlType::Record(Box::new(RecordType { oid: row.oid, fields: fields.collect() }))
            }
            other => other.clone(),
        }
    }

    fn new_values(&self, values: &ArrayRef, old: &SqlType) -> Result<ArrayRef> {
        let new = self.new_type(old);
        match (old, new.arrow_type()) {
            _ if new == *old => Ok(values.clone()),
            (SqlType::Array(item), DataType::List(field)) => {
                let (_, offsets, items, nulls) = values.as_list::<i32>().clone().into_parts();
                Ok(Arc::new(ListArray::try_new(field, offsets, self.new_values(&items, item)?, nulls)?))
            }
            (SqlType::Record(row), DataType::Struct(fields)) => {
                let (rows, mut columns) = (values.as_struct(), Vec::new());
                for ((_, ty), source) in self.fields(row) {
                    columns.push(match source {
                        Some(at) => self.new_values(rows.column(at), &row.fields[at].1)?,
                        None => new_null_array(&ty.arrow_type(), rows.len()),
                    });
                }
                let nulls = rows.nulls().cloned();
                Ok(Arc::new(StructArray::try_new_with_length(fields, columns, nulls, rows.len())?))
            }
            _ => Err(Error::internal(format!("cannot drop a field of {old}"))),
        }
    }
}
