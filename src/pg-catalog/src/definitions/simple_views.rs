//! Recognises automatically updatable views: those that select from one relation and do not combine its rows.

use datafusion::sql::sqlparser::ast::{
    self, Expr, GroupByExpr, Select, SelectItem, SetExpr, TableAlias, TableFactor, TableWithJoins,
};
use quiver_base::TableId;
use quiver_catalog::{Database, TriggerEvent, View};
use quiver_parser::{Statement, folded, idents};

/// The query of such a view. Only the analyser can tell whether its select list has aggregates or returns sets.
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
}

impl SimpleView {
    /// The error completes the sentence "Views … are not automatically updatable."
    pub fn of(database: &Database, view: &View) -> Result<SimpleView, &'static str> {
        const NOT_SINGLE: &str = "that do not select from a single table or view";
        let parsed = quiver_parser::parse(&view.sql).ok().and_then(|mut all| all.pop()).ok_or(NOT_SINGLE)?;
        let Statement::Plannable(statement) = parsed.statement else { return Err(NOT_SINGLE) };
        let ast::Statement::Query(mut query) = *statement else { return Err(NOT_SINGLE) };
        let select = loop {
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
            _ if select.projection.iter().filter_map(expression).any(calls_aggregate) => {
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
        })
    }
}

/// Whether an expression is a call of a common aggregate. The analyser finds the other calls when the view is written to.
fn calls_aggregate(expr: &Expr) -> bool {
    const AGGREGATES: [&str; 9] =
        ["array_agg", "avg", "count", "json_agg", "jsonb_agg", "max", "min", "string_agg", "sum"];
    match expr {
        Expr::Cast { expr, .. } | Expr::Nested(expr) => calls_aggregate(expr),
        Expr::BinaryOp { left, right, .. } => calls_aggregate(left) || calls_aggregate(right),
        Expr::Function(call) => {
            call.over.is_none()
                && matches!(&idents(&call.name)[..], [name] if AGGREGATES.contains(&folded(name).as_str()))
        }
        _ => false,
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
            let simple = SimpleView::of(database, view).ok();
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
    let Ok(simple) = SimpleView::of(database, view) else { return vec![false; view.columns.len()] };
    let below = database.views.get(&simple.base).map(|base| updatable_columns(database, base));
    simple
        .columns
        .iter()
        .map(|at| at.is_some_and(|at| below.as_ref().is_none_or(|below| below[at])))
        .collect()
}
