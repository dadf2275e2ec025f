//! The SEARCH and CYCLE clauses of a recursive query. As in PostgreSQL, they are rewritten into columns that both terms compute.

use crate::cursor::Cursor;
use crate::text::Text;
use crate::{column_name, folded, idents, parse_expression, parse_query, text_of, tokenize};
use datafusion::sql::sqlparser::ast::{Cte, Ident, Select, SelectItem, SetExpr, SetOperator, TableFactor};
use quiver_base::{Error, Result, SqlState};

/// A column that a clause adds, with its expression in each term. The second reads the added columns of the previous step.
struct Added {
    name: Ident,
    first: String,
    next: String,
}

#[derive(Default)]
struct Traversal {
    keys: Vec<Ident>,
    added: Vec<Added>,
    /// The column that marks a cycle, and its value in a row that closes one.
    mark: Option<(Ident, String)>,
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message)
}

fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|it| it.to_string()).collect::<Vec<_>>().join(", ")
}

impl Added {
    /// The array of the keys of all rows that led to a row.
    fn path(name: Ident, keys: &str) -> Added {
        Added { first: format!("ARRAY[ROW({keys})]"), next: format!("{name} || ARRAY[ROW({keys})]"), name }
    }
}

impl Cursor<'_> {
    /// The clauses after the WITH query that begins at `start`. `has_inner` says that a query within it has such clauses too.
    pub(super) fn skip_traversal(&mut self, start: usize, has_inner: bool) -> Result<()> {
        let (definition, mut traversal) = (self.since(start).sql().1, Traversal::default());
        self.findings.traversals += 1;
        if self.take("search") {
            let is_deep = self.expect_any(&["depth first by", "breadth first by"])?.starts_with("depth");
            let (keys, name) = self.keys_and_column(&mut traversal)?;
            // PostgreSQL could not load a dump of the rewritten text, because it cannot take a field of an anonymous row.
            if !is_deep && !self.findings.is_statement {
                return Err(Error::unsupported("SEARCH BREADTH FIRST in a view or another embedded query"));
            }
            traversal.added.push(match is_deep {
                true => Added::path(name, &keys),
                false => Added {
                    first: format!("ROW(0::bigint, {keys})"),
                    next: format!("ROW(({name}).f1 + 1, {keys})"),
                    name,
                },
            });
        }
        if self.take("cycle") {
            let (keys, name) = self.keys_and_column(&mut traversal)?;
            let (yes, no) = match self.is("to") {
                true => (self.constant_after("to")?, self.constant_after("default")?),
                false => ("true".to_owned(), "false".to_owned()),
            };
            self.expect("using")?;
            let path = self.ident()?;
            let mark = |test: &str| format!("CASE WHEN {test} THEN {yes} ELSE {no} END");
            let (first, next) = (mark("false"), mark(&format!("ROW({keys}) = ANY ({path})")));
            traversal.added.extend([Added { name: name.clone(), first, next }, Added::path(path, &keys)]);
            traversal.mark = Some((name, yes));
        }
        // Each level would parse the levels within it again.
        if has_inner {
            return Err(Error::unsupported("SEARCH or CYCLE within a query that has one of them"));
        }
        let cte = parse_query(&format!("WITH {definition} SELECT 1"))?
            .with
            .and_then(|mut with| with.cte_tables.pop());
        let text = traversal.rewritten(cte.ok_or_else(|| self.syntax_error())?)?;
        self.respell_whole(start, tokenize(&Text::new(&text))?.into_iter().map(|it| it.token).collect());
        Ok(())
    }

    /// `a, b SET column`.
    fn keys_and_column(&mut self, traversal: &mut Traversal) -> Result<(String, Ident)> {
        let keys = self.list(Self::ident)?;
        if keys.iter().map(folded).collect::<std::collections::HashSet<_>>().len() < keys.len() {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                "search or cycle column specified more than once",
            ));
        }
        traversal.keys.extend_from_slice(&keys);
        self.expect("set")?;
        Ok((listed(keys), self.ident()?))
    }

    fn constant_after(&mut self, word: &str) -> Result<String> {
        self.expect(word)?;
        let start = self.at;
        self.skip_operand()?;
        Ok(self.since(start).sql().1.to_owned())
    }
}

impl Traversal {
    /// The text of the WITH query with the added columns.
    fn rewritten(&self, cte: Cte) -> Result<String> {
        let (name, query) = (cte.alias.name, *cte.query);
        if query.order_by.is_some()
            || query.limit_clause.is_some()
            || query.fetch.is_some()
            || !query.locks.is_empty()
        {
            return Err(Error::unsupported("ORDER BY, LIMIT or FOR UPDATE in a recursive query"));
        }
        let SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, left, right } = *query.body
        else {
            return Err(Error::unsupported("SEARCH or CYCLE in a query that is not recursive"));
        };
        let SetExpr::Select(mut step) = *right else {
            return Err(Error::unsupported("SEARCH or CYCLE with a recursive term that is no plain SELECT"));
        };
        let mut columns: Vec<Ident> = cte.alias.columns.into_iter().map(|it| it.name).collect();
        columns.extend(output_names(&left).unwrap_or_default().into_iter().skip(columns.len()));
        self.check_names(&columns)?;
        self.extend_step(&mut step, &name)?;
        let (own, added) = (listed(columns), listed(self.added.iter().map(|it| &it.name)));
        let (first, next) =
            (listed(self.added.iter().map(|it| &it.first)), listed(self.added.iter().map(|it| &it.next)));
        let (with, left, step) =
            (query.with.as_ref().map(text_of).unwrap_or_default(), text_of(&left), text_of(&step));
        let first = format!("SELECT *, {first} FROM ({left}) AS first_term ({own})");
        let next = format!("SELECT {own}, {next} FROM ({step}) AS next_term ({own}, {added})");
        Ok(format!("{name} ({own}, {added}) AS ({with} {first} UNION {set_quantifier} {next})"))
    }

    fn check_names(&self, columns: &[Ident]) -> Result<()> {
        let mut names: std::collections::HashSet<String> = columns.iter().map(folded).collect();
        if names.is_empty() {
            return Err(Error::unsupported("SEARCH or CYCLE without a list of the query's columns"));
        }
        if let Some(key) = self.keys.iter().map(folded).find(|key| !names.contains(key)) {
            return Err(invalid(format!("column \"{key}\" not in WITH query column list")));
        }
        match self.added.iter().map(|it| folded(&it.name)).find(|name| !names.insert(name.clone())) {
            Some(name) => {
                Err(invalid(format!("column name \"{name}\" already used in WITH query column list")))
            }
            None => Ok(()),
        }
    }

    /// Makes the recursive term pass on the added columns, and stop at rows that close a cycle.
    fn extend_step(&self, step: &mut Select, query: &Ident) -> Result<()> {
        let mut relations = step
            .from
            .iter()
            .flat_map(|it| std::iter::once(&it.relation).chain(it.joins.iter().map(|join| &join.relation)));
        let own = relations.find_map(|relation| match relation {
            TableFactor::Table { name, alias, .. } if idents(name).iter().map(folded).eq([folded(query)]) => {
                Some(alias.as_ref().map_or(query, |it| &it.name).clone())
            }
            _ => None,
        });
        let own = own.ok_or_else(|| {
            Error::unsupported("SEARCH or CYCLE without a recursive reference in the top FROM clause")
        })?;
        let expands_own = |item: &SelectItem| match item {
            SelectItem::Wildcard(_) => true,
            SelectItem::QualifiedWildcard(..) => {
                item.to_string().replace('"', "").eq_ignore_ascii_case(&format!("{}.*", own.value))
            }
            _ => false,
        };
        if step.projection.iter().any(expands_own) {
            return Err(Error::unsupported(
                "SEARCH or CYCLE with * for the columns of the recursive reference",
            ));
        }
        for added in &self.added {
            step.projection
                .push(SelectItem::UnnamedExpr(parse_expression(&format!("{own}.{}", added.name))?));
        }
        if let Some((mark, value)) = &self.mark {
            let rest =
                step.selection.as_ref().map(|it| format!(" AND ({})", text_of(it))).unwrap_or_default();
            step.selection = Some(parse_expression(&format!("{own}.{mark} <> {value}{rest}"))?);
        }
        Ok(())
    }
}

/// The names of the columns of a plain SELECT without `*`.
fn output_names(term: &SetExpr) -> Option<Vec<Ident>> {
    let name = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) => Some(Ident::with_quote('"', column_name(expr))),
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.clone()),
        _ => None,
    };
    term.as_select()?.projection.iter().map(name).collect()
}
