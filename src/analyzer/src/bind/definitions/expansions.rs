//! Spells out the fields of rows, so that a definition does not gain those that are added later. `(row).*` becomes
//! `(row).a, (row).b`, and a join whose whole row is read becomes a subquery.

use super::Resolved;
use super::notes::{Notes, Target, alias_and_place};
use super::printer::ident;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, Spanned, Statement, TableFactor, VisitMut, VisitorMut,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use quiver_parser::{expanded_row, query_of, select_all};
use std::ops::ControlFlow;

/// Rewrites a tree whose analysis has made these notes.
pub(super) fn spell_out(tree: &mut Expr, notes: &Notes) {
    let _ = tree.visit(&mut Expander(notes));
}

/// The tree with `LATERAL (SELECT * FROM a JOIN b) j` for each `(a JOIN b) j` whose whole row it reads, or `None` if it has no
/// such join.
pub(super) fn with_joins_as_subqueries(definition: &Resolved) -> Option<Expr> {
    let Notes { uses, relations, .. } = &definition.notes;
    let rows = uses.iter().filter(|it| matches!(it.target, Target::Fields(_)));
    let joins = rows.filter_map(|it| relations.get(it.relation?)).filter(|it| !it.origins.is_empty());
    let places: Vec<Span> = joins.filter_map(|it| it.place).collect();
    let mut tree = (!places.is_empty()).then(|| definition.tree.clone())?;
    let _ = tree.visit(&mut JoinsAt(places));
    Some(tree)
}

struct JoinsAt(Vec<Span>);

impl VisitorMut for JoinsAt {
    type Break = ();

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if alias_and_place(factor).1.is_some_and(|place| self.0.contains(&place))
            && let TableFactor::NestedJoin { table_with_joins, alias } = factor
        {
            let subquery = Box::new(query_of(select_all(vec![(**table_with_joins).clone()])));
            *factor = TableFactor::Derived { lateral: true, subquery, alias: alias.take(), sample: None };
        }
        ControlFlow::Continue(())
    }
}

struct Expander<'a>(&'a Notes);

impl Expander<'_> {
    /// Replaces the items of a list that have a `row` by items for its fields.
    fn expand<T>(&self, items: &mut Vec<T>, row: fn(&T) -> Option<&Expr>, as_item: fn(Expr) -> T) {
        for item in std::mem::take(items) {
            let Some((row, names)) =
                row(&item).and_then(|row| Some((row, self.0.expansions.get(&row.span())?)))
            else {
                items.push(item);
                continue;
            };
            let root = Box::new(match row {
                Expr::Nested(_) => row.clone(),
                _ => Expr::Nested(Box::new(row.clone())),
            });
            items.extend(names.iter().map(|name| {
                let access_chain = vec![AccessExpr::Dot(Expr::Identifier(ident(name)))];
                as_item(Expr::CompoundFieldAccess { root: root.clone(), access_chain })
            }));
        }
    }

    fn outputs(&self, items: &mut Vec<SelectItem>) {
        fn row(item: &SelectItem) -> Option<&Expr> {
            match item {
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(row), _) => Some(row),
                SelectItem::UnnamedExpr(value) => expanded_row(value),
                _ => None,
            }
        }
        self.expand(items, row, SelectItem::UnnamedExpr);
    }

    fn arguments(&self, args: &mut Vec<FunctionArg>) {
        fn row(arg: &FunctionArg) -> Option<&Expr> {
            let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = arg else { return None };
            expanded_row(value)
        }
        self.expand(args, row, |value| FunctionArg::Unnamed(FunctionArgExpr::Expr(value)));
    }

    fn values(&self, body: &mut SetExpr) {
        match body {
            SetExpr::Values(values) => {
                values.rows.iter_mut().for_each(|row| self.expand(&mut row.content, expanded_row, |it| it));
            }
            SetExpr::SetOperation { left, right, .. } => {
                self.values(left);
                self.values(right);
            }
            _ => {}
        }
    }
}

impl VisitorMut for Expander<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        super::printer::returning(statement).into_iter().for_each(|items| self.outputs(items));
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.values(&mut query.body);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.outputs(&mut select.projection);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Tuple(items) => self.expand(items, expanded_row, |it| it),
            Expr::Function(Function { args: FunctionArguments::List(list), .. }) => {
                self.arguments(&mut list.args)
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
