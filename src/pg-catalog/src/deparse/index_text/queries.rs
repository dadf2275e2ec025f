//! Lays out the query of a view as `pg_get_viewdef` does, with a line for each column, join and clause.

use super::{Printed, Printer, Shape, simple, typed};
use crate::context::CatalogContext;
use crate::context::names::{quote_ident, regclass, regtype};
use crate::live_columns;
use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, JoinConstraint, JoinOperator, LimitClause, NamedWindowExpr, OrderByExpr,
    OrderByKind, Query, Select, SelectItem, SetExpr, SetQuantifier, TableAlias, TableFactor, TableWithJoins,
    Value, Values,
};
use quiver_base::{SqlType, TableId};
use quiver_catalog::{View, enum_within};
use quiver_parser::{column_name, folded, idents, text_of};

/// The indentation of a subquery.
const STEP: usize = 8;

/// Names, with their types if those are known. The list is empty if the names are not known either.
type Columns = Vec<(String, Option<SqlType>)>;

/// The text of a view's query, or `None` if it has a clause that must stay as it was written.
pub(crate) fn view_text(
    context: &CatalogContext,
    view: &View,
    query: &Query,
    pretty: bool,
) -> Option<String> {
    // The parser keeps some clauses as markers in other parts of the tree, and only `text_of` spells these out.
    if text_of(query).replace('\'', "") != query.to_string().replace('\'', "") {
        return None;
    }
    let columns: Columns =
        view.columns.iter().map(|(name, ty)| (name.clone(), nameable(context, ty))).collect();
    let (relations, with_queries) = (Vec::new(), Vec::new());
    let scope = Scope {
        context,
        pretty,
        indent: 0,
        qualifies: false,
        shows_names: true,
        relations,
        own: 0,
        with_queries,
    };
    Some(scope.query(query, &columns)?.0)
}

/// The names that the expressions of one query level can refer to, and how they are printed.
#[derive(Clone)]
pub(super) struct Scope<'a> {
    context: &'a CatalogContext,
    pretty: bool,
    indent: usize,
    /// Whether a column is written with its relation even if there is only one.
    qualifies: bool,
    /// Whether the names of the output columns matter. Those of a subquery in an expression do not.
    shows_names: bool,
    /// The relations of the outer levels, and from the position `own` on those of this one.
    relations: Vec<(String, Columns)>,
    own: usize,
    with_queries: Vec<(String, Columns)>,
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
fn nameable(context: &CatalogContext, ty: &SqlType) -> Option<SqlType> {
    let is_found = |oid| regtype(context, &ty.leaf().to_string()).is_ok_and(|found| found == Some(oid));
    enum_within(ty).is_none_or(is_found).then(|| ty.clone())
}

fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

/// An alias, which also renames the first columns.
fn aliased(alias: &TableAlias, columns: &mut Columns) -> String {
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

impl Scope<'_> {
    fn printer(&self) -> Printer<'_> {
        Printer { table: None, value: None, scope: Some(self), pretty: self.pretty }
    }

    fn text(&self, expr: &Expr) -> String {
        self.printer().print(expr).text
    }

    /// The start of a new line.
    pub(super) fn line(&self, spaces: usize) -> String {
        format!("\n{}", " ".repeat(self.indent + spaces))
    }

    fn nested(&self, step: usize) -> Self {
        Scope { indent: self.indent + step, qualifies: true, own: self.relations.len(), ..self.clone() }
    }

    pub(super) fn column(&self, path: &[String]) -> Printed {
        let find =
            |columns: &Columns| columns.iter().find(|it| Some(&it.0) == path.last()).map(|it| it.1.clone());
        let text = path.iter().map(|it| quote_ident(it)).collect::<Vec<_>>().join(".");
        match (path, &self.relations[self.own..]) {
            ([_], [(relation, columns)]) if let Some(ty) = find(columns) => {
                match self.qualifies && !relation.is_empty() {
                    true => simple(format!("{}.{text}", quote_ident(relation)), ty),
                    false => simple(text, ty),
                }
            }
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
    fn query(mut self, query: &Query, wanted: &Columns) -> Option<(String, Columns)> {
        if query.fetch.is_some() || !query.locks.is_empty() {
            return None;
        }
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
        if let Some(clause) = &query.limit_clause {
            let LimitClause::LimitOffset { limit, offset, .. } = clause else { return None };
            text.extend(offset.iter().map(|it| format!("{}OFFSET {}", self.line(1), self.text(&it.value))));
            text.extend(limit.iter().map(|it| format!("{}LIMIT {}", self.line(1), self.text(it))));
        }
        Some((text, columns))
    }

    fn with_clause(&mut self, query: &Query) -> Option<String> {
        let Some(with) = &query.with else { return Some(String::new()) };
        if with.recursive {
            self.with_queries.extend(with.cte_tables.iter().map(|it| (folded(&it.alias.name), Vec::new())));
        }
        let mut items = Vec::new();
        for named in &with.cte_tables {
            let (text, mut columns) =
                Scope { shows_names: true, ..self.nested(STEP) }.query(&named.query, &Vec::new())?;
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

    fn body(self, body: &SetExpr, wanted: &Columns, keys: &[OrderByExpr]) -> Option<(String, Columns)> {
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
                let branch = |side: &SetExpr, is_chain: bool, shows_names: bool| {
                    let is_nested = !is_chain && matches!(side, SetExpr::SetOperation { .. });
                    let scope = Scope { shows_names, ..self.nested(if is_nested { STEP } else { 0 }) };
                    let (text, columns) = scope.body(side, wanted, &[])?;
                    Some(match is_nested {
                        true => {
                            (format!("({}{text}{})", self.line(STEP), self.line(0)), columns, " ".to_owned())
                        }
                        false => (text, columns, self.line(0)),
                    })
                };
                let (left, mut columns, before) = branch(left, is_chain, self.shows_names)?;
                let (right, others, after) = branch(right, false, !wanted.is_empty())?;
                for (at, (_, ty)) in columns.iter_mut().enumerate() {
                    ty.take_if(|ty| others.get(at).and_then(|it| it.1.as_ref()) != Some(ty));
                }
                Some((format!("{left}{before}{op}{all}{after}{right}"), columns))
            }
            _ => None,
        }
    }

    fn values(&self, values: &Values) -> (String, Columns) {
        let rows: Vec<Vec<Printed>> = values
            .rows
            .iter()
            .map(|row| row.content.iter().map(|it| self.printer().print(it)).collect())
            .collect();
        let column = |(at, first): (usize, &Printed)| {
            let ty = first
                .ty
                .clone()
                .filter(|_| rows.iter().all(|row| row.get(at).is_some_and(|it| it.ty == first.ty)));
            (
                format!("column{}", at + 1),
                ty.map(|ty| if ty == SqlType::Unknown { SqlType::Text } else { ty }),
            )
        };
        let columns: Columns = rows.first().into_iter().flatten().enumerate().map(column).collect();
        let item =
            |(at, value)| typed(value, columns.get::<usize>(at).and_then(|it| it.1.as_ref()), self.pretty);
        let text = listed(&rows, |row| {
            format!("({})", row.iter().enumerate().map(item).collect::<Vec<_>>().join(","))
        });
        (format!(" VALUES {text}"), columns)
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
                _ if value.text.starts_with('\n') => String::new(),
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
        let groups: Vec<String> = groups.iter().map(|it| self.group(it, &outputs)).collect::<Option<_>>()?;
        for (spaces, word, clause) in [
            (3, "FROM", from.join(&format!(",{}", self.line(4)))),
            (2, "WHERE", listed(&select.selection, |it| self.text(it))),
            (2, "GROUP BY", groups.join(", ")),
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
        if value.ty == Some(SqlType::Unknown) {
            value.text = typed(&value, wanted.and_then(|it| it.1.as_ref()), self.pretty);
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
        match key {
            Expr::Identifier(name) if is_input(folded(name)) => Some(self.text(key)),
            Expr::Identifier(_) if own.iter().all(|it| !it.1.is_empty()) => Some(self.key(key, outputs)),
            // These may name output columns.
            Expr::Identifier(_)
            | Expr::Rollup(_)
            | Expr::Cube(_)
            | Expr::GroupingSets(_)
            | Expr::Tuple(_) => outputs.iter().all(|it| it.name == it.written).then(|| text_of(key)),
            Expr::Nested(inner) => self.group(inner, outputs),
            _ => Some(self.key(key, outputs)),
        }
    }

    /// An item of FROM with its joins. Its relations enter the scope.
    fn joined(&mut self, item: &TableWithJoins) -> Option<(String, Columns)> {
        let (mut text, mut columns) = self.relation(&item.relation)?;
        for join in &item.joins {
            let (mut right, others) = self.relation(&join.relation)?;
            if self.pretty && matches!(join.relation, TableFactor::NestedJoin { alias: None, .. }) {
                right = format!("({right})");
            }
            let (kind, constraint) = match &join.join_operator {
                JoinOperator::Join(it) | JoinOperator::Inner(it) | JoinOperator::CrossJoin(it) => ("", it),
                JoinOperator::Left(it) | JoinOperator::LeftOuter(it) => ("LEFT ", it),
                JoinOperator::Right(it) | JoinOperator::RightOuter(it) => ("RIGHT ", it),
                JoinOperator::FullOuter(it) => ("FULL ", it),
                _ => return None,
            };
            let is_known = !columns.is_empty() && !others.is_empty();
            let merged: Vec<String> = match constraint {
                JoinConstraint::Using(names) => names.iter().flat_map(idents).map(|it| folded(&it)).collect(),
                JoinConstraint::Natural if !is_known => return None,
                JoinConstraint::Natural => columns
                    .iter()
                    .map(|it| it.0.clone())
                    .filter(|name| others.iter().any(|it| it.0 == *name))
                    .collect(),
                _ => Vec::new(),
            };
            text += &self.line(5);
            text += &match constraint {
                JoinConstraint::On(on) if self.pretty => format!("{kind}JOIN {right} ON {}", self.text(on)),
                JoinConstraint::On(on) => format!("{kind}JOIN {right} ON ({})", self.text(on)),
                _ if !merged.is_empty() => {
                    format!("{kind}JOIN {right} USING ({})", listed(&merged, |it| quote_ident(it)))
                }
                _ if kind.is_empty() => format!("CROSS JOIN {right}"),
                _ => format!("{kind}JOIN {right} ON TRUE"),
            };
            text = self.printer().wrapped(text, None, Shape::Simple).text;
            let rest = columns.into_iter().chain(others).filter(|it| !merged.contains(&it.0));
            columns =
                merged.iter().map(|name| (name.clone(), None)).chain(rest).filter(|_| is_known).collect();
        }
        Some((text, columns))
    }

    fn relation(&mut self, factor: &TableFactor) -> Option<(String, Columns)> {
        let (mut text, mut name, mut columns, alias) = match factor {
            TableFactor::Table { name, args: None, alias, version: None, sample: None, .. } => {
                let path: Vec<String> = idents(name).iter().map(folded).collect();
                let text = path.iter().map(|it| quote_ident(it)).collect::<Vec<_>>().join(".");
                let named = self.with_queries.iter().rfind(|it| path == std::slice::from_ref(&it.0));
                let columns = named.map(|it| it.1.clone()).or_else(|| self.stored_columns(&text));
                (text, path.last()?.clone(), columns.unwrap_or_default(), alias)
            }
            TableFactor::Derived { lateral, subquery, alias, sample: None } => {
                let mut scope = Scope { shows_names: true, ..self.nested(STEP) };
                if !lateral {
                    scope.relations.truncate(self.own);
                    scope.own = self.own;
                }
                let (text, columns) = scope.query(subquery, &Vec::new())?;
                (format!("{}({text})", if *lateral { "LATERAL " } else { "" }), String::new(), columns, alias)
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                return self.joined(table_with_joins);
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                self.qualifies = true;
                let (text, columns) = self.clone().joined(table_with_joins)?;
                (if self.pretty { format!("({text})") } else { text }, String::new(), columns, alias)
            }
            TableFactor::Table { alias, .. }
            | TableFactor::Function { alias, .. }
            | TableFactor::UNNEST { alias, .. } => {
                self.relations
                    .push((alias.as_ref().map(|it| folded(&it.name)).unwrap_or_default(), Vec::new()));
                return Some((text_of(factor), Vec::new()));
            }
            _ => return None,
        };
        if let Some(alias) = alias {
            text += &format!(" {}", aliased(alias, &mut columns));
            name = folded(&alias.name);
        }
        self.relations.push((name, columns.clone()));
        Some((text, columns))
    }

    fn stored_columns(&self, name: &str) -> Option<Columns> {
        let context = self.context;
        let (database, id) = (&context.database, TableId(regclass(context, name).ok()??));
        Some(match database.tables.get(&id) {
            Some(table) => {
                live_columns(table).iter().map(|it| (it.name.clone(), nameable(context, &it.ty))).collect()
            }
            None => database
                .views
                .get(&id)?
                .columns
                .iter()
                .map(|(name, ty)| (name.clone(), nameable(context, ty)))
                .collect(),
        })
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
