//! What names can mean at one place of a statement: relations with their columns, in the order of `*`.

use super::super::relations::RelationName;
use crate::parser::{MARK, shown};
use arrow::datatypes::SchemaRef;
use datafusion::sql::sqlparser::ast::Expr;
use quiver_base::SqlType;
use quiver_cluster::{Table, View};
use quiver_exec::{ROW_COLUMN, SHARD_COLUMN};
use std::sync::Arc;

/// The columns of a relation, each by the name that the planner knows it by. Statements call it by what stands before a mark.
#[derive(Debug)]
pub(crate) enum Columns {
    /// A table's; where its rows are changed, those too that say where a row is.
    Table(Arc<Table>, bool),
    View(Arc<View>),
    Schema(SchemaRef),
    Names(Vec<String>),
}

impl Columns {
    /// The planner's name of a column.
    pub(super) fn own(&self, at: usize) -> &str {
        match self {
            Columns::Table(table, _) => match table.columns.get(at) {
                Some(column) => &column.name,
                None if at == table.columns.len() => SHARD_COLUMN,
                None => ROW_COLUMN,
            },
            Columns::View(view) => &view.columns[at].0,
            Columns::Schema(schema) => schema.field(at).name(),
            Columns::Names(names) => &names[at],
        }
    }

    fn type_of(&self, at: usize) -> Option<SqlType> {
        match self {
            Columns::Table(table, _) => table.columns.get(at).map(|column| column.ty.clone()),
            Columns::View(view) => view.columns.get(at).map(|(_, ty)| ty.clone()),
            Columns::Schema(schema) => SqlType::of_field(schema.field(at)),
            Columns::Names(_) => None,
        }
    }

    /// Places of the columns that exist.
    pub(super) fn places(&self) -> impl Iterator<Item = usize> {
        let end = match self {
            Columns::Table(table, false) => table.columns.len(),
            Columns::Table(table, true) => table.columns.len() + 2,
            Columns::View(view) => view.columns.len(),
            Columns::Schema(schema) => schema.fields().len(),
            Columns::Names(names) => names.len(),
        };
        let is_there = |at: &usize| match self {
            Columns::Table(table, _) => table.columns.get(*at).is_none_or(|column| !column.dropped),
            _ => true,
        };
        (0..end).filter(is_there)
    }

    /// Whether a column only says where a row is: no `*` of a subquery means it.
    pub(super) fn is_hidden(&self, at: usize) -> bool {
        match self {
            Columns::Table(table, _) => at >= table.columns.len(),
            // A table's, some of which an alias has renamed.
            Columns::Names(names) => [SHARD_COLUMN, ROW_COLUMN].contains(&names[at].as_str()),
            Columns::View(_) | Columns::Schema(_) => false,
        }
    }

    /// The column that a statement calls by a name, or that several have it.
    pub(super) fn find(&self, name: &str) -> Match<usize> {
        self.places().filter(|at| is_called(self.own(*at), name)).collect()
    }
}

/// Whether a statement calls something by this name that the planner knows as `own`.
pub(super) fn is_called(own: &str, name: &str) -> bool {
    own.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(MARK))
}

/// What a look-up finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Match<T> {
    None,
    One(T),
    Many,
}

impl<T> FromIterator<T> for Match<T> {
    fn from_iter<I: IntoIterator<Item = T>>(found: I) -> Match<T> {
        let mut found = found.into_iter();
        match (found.next(), found.next()) {
            (None, _) => Match::None,
            (Some(one), None) => Match::One(one),
            (Some(_), Some(_)) => Match::Many,
        }
    }
}

/// A relation of a FROM clause.
#[derive(Debug)]
pub(super) struct Relation {
    /// What the statement calls it.
    pub(super) name: String,
    /// What the planner calls it: no other relation of the statement has this name.
    pub(super) own: String,
    pub(super) columns: Columns,
    /// The name that it is stored by, if it is a table, a view or a system relation.
    pub(super) stored: Option<RelationName>,
    /// Whether the statement gave it the name.
    pub(super) is_alias: bool,
    /// Whether it is a function of plain values: its row is the value itself.
    pub(super) is_value: bool,
}

impl Relation {
    /// The type of a column by the planner's name, where the catalog says it.
    pub(super) fn type_of(&self, column: &str) -> Option<SqlType> {
        let at = self.columns.places().find(|at| self.columns.own(*at) == column)?;
        self.columns.type_of(at)
    }
}

/// A column that a name without a table can mean.
#[derive(Clone, Debug)]
pub(super) enum Item {
    /// All columns of a relation.
    All(usize),
    /// One of a relation.
    Column(usize, usize),
    /// What FULL JOIN makes of the two sides' columns.
    Merged(Box<(String, Expr)>),
}

/// What a part of a statement sees of a FROM clause.
#[derive(Clone, Debug, Default)]
pub(super) struct Space {
    /// Relations that may be named.
    pub(super) relations: Vec<usize>,
    /// Columns that may be named without one, in the order of `*`.
    pub(super) columns: Vec<Item>,
}

impl Space {
    pub(super) fn of(relation: usize) -> Space {
        Space { relations: vec![relation], columns: vec![Item::All(relation)] }
    }

    pub(super) fn append(&mut self, mut other: Space) {
        self.relations.append(&mut other.relations);
        self.columns.append(&mut other.columns);
    }
}

/// The names of one SELECT.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// All relations of its FROM that were read so far.
    pub(super) relations: Vec<Relation>,
    /// What is visible now.
    pub(super) space: Space,
    /// Relations that are visible, but may not be used: the left side of a RIGHT or FULL JOIN, for its right side.
    pub(super) barred: Vec<usize>,
    /// Relations of which an outer join may have no row.
    pub(super) nullable: Vec<usize>,
}

/// A single column.
#[derive(Clone, Debug)]
pub(super) enum Place {
    Column(usize, usize),
    Merged(Box<Expr>),
}

impl Scope {
    /// The type of a column, where the catalog says it.
    pub(super) fn type_of(&self, place: &Place) -> Option<SqlType> {
        let Place::Column(relation, at) = place else { return None };
        self.relations[*relation].columns.type_of(*at)
    }

    /// What a name without a table means.
    pub(super) fn column(&self, name: &str) -> Match<Place> {
        self.matches(&self.space.columns, name).map(|(_, place)| place).collect()
    }

    /// The columns among these that have a name, with the item that each is of.
    pub(super) fn matches<'a>(
        &'a self,
        columns: &'a [Item],
        name: &'a str,
    ) -> impl Iterator<Item = (usize, Place)> + 'a {
        columns.iter().enumerate().flat_map(move |(index, item)| {
            let of = |relation: usize| &self.relations[relation].columns;
            let one = |relation: usize, at: usize| Some(Place::Column(relation, at));
            let found = match item {
                Item::All(relation) => match of(*relation).find(name) {
                    Match::None => [None, None],
                    Match::One(at) => [one(*relation, at), None],
                    // Which of them makes no difference.
                    Match::Many => [one(*relation, 0), one(*relation, 0)],
                },
                Item::Column(relation, at) if is_called(of(*relation).own(*at), name) => {
                    [one(*relation, *at), None]
                }
                Item::Merged(merged) if merged.0 == name => {
                    [Some(Place::Merged(Box::new(merged.1.clone()))), None]
                }
                _ => [None, None],
            };
            found.into_iter().flatten().map(move |place| (index, place))
        })
    }

    /// Every column that is visible without a table, by the name that the statement has for it.
    pub(super) fn all(&self, columns: &[Item], hidden: bool) -> Vec<(String, Place)> {
        let mut all = Vec::new();
        for item in columns {
            match item {
                Item::All(relation) => all.extend(self.all_of(*relation, hidden)),
                Item::Column(relation, at) if !hidden && self.relations[*relation].columns.is_hidden(*at) => {
                }
                Item::Column(relation, at) => {
                    let name = shown(self.relations[*relation].columns.own(*at)).to_owned();
                    all.push((name, Place::Column(*relation, *at)));
                }
                Item::Merged(merged) => {
                    all.push((merged.0.clone(), Place::Merged(Box::new(merged.1.clone()))))
                }
            }
        }
        all
    }

    /// Every column of a relation.
    pub(super) fn all_of(
        &self,
        relation: usize,
        hidden: bool,
    ) -> impl Iterator<Item = (String, Place)> + use<'_> {
        let columns = &self.relations[relation].columns;
        let seen = columns.places().filter(move |at| hidden || !columns.is_hidden(*at));
        seen.map(move |at| (shown(columns.own(at)).to_owned(), Place::Column(relation, at)))
    }
}
