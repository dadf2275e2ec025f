//! The scope of one query level: its relations and their columns, in the order of `*`.

use super::relations::RelationName;
use crate::bind::analyzer::AnalyzedQuery;
use crate::bind::clause::Clause;
use crate::bind::expressions::declared_domains::Domains;
use crate::bind::queries::locking::Locked;
use crate::bind::queries::padded_rows::WholeRows;
use crate::bind::types::collations::Derivation;
use arrow::datatypes::{FieldRef, Fields};
use datafusion::common::{Column, ExprSchema, TableReference, internal_datafusion_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{Query, WindowSpec};
use quiver_catalog::{Table, View};
use quiver_exec::{LockedScan, ROW_COLUMN, SHARD_COLUMN, TABLE_COLUMN};
use quiver_parser::cut;
use std::sync::Arc;

/// Hidden column of the rows that an upsert returns: their `xmax`.
pub const XMAX_COLUMN: &str = "__quiver_xmax";

/// Hidden column that is NULL only where an outer join has found no row of its relation.
pub(in crate::bind) const PRESENT_COLUMN: &str = "__quiver_present";

/// The result of a name lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::bind) enum Match<T> {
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

/// Where the rows of a relation come from.
#[derive(Clone, Debug)]
pub(in crate::bind) enum Source {
    Table(Arc<Table>),
    View(Arc<View>),
    /// A system relation, or rows that another part of the statement has made.
    System,
    /// A subquery, a WITH query or functions.
    Query,
    /// A function that returns scalar values. The relation's row is the value itself.
    Value,
}

/// The column whose privilege a reader needs: its relation's position among the requirements, and its own position there.
pub(in crate::bind) type Origin = Option<(usize, usize)>;

/// A relation of a FROM clause.
#[derive(Debug)]
pub(in crate::bind) struct Relation {
    /// The relation's name in the statement. A subquery without an alias has none.
    pub name: Option<String>,
    /// The relation's name in the plan.
    pub qualifier: Option<TableReference>,
    /// The relation's columns as the plan has them.
    pub fields: Fields,
    /// The names of the first columns in the statement. The other columns have the names of their fields.
    pub names: Vec<String>,
    pub source: Source,
    /// The name that it is stored by, if it is a table, a view or a system relation.
    pub stored: Option<RelationName>,
    /// Whether the statement gave it an alias.
    pub has_alias: bool,
    /// Whether an outer join may have no row of it.
    pub is_nullable: bool,
    /// By position, the values that stand for columns: NULLs and parameters without a type, the select list of a view that is
    /// written to, and the merged columns of `USING (…) AS alias`.
    pub untyped: Vec<(usize, Expr)>,
    /// Its position among the statement's requirements, if reading its columns needs a privilege.
    pub used: Option<usize>,
    /// For a join with an alias, the origins of its columns.
    pub origins: Vec<Origin>,
    /// The collations of the first columns. The others have the default.
    pub collations: Vec<Derivation>,
    /// The domains of the columns of a query or a view. See [`Relation::domain`].
    pub domains: Domains,
    /// Its position among the notes, if a definition is being resolved.
    pub noted: Option<usize>,
}

/// The collations that a table's columns with the names of these fields have. The list is empty if all have the default.
pub(in crate::bind) fn collations_in(table: &Table, fields: &Fields) -> Vec<Derivation> {
    let collated: Vec<_> = table.columns.iter().filter(|it| it.collation.is_some() && !it.dropped).collect();
    let of_field = |field: &FieldRef| {
        let column = collated.iter().find(|column| column.name == *field.name());
        Derivation::stored(column.and_then(|column| column.collation.as_deref()))
    };
    fields.iter().filter(|_| !collated.is_empty()).map(of_field).collect()
}

impl Relation {
    pub(in crate::bind) fn new(
        name: Option<String>,
        qualifier: Option<TableReference>,
        fields: Fields,
        source: Source,
    ) -> Relation {
        Relation {
            collations: match &source {
                Source::Table(table) => collations_in(table, &fields),
                _ => Vec::new(),
            },
            name,
            qualifier,
            fields,
            names: Vec::new(),
            domains: Vec::new(),
            source,
            stored: None,
            has_alias: true,
            is_nullable: false,
            untyped: Vec::new(),
            used: None,
            origins: Vec::new(),
            noted: None,
        }
    }

    /// The relation as errors name it.
    pub(in crate::bind) fn label(&self) -> &str {
        self.name.as_deref().unwrap_or("unnamed_subquery")
    }

    pub(in crate::bind) fn column_name(&self, at: usize) -> &str {
        self.names.get(at).map_or_else(|| self.fields[at].name().as_str(), String::as_str)
    }

    /// The column whose privilege a reader of the column at a position needs.
    pub(in crate::bind) fn origin(&self, at: usize) -> Origin {
        self.used.map(|used| (used, at)).or_else(|| *self.origins.get(at)?)
    }

    /// The oid of a column's type, if that is a domain or an array of one.
    pub(in crate::bind) fn domain(&self, at: usize) -> Option<u32> {
        match &self.source {
            Source::Table(table) => {
                table
                    .columns
                    .iter()
                    .find(|it| it.domain.is_some() && !it.dropped && it.name == *self.fields[at].name())?
                    .domain
            }
            _ => *self.domains.get(at)?,
        }
    }

    /// A column as the plan has it.
    pub(in crate::bind) fn column(&self, at: usize) -> Column {
        Column::new(self.qualifier.clone(), self.fields[at].name())
    }

    /// The positions of the columns that `*` stands for: all but the hidden ones.
    pub(in crate::bind) fn listed(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.fields.len()).filter(|at| !self.is_hidden(*at))
    }

    pub(in crate::bind) fn is_hidden(&self, at: usize) -> bool {
        let name = self.fields[at].name().as_str();
        matches!(name, SHARD_COLUMN | ROW_COLUMN | TABLE_COLUMN | XMAX_COLUMN | PRESENT_COLUMN)
    }

    /// The position of a column that has a value in each of the relation's own rows. Hidden columns come last.
    pub(in crate::bind) fn never_null(&self) -> Option<usize> {
        self.fields.iter().position(|field| !field.is_nullable() || field.name() == ROW_COLUMN)
    }

    /// The positions of the columns that have a name.
    pub(in crate::bind) fn find<'a>(&'a self, name: &'a str) -> impl Iterator<Item = usize> + 'a {
        (0..self.fields.len()).filter(move |at| cut(self.column_name(*at)) == name)
    }
}

/// One or more columns that an unqualified name can refer to.
#[derive(Clone, Debug)]
pub(in crate::bind) enum Item {
    /// All columns of a relation.
    All(usize),
    One(Reference),
}

/// One column of a scope.
#[derive(Clone, Debug)]
pub(in crate::bind) enum Reference {
    /// A relation and a column of it, by their positions.
    Column(usize, usize),
    /// The name, the value and the domain of the column that USING has made of two.
    Merged(Box<(String, Expr, Option<u32>)>),
}

/// The relations and columns of a FROM clause that are visible to a part of a statement.
#[derive(Clone, Debug, Default)]
pub(in crate::bind) struct Visible {
    /// Relations that may be named.
    pub relations: Vec<usize>,
    /// The columns that may be named without a relation, in the order of `*`.
    pub columns: Vec<Item>,
}

impl Visible {
    pub(in crate::bind) fn of(relation: usize) -> Visible {
        Visible { relations: vec![relation], columns: vec![Item::All(relation)] }
    }

    pub(in crate::bind) fn append(&mut self, mut other: Visible) {
        self.relations.append(&mut other.relations);
        self.columns.append(&mut other.columns);
    }
}

/// One query level.
#[derive(Debug)]
pub(in crate::bind) struct Scope {
    /// All relations of its FROM clause that were read so far.
    pub relations: Vec<Relation>,
    /// The relations and columns that are visible to the part being analysed.
    pub visible: Visible,
    /// Relations that are visible but may not be used: the left side of a RIGHT or FULL JOIN, for its right side.
    pub barred: Vec<usize>,
    /// The clause that is being read.
    pub clause: Clause,
    /// The windows of its WINDOW clause, each with what it inherits.
    pub windows: Vec<(String, WindowSpec)>,
    /// Which kinds of calls its expressions have.
    pub has: Calls,
    /// The aggregates of its rows that stand in subqueries, each with the column by which the subquery reads it.
    pub passed_aggregates: Vec<(Column, Expr)>,
    /// The subqueries that its clauses may share, as they are written and as they are planned.
    pub subqueries: Vec<(Query, AnalyzedQuery)>,
    /// The relations whose rows it locks.
    pub locked: Locked,
    /// The scans of these that no node of the plan locks yet.
    pub locked_scans: Vec<LockedScan>,
    /// The relations whose rows it may read as whole values.
    pub whole_rows: WholeRows,
    /// If the level stands for a join with an alias, the origins of the join's columns.
    pub join_origins: Option<Vec<Origin>>,
    /// The combined collation of the operands analysed so far in the current expression.
    pub collation: Derivation,
}

/// Kinds of calls that need a plan node of their own.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::bind) struct Calls {
    pub aggregates: bool,
    pub windows: bool,
    pub sets: bool,
}

impl Default for Scope {
    fn default() -> Scope {
        Scope {
            relations: Vec::new(),
            visible: Visible::default(),
            barred: Vec::new(),
            clause: Clause::Select,
            windows: Vec::new(),
            has: Calls::default(),
            passed_aggregates: Vec::new(),
            subqueries: Vec::new(),
            locked: Locked::default(),
            locked_scans: Vec::new(),
            whole_rows: WholeRows::default(),
            join_origins: None,
            collation: Derivation::Default,
        }
    }
}

impl Scope {
    /// Resolves an unqualified column name.
    pub(in crate::bind) fn column(&self, name: &str) -> Match<Reference> {
        self.matches(&self.visible.columns, name).map(|(_, reference)| reference).collect()
    }

    /// The columns among `items` that have a name, each with the position of its item.
    pub(in crate::bind) fn matches<'a>(
        &'a self,
        items: &'a [Item],
        name: &'a str,
    ) -> impl Iterator<Item = (usize, Reference)> + 'a {
        items.iter().enumerate().flat_map(move |(index, item)| {
            let (all, one) = match item {
                Item::All(relation) => (Some(*relation), None),
                Item::One(one) => (None, (self.name_of(one) == name).then(|| one.clone())),
            };
            let named =
                move |of: usize| self.relations[of].find(name).map(move |at| Reference::Column(of, at));
            all.into_iter().flat_map(named).chain(one).map(move |reference| (index, reference))
        })
    }

    /// The columns that `*` expands to for `items`.
    pub(in crate::bind) fn listed(&self, items: &[Item]) -> Vec<Reference> {
        let mut all = Vec::new();
        for item in items {
            match item {
                Item::All(of) => {
                    all.extend(self.relations[*of].listed().map(|at| Reference::Column(*of, at)))
                }
                Item::One(Reference::Column(of, at)) if self.relations[*of].is_hidden(*at) => {}
                Item::One(one) => all.push(one.clone()),
            }
        }
        all
    }

    /// Leaves the privileges on the visible columns to those who read them through the join's alias. USING has read a merged
    /// column already.
    pub(in crate::bind) fn defer_privileges_of_join(&mut self) {
        if self.join_origins.is_none() {
            return;
        }
        let origins = self.listed(&self.visible.columns).into_iter().map(|column| match column {
            Reference::Column(relation, at) => self.relations[relation].origin(at),
            Reference::Merged(_) => None,
        });
        self.join_origins = Some(origins.collect());
        for relation in &mut self.relations {
            (relation.used, relation.origins) = (None, Vec::new());
        }
    }

    pub(in crate::bind) fn name_of<'a>(&'a self, reference: &'a Reference) -> &'a str {
        match reference {
            Reference::Column(relation, at) => self.relations[*relation].column_name(*at),
            Reference::Merged(merged) => &merged.0,
        }
    }

    pub(in crate::bind) fn domain_of(&self, reference: &Reference) -> Option<u32> {
        match reference {
            Reference::Column(relation, at) => self.relations[*relation].domain(*at),
            Reference::Merged(merged) => merged.2,
        }
    }

    /// The relation that has a column of the plan, and the column's position in it.
    pub(in crate::bind) fn owner(&self, column: &Column) -> Option<(&Relation, usize)> {
        let relation = self.relations.iter().find(|relation| relation.qualifier == column.relation)?;
        Some((relation, relation.fields.iter().position(|field| *field.name() == column.name)?))
    }
}

impl ExprSchema for Scope {
    fn field_from_column(&self, column: &Column) -> DfResult<&FieldRef> {
        let (relation, at) =
            self.owner(column).ok_or_else(|| internal_datafusion_err!("{column} is not in scope"))?;
        Ok(&relation.fields[at])
    }
}

/// A WITH query that can be read.
#[derive(Debug)]
pub(in crate::bind) struct Cte {
    pub name: String,
    pub rows: AnalyzedQuery,
    /// Whether it stands for the rows of the previous step of a recursion.
    pub is_step: bool,
    /// For a volatile query that is named once, the id by which it is shared if that place is evaluated repeatedly, and the
    /// number of query levels around its definition.
    pub once: Option<(u64, usize)>,
}
