//! Tells a row whose columns are all NULL from the row that an outer join has not found.
//!
//! The first is a value, as in `{"name": null}`, and the second is NULL. A relation without a column that is never NULL therefore
//! gets a constant column below the join, if the statement may read its rows as whole values.

use super::from::FromItem;
use super::positions::lateral_query;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{alias, columns, project, subquery};
use crate::bind::names::scope::{PRESENT_COLUMN, Relation, Source};
use datafusion::common::TableReference;
use datafusion::logical_expr::{LogicalPlan, lit};
use datafusion::sql::sqlparser::ast::{
    self, FunctionArg, FunctionArgExpr, FunctionArguments, OrderByExpr, Select, TableFactor,
};
use quiver_base::Result;
use quiver_parser::folded;
use std::collections::HashSet;
use std::ops::ControlFlow;

/// The relations of a query level whose rows the statement may read as whole values.
#[derive(Debug, Default)]
pub(in crate::bind) enum WholeRows {
    /// The expressions are not known yet, as in the FROM clause of an UPDATE.
    #[default]
    Any,
    /// The names that may mean a row, and those that qualify another name, which may mean a function of the row.
    Named(HashSet<(String, Option<String>)>),
}

impl WholeRows {
    /// Collects the names in the expressions of a query with joins.
    pub(super) fn of(select: &Select, order: &[OrderByExpr]) -> WholeRows {
        let mut names = HashSet::new();
        let has_join = |item: &ast::TableWithJoins| {
            !item.joins.is_empty() || matches!(item.relation, TableFactor::NestedJoin { .. })
        };
        if select.from.iter().any(has_join) {
            add_names(select, &mut names);
            order.iter().for_each(|key| add_names(key, &mut names));
        }
        WholeRows::Named(names)
    }

    fn include(&self, relation: &Relation) -> bool {
        let Some(own) = &relation.name else { return false };
        let is_system_column = |name: &str| matches!(name, "tableoid" | "xmin" | "xmax");
        let is_column = |name: &String| relation.find(name).next().is_some();
        match self {
            WholeRows::Any => true,
            WholeRows::Named(names) => names.iter().any(|(name, field)| {
                name == own && !field.as_ref().is_some_and(is_column) || is_system_column(name)
            }),
        }
    }
}

fn add_names(tree: &impl ast::Visit, names: &mut HashSet<(String, Option<String>)>) {
    let last = |name: &ast::ObjectName| name.0.last()?.as_ident().map(|it| (folded(it), None));
    let _ = ast::visit_expressions(tree, |expr| {
        match expr {
            ast::Expr::Identifier(name) => names.extend([(folded(name), None)]),
            ast::Expr::CompoundIdentifier(path) => {
                names.extend(path.last_chunk().map(|[row, field]| (folded(row), Some(folded(field)))));
            }
            ast::Expr::QualifiedWildcard(name, _) => names.extend(last(name)),
            ast::Expr::Function(ast::Function { args: FunctionArguments::List(list), .. }) => {
                names.extend(list.args.iter().filter_map(|arg| match arg {
                    FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name))
                    | FunctionArg::Named { arg: FunctionArgExpr::QualifiedWildcard(name), .. }
                    | FunctionArg::ExprNamed { arg: FunctionArgExpr::QualifiedWildcard(name), .. } => {
                        last(name)
                    }
                    _ => None,
                }));
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
}

impl Analyzer<'_> {
    /// Adds the constant columns to a side for which an outer join may find no row.
    pub(super) fn with_presence(&mut self, mut side: FromItem) -> Result<FromItem> {
        for at in &side.visible.relations {
            let relation = &mut self.scope.relations[*at];
            let is_needed = self.scope.whole_rows.include(relation)
                && !relation.is_nullable
                && !matches!(relation.source, Source::Value)
                && relation.never_null().is_none();
            if let Some(qualifier) = relation.qualifier.as_ref().filter(|_| is_needed) {
                side.plan = with_constant(side.plan, qualifier)?;
                let added = side.plan.schema().fields().last().into_iter();
                relation.fields = relation.fields.iter().chain(added).cloned().collect();
            }
        }
        Ok(side)
    }
}

fn with_constant(plan: LogicalPlan, qualifier: &TableReference) -> Result<LogicalPlan> {
    let extended = |plan: LogicalPlan, qualifier: Option<TableReference>| {
        let outputs = [columns(&plan), vec![lit(true).alias_qualified(qualifier, PRESENT_COLUMN)]].concat();
        project(plan, outputs)
    };
    // The engine knows the right side of a lateral join by its two upper nodes.
    if let Some(lateral) = lateral_query(&plan) {
        let rows = extended(lateral.clone(), None)?;
        return alias(LogicalPlan::Subquery(subquery(rows)), qualifier.clone());
    }
    extended(plan, Some(qualifier.clone()))
}
