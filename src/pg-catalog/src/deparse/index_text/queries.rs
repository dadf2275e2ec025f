//! Lays out the query of a view as `pg_get_viewdef` does, with a line for each column, join and clause.

use super::aliases::{factors, make_unique, name_of};
use super::conversions::is_untyped;
use super::table_functions::are_distinct;
use super::{Printed, Printer, simple};
use crate::context::CatalogContext;
use crate::context::names::{quote_ident, regtype};
use crate::deparse::visible;
use crate::dependencies::type_of_routine;
use crate::live_columns;
use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, LimitClause, NamedWindowExpr, OrderByExpr, OrderByKind, Query, Select,
    SelectItem, SetExpr, SetQuantifier, TableAlias, TableFactor, Value, Values, visit_expressions,
};
use quiver_base::{LockWait, RowLock, SqlType};
use quiver_catalog::{Routine, Table, View, enum_within};
use quiver_parser::{
    LockingClause, Statement, column_name, folded, idents, is_distinct_marker, parse_expression, text_of,
};
use std::ops::ControlFlow;

/// The indentation of a subquery.
pub(super) const STEP: usize = 8;

/// Precedes each line break of the layout, to tell it from one in a string. No SQL text contains it.
const BREAK: char = '\0';

/// Names, with their types if those are known. The list is empty if the names are not known either.
pub(super) type Columns = Vec<(String, Option<SqlType>)>;

/// The text of a view's query, or `None` if it has a clause that must stay as it was written.
pub(crate) fn view_text(
    context: &CatalogContext,
    view: &View,
    query: &Query,
    pretty: bool,
) -> Option<String> {
    let columns: Columns =
        view.columns.iter().map(|(name, ty)| (name.clone(), nameable(context, ty))).collect();
    let mut query = query.clone();
    make_unique(&mut query, Vec::new());
    Some(finished(&Scope::new(context, pretty).query(&query, &columns)?.0))
}

/// The statements of a routine's standard `body`, or `None` unless all are queries that can be laid out.
pub(crate) fn body_text(context: &CatalogContext, routine: &Routine, body: &str) -> Option<String> {
    let ty = |oid: u32| nameable(context, &type_of_routine(&context.database, oid)?);
    let parameters: Columns = routine.inputs().map(|it| (it.name.clone(), ty(it.ty))).collect();
    let relations = vec![(routine.name.clone(), parameters)];
    let scope = Scope { relations, is_body: true, ..Scope::new(context, false) };
    let laid_out = |parsed: quiver_parser::Parsed| {
        let Statement::Plannable(statement) = parsed.statement else { return None };
        let mut query = visible::query(context, &text_of(&statement))?;
        make_unique(&mut query, Vec::new());
        let (text, _) = Scope { shows_names: false, ..scope.nested(1) }.query(&query, &Vec::new())?;
        Some(format!("{};\n", finished(&text)))
    };
    quiver_parser::parse(body).ok()?.into_iter().map(laid_out).collect()
}

/// The text of a condition of a policy.
pub(crate) fn policy_text(context: &CatalogContext, table: &Table, sql: &str) -> String {
    condition_text(Scope::new(context, false), table, &[table.name.as_str()], sql)
}

/// The text of the WHEN condition of a trigger.
pub(crate) fn trigger_text(context: &CatalogContext, table: &Table, sql: &str, pretty: bool) -> String {
    condition_text(Scope::new(context, pretty), table, &["old", "new"], sql)
}

/// The text of a condition in which each of the `names` stands for a row of the table.
fn condition_text(scope: Scope<'_>, table: &Table, names: &[&str], sql: &str) -> String {
    let Ok(mut condition) = parse_expression(sql) else { return sql.to_owned() };
    let names: Vec<String> = names.iter().map(|it| (*it).to_owned()).collect();
    let columns = table_columns(scope.context, table);
    let relations = names.iter().map(|name| (name.clone(), columns.clone())).collect();
    make_unique(&mut condition, names);
    finished(&Scope { relations, outdent: STEP, ..scope }.text(&condition))
}

/// Removes the marks of the line breaks, and the spaces before them.
fn finished(text: &str) -> String {
    text.split(BREAK).map(|line| line.trim_end_matches(' ')).collect()
}

pub(super) fn table_columns(context: &CatalogContext, table: &Table) -> Columns {
    live_columns(table).iter().map(|it| (it.name.clone(), nameable(context, &it.ty))).collect()
}

/// The names that the expressions of one query level can refer to, and how they are printed.
#[derive(Clone)]
pub(super) struct Scope<'a> {
    pub(super) context: &'a CatalogContext,
    pub(super) pretty: bool,
    pub(super) indent: usize,
    /// How far all lines are moved to the left. The subqueries of a condition start at the margin.
    pub(super) outdent: usize,
    /// Whether a column is written with its relation even if there is only one.
    pub(super) qualifies: bool,
    /// Whether the names of the output columns matter. Those of a subquery in an expression do not.
    pub(super) shows_names: bool,
    /// The relations of the outer levels, and from the position `own` on those of this one.
    pub(super) relations: Vec<(String, Columns)>,
    pub(super) own: usize,
    /// Whether the first of the relations stands for the parameters of a routine.
    pub(super) is_body: bool,
    pub(super) with_queries: Vec<(String, Columns)>,
    /// Whether this is a branch of a set operation, whose strings and NULLs take their types from the other branches.
    pub(super) is_branch: bool,
    /// The alias of this query if it is one of WITH RECURSIVE. Its second branch can read the columns of its first.
    pub(super) recursion: Option<TableAlias>,
}

/// An item of a select list.
struct Output<'q> {
    expr: &'q Expr,
    /// The name that the stored query gives it, and the one with which it is printed.
    written: String,
    name: String,
    value: Printed,
}

pub(super) fn listed<T>(items: impl IntoIterator<Item = T>, text: impl FnMut(T) -> String) -> String {
    items.into_iter().map(text).collect::<Vec<_>>().join(", ")
}

/// A type, unless the session would find another one under its name. Constants then get no cast, and take their type from the
/// column.
pub(super) fn nameable(context: &CatalogContext, ty: &SqlType) -> Option<SqlType> {
    let is_found = |oid| regtype(context, &ty.leaf().to_string()).is_ok_and(|found| found == Some(oid));
    enum_within(ty).is_none_or(is_found).then(|| ty.clone())
}

fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

/// Whether a key of GROUP BY is a position or a list of keys.
fn is_position_or_list(key: &Expr) -> bool {
    matches!(
        key,
        Expr::Value(_)
            | Expr::Nested(_)
            | Expr::Tuple(_)
            | Expr::Rollup(_)
            | Expr::Cube(_)
            | Expr::GroupingSets(_)
    )
}

/// An alias, which also renames the first columns.
pub(super) fn aliased(alias: &TableAlias, columns: &mut Columns) -> String {
    for (column, given) in columns.iter_mut().zip(&alias.columns) {
        column.0 = folded(&given.name);
    }
    let list = listed(&alias.columns, |it| match &it.data_type {
        Some(ty) => format!("{} {ty}", quote_ident(&folded(&it.name))),
        None => quote_ident(&folded(&it.name)),
    });
    let others = columns.iter().skip(alias.columns.len()).map(|it| format!(", {}", quote_ident(&it.0)));
    let name = quote_ident(&folded(&alias.name));
    if list.is_empty() { name } else { format!("{name}({list}{})", others.collect::<String>()) }
}

/// A sort key with those of its options that are not the default.
pub(super) fn sort_key(text: &str, key: &OrderByExpr) -> String {
    let options = match (key.options.asc == Some(false), key.options.nulls_first) {
        (true, Some(false)) => " DESC NULLS LAST",
        (true, _) => " DESC",
        (false, Some(true)) => " NULLS FIRST",
        (false, _) => "",
    };
    format!("{text}{options}")
}

impl<'a> Scope<'a> {
    fn new(context: &'a CatalogContext, pretty: bool) -> Self {
        Scope {
            context,
            pretty,
            indent: 0,
            outdent: 0,
            qualifies: false,
            shows_names: true,
            relations: Vec::new(),
            own: 0,
            is_body: false,
            with_queries: Vec::new(),
            is_branch: false,
            recursion: None,
        }
    }

    pub(super) fn printer(&self) -> Printer<'_> {
        Printer { table: None, value: None, scope: Some(self), pretty: self.pretty }
    }

    pub(super) fn text(&self, expr: &Expr) -> String {
        self.printer().print(expr).text
    }

    /// The start of a new line.
    pub(super) fn line(&self, spaces: usize) -> String {
        format!("{BREAK}\n{}", " ".repeat((self.indent + spaces).saturating_sub(self.outdent)))
    }

    pub(super) fn nested(&self, step: usize) -> Self {
        let (indent, own) = (self.indent + step, self.relations.len());
        Scope { indent, qualifies: true, own, is_branch: false, recursion: None, ..self.clone() }
    }

    /// Whether a name certainly means the whole row of a relation that has several columns.
    pub(super) fn is_row(&self, name: &str) -> bool {
        self.relations.iter().all(|(_, columns)| !columns.is_empty() && columns.iter().all(|it| it.0 != name))
            && self.relations.iter().rfind(|it| it.0 == name).is_some_and(|it| it.1.len() > 1)
    }

    pub(super) fn column(&self, path: &[String]) -> Printed {
        let find =
            |columns: &Columns| columns.iter().find(|it| Some(&it.0) == path.last()).map(|it| it.1.clone());
        let text = path.iter().map(|it| quote_ident(it)).collect::<Vec<_>>().join(".");
        let qualified = |relation: &str| format!("{}.{text}", quote_ident(relation));
        match (path, &self.relations[self.own..]) {
            ([_], [(relation, columns)]) if let Some(ty) = find(columns) => {
                simple(if self.qualifies && !relation.is_empty() { qualified(relation) } else { text }, ty)
            }
            ([relation, name], [(only, columns)])
                if !self.qualifies
                    && relation == only
                    && let Some(ty) = find(columns) =>
            {
                simple(quote_ident(name), ty)
            }
            // In a query without FROM, an outer column is written with its relation, and a parameter is not.
            ([_], []) if let [(outer, columns)] = self.relations.as_slice() => match find(columns) {
                Some(ty) if !self.is_body && !outer.is_empty() => simple(qualified(outer), ty),
                ty => simple(text, ty.flatten()),
            },
            ([relation, _], _) => {
                simple(text, self.relations.iter().rfind(|it| it.0 == *relation).and_then(|it| find(&it.1)?))
            }
            _ => simple(text, None),
        }
    }

    /// A subquery of an expression, in parentheses.
    pub(super) fn subquery(&self, query: &Query) -> Printed {
        match (Scope { shows_names: false, ..self.nested(STEP) }).query(query, &Vec::new()) {
            Some((text, mut columns)) => simple(format!("({text})"), columns.pop().and_then(|it| it.1)),
            None => simple(format!("({})", text_of(query)), None),
        }
    }

    /// The text of a query whose columns are to be the `wanted` ones, and the columns as it has written them.
    pub(super) fn query(mut self, query: &Query, wanted: &Columns) -> Option<(String, Columns)> {
        let mut text = self.with_clause(query)?;
        let keys = match query.order_by.as_ref().map(|it| &it.kind) {
            Some(OrderByKind::Expressions(keys)) => keys.as_slice(),
            Some(OrderByKind::All(_)) => return None,
            None => &[],
        };
        let (body, columns) = self.clone().body(&query.body, wanted, keys)?;
        text += &body;
        if !keys.is_empty() && !matches!(*query.body, SetExpr::Select(_)) {
            let position = |key: &OrderByExpr| match &key.expr {
                Expr::Identifier(name) => Some(sort_key(
                    &(columns.iter().position(|it| it.0 == folded(name))? + 1).to_string(),
                    key,
                )),
                Expr::Value(number) => Some(sort_key(&number.to_string(), key)),
                _ => None,
            };
            let keys: Vec<String> = keys.iter().map(position).collect::<Option<_>>()?;
            text += &format!("{}ORDER BY {}", self.line(2), keys.join(", "));
        }
        text += &self.limits(query)?;
        text += &self.locks(query);
        Some((text, columns))
    }

    fn limits(&self, query: &Query) -> Option<String> {
        let (limit, offset) = match &query.limit_clause {
            Some(LimitClause::LimitOffset { limit, offset, .. }) => (limit.as_ref(), offset.as_ref()),
            Some(LimitClause::OffsetCommaLimit { .. }) => return None,
            None => (None, None),
        };
        let limit = match &query.fetch {
            Some(fetch) if fetch.percent => return None,
            Some(fetch) => {
                // The parser keeps the count of WITH TIES as a LIMIT.
                let count =
                    fetch.quantity.as_ref().or(limit).map_or_else(|| "1".to_owned(), |it| self.text(it));
                Some(match fetch.with_ties {
                    true => format!("FETCH FIRST ({count}) ROWS WITH TIES"),
                    false => format!("LIMIT {count}"),
                })
            }
            None => limit.map(|it| format!("LIMIT {}", self.text(it))),
        };
        let offset = offset.map(|it| format!("OFFSET {}", self.text(&it.value)));
        Some(offset.into_iter().chain(limit).map(|it| self.line(1) + &it).collect())
    }

    /// The locking clauses, with a line for each locked relation.
    fn locks(&self, query: &Query) -> String {
        let mut text = String::new();
        for clause in query.locks.iter().map(LockingClause::of) {
            let strength = match clause.lock {
                RowLock::KeyShare => "KEY SHARE",
                RowLock::Share => "SHARE",
                RowLock::NoKeyUpdate => "NO KEY UPDATE",
                _ => "UPDATE",
            };
            let wait = match clause.wait {
                LockWait::Block => "",
                LockWait::Skip => " SKIP LOCKED",
                LockWait::Fail => " NOWAIT",
            };
            let names = clause.of.map(|it| vec![folded(&it)]).or_else(|| self.table_names(&query.body));
            let targets: Vec<String> = match names {
                Some(names) => names.iter().map(|it| format!(" OF {}", quote_ident(it))).collect(),
                None => vec![String::new()],
            };
            text.extend(targets.iter().map(|of| format!("{}FOR {strength}{of}{wait}", self.line(1))));
        }
        text
    }

    /// The names of a query's relations, if all of them are stored ones that a locking clause can name.
    fn table_names(&self, body: &SetExpr) -> Option<Vec<String>> {
        let SetExpr::Select(select) = body else { return None };
        let is_stored = |factor: &TableFactor| {
            matches!(factor, TableFactor::Table { name, args: None, .. }
                if !idents(name).iter().any(|name| self.with_queries.iter().any(|it| it.0 == folded(name))))
        };
        let names: Vec<String> =
            factors(&select.from).map(|it| name_of(it).filter(|_| is_stored(it))).collect::<Option<_>>()?;
        (!names.is_empty() && are_distinct(&names)).then_some(names)
    }

    fn with_clause(&mut self, query: &Query) -> Option<String> {
        let Some(with) = &query.with else { return Some(String::new()) };
        if with.recursive {
            self.with_queries.extend(with.cte_tables.iter().map(|it| (folded(&it.alias.name), Vec::new())));
        }
        let mut items = Vec::new();
        for named in &with.cte_tables {
            let recursion = (with.recursive && named.query.with.is_none()).then(|| named.alias.clone());
            let (text, mut columns) = Scope { shows_names: true, recursion, ..self.nested(STEP) }
                .query(&named.query, &Vec::new())?;
            let (alias, line) = (aliased(&named.alias, &mut columns), self.line(STEP));
            let materialized = named.materialized.as_ref().map(|it| format!("{it} ")).unwrap_or_default();
            items.push(format!("{alias} AS {materialized}({line}{text}{line})"));
            self.with_queries.push((folded(&named.alias.name), columns));
        }
        Some(format!(
            " WITH {}{}{}",
            if with.recursive { "RECURSIVE " } else { "" },
            items.join(", "),
            self.line(0)
        ))
    }

    fn body(mut self, body: &SetExpr, wanted: &Columns, keys: &[OrderByExpr]) -> Option<(String, Columns)> {
        match body {
            SetExpr::Select(select) => self.select(select, wanted, keys),
            SetExpr::Values(values) => Some(self.values(values))
                .filter(|(_, own)| own.iter().zip(wanted).all(|(own, it)| own.0 == it.0)),
            SetExpr::Query(query) => {
                self.query(query, wanted).map(|(text, columns)| (format!("({text})"), columns))
            }
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let all = match set_quantifier {
                    SetQuantifier::All => " ALL",
                    SetQuantifier::None | SetQuantifier::Distinct => "",
                    _ => return None,
                };
                let (left, right) = (unwrapped(left), unwrapped(right));
                let is_chain = matches!(left, SetExpr::SetOperation { op: own, set_quantifier: its, .. } if (own, its) == (op, set_quantifier));
                let (left, mut columns, before) = self.branch(left, wanted, is_chain, self.shows_names)?;
                if let Some(alias) = self.recursion.take() {
                    let mut own = columns.clone();
                    aliased(&alias, &mut own);
                    self.with_queries.push((folded(&alias.name), own));
                }
                let (right, others, after) = self.branch(right, wanted, false, !wanted.is_empty())?;
                for (at, (_, ty)) in columns.iter_mut().enumerate() {
                    ty.take_if(|ty| others.get(at).and_then(|it| it.1.as_ref()) != Some(ty));
                }
                Some((format!("{left}{before}{op}{all}{after}{right}"), columns))
            }
            _ => None,
        }
    }

    /// One side of a set operation, its columns, and the space between it and the operator.
    fn branch(
        &self,
        side: &SetExpr,
        wanted: &Columns,
        is_chain: bool,
        shows_names: bool,
    ) -> Option<(String, Columns, String)> {
        let is_nested = !is_chain && matches!(side, SetExpr::SetOperation { .. });
        let scope = Scope { shows_names, is_branch: true, ..self.nested(if is_nested { STEP } else { 0 }) };
        let (text, columns) = scope.body(side, wanted, &[])?;
        Some(match is_nested {
            true => (format!("({}{text}{})", self.line(STEP), self.line(0)), columns, " ".to_owned()),
            false => (text, columns, self.line(0)),
        })
    }

    fn values(&self, values: &Values) -> (String, Columns) {
        let printer = self.printer();
        let width = values.rows.first().map_or(0, |row| row.content.len());
        let (mut rows, mut columns) = (vec![Vec::<String>::new(); values.rows.len()], Columns::new());
        for at in 0..width {
            let items: Vec<Printed> = values
                .rows
                .iter()
                .filter_map(|row| row.content.get(at))
                .map(|it| printer.print(it))
                .collect();
            let ty = printer.common_type(&items);
            for (row, item) in rows.iter_mut().zip(&items) {
                row.push(printer.labelled(item, ty.as_ref()));
            }
            columns.push((format!("column{}", at + 1), ty));
        }
        (format!(" VALUES {}", listed(&rows, |row| format!("({})", row.join(",")))), columns)
    }

    fn select(
        mut self,
        select: &Select,
        wanted: &Columns,
        keys: &[OrderByExpr],
    ) -> Option<(String, Columns)> {
        let GroupByExpr::Expressions(groups, modifiers) = &select.group_by else { return None };
        if select.qualify.is_some() || !modifiers.is_empty() {
            return None;
        }
        let from: Vec<String> =
            select.from.iter().map(|it| Some(self.joined(it)?.0)).collect::<Option<_>>()?;
        let output = |(at, item)| self.output(item, wanted.get::<usize>(at));
        let outputs: Vec<Output<'_>> =
            select.projection.iter().enumerate().map(output).collect::<Option<_>>()?;
        let mut text = match &select.distinct {
            Some(Distinct::Distinct) => " SELECT DISTINCT".to_owned(),
            Some(Distinct::On(keys)) => {
                format!(" SELECT DISTINCT ON ({})", listed(keys, |it| self.key(it, &outputs)))
            }
            Some(Distinct::All) | None => " SELECT".to_owned(),
        };
        for (at, Output { expr, name, value, .. }) in outputs.iter().enumerate() {
            let space = match at {
                _ if value.text.starts_with(BREAK) => String::new(),
                0 => " ".to_owned(),
                _ => self.line(4),
            };
            text += &format!("{}{space}{}", if at == 0 { "" } else { "," }, value.text);
            let is_implied =
                column_name(expr) == *name && (is_column(expr) || !self.shows_names && name == "?column?");
            text.extend((!is_implied).then(|| format!(" AS {}", quote_ident(name))));
        }
        let windows = listed(&select.named_window, |it| match &it.1 {
            NamedWindowExpr::WindowSpec(window) => format!("{} AS {}", it.0, self.printer().window(window)),
            NamedWindowExpr::NamedWindow(_) => it.to_string(),
        });
        let distinct = if groups.iter().any(is_distinct_marker) { "DISTINCT " } else { "" };
        let groups = groups.iter().filter(|it| !is_distinct_marker(it));
        let groups: Vec<String> = groups.map(|it| self.group(it, &outputs)).collect::<Option<_>>()?;
        for (spaces, word, clause) in [
            (3, "FROM", from.join(&format!(",{}", self.line(4)))),
            (2, "WHERE", listed(&select.selection, |it| self.text(it))),
            (2, "GROUP BY", format!("{distinct}{}", groups.join(", "))),
            (1, "HAVING", listed(&select.having, |it| self.text(it))),
            (2, "WINDOW", windows),
            (2, "ORDER BY", listed(keys, |it| sort_key(&self.key(&it.expr, &outputs), it))),
        ] {
            text.extend((!clause.is_empty()).then(|| format!("{}{word} {clause}", self.line(spaces))));
        }
        Some((
            text,
            outputs
                .into_iter()
                .map(|it| (it.written, it.value.ty.filter(|ty| *ty != SqlType::Unknown)))
                .collect(),
        ))
    }

    fn output<'q>(
        &self,
        item: &'q SelectItem,
        wanted: Option<&(String, Option<SqlType>)>,
    ) -> Option<Output<'q>> {
        let (expr, written) = match item {
            SelectItem::UnnamedExpr(expr) => (expr, column_name(expr)),
            SelectItem::ExprWithAlias { expr, alias } => (expr, folded(alias)),
            _ => return None,
        };
        let mut value = self.printer().print(expr);
        if is_untyped(&value) {
            let ty = match wanted {
                Some((_, ty)) => ty.clone(),
                None => (self.shows_names && !self.is_branch).then_some(SqlType::Text),
            };
            value.text = self.printer().labelled(&value, ty.as_ref());
            value.ty = ty;
        }
        Some(Output { expr, name: wanted.map_or_else(|| written.clone(), |it| it.0.clone()), written, value })
    }

    /// A key of ORDER BY or DISTINCT ON, in which a name means an output column before it means an input column.
    fn key(&self, key: &Expr, outputs: &[Output<'_>]) -> String {
        let is_captured =
            |text: &str| outputs.iter().any(|it| quote_ident(&it.name) == text && it.value.text != text);
        let position = match key {
            Expr::Identifier(name) => outputs.iter().position(|it| it.written == folded(name)),
            Expr::Value(value) if let Value::Number(number, _) = &value.value => {
                number.parse::<usize>().ok().and_then(|it| it.checked_sub(1))
            }
            Expr::Nested(inner) => return self.key(inner, outputs),
            _ => None,
        };
        match position.and_then(|at| Some((at, outputs.get(at)?))) {
            Some((at, it)) if it.value.constant || is_captured(&it.value.text) => (at + 1).to_string(),
            Some((_, it)) => self.printer().key(it.expr),
            None if is_captured(&self.text(key)) => Scope { qualifies: true, ..self.clone() }.text(key),
            None => self.printer().key(key),
        }
    }

    /// A key of GROUP BY, in which a name means an input column first.
    fn group(&self, key: &Expr, outputs: &[Output<'_>]) -> Option<String> {
        let own = &self.relations[self.own..];
        let is_input = |name: String| own.iter().flat_map(|it| &it.1).any(|it| it.0 == name);
        let sets = |sets: &[Vec<Expr>], is_enclosed: bool| -> Option<String> {
            let set = |set: &Vec<Expr>| -> Option<String> {
                let keys: Vec<String> =
                    set.iter().map(|it| self.group(it, outputs)).collect::<Option<_>>()?;
                // The parser takes a leading parenthesis, as in `(a)::text`, for that of a whole list.
                let is_bare = !is_enclosed
                    && matches!((set.as_slice(), keys.as_slice()), ([key], [text])
                    if !text.starts_with('(') || matches!(key, Expr::Function(_) | Expr::BinaryOp { .. }));
                Some(if is_bare { keys.join(", ") } else { format!("({})", keys.join(", ")) })
            };
            Some(sets.iter().map(set).collect::<Option<Vec<_>>>()?.join(", "))
        };
        let are_inputs = |sets: &[Vec<Expr>]| {
            sets.iter().flatten().all(|it| match it {
                Expr::Identifier(name) => is_input(folded(name)),
                other => !is_position_or_list(other),
            })
        };
        match key {
            Expr::Rollup(all) if are_inputs(all) => Some(format!("ROLLUP({})", sets(all, false)?)),
            Expr::Cube(all) if are_inputs(all) => Some(format!("CUBE({})", sets(all, false)?)),
            Expr::GroupingSets(all) if are_inputs(all) => {
                Some(format!("GROUPING SETS ({})", sets(all, true)?))
            }
            Expr::Identifier(name) if is_input(folded(name)) => Some(self.text(key)),
            Expr::Identifier(_) if own.iter().all(|it| !it.1.is_empty()) => Some(self.key(key, outputs)),
            // These may name output columns. An expression as it was written might not match its printed form in the select list.
            Expr::Identifier(_)
            | Expr::Rollup(_)
            | Expr::Cube(_)
            | Expr::GroupingSets(_)
            | Expr::Tuple(_) => {
                let has_only_names =
                    visit_expressions(key, |it| match is_column(it) || is_position_or_list(it) {
                        true => ControlFlow::Continue(()),
                        false => ControlFlow::Break(()),
                    })
                    .is_continue();
                (has_only_names && outputs.iter().all(|it| it.name == it.written)).then(|| text_of(key))
            }
            Expr::Nested(inner) => self.group(inner, outputs),
            _ => Some(self.key(key, outputs)),
        }
    }
}

/// A branch of a set operation without parentheses that enclose no further clause.
fn unwrapped(branch: &SetExpr) -> &SetExpr {
    match branch {
        SetExpr::Query(query)
            if let Query {
                with: None, order_by: None, limit_clause: None, fetch: None, locks, body, ..
            } = &**query
                && locks.is_empty() =>
        {
            unwrapped(body)
        }
        _ => branch,
    }
}
