//! Records what the names of a definition stand for while the analyser reads it. A name is known by its position in the text. The
//! methods do nothing during the analysis of an ordinary statement.

use super::constants::MARK;
use crate::bind::analyzer::Analyzer;
use crate::bind::context::Binder;
use crate::bind::names::relations::find_sequence;
use crate::bind::names::scope::{Item, Reference, Relation, Source};
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectName, Spanned, TableAlias, TableFactor};
use datafusion::sql::sqlparser::tokenizer::Span;
use quiver_base::{ColumnId, RecordType, Result, SqlType, TableId};
use quiver_parser::folded;
use quiver_pg_catalog::dependencies::{Object, columns};
use quiver_pg_catalog::live_columns;
use quiver_types::oids::{relation_of_row_type, told_oid};
use std::collections::{BTreeSet, HashMap};

/// The findings of the analysis of one definition.
#[derive(Debug, Default)]
pub(in crate::bind) struct Notes {
    /// Each use of an object or a column, in the order of the analysis. Two texts with the same uses mean the same.
    pub(super) uses: Vec<Use>,
    /// The primary keys by which the definition groups. They are not among the uses, because a whole row needs one for each of
    /// its columns.
    pub(super) keys: BTreeSet<Object>,
    pub(super) relations: Vec<NotedRelation>,
    /// The names that refer to a relation of the query, as a qualifier or as its whole row.
    pub(super) references: HashMap<Span, usize>,
    pub(super) columns: HashMap<Span, NotedColumn>,
    /// The columns of each `*`. A star with a qualifier is at the position of that qualifier.
    pub(super) stars: HashMap<Span, Vec<NotedColumn>>,
    /// The names of the fields of each `(row).*` whose type the catalog stores, by the position of the row.
    pub(super) expansions: HashMap<Span, Vec<String>>,
    /// The fields of composite values, the columns that a statement assigns, and the constraints that it names.
    pub(super) attributes: HashMap<Span, Object>,
    /// The names that refer to parameters of a routine, each with its number, such as `$1`, and whether the name is that of a
    /// field.
    pub(super) parameters: HashMap<Span, (String, bool)>,
    pub(super) calls: HashMap<Span, NotedCall>,
    /// The user-defined operators, by the positions of their operands.
    pub(super) operators: HashMap<[Span; 2], Object>,
    /// The string constants with the types as which they were read.
    pub(super) constants: Vec<(String, SqlType)>,
    /// The relations to whose row types row constructors are cast, by the position of each constructor's first item.
    pub(super) row_casts: HashMap<Span, TableId>,
    /// The columns of the last join that has an alias.
    joined: Vec<Option<NotedColumn>>,
    /// The relation whose row type the last function in FROM returns.
    returned_row: Option<TableId>,
}

#[derive(Debug)]
pub(super) struct Use {
    /// The relation of the query through which the target is reached.
    pub relation: Option<usize>,
    pub target: Target,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Target {
    Object(Object),
    /// A column that the catalog does not store, such as one of a subquery.
    Named(String),
    WholeRow,
    /// The whole row of a join or a subquery, and the names of its fields. Unlike the row of a table, it does not gain or rename
    /// fields.
    Fields(Vec<String>),
    /// The columns that a row constructor fills by position. The definition does not need them, but they must keep their places.
    Positions(Vec<Object>),
}

impl Target {
    pub(super) fn object(&self) -> Option<Object> {
        if let Target::Object(object) = self { Some(*object) } else { None }
    }
}

/// A relation of a FROM clause, or the row of the table to which the definition belongs.
#[derive(Debug)]
pub(super) struct NotedRelation {
    /// Its position in the text, if it can be given an alias there.
    pub place: Option<Span>,
    /// The name by which the definition refers to it.
    pub name: Option<String>,
    pub has_alias: bool,
    pub has_column_aliases: bool,
    /// The table, view or sequence that it reads.
    pub stored: Option<TableId>,
    /// The table, view or composite type whose columns it has.
    pub row: Option<TableId>,
    /// The names by which the definition refers to its columns, and their ids in `row`.
    pub columns: Vec<(String, Option<ColumnId>)>,
    /// For a join with an alias, the columns of its relations that its own columns show.
    pub origins: Vec<Option<NotedColumn>>,
    /// Whether a statement writes to it, so that it cannot have column aliases.
    pub is_target: bool,
    /// Whether its name would capture a qualifier that is meant for another relation.
    pub hides_another: bool,
}

impl NotedRelation {
    /// The stored column at a position.
    pub(super) fn column(&self, at: usize) -> Option<Object> {
        Some(Object::Column(self.row?, self.columns.get(at)?.1?))
    }

    /// The relation and the position of the column that a join shows at a position.
    pub(super) fn origin(&self, at: usize) -> Option<(usize, usize)> {
        match self.origins.get(at)? {
            Some(NotedColumn::Of { relation, at, .. }) => Some((*relation, *at)),
            _ => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum NotedColumn {
    /// A relation, the position of the column in it, and whether other relations are in scope.
    Of { relation: usize, at: usize, is_among_others: bool },
    /// A column that USING has made of two.
    Merged(String),
}

#[derive(Debug)]
pub(super) struct NotedCall {
    pub routine: u32,
    /// For each argument, the type to which it is converted, if that is not its own.
    pub conversions: Vec<Option<u32>>,
}

/// The alias of an item of FROM, and the position by which its relation is known.
pub(super) fn alias_and_place(factor: &TableFactor) -> (Option<&TableAlias>, Option<Span>) {
    match factor {
        TableFactor::Table { name, alias, .. } | TableFactor::Function { name, alias, .. } => {
            (alias.as_ref(), alias.as_ref().map(|it| it.name.span).or_else(|| place_of(name)))
        }
        TableFactor::Derived { alias, .. }
        | TableFactor::NestedJoin { alias, .. }
        | TableFactor::UNNEST { alias, .. } => (alias.as_ref(), alias.as_ref().map(|it| it.name.span)),
        _ => (None, None),
    }
}

/// The position of the last part of a name.
pub(in crate::bind) fn place_of(name: &ObjectName) -> Option<Span> {
    Some(name.0.last()?.as_ident()?.span).filter(|span| *span != Span::empty())
}

impl Binder {
    fn note(&self, record: impl FnOnce(&mut Notes)) {
        if let Some(notes) = &self.notes {
            record(&mut notes.lock());
        }
    }

    /// Whether a definition is being resolved. The definitions that it refers to are then not read, because a statement that
    /// renames an object may not have rewritten them yet.
    pub(in crate::bind) fn is_resolving(&self) -> bool {
        self.notes.is_some()
    }

    /// How many uses of objects have been noted so far.
    pub(in crate::bind) fn noted_uses(&self) -> usize {
        self.notes.as_ref().map_or(0, |notes| notes.lock().uses.len())
    }

    /// Forgets the uses of an analysis whose result is discarded.
    pub(in crate::bind) fn forget_uses_after(&self, count: usize) {
        self.note(|notes| notes.uses.truncate(count));
    }

    /// Notes that a string constant is read as a value of a type, and returns it without the mark that tells its position.
    pub(in crate::bind) fn note_constant(&self, mut text: String, ty: &SqlType) -> String {
        self.note(|notes| {
            notes.constants.push((text.clone(), ty.clone()));
            text.truncate(text.find(MARK).unwrap_or(text.len()));
        });
        text
    }

    /// Notes that a query relies on the primary key of a table.
    pub(in crate::bind) fn note_key(&self, table: TableId, constraint: u32) {
        self.note(|notes| notes.keys.extend([Object::Constraint(table, constraint)]));
    }

    /// Notes that a name is that of a table's constraint.
    pub(super) fn note_constraint(&self, name: &Ident, table: TableId, constraint: u32) {
        self.note(|notes| {
            let constraint = Object::Constraint(table, constraint);
            notes.uses.push(Use { relation: None, target: Target::Object(constraint) });
            notes.attributes.insert(name.span, constraint);
        });
    }

    /// Notes that the items of a row constructor become the fields of a record.
    pub(in crate::bind) fn note_row_cast(&self, items: &[&Expr], record: &RecordType) {
        self.note(|notes| {
            let Some(id) = record.oid.and_then(relation_of_row_type).map(|(id, _)| TableId(id)) else {
                return;
            };
            let filled =
                columns(&self.database, id).into_iter().map(|(column, _)| Object::Column(id, column));
            notes.uses.push(Use { relation: None, target: Target::Positions(filled.collect()) });
            notes.row_casts.extend(items.first().map(|first| (first.span(), id)));
        });
    }

    /// Notes the call of a user-defined function with arguments of the `given` types, for parameters of the `taken` ones.
    pub(in crate::bind) fn note_call(
        &self,
        name: &ObjectName,
        routine: u32,
        given: &[SqlType],
        taken: &[u32],
    ) {
        self.note(|notes| {
            let conversion = |(given, taken): (&SqlType, &u32)| (told_oid(given) != *taken).then_some(*taken);
            let conversions = given.iter().zip(taken).map(conversion).collect();
            notes.calls.extend(place_of(name).map(|place| (place, NotedCall { routine, conversions })));
            notes.uses.push(Use { relation: None, target: Target::Object(Object::Routine(routine)) });
        });
    }

    /// Notes a user-defined operator, and its function unless that is built in.
    pub(in crate::bind) fn note_operator(&self, operands: [&Expr; 2], operator: u32, routine: Option<u32>) {
        self.note(|notes| {
            notes.operators.insert(operands.map(Spanned::span), Object::InSchema(operator));
            let used = routine.map(Object::Routine).into_iter().chain([Object::InSchema(operator)]);
            notes.uses.extend(used.map(|it| Use { relation: None, target: Target::Object(it) }));
        });
    }

    /// Notes a user-defined cast and its function. No word of the text names them.
    pub(in crate::bind) fn note_cast(&self, cast: u32, routine: Option<u32>) {
        let used = routine.map(Object::Routine).into_iter().chain([Object::InSchema(cast)]);
        self.note(|notes| {
            notes.uses.extend(used.map(|it| Use { relation: None, target: Target::Object(it) }))
        });
    }

    /// Notes that a name selects the field at a position of a record.
    pub(in crate::bind) fn note_attribute(&self, name: &Ident, record: &RecordType, at: usize) {
        self.note(|notes| {
            let Some((id, _)) = record.oid.and_then(relation_of_row_type) else { return };
            if let Some((column, _)) = columns(&self.database, TableId(id)).get(at) {
                let attribute = Object::Column(TableId(id), *column);
                notes.attributes.insert(name.span, attribute);
                notes.uses.push(Use { relation: None, target: Target::Object(attribute) });
            }
        });
    }

    /// Notes the fields of `(row).*`. Those of an anonymous record cannot change.
    pub(in crate::bind) fn note_expansion(&self, row: &Expr, record: &RecordType) {
        if record.oid.is_some() && !record.fields.is_empty() && row.span() != Span::empty() {
            let names = record.fields.iter().map(|(name, _)| name.clone()).collect();
            self.note(|notes| drop(notes.expansions.insert(row.span(), names)));
        }
    }

    /// Notes the result type of the function that is about to become a relation.
    pub(in crate::bind) fn note_returned(&self, ty: &SqlType) {
        self.note(|notes| {
            let oid = if let SqlType::Record(record) = ty { record.oid } else { None };
            notes.returned_row = oid.and_then(relation_of_row_type).map(|(id, _)| TableId(id));
        });
    }
}

impl Analyzer<'_> {
    /// Notes the relation that has just been added to the scope, and the item of FROM that it comes from.
    pub(in crate::bind) fn note_relation(&mut self, factor: Option<&TableFactor>) {
        let (binder, Some(relation)) = (self.binder, self.scope.relations.last_mut()) else { return };
        binder.note(|notes| {
            let (alias, place) = factor.map_or((None, None), alias_and_place);
            let stored = match (&relation.source, &relation.stored) {
                (Source::Table(table), _) => Some(table.id),
                (Source::View(view), _) => Some(view.id),
                (_, Some(name)) => find_sequence(&binder.database, &binder.search_path, name).map(|it| it.id),
                _ => None,
            };
            let row = notes.returned_row.take().or(stored);
            let ids: Vec<ColumnId> = match (&relation.source, row) {
                (Source::Table(table), _) => live_columns(table).iter().map(|it| it.id).collect(),
                (_, Some(row)) => columns(&binder.database, row).iter().map(|(id, _)| *id).collect(),
                (_, None) => Vec::new(),
            };
            let column = |at| (relation.column_name(at).to_owned(), ids.get(at).copied());
            let is_join = matches!(factor, Some(TableFactor::NestedJoin { .. }));
            let origins = if is_join { std::mem::take(&mut notes.joined) } else { Vec::new() };
            // The analyser reads some clauses twice.
            let known = place.and_then(|_| notes.relations.iter().position(|it| it.place == place));
            let at = known.unwrap_or(notes.relations.len());
            if known.is_none() {
                notes.relations.push(NotedRelation {
                    place,
                    name: relation.name.clone(),
                    has_alias: relation.has_alias,
                    has_column_aliases: alias.is_some_and(|it| !it.columns.is_empty()),
                    stored,
                    row,
                    columns: relation.listed().map(column).collect(),
                    origins,
                    is_target: false,
                    hides_another: false,
                });
            }
            let read = stored.map(|id| Target::Object(Object::Relation(id)));
            notes.uses.extend(read.map(|target| Use { relation: Some(at), target }));
            relation.noted = Some(at);
        });
    }

    /// Notes that a name refers to a relation in scope.
    pub(in crate::bind) fn note_reference(&self, name: &Ident, relation: &Relation) {
        self.binder.note(|notes| notes.references.extend(relation.noted.map(|at| (name.span, at))));
    }

    /// Notes that the definition reads the column at a position of a relation.
    pub(in crate::bind) fn note_read(&self, relation: &Relation, at: usize) {
        self.binder.note(|notes| {
            let (mut noted, mut at, mut name) = (relation.noted, at, relation.column_name(at));
            // A column of a join also counts as the column that it shows, because the join's aliases go by position.
            loop {
                let of = noted.map(|it| &notes.relations[it]);
                let stored = of.and_then(|it| it.column(at));
                let target = stored.map_or_else(|| Target::Named(name.to_owned()), Target::Object);
                notes.uses.push(Use { relation: noted, target });
                let Some((relation, position)) = of.and_then(|it| it.origin(at)) else { break };
                (noted, at, name) =
                    (Some(relation), position, &notes.relations[relation].columns[position].0);
            }
        });
    }

    /// Notes the columns of a join that is about to become a relation.
    pub(in crate::bind) fn note_joined(&self, items: &[Item]) {
        self.binder.note(|notes| {
            notes.joined =
                self.scope.listed(items).iter().map(|it| self.noted_column(notes, 0, it)).collect();
        });
    }

    /// Notes that a statement writes to a relation.
    pub(super) fn note_target(&self, relation: &Relation) {
        self.binder
            .note(|notes| relation.noted.into_iter().for_each(|at| notes.relations[at].is_target = true));
    }

    /// Notes that a statement names the column at a position of its target, as in SET.
    pub(super) fn note_assigned(&self, name: &Ident, target: &Relation, at: usize) {
        self.note_read(target, at);
        self.binder.note(|notes| {
            let column = notes.uses.last().and_then(|it| it.target.object());
            notes.attributes.extend(column.map(|column| (name.span, column)));
        });
    }

    /// Notes that a path names a parameter of the routine, or a field of one.
    pub(in crate::bind) fn note_parameter(&self, path: &[Ident]) {
        let (Some(variables), Some(last)) =
            (self.variables().filter(|_| self.binder.is_resolving()), path.last())
        else {
            return;
        };
        let names: Vec<String> = path.iter().map(folded).collect();
        let Some((found, fields)) = variables.program.resolve(variables.scope, &names) else { return };
        if let (Some(SqlType::Record(row)), [field]) =
            (variables.types.get(found.slot).and_then(Option::as_deref), fields)
            && let Some(at) = row.fields.iter().position(|(name, _)| name == field)
        {
            self.binder.note_attribute(last, row, at);
        }
        let number =
            variables.program.names.iter().find(|it| it.slot == found.slot && it.name.starts_with('$'));
        let noted = number.map(|it| (last.span, (it.name.clone(), !fields.is_empty())));
        self.binder.note(|notes| notes.parameters.extend(noted));
    }

    /// Runs `read`, which takes all the columns that a relation has at the time and therefore depends on none of them.
    pub(in crate::bind) fn noting_whole_row<T>(
        &self,
        relation: Option<&Relation>,
        read: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let Some(notes) = &self.binder.notes else { return read() };
        let count = notes.lock().uses.len();
        let result = read();
        let (mut notes, relation) = (notes.lock(), relation.and_then(|it| it.noted));
        let target = match relation.map(|at| &notes.relations[at]).filter(|it| it.row.is_none()) {
            Some(derived) => Target::Fields(derived.columns.iter().map(|(name, _)| name.clone()).collect()),
            None => Target::WholeRow,
        };
        notes.uses.splice(count.., [Use { relation, target }]);
        result
    }

    /// Notes the column that a name stands for.
    pub(in crate::bind) fn note_column(&self, name: &Ident, distance: usize, reference: &Reference) {
        self.binder.note(|notes| {
            let column = self.noted_column(notes, distance, reference);
            notes.columns.extend(column.map(|column| (name.span, column)));
        });
    }

    /// Notes the columns of a star, unless one of them cannot be named.
    pub(in crate::bind) fn note_star(&self, place: Option<Span>, distance: usize, items: &[Item]) {
        self.binder.note(|notes| {
            let scope = self.level(distance);
            let column = |reference: &Reference| match reference {
                Reference::Column(at, _)
                    if scope.relations[*at].find(scope.name_of(reference)).count() != 1 =>
                {
                    None
                }
                _ => self.noted_column(notes, distance, reference),
            };
            let columns: Option<Vec<_>> = scope.listed(items).iter().map(column).collect();
            notes.stars.extend(place.zip(columns));
        });
    }

    fn noted_column(&self, notes: &mut Notes, distance: usize, reference: &Reference) -> Option<NotedColumn> {
        let Reference::Column(relation, at) = reference else {
            return Some(NotedColumn::Merged(self.level(distance).name_of(reference).to_owned()));
        };
        let own = &self.level(distance).relations[*relation];
        let relation = own.noted.filter(|it| *at < notes.relations[*it].columns.len())?;
        if !notes.relations[relation].hides_another {
            let nearer = self.levels().take(distance + 1);
            let visible =
                nearer.flat_map(|scope| scope.visible.relations.iter().map(|at| &scope.relations[*at]));
            for other in visible.filter(|it| it.name == own.name).filter_map(|it| it.noted) {
                notes.relations[other].hides_another |= other != relation;
            }
        }
        let is_among_others = self.levels().map(|scope| scope.relations.len()).sum::<usize>() > 1;
        Some(NotedColumn::Of { relation, at: *at, is_among_others })
    }
}
