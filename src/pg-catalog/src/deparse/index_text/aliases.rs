//! Gives a table in a subquery an alias such as `t_1` if an outer query has a relation of the same name, as PostgreSQL does.

use datafusion::sql::sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator, OrderBy, Query, Select, SetExpr, TableAlias, TableFactor,
    TableWithJoins, VisitMut, VisitorMut, visit_expressions_mut,
};
use quiver_parser::{NAME_BYTES_MAX, folded, idents, text_of};
use std::ops::ControlFlow;

/// Renames the tables of a tree that stands within relations of the names `outer`.
pub(super) fn make_unique(tree: &mut impl VisitMut, outer: Vec<String>) {
    let _ = tree.visit(&mut Renamer { levels: vec![outer] });
}

/// The relations of a FROM clause, without those in nested joins.
pub(super) fn factors(from: &[TableWithJoins]) -> impl Iterator<Item = &TableFactor> {
    from.iter().flat_map(|it| std::iter::once(&it.relation).chain(it.joins.iter().map(|join| &join.relation)))
}

/// The name by which a query refers to a relation.
pub(super) fn name_of(factor: &TableFactor) -> Option<String> {
    match factor {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Function { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::NestedJoin { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } => Some(folded(&alias.name)),
        TableFactor::Table { name, .. } | TableFactor::Function { name, .. } => {
            idents(name).last().map(folded)
        }
        TableFactor::UNNEST { .. } => Some("unnest".to_owned()),
        _ => None,
    }
}

fn names_in(select: &Select) -> Vec<String> {
    factors(&select.from).filter_map(name_of).collect()
}

struct Renamer {
    /// The names of the relations of each enclosing query.
    levels: Vec<Vec<String>>,
}

impl Renamer {
    fn rename_in(&self, body: &mut SetExpr, keys: &mut Option<OrderBy>) {
        match body {
            SetExpr::SetOperation { left, right, .. } => {
                self.rename_in(left, &mut None);
                self.rename_in(right, &mut None);
            }
            SetExpr::Select(select) => {
                let is_taken = |name: &String| self.levels.iter().any(|level| level.contains(name));
                for old in names_in(select).into_iter().filter(is_taken) {
                    let text =
                        format!("{select} {}", keys.as_ref().map(ToString::to_string).unwrap_or_default());
                    let is_free = |name: &String| {
                        !is_taken(name) && !text.to_lowercase().contains(&name.to_lowercase())
                    };
                    let new = (1..=9).map(|count| format!("{old}_{count}")).find(is_free);
                    // A star, a locking clause and the parser's markers can name a relation outside any expression.
                    if let Some(new) = new.filter(|it| it.len() <= NAME_BYTES_MAX)
                        && ![".*", " FOR ", "\0"].into_iter().any(|it| text.contains(it))
                        && let Some(renamed) = renamed(select, keys.as_ref(), &old, &new)
                    {
                        (**select, *keys) = renamed;
                    }
                }
            }
            _ => {}
        }
    }
}

impl VisitorMut for Renamer {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if query.locks.is_empty() {
            self.rename_in(&mut query.body, &mut query.order_by);
        }
        self.levels.push(if let SetExpr::Select(select) = &*query.body {
            names_in(select)
        } else {
            Vec::new()
        });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.levels.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.levels.push(names_in(select));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.levels.pop();
        ControlFlow::Continue(())
    }
}

/// Whether the table `name` is visible wherever a FROM clause may use that name. Elsewhere the name means an outer relation.
fn is_visible_throughout(from: &[TableWithJoins], name: &str) -> bool {
    let is_named = |factor: &TableFactor| name_of(factor).is_some_and(|it| it == name);
    let may_use = |text: String| text.to_lowercase().contains(&name.to_lowercase());
    let is_table =
        |factor: &TableFactor| matches!(factor, TableFactor::Table { args: None, sample: None, .. });
    let are_conditions_safe = |item: &TableWithJoins| {
        let mut before =
            item.joins.iter().take_while(|it| !is_named(&item.relation) && !is_named(&it.relation));
        before.all(|it| {
            matches!(it.join_operator, JoinOperator::CrossJoin(JoinConstraint::None))
                || !may_use(it.to_string())
        })
    };
    factors(from).all(|it| is_table(it) || !may_use(text_of(it))) && from.iter().all(are_conditions_safe)
}

/// A query and its sort keys with another name for one table. `None` unless each use of the name certainly means that table.
fn renamed(
    select: &Select,
    keys: Option<&OrderBy>,
    old: &str,
    new: &str,
) -> Option<(Select, Option<OrderBy>)> {
    /// Sets the alias of each relation of a name, and counts them.
    struct Aliases<'a>(&'a str, &'a Ident, usize);
    impl VisitorMut for Aliases<'_> {
        type Break = ();

        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
            if name_of(factor).is_some_and(|it| it == self.0) {
                let TableFactor::Table { alias, args: None, .. } = factor else {
                    return ControlFlow::Break(());
                };
                let columns = alias.take().map(|it| it.columns).unwrap_or_default();
                *alias = Some(TableAlias { explicit: false, name: self.1.clone(), columns, at: None });
                self.2 += 1;
            }
            ControlFlow::Continue(())
        }
    }
    if !is_visible_throughout(&select.from, old) {
        return None;
    }
    let (mut select, mut keys, new) = (select.clone(), keys.cloned(), Ident::with_quote('"', new));
    let mut aliases = Aliases(old, &new, 0);
    select.visit(&mut aliases).continue_value()?;
    keys.visit(&mut aliases).continue_value()?;
    let rename = |expr: &mut Expr| {
        match expr {
            Expr::CompoundIdentifier(path) if path.len() == 2 && folded(&path[0]) == old => {
                path[0] = new.clone()
            }
            Expr::CompoundIdentifier(path) if path.len() > 2 && path.iter().any(|it| folded(it) == old) => {
                return ControlFlow::Break(());
            }
            Expr::Identifier(name) if folded(name) == old => return ControlFlow::Break(()),
            _ => {}
        }
        ControlFlow::Continue(())
    };
    visit_expressions_mut(&mut select, rename).continue_value()?;
    visit_expressions_mut(&mut keys, rename).continue_value()?;
    (aliases.2 == 1).then_some((select, keys))
}
