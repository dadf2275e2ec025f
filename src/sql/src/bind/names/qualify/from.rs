//! FROM clauses: which relations there are, by which names, and what each of them may refer to.

use super::super::relations::relation_name;
use super::queries::{renamed, select_all_of};
use super::scope::{Columns, Relation, Space};
use super::{Reader, Resolver, errors};
use crate::bind::context::Binder;
use crate::bind::functions::sets;
use crate::bind::prepare::query_of;
use crate::parser::folded;
use datafusion::sql::sqlparser::ast::*;
use quiver_base::{Error, Result, SqlState};

/// What stands before a relation in its FROM clause: a lateral one may refer to it.
pub(super) struct Before<'a> {
    space: &'a Space,
    /// Whether a RIGHT or FULL JOIN keeps the relation from that.
    barred: bool,
    rest: Option<&'a Before<'a>>,
}

impl Before<'_> {
    fn is_empty(&self) -> bool {
        self.space.relations.is_empty() && self.rest.is_none_or(Before::is_empty)
    }
}

impl Resolver<'_> {
    /// Reads a FROM clause. Returns what the rest of the SELECT sees of it.
    pub(super) fn from(&mut self, from: &mut [TableWithJoins]) -> Result<Space> {
        let mut whole = Space::default();
        for item in from {
            let space = self.joined(item, &Before { space: &whole, barred: false, rest: None })?;
            self.check_names(&whole, &space)?;
            whole.append(space);
        }
        Ok(whole)
    }

    fn joined(&mut self, item: &mut TableWithJoins, before: &Before<'_>) -> Result<Space> {
        let mut left = self.factor(&mut item.relation, before)?;
        for join in &mut item.joins {
            let barred = matches!(
                join.join_operator,
                JoinOperator::Right(_) | JoinOperator::RightOuter(_) | JoinOperator::FullOuter(_)
            );
            let right =
                self.factor(&mut join.relation, &Before { space: &left, barred, rest: Some(before) })?;
            self.check_names(&left, &right)?;
            left = self.join(left, right, &mut join.join_operator)?;
        }
        Ok(left)
    }

    fn factor(&mut self, factor: &mut TableFactor, before: &Before<'_>) -> Result<Space> {
        if let TableFactor::NestedJoin { table_with_joins, alias } = factor {
            if alias.is_none() {
                return self.joined(table_with_joins, before);
            }
            let from = vec![(**table_with_joins).clone()];
            let subquery = Box::new(query_of(select_all_of(from)));
            *factor = TableFactor::Derived { lateral: true, subquery, alias: alias.take(), sample: None };
        }
        // The planner has no lateral relation on the right of such a join, nor at the start.
        let can_be_lateral = !before.barred && !before.is_empty();
        let is_function =
            !matches!(factor, TableFactor::Table { args: None, .. } | TableFactor::Derived { .. });
        if is_function {
            sets::expand(factor, true)?;
        }
        let mut relation = match factor {
            TableFactor::Table { name, alias, args, sample, .. } => {
                if sample.is_some() {
                    return Err(Error::unsupported("TABLESAMPLE"));
                }
                match args {
                    None => self.stored(name, alias)?,
                    Some(_) => self.function(name, alias)?,
                }
            }
            TableFactor::Derived { lateral, subquery, alias, .. } => {
                if *lateral {
                    self.open(before);
                }
                *lateral &= can_be_lateral;
                let columns = self.query(subquery, Reader::From);
                self.label_items(subquery);
                let scope = self.scope();
                scope.space = Space::default();
                scope.barred.clear();
                self.derived(columns?, alias)?
            }
            other => return Err(Error::unsupported(format!("{other} in FROM"))),
        };
        relation.is_value = is_function && relation.columns.places().count() == 1;
        let scope = self.scope();
        scope.relations.push(relation);
        Ok(Space::of(scope.relations.len() - 1))
    }

    /// Lets what is read next refer to what stands before it.
    fn open(&mut self, before: &Before<'_>) {
        let mut spaces = vec![before];
        while let Some(rest) = spaces.last().and_then(|last| last.rest) {
            spaces.push(rest);
        }
        let scope = self.scope();
        for before in spaces.into_iter().rev() {
            scope.space.append(before.space.clone());
            if before.barred {
                scope.barred.extend(&before.space.relations);
            }
        }
    }

    /// A table, a view, a system relation or a WITH query.
    fn stored(&mut self, name: &mut ObjectName, alias: &mut Option<TableAlias>) -> Result<Relation> {
        let written = relation_name(name, &self.binder.database.name)?;
        let common = match written.schema {
            None => self.commons.iter().rev().find(|common| common.name == written.name),
            Some(_) => None,
        };
        let (columns, stored) = match common {
            Some(common) => {
                if common.own != common.name {
                    *name = ObjectName::from(vec![Ident::with_quote('"', &common.own)]);
                }
                (Columns::Names(common.columns.clone()), None)
            }
            None => match self.binder.columns_of(&written) {
                Ok(columns) => (columns, Some(written.clone())),
                Err(error) => return Err(errors::at_name(error, name)),
            },
        };
        let is_alias = alias.is_some();
        let called = alias.as_ref().map_or_else(|| written.name.clone(), |alias| folded(&alias.name));
        let own = self.own_name(&called);
        // By itself the planner would call the relation as it is written.
        let is_plain = name.0.len() == 1 && is_read_as(name, &own);
        if own != called || !is_alias && !is_plain {
            give_name(alias, &own);
        }
        let columns = match alias {
            Some(alias) if !alias.columns.is_empty() => {
                let names = columns.places().map(|at| columns.own(at).to_owned()).collect();
                Columns::Names(renamed(names, alias, "table")?)
            }
            _ => columns,
        };
        Ok(Relation { name: called, own, columns, stored, is_alias, is_value: false })
    }

    /// A function whose rows the planner asks for by its name.
    fn function(&mut self, name: &ObjectName, alias: &mut Option<TableAlias>) -> Result<Relation> {
        let function = sets::last_name(name);
        let columns = match self.binder.columns_of_function(&function)? {
            Some(columns) => columns,
            None => Columns::Names(vec!["value".to_owned()]),
        };
        let called = alias.as_ref().map_or_else(|| function.clone(), |alias| folded(&alias.name));
        let own = self.own_name(&called);
        give_name(alias, &own);
        let columns = match alias {
            Some(alias) if !alias.columns.is_empty() => {
                let names = columns.places().map(|at| columns.own(at).to_owned()).collect();
                Columns::Names(renamed(names, alias, "table")?)
            }
            _ => columns,
        };
        Ok(Relation { name: called, own, columns, stored: None, is_alias: true, is_value: false })
    }

    /// A subquery with these columns.
    fn derived(&mut self, columns: Vec<String>, alias: &mut Option<TableAlias>) -> Result<Relation> {
        // One without an alias cannot be named.
        let given = alias.as_ref().map(|alias| folded(&alias.name));
        let own = self.own_name(given.as_deref().unwrap_or("\u{1}unnamed"));
        let called = given.unwrap_or_else(|| own.clone());
        let columns = match alias {
            Some(alias) => renamed(columns, alias, "table")?,
            None => columns,
        };
        give_name(alias, &own);
        Ok(Relation {
            name: called,
            own,
            columns: Columns::Names(columns),
            stored: None,
            is_alias: true,
            is_value: false,
        })
    }

    /// 42712: two relations of one FROM may not have one name, unless they are tables of two schemas.
    fn check_names(&self, left: &Space, right: &Space) -> Result<()> {
        let Some(scope) = self.scopes.last() else { return Ok(()) };
        for at in &right.relations {
            let relation = &scope.relations[*at];
            let is_same = |other: &usize| {
                let other = &scope.relations[*other];
                let are_stored = !other.is_alias && !relation.is_alias && other.stored != relation.stored;
                other.name == relation.name && !(are_stored && other.stored.is_some())
            };
            if left.relations.iter().any(is_same) {
                let message = format!("table name \"{}\" specified more than once", relation.name);
                return Err(Error::new(SqlState::DUPLICATE_ALIAS, message));
            }
        }
        Ok(())
    }
}

impl Binder {
    /// Whether a relation may be named with this schema before it.
    pub(super) fn is_in_schema(&self, relation: &Relation, schema: &str) -> bool {
        let id = match &relation.columns {
            _ if relation.is_alias => return false,
            Columns::Table(table, _) => table.schema,
            Columns::View(view) => view.schema,
            _ => {
                let stored = relation.stored.as_ref();
                return stored.is_some_and(|it| it.schema.as_deref().unwrap_or("pg_catalog") == schema);
            }
        };
        self.database.schemas.get(&id).is_some_and(|it| it.name == schema)
    }
}

/// Whether the planner reads a name as this one.
fn is_read_as(name: &ObjectName, own: &str) -> bool {
    name.0.last().and_then(|part| part.as_ident()).is_some_and(|ident| folded(ident) == own)
}

fn give_name(alias: &mut Option<TableAlias>, own: &str) {
    let name = Ident::with_quote('"', own);
    match alias {
        Some(alias) => alias.name = name,
        None => *alias = Some(TableAlias { explicit: true, name, columns: Vec::new(), at: None }),
    }
}
