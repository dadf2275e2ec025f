//! Recognises automatically updatable views: those that select from one relation and do not combine its rows.

use crate::context::fixed_rows::rows_with;
use datafusion::sql::sqlparser::ast::{
    self, Expr, GroupByExpr, ObjectName, Query, Select, SelectItem, SetExpr, TableAlias, TableFactor,
    TableWithJoins, Visit, Visitor,
};
use quiver_base::TableId;
use quiver_catalog::{Database, TriggerEvent, View};
use quiver_parser::{Statement, folded, idents};
use quiver_types::catalog::fixed;
use std::ops::ControlFlow;

/// The query of such a view. Only the analyser knows for certain whether its select list has aggregates or returns sets.
#[derive(Clone, Debug)]
pub struct SimpleView {
    /// The query without its ORDER BY.
    pub select: Box<Select>,
    /// The table or view that it selects from.
    pub base: TableId,
    /// The name of that relation within the query.
    pub base_name: String,
    /// The names of that relation's columns within the query.
    pub base_columns: Vec<String>,
    /// For each column of the view, the position of the column that it shows unchanged, if any.
    pub columns: Vec<Option<usize>>,
    /// Whether it calls a window function or a set-returning function. PostgreSQL then refuses all writes, and the catalogs say so.
    /// A released version accepts some of them, such as a plain INSERT.
    has_windows_or_sets: bool,
}

impl SimpleView {
    /// The error completes the sentence "Views … are not automatically updatable."
    pub fn of(database: &Database, view: &View) -> Result<SimpleView, &'static str> {
        const NOT_SINGLE: &str = "that do not select from a single table or view";
        let parsed = quiver_parser::parse(&view.sql).ok().and_then(|mut all| all.pop()).ok_or(NOT_SINGLE)?;
        let Statement::Plannable(statement) = parsed.statement else { return Err(NOT_SINGLE) };
        let ast::Statement::Query(mut query) = *statement else { return Err(NOT_SINGLE) };
        let mut calls = Calls { database, view, depth: 0, kinds: Vec::new() };
        let select = loop {
            let _ = query.order_by.visit(&mut calls);
            query = match *query.body {
                _ if query.with.is_some() => return Err("containing WITH"),
                _ if query.limit_clause.is_some() || query.fetch.is_some() => {
                    return Err("containing LIMIT or OFFSET");
                }
                SetExpr::SetOperation { .. } => return Err("containing UNION, INTERSECT, or EXCEPT"),
                SetExpr::Query(inner) => inner,
                SetExpr::Select(select) => break select,
                _ => return Err(NOT_SINGLE),
            };
        };
        let _ = select.projection.visit(&mut calls);
        let (name, alias) = match select.from.as_slice() {
            _ if select.distinct.as_ref().is_some_and(|it| *it != ast::Distinct::All) => {
                return Err("containing DISTINCT");
            }
            _ if !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty()) => {
                return Err("containing GROUP BY");
            }
            [TableWithJoins { relation: TableFactor::Table { sample: Some(_), .. }, .. }] => {
                return Err("containing TABLESAMPLE");
            }
            _ if select.having.is_some() => return Err("containing HAVING"),
            _ if calls.kinds.contains(&CallKind::Aggregate) => {
                return Err("that return aggregate functions");
            }
            _ if select.qualify.is_some() => return Err("containing QUALIFY"),
            _ if !select.named_window.is_empty()
                || select.projection.iter().any(
                    |it| matches!(expression(it), Some(Expr::Function(call)) if call.over.is_some()),
                ) =>
            {
                return Err("that return window functions");
            }
            [TableWithJoins { relation: TableFactor::Table { name, alias, args: None, .. }, joins }]
                if joins.is_empty() =>
            {
                (name, alias)
            }
            _ => return Err(NOT_SINGLE),
        };
        let mut path: Vec<String> = idents(name).iter().map(folded).collect();
        let name = path.pop().unwrap_or_default();
        let schemas = path.last().map_or(view.search_path.as_slice(), std::slice::from_ref);
        let mut found = schemas
            .iter()
            .filter_map(|it| database.relation_named(database.schema_named(it)?.id, &name))
            .map(TableId);
        let base = found.find(|id| view.reads.contains(id)).ok_or(NOT_SINGLE)?;
        let is_empty = quiver_parser::is_only(&select.from[0].relation)
            && database.tables.get(&base).is_some_and(|it| it.is_partitioned());
        let base_columns =
            column_names(database, base, alias.as_ref()).filter(|_| !is_empty).ok_or(NOT_SINGLE)?;
        let position = |item| {
            let column = match expression(item)? {
                Expr::Identifier(column) => column,
                Expr::CompoundIdentifier(path) => path.last()?,
                _ => return None,
            };
            base_columns.iter().position(|it| *it == folded(column))
        };
        let of_item = |item| {
            if expression(item).is_some() {
                vec![position(item)]
            } else {
                (0..base_columns.len()).map(Some).collect()
            }
        };
        let columns = select.projection.iter().flat_map(of_item).take(view.columns.len()).collect();
        Ok(SimpleView {
            base,
            base_name: alias.as_ref().map_or(name, |it| folded(&it.name)),
            columns,
            base_columns,
            select,
            has_windows_or_sets: calls.kinds.iter().any(|it| matches!(it, CallKind::Window | CallKind::Set)),
        })
    }

    /// The query of a view that the catalogs show as updatable.
    fn of_updatable(database: &Database, view: &View) -> Option<SimpleView> {
        SimpleView::of(database, view).ok().filter(|it| !it.has_windows_or_sets)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CallKind {
    Scalar,
    Aggregate,
    Window,
    Set,
}

impl CallKind {
    fn of_function(is_aggregate: bool, returns_set: bool) -> CallKind {
        match (is_aggregate, returns_set) {
            (true, _) => CallKind::Aggregate,
            (false, true) => CallKind::Set,
            (false, false) => CallKind::Scalar,
        }
    }
}

/// Collects the kinds of the calls in a view's query, apart from those in its subqueries.
struct Calls<'a> {
    database: &'a Database,
    view: &'a View,
    /// The number of subqueries around the visited node.
    depth: usize,
    kinds: Vec<CallKind>,
}

impl Calls<'_> {
    /// The kind that all functions with this name share. Choosing among overloads would take the analyser.
    fn kind_of(&self, name: &ObjectName) -> Option<CallKind> {
        let mut path: Vec<String> = idents(name).iter().map(folded).collect();
        let name = path.pop()?;
        let schemas = path.last().map_or(self.view.search_path.as_slice(), std::slice::from_ref);
        let schemas: Vec<u32> =
            schemas.iter().filter_map(|it| Some(self.database.schema_named(it)?.id)).collect();
        let routines = self.database.routines.along(&schemas, &name);
        let mut kinds: Vec<CallKind> =
            routines.iter().map(|it| CallKind::of_function(it.aggregate.is_some(), it.returns_set)).collect();
        if path.last().is_none_or(|schema| schema == "pg_catalog") {
            let pg_proc = fixed().tables.get("pg_proc")?;
            for row in rows_with("pg_proc", "proname", &name) {
                let is_aggregate = pg_proc.value(row, "prokind") == Some("a");
                kinds.push(CallKind::of_function(is_aggregate, pg_proc.value(row, "proretset") == Some("t")));
            }
        }
        kinds.first().copied().filter(|first| kinds.iter().all(|it| it == first))
    }
}

impl Visitor for Calls<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Function(call) = expr
            && self.depth == 0
        {
            let kind = if call.over.is_some() { Some(CallKind::Window) } else { self.kind_of(&call.name) };
            self.kinds.extend(kind);
        }
        ControlFlow::Continue(())
    }
}

fn expression(item: &SelectItem) -> Option<&Expr> {
    let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { return None };
    std::iter::successors(Some(expr), |expr| if let Expr::Nested(inner) = expr { Some(inner) } else { None })
        .last()
}

fn column_names(database: &Database, relation: TableId, alias: Option<&TableAlias>) -> Option<Vec<String>> {
    let mut names: Vec<String> = match database.tables.get(&relation) {
        Some(table) if table.is_materialized() => return None,
        Some(table) => crate::live_columns(table).iter().map(|it| it.name.clone()).collect(),
        None => database.views.get(&relation)?.columns.iter().map(|(name, _)| name.clone()).collect(),
    };
    names
        .iter_mut()
        .zip(alias.iter().flat_map(|it| &it.columns))
        .for_each(|(name, given)| *name = folded(&given.name));
    Some(names)
}

/// The kinds of statements that can write to a relation, perhaps through INSTEAD OF triggers.
pub(crate) fn writable_events(database: &Database, id: TableId, with_triggers: bool) -> Vec<TriggerEvent> {
    let mut events = vec![TriggerEvent::Insert, TriggerEvent::Update, TriggerEvent::Delete];
    match (database.tables.contains_key(&id), database.views.get(&id)) {
        (true, None) => {}
        (false, Some(view)) => {
            let simple = SimpleView::of_updatable(database, view);
            let below = simple
                .as_ref()
                .map(|it| writable_events(database, it.base, with_triggers))
                .unwrap_or_default();
            let has_columns = simple.is_some_and(|it| it.columns.iter().any(Option::is_some))
                && (with_triggers || updatable_columns(database, view).contains(&true));
            events.retain(|event| {
                with_triggers && view.has_instead_trigger(*event)
                    || below.contains(event) && (has_columns || *event == TriggerEvent::Delete)
            });
        }
        _ => events.clear(),
    }
    events
}

/// For each column of a view, whether it can be written without a trigger.
pub(crate) fn updatable_columns(database: &Database, view: &View) -> Vec<bool> {
    let Some(simple) = SimpleView::of_updatable(database, view) else {
        return vec![false; view.columns.len()];
    };
    let below = database.views.get(&simple.base).map(|base| updatable_columns(database, base));
    simple
        .columns
        .iter()
        .map(|at| at.is_some_and(|at| below.as_ref().is_none_or(|below| below[at])))
        .collect()
}
