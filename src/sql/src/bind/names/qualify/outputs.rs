//! A SELECT and its output columns: `*` spelled out, names as PostgreSQL gives them, told apart for the planner.

use super::scope::{Match, Place, Relation, Scope};
use super::{Reader, Resolver, grouping, windows};
use crate::bind::operators::composites;
use crate::parser::{MARK, column_name, folded, shown};
use datafusion::sql::sqlparser::ast::*;
use quiver_base::{Error, Result, SqlState};
use std::collections::HashSet;

/// An output column: what it is, and what a client calls it.
pub(super) type Output = (Expr, String);

impl Resolver<'_> {
    /// Resolves a SELECT with the ORDER BY of its query. Returns the planner's names of its output columns.
    pub(super) fn select(
        &mut self,
        select: &mut Select,
        order_by: Option<&mut OrderBy>,
        reader: Reader,
    ) -> Result<Vec<String>> {
        self.scopes.push(Scope::default());
        let names = self.clauses(select, order_by, reader);
        self.scopes.pop();
        names
    }

    /// The clauses in PostgreSQL's order, so that the first error is the same.
    fn clauses(
        &mut self,
        select: &mut Select,
        mut order_by: Option<&mut OrderBy>,
        reader: Reader,
    ) -> Result<Vec<String>> {
        windows::spell_out(select, order_by.as_deref_mut())?;
        let space = self.from(&mut select.from)?;
        self.scope().space = space;
        let bare =
            reader == Reader::Client && matches!(select.projection.as_slice(), [SelectItem::Wildcard(_)]);
        let items = std::mem::take(&mut select.projection);
        let outputs = self.outputs(items, bare)?;
        self.expression(&mut select.selection)?;
        self.expression(&mut select.having)?;
        let mut named = match bare {
            true => as_they_are(outputs),
            false => self.named(outputs),
        };
        let width = named.len();
        let order = match order_by {
            Some(OrderBy { kind: OrderByKind::Expressions(items), .. }) => items.as_mut_slice(),
            _ => &mut [],
        };
        self.order(order, &mut named, select.distinct.as_ref())?;
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by
            && !keys.is_empty()
        {
            self.group(keys, &named[..width])?;
            let columns = grouping::columns_of(keys, &named[..width]);
            if !columns.is_empty() {
                let outputs = named.iter_mut().map(|output| &mut output.expr);
                let others = order.iter_mut().map(|item| &mut item.expr).chain(&mut select.having);
                let mut readers: Vec<&mut Expr> = outputs.chain(others).collect();
                self.add_dependent(keys, &columns, &mut readers);
            }
        }
        if let Some(Distinct::On(exprs)) = &mut select.distinct {
            self.distinct_on(exprs, &named)?;
        }
        // They were written where they are used: only their mistakes count.
        self.expression(&mut std::mem::take(&mut select.named_window))?;
        let names = named.iter().map(|named| named.own.clone()).collect();
        let relations = &self.scope().relations;
        select.projection = named.into_iter().map(|named| named.into_item(relations)).collect();
        self.tell_casts_apart(select, order);
        Ok(names)
    }

    /// `with_places`: `*` has the columns that say where rows are, as UPDATE and DELETE need them.
    fn outputs(&mut self, items: Vec<SelectItem>, with_places: bool) -> Result<Vec<Output>> {
        let mut outputs = Vec::with_capacity(items.len());
        for item in items {
            match item {
                SelectItem::UnnamedExpr(mut expr) => {
                    let name = column_name(&expr);
                    self.expression(&mut expr)?;
                    outputs.push((expr, name));
                }
                SelectItem::ExprWithAlias { mut expr, alias } => {
                    self.expression(&mut expr)?;
                    outputs.push((expr, folded(&alias)));
                }
                SelectItem::Wildcard(_) => {
                    let level = self.scopes.len() - 1;
                    let scope = &self.scopes[level];
                    if scope.relations.is_empty() {
                        let message = "SELECT * with no tables specified is not valid";
                        return Err(Error::new(SqlState::SYNTAX_ERROR, message));
                    }
                    let all = scope.all(&scope.space.columns, with_places);
                    self.push_all(level, all, &mut outputs);
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                    let path: Vec<Ident> =
                        name.0.iter().filter_map(|part| part.as_ident().cloned()).collect();
                    let (level, relation) = self.relation(&path)?;
                    let all = self.scopes[level].all_of(relation, with_places).collect();
                    self.push_all(level, all, &mut outputs);
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(mut expr), _) => {
                    self.expression(&mut expr)?;
                    let columns = composites::columns(&expr);
                    let columns = columns.ok_or_else(|| Error::unsupported("(…).* of such a value"))?;
                    outputs.extend(columns.into_iter().map(|(name, column)| (column, name)));
                }
                other => return Err(Error::unsupported(format!("{other} in a select list"))),
            }
        }
        Ok(outputs)
    }

    fn push_all(&mut self, level: usize, all: Vec<(String, Place)>, outputs: &mut Vec<Output>) {
        outputs.extend(all.into_iter().map(|(name, place)| (self.written(level, place, None), name)));
    }

    /// Output columns under names of their own. What is computed is not called as a column of FROM is: the planner would take it
    /// for that in ORDER BY.
    fn named(&mut self, outputs: Vec<Output>) -> Vec<Named> {
        let scope = self.scope();
        let is_column = |name: &str| {
            scope.relations.iter().any(|relation| !matches!(relation.columns.find(name), Match::None))
        };
        let mut taken = HashSet::with_capacity(outputs.len());
        let mut named = Vec::with_capacity(outputs.len());
        for (expr, name) in outputs {
            let is_itself = last(&expr).is_some_and(|column| column.value == name);
            let own = match !is_itself && is_column(&name) {
                true => format!("{name}{MARK}c"),
                false => name,
            };
            named.push(Named { expr, own: apart(own, &mut taken) });
        }
        named
    }
}

/// An output column with the planner's name for it.
#[derive(Clone, Debug)]
pub(super) struct Named {
    pub(super) expr: Expr,
    pub(super) own: String,
}

impl Named {
    /// What a client calls it.
    pub(super) fn name(&self) -> &str {
        shown(&self.own)
    }

    /// A column of these relations has its name already; one of an outer query has none.
    fn into_item(self, relations: &[Relation]) -> SelectItem {
        let is_own = match &self.expr {
            Expr::CompoundIdentifier(path) => relations.iter().any(|relation| relation.own == path[0].value),
            _ => true,
        };
        match last(&self.expr) {
            Some(column) if is_own && column.value == self.own => SelectItem::UnnamedExpr(self.expr),
            _ => SelectItem::ExprWithAlias { expr: self.expr, alias: Ident::with_quote('"', self.own) },
        }
    }
}

/// The column that an expression is.
fn last(expr: &Expr) -> Option<&Ident> {
    match expr {
        Expr::Identifier(column) => Some(column),
        Expr::CompoundIdentifier(path) => path.last(),
        _ => None,
    }
}

/// All columns of a FROM clause keep their relations, which tell them apart.
fn as_they_are(outputs: Vec<Output>) -> Vec<Named> {
    let mut computed = HashSet::new();
    let is_column = |expr: &Expr| last(expr).is_some();
    let plain: HashSet<String> =
        outputs.iter().filter(|(expr, _)| is_column(expr)).map(|(_, name)| name.clone()).collect();
    let named = outputs.into_iter().map(|(expr, name)| {
        let own = match last(&expr) {
            Some(column) => column.value.clone(),
            None if plain.contains(&name) => apart(format!("{name}{MARK}c"), &mut computed),
            None => apart(name, &mut computed),
        };
        Named { expr, own }
    });
    named.collect()
}

/// A name that is not taken yet.
fn apart(name: String, taken: &mut HashSet<String>) -> String {
    if taken.insert(name.clone()) {
        return name;
    }
    let names = (2..).map(|number| format!("{name}{MARK}{number}"));
    let free = names.into_iter().find(|own| !taken.contains(own)).unwrap_or_default();
    taken.insert(free.clone());
    free
}

/// Names told apart.
pub(super) fn own_names(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut taken = HashSet::new();
    names.map(|name| apart(name, &mut taken)).collect()
}
