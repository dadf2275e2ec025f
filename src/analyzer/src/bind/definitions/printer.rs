//! Writes the relations, columns and functions of a resolved definition with the names that they have after a change. The output
//! columns of every query keep their names, so nothing that reads a query has to change with it.

mod aliases;

use super::Resolved;
use super::bodies::{insert_target, located_path};
use super::notes::{NotedCall, NotedColumn, NotedRelation, Notes, alias_and_place, place_of};
use crate::bind::expressions::rows::row_values;
use crate::bind::names::types::TypeNames;
use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, Assignment, AssignmentTarget, CastKind, ConflictTarget, DataType, Expr, FunctionArg,
    FunctionArgExpr, FunctionArguments, Ident, MergeAction, ObjectName, OnConflict, OnConflictAction,
    OnInsert, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Spanned, Statement,
    TableFactor, TableObject, VisitMut, VisitorMut,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use quiver_base::SqlType;
use quiver_functions::quote_ident;
use quiver_parser::{column_name, idents, parse_expression, row_call, text_of};
use quiver_pg_catalog::dependencies::type_of_routine;
use quiver_pg_catalog::dependencies::{Change, Object, columns};
use quiver_pg_catalog::{citext_function, vector_function};
use quiver_types::oids::told_oid;
use quiver_types::without_modifier;
use std::ops::ControlFlow;

/// A way to write a definition. One form can fail to keep the meaning where another succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// As PostgreSQL prints it: a column has a qualifier if there are several relations, and stars are spelled out.
    Qualified,
    /// Aliases give all relations and columns the names that they had, and arguments are cast to the types of their parameters.
    /// This form keeps USING and NATURAL joins intact, and a call with its overload.
    Aliased,
    /// Names are replaced where they stand, and nothing is added.
    Written,
}

/// The longest part of a name that precedes a distinguishing number.
const STEM_BYTES_MAX: usize = 56;

pub(super) fn respell(tree: &mut Expr, old: &Resolved, change: &Change<'_>, form: Form) {
    let mut printer = Printer {
        notes: &old.notes,
        change,
        form,
        taken: old.sql.to_lowercase(),
        relation_names: Vec::new(),
        output_names: Vec::new(),
    };
    for relation in &old.notes.relations {
        let name = printer.relation_name(relation);
        printer.relation_names.push(name);
    }
    let _ = tree.visit(&mut printer);
}

pub(super) fn ident(name: &str) -> Ident {
    if quote_ident(name) == name { Ident::new(name) } else { Ident::with_quote('"', name) }
}

/// The name of an object with its schema.
pub(super) fn qualified((schema, name): (&str, &str)) -> ObjectName {
    vec![ident(schema), ident(name)].into()
}

fn path_expr(mut path: Vec<Ident>) -> Expr {
    if path.len() == 1 { Expr::Identifier(path.remove(0)) } else { Expr::CompoundIdentifier(path) }
}

/// An item of a select list that has a certain name.
pub(super) fn named(expr: Expr, name: &str) -> SelectItem {
    match column_name(&expr) == name {
        true => SelectItem::UnnamedExpr(expr),
        false => SelectItem::ExprWithAlias { expr, alias: ident(name) },
    }
}

/// The names of the items of a select list that have no alias.
pub(super) fn implicit_names(items: &[SelectItem]) -> Vec<Option<String>> {
    let name = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) => Some(column_name(expr)),
        _ => None,
    };
    items.iter().map(name).collect()
}

struct Printer<'a> {
    notes: &'a Notes,
    change: &'a Change<'a>,
    form: Form,
    /// A text in which no new name may occur.
    taken: String,
    /// The new name of each noted relation.
    relation_names: Vec<Option<String>>,
    /// For each SELECT or RETURNING that is being visited, the former names of its items that have no alias.
    output_names: Vec<Vec<Option<String>>>,
}

impl Printer<'_> {
    /// A name like `stem` that the definition does not use.
    fn unused_name(&mut self, stem: &str) -> String {
        let stem = &stem[..stem.floor_char_boundary(STEM_BYTES_MAX)];
        let mut names = (1..u32::MAX).map(|number| format!("{stem}_{number}"));
        let name = names.find(|name| !self.taken.contains(&name.to_lowercase())).unwrap_or_default();
        self.taken.push_str(&format!(" {}", name.to_lowercase()));
        name
    }

    /// The current name of an object, without its schema.
    fn current_name(&self, object: Object) -> Option<&str> {
        let object = self.change.successor(object).filter(|_| !self.change.is_empty())?;
        Some(object.name(self.change.now)?.1)
    }

    fn relation_name(&mut self, relation: &NotedRelation) -> Option<String> {
        let old = relation.name.as_deref()?;
        if relation.hides_another && relation.place.is_some() && self.form != Form::Written {
            return Some(self.unused_name(old));
        }
        let keeps_name = relation.has_alias || self.form == Form::Aliased && relation.place.is_some();
        let stored = relation.stored.filter(|_| !keeps_name);
        Some(stored.and_then(|id| self.current_name(Object::Relation(id))).unwrap_or(old).to_owned())
    }

    /// Whether the relation's columns get aliases for the names that they had.
    fn keeps_column_names(&self, relation: &NotedRelation) -> bool {
        relation.place.is_some()
            && !relation.is_target
            && (relation.has_column_aliases || self.form == Form::Aliased)
    }

    /// The former name of a column, and the path that refers to it now.
    fn column<'c>(&'c self, column: &'c NotedColumn, had_qualifier: bool) -> (&'c str, Vec<Ident>) {
        let (at, position, is_among_others) = match column {
            NotedColumn::Merged(name) => return (name, vec![ident(name)]),
            NotedColumn::Of { relation, at, is_among_others } => (*relation, *at, *is_among_others),
        };
        let relation = &self.notes.relations[at];
        let (old, id) = &relation.columns[position];
        let stored = relation.row.zip(*id).filter(|_| !self.keeps_column_names(relation));
        let name = stored.and_then(|(row, id)| self.current_name(Object::Column(row, id))).unwrap_or(old);
        let has_qualifier = match self.form {
            Form::Qualified => is_among_others,
            Form::Aliased => is_among_others || relation.place.is_some(),
            Form::Written => had_qualifier,
        };
        let qualifier = self.relation_names[at].as_deref().filter(|_| has_qualifier);
        (old, qualifier.into_iter().chain([name]).map(ident).collect())
    }

    /// The new name of the relation to which the last part of a path refers.
    fn reference(&self, path: &[Ident]) -> Option<Ident> {
        self.relation_names[*self.notes.references.get(&path.last()?.span)?].as_deref().map(ident)
    }

    /// The new path of a column, a system column or a whole row.
    fn path(&self, path: &[Ident]) -> Option<Vec<Ident>> {
        let (last, qualifier) = path.split_last()?;
        match self.notes.columns.get(&last.span) {
            Some(column) => Some(self.column(column, !qualifier.is_empty()).1),
            None if qualifier.is_empty() => Some(vec![self.reference(path)?]),
            None => Some(vec![self.reference(qualifier)?, last.clone()]),
        }
    }

    fn rename_reference(&self, name: &mut ObjectName) {
        if let Some(new) = self.reference(&idents(name)) {
            *name = vec![new].into();
        }
    }

    /// The columns of the star at a position, each with its former name.
    fn star(&self, place: Option<Span>) -> Option<impl Iterator<Item = (&str, Expr)>> {
        let columns =
            self.notes.stars.get(&place?).filter(|it| self.form != Form::Written && !it.is_empty())?;
        Some(columns.iter().map(|it| self.column(it, false)).map(|(name, path)| (name, path_expr(path))))
    }

    /// The values that an item of a row constructor stands for, if it is `relation.*`.
    fn row_item(&self, relation: &ObjectName) -> Option<Vec<Expr>> {
        Some(self.star(place_of(relation))?.map(|(_, value)| value).collect())
    }

    /// Spells out each `relation.*` among the items of a row.
    fn row(&self, items: &mut Vec<Expr>) {
        let values = |item: Expr| match &item {
            Expr::QualifiedWildcard(relation, _) => self.row_item(relation).unwrap_or_else(|| vec![item]),
            _ => vec![item],
        };
        *items = std::mem::take(items).into_iter().flat_map(values).collect();
    }

    /// Does so for the VALUES lists of a query.
    fn values(&self, body: &mut SetExpr) {
        match body {
            SetExpr::Values(values) => values.rows.iter_mut().for_each(|row| self.row(&mut row.content)),
            SetExpr::SetOperation { left, right, .. } => {
                self.values(left);
                self.values(right);
            }
            _ => {}
        }
    }

    /// Spells out the stars of a list whose items have been visited, and gives the items their former names.
    fn outputs(&mut self, items: &mut Vec<SelectItem>) {
        let names = self.output_names.pop().unwrap_or_default();
        for (mut item, name) in std::mem::take(items).into_iter().zip(names) {
            let place = match &mut item {
                SelectItem::Wildcard(options) => Some(options.wildcard_token.0.span),
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(relation), _) => {
                    let place = place_of(relation);
                    self.rename_reference(relation);
                    place
                }
                _ => None,
            };
            match (self.star(place), item, name) {
                (Some(columns), ..) => items.extend(columns.map(|(name, value)| named(value, name))),
                (None, SelectItem::UnnamedExpr(expr), Some(name)) => items.push(named(expr, &name)),
                (None, item, _) => items.push(item),
            }
        }
    }

    /// Writes the name of a field, or of a column that is assigned.
    fn attribute(&self, name: &mut Ident) {
        if let Some(new) = self.notes.attributes.get(&name.span).and_then(|it| self.current_name(*it)) {
            *name = ident(new);
        }
    }

    /// Writes the fields among the steps of a path.
    fn fields(&self, steps: &mut [AccessExpr]) {
        for step in steps {
            if let AccessExpr::Dot(Expr::Identifier(field)) = step {
                self.attribute(field);
            }
        }
    }

    fn assigned_columns(&self, names: &mut [ObjectName]) {
        for name in names {
            let Ok((mut column, mut access_chain)) = located_path(name) else { continue };
            self.attribute(&mut column);
            if !access_chain.is_empty() {
                self.fields(&mut access_chain);
                let root = Box::new(Expr::Identifier(column));
                column = Ident::new(text_of(&Expr::CompoundFieldAccess { root, access_chain }));
            }
            *name = vec![column].into();
        }
    }

    fn assignments(&self, assignments: &mut [Assignment]) {
        for assignment in assignments {
            self.assigned_columns(match &mut assignment.target {
                AssignmentTarget::ColumnName(name) => std::slice::from_mut(name),
                AssignmentTarget::Tuple(names) => names,
            });
        }
    }

    /// Writes the target of an INSERT, and the columns that its clauses name outside of expressions.
    fn insert(&self, insert: &mut ast::Insert) {
        let place = insert_target(insert).and_then(|factor| alias_and_place(&factor).1);
        let target = self.notes.relations.iter().find(|it| place.is_some() && it.place == place);
        if let Some(name) = target.and_then(|it| Object::Relation(it.stored?).name(self.change.now)) {
            insert.table = TableObject::TableName(qualified(name));
        }
        self.assigned_columns(&mut insert.columns);
        if let Some(OnInsert::OnConflict(OnConflict { conflict_target, action })) = &mut insert.on {
            match conflict_target {
                Some(ConflictTarget::Columns(keys)) => keys.iter_mut().for_each(|key| self.attribute(key)),
                Some(ConflictTarget::OnConstraint(name)) => self.assigned_columns(std::slice::from_mut(name)),
                None => {}
            }
            if let OnConflictAction::DoUpdate(update) = action {
                self.assignments(&mut update.assignments);
            }
        }
    }

    /// Writes the columns that the clauses of a MERGE assign.
    fn merge(&self, merge: &mut ast::Merge) {
        for clause in &mut merge.clauses {
            match &mut clause.action {
                MergeAction::Insert(insert) => self.assigned_columns(&mut insert.columns),
                MergeAction::Update(update) => self.assignments(&mut update.assignments),
                MergeAction::Delete { .. } => {}
            }
        }
    }

    /// Gives a row constructor a NULL for each column that has been added to the type to which it is cast.
    fn pad_row(&self, row: &mut Expr) -> Option<()> {
        let items = row_values(row).filter(|_| !self.notes.row_casts.is_empty())?;
        let id = self.notes.row_casts.get(&items.first()?.span())?;
        let nulls = (items.len()..columns(self.change.now, *id).len()).map(|_| Expr::value(ast::Value::Null));
        match row {
            Expr::Tuple(items) => items.extend(nulls),
            Expr::Function(ast::Function { args: FunctionArguments::List(list), .. }) => {
                list.args.extend(nulls.map(|it| FunctionArg::Unnamed(FunctionArgExpr::Expr(it))));
            }
            _ => {}
        }
        Some(())
    }

    /// Writes a parameter of a routine, or a field of one. All forms but the first have `$1` in place of its name, which a new
    /// column could capture, or which has the routine's old name as its qualifier.
    fn parameter(&self, expr: &mut Expr) -> Option<()> {
        let last = match expr {
            Expr::Identifier(name) => name,
            Expr::CompoundIdentifier(path) => path.last_mut()?,
            _ => return None,
        };
        let (number, is_field) = self.notes.parameters.get(&last.span)?;
        self.attribute(last);
        if self.form != Form::Qualified {
            let text = if *is_field { format!("({number}).{last}") } else { number.clone() };
            *expr = parse_expression(&text).ok()?;
        }
        Some(())
    }

    /// Writes a user-defined operator with its schema. That form has one precedence for all symbols, so it needs parentheses.
    fn operator(&self, expr: &mut Expr) -> Option<()> {
        let Expr::BinaryOp { left, op, right } = expr else { return None };
        let noted =
            Some(&self.notes.operators).filter(|it| !it.is_empty())?.get(&[left.span(), right.span()])?;
        let (Object::InSchema(oid), (schema, symbol)) = (noted, noted.name(self.change.now)?) else {
            return None;
        };
        for (side, ty) in
            [left, right].into_iter().zip(self.change.now.objects.get(oid)?.operator()?.operands)
        {
            if !matches!(
                **side,
                Expr::Identifier(_)
                    | Expr::CompoundIdentifier(_)
                    | Expr::Value(_)
                    | Expr::Nested(_)
                    | Expr::Cast { .. }
            ) {
                **side = Expr::Nested(side.clone());
            }
            if let Some(data_type) = self.data_type(ty).filter(|_| self.form == Form::Aliased)
                && !matches!(&**side, Expr::Cast { data_type: own, .. } if *own == data_type)
            {
                **side = Expr::Cast {
                    kind: CastKind::DoubleColon,
                    expr: side.clone(),
                    data_type,
                    array: false,
                    format: None,
                };
            }
        }
        let named = ast::BinaryOperator::PGCustomBinaryOperator(vec![quote_ident(schema), symbol.to_owned()]);
        if !matches!(std::mem::replace(op, named), ast::BinaryOperator::PGCustomBinaryOperator(_)) {
            *expr = Expr::Nested(Box::new(expr.clone()));
        }
        Some(())
    }

    /// Writes the name and the arguments of a call.
    fn call(&self, name: &mut ObjectName, args: &mut Vec<FunctionArg>) {
        for mut arg in std::mem::take(args) {
            if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(relation)) = &mut arg {
                if let Some(values) = self.row_item(relation) {
                    args.extend(values.into_iter().map(|it| FunctionArg::Unnamed(FunctionArgExpr::Expr(it))));
                    continue;
                }
                self.rename_reference(relation);
            }
            args.push(arg);
        }
        match place_of(name).and_then(|place| self.notes.calls.get(&place)) {
            Some(call) => {
                if let Some(new) = Object::Routine(call.routine).name(self.change.now) {
                    *name = qualified(new);
                }
                if self.form == Form::Aliased {
                    self.cast_arguments(call, args);
                }
            }
            // An extension may move to another schema, and its functions are found without one.
            None => {
                let Change { before, now, .. } = self.change;
                let moved = citext_function(before, name).filter(|_| citext_function(now, name).is_none());
                if let Some(bare) = vector_function(before, name).or(moved).cloned() {
                    *name = vec![bare].into();
                }
            }
        }
    }

    fn cast_arguments(&self, call: &NotedCall, args: &mut [FunctionArg]) {
        for (arg, conversion) in args.iter_mut().zip(&call.conversions) {
            let (FunctionArg::Unnamed(arg)
            | FunctionArg::Named { arg, .. }
            | FunctionArg::ExprNamed { arg, .. }) = arg;
            if let (FunctionArgExpr::Expr(value), Some(data_type)) =
                (arg, conversion.and_then(|it| self.data_type(it)))
            {
                let expr = Box::new(Expr::Nested(Box::new(value.clone())));
                *value =
                    Expr::Cast { kind: CastKind::DoubleColon, expr, data_type, array: false, format: None };
            }
        }
    }

    /// The name of a parameter's type. A polymorphic type has none, and a cast to `char` or `bit` would cut the value.
    fn data_type(&self, oid: u32) -> Option<DataType> {
        let ty = type_of_routine(self.change.now, oid)?;
        let text = match Object::of_type(self.change.now, told_oid(&ty)) {
            Some(object) => {
                let brackets = if matches!(ty, SqlType::Array(_)) { "[]" } else { "" };
                format!("{}{brackets}", qualified(object.name(self.change.now)?))
            }
            None if matches!(ty.leaf(), SqlType::Bpchar(_) | SqlType::Bit(_)) => return None,
            None => TypeNames::stable_name(&without_modifier(&ty)),
        };
        match parse_expression(&format!("NULL::{text}")).ok()? {
            Expr::Cast { data_type, .. } => Some(data_type),
            _ => None,
        }
    }

    /// Writes `name[…]`, `relation.name[…]` and `(value).field`.
    fn access(&self, root: &mut Expr, steps: &mut Vec<AccessExpr>) {
        self.fields(steps);
        let Expr::Identifier(first) = root else { return };
        let name = |step: &AccessExpr| match step {
            AccessExpr::Dot(Expr::Identifier(name)) => Some(name.clone()),
            _ => None,
        };
        let written: Vec<Ident> =
            std::iter::once(first.clone()).chain(steps.iter().map_while(name)).collect();
        if let Some(mut path) = self.path(&written) {
            *first = path.remove(0);
            steps.splice(
                ..written.len() - 1,
                path.into_iter().map(|it| AccessExpr::Dot(Expr::Identifier(it))),
            );
        }
    }
}

pub(super) fn returning(statement: &mut Statement) -> Option<&mut Vec<SelectItem>> {
    match statement {
        Statement::Insert(insert) => insert.returning.as_mut(),
        Statement::Update(update) => update.returning.as_mut(),
        Statement::Delete(delete) => delete.returning.as_mut(),
        _ => None,
    }
}

impl VisitorMut for Printer<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        match statement {
            Statement::Insert(insert) => self.insert(insert),
            Statement::Update(update) => self.assignments(&mut update.assignments),
            Statement::Merge(merge) => self.merge(merge),
            _ => {}
        }
        if let Some(items) = returning(statement) {
            self.output_names.push(implicit_names(items));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        if let Some(items) = returning(statement) {
            self.outputs(items);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.values(&mut query.body);
        ControlFlow::Continue(())
    }

    /// Puts each WITH query after those that it reads.
    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let Some(with) = query.with.as_mut().filter(|it| it.recursive)
            && let Some(ordered) = quiver_parser::in_dependency_order(with)
        {
            with.cte_tables = ordered.into_iter().cloned().collect();
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.output_names.push(implicit_names(&select.projection));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.outputs(&mut select.projection);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let (notes, now, (_, place)) = (self.notes, self.change.now, alias_and_place(factor));
        let at = place.and_then(|_| notes.relations.iter().position(|it| it.place == place));
        let (own_name, alias) = match factor {
            TableFactor::Table { name, args: None, alias, .. } => {
                let stored = at.and_then(|at| Object::Relation(notes.relations[at].stored?).name(now));
                if let Some(stored) = stored {
                    *name = qualified(stored);
                }
                (stored.map(|(_, name)| name), alias)
            }
            TableFactor::Table { name, args: Some(ast::TableFunctionArgs { args, .. }), alias, .. }
            | TableFactor::Function { name, args, alias, .. } => {
                let call = place_of(name).and_then(|place| notes.calls.get(&place));
                self.call(name, args);
                (call.and_then(|it| Some(Object::Routine(it.routine).name(now)?.1)), alias)
            }
            TableFactor::Derived { alias, .. }
            | TableFactor::NestedJoin { alias, .. }
            | TableFactor::UNNEST { alias, .. } => (None, alias),
            _ => return ControlFlow::Continue(()),
        };
        if let Some(at) = at {
            self.alias(at, own_name, alias);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.parameter(expr).is_some() {
            return ControlFlow::Continue(());
        }
        self.operator(expr);
        self.pad_row(expr);
        // `relation.function` is written as the call that it is.
        if let Expr::CompoundIdentifier(path) = expr
            && path.last().is_some_and(|last| self.notes.calls.contains_key(&last.span))
        {
            *expr = Expr::Function(row_call(path));
        }
        match expr {
            Expr::Identifier(name) => {
                if let Some(path) = self.path(std::slice::from_ref(name)) {
                    *expr = path_expr(path);
                }
            }
            Expr::CompoundIdentifier(path) => {
                if let Some(path) = self.path(path) {
                    *expr = path_expr(path);
                }
            }
            Expr::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain),
            Expr::QualifiedWildcard(relation, _) => self.rename_reference(relation),
            Expr::Tuple(items) => self.row(items),
            Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. }) => {
                self.call(name, &mut list.args);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
