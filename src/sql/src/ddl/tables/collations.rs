//! COLLATE in the definitions of columns and domains, and the keys that cannot follow a language because they are stored by bytes.

use crate::ddl::constraint::TableMaker;
use crate::ddl::index::key;
use crate::ddl::names::type_names;
use datafusion::sql::sqlparser::ast::{self, DataType, ObjectName};
use quiver_analyzer::bind::{Binder, Clause, orders_by_language};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlType};
use quiver_catalog::{ConstraintKind, PartitionStrategy, Table};
use quiver_parser::ddl::{CreateIndex, PartitionKey};
use quiver_parser::parse_expression;

/// The name that the catalog stores for a COLLATE clause on a type. The default collation has none.
pub(in crate::ddl) fn stored_name(
    ctx: &StatementContext<'_>,
    name: &ObjectName,
    ty: &SqlType,
) -> Result<Option<String>> {
    let collation = Binder::new(ctx, &[]).collation(name, ty)?;
    Ok((!collation.is_default()).then(|| collation.stored_form()))
}

/// The collation of a column whose type has been changed: that of the clause, or else that of the new type.
pub(in crate::ddl) fn set_with_type(
    ctx: &StatementContext<'_>,
    maker: &mut TableMaker,
    id: ColumnId,
    data_type: &DataType,
    clause: Option<&ObjectName>,
) -> Result<()> {
    let column = maker.column_mut(id);
    let collation = match clause {
        Some(name) => stored_name(ctx, name, &column.ty)?,
        None => type_names(ctx).collation(data_type),
    };
    if std::mem::replace(&mut column.collation, collation) == column.collation {
        return Ok(());
    }
    for text in maker
        .table
        .indexes
        .iter()
        .filter(|index| index.refuses_conflicts() && index.reads(id))
        .flat_map(|index| index.texts())
    {
        check_unique_part(ctx, &maker.table, &parse_expression(&text.sql)?)?;
    }
    for constraint in &maker.table.constraints {
        if matches!(&constraint.kind, ConstraintKind::Check { columns, not_valid: false, .. } if columns.contains(&id))
        {
            maker.new_checks.push(constraint.name.clone());
        }
    }
    Ok(())
}

/// Fails with 0A000 for a unique index whose keys or rows depend on a linguistic collation, because an index computes them in
/// byte order. A query with such an expression finds its rows without the index, but a unique index would reject the wrong rows.
pub(in crate::ddl) fn check_index(
    ctx: &StatementContext<'_>,
    table: &Table,
    create: &CreateIndex,
) -> Result<()> {
    let parts = create.columns.iter().map(|key| &key.column.expr).chain(&create.predicate);
    parts
        .filter(|part| create.unique && !matches!(part, ast::Expr::Identifier(_)))
        .try_for_each(|part| check_unique_part(ctx, table, part))
}

/// As [`check_index`], for one key or condition.
pub(in crate::ddl) fn check_unique_part(
    ctx: &StatementContext<'_>,
    table: &Table,
    part: &ast::Expr,
) -> Result<()> {
    if orders_by_language(&key::bound(ctx, table, part, Clause::IndexExpression)?.0) {
        return Err(Error::unsupported("a comparison with a linguistic collation in a unique index"));
    }
    Ok(())
}

/// Fails with 0A000 for a partition key that depends on a linguistic collation, since partition bounds are compared by bytes.
pub(in crate::ddl) fn check_partition_key(
    ctx: &StatementContext<'_>,
    table: &Table,
    key: &PartitionKey,
    strategy: PartitionStrategy,
) -> Result<()> {
    let mut value = key.expr.clone();
    if let Some(collation) = key.collation.clone() {
        value = ast::Expr::Collate { expr: Box::new(value), collation };
    }
    if strategy == PartitionStrategy::Range {
        let operand = Box::new(ast::Expr::Nested(Box::new(value)));
        value = ast::Expr::BinaryOp { left: operand.clone(), op: ast::BinaryOperator::Lt, right: operand };
    }
    if orders_by_language(&key::bound(ctx, table, &value, Clause::Transform)?.0) {
        return Err(Error::unsupported("a partition key that is ordered by a linguistic collation")
            .with_hint("Add COLLATE \"C\" to the key."));
    }
    Ok(())
}
