//! Resolves the body of a routine in the form of the SQL standard. Of a statement that writes, only the names are resolved here.

use super::constants::may_change;
use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{null, one_row, project};
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use crate::bind::expressions::rows::row_values;
use crate::bind::names::scope::{Cte, Relation, Source};
use crate::bind::queries::from::renamed;
use crate::context::Variables;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, Assignment, AssignmentTarget, ConflictTarget, FromTable, Ident, Join, JoinConstraint,
    JoinOperator, MergeAction, MergeClauseKind, MergeInsertKind, ObjectName, OnConflict, OnConflictAction,
    OnInsert, Query, SelectItem, SetExpr, Subscript, TableAlias, TableFactor, TableObject, TableWithJoins,
    UpdateTableFromKind,
};
use datafusion::sql::sqlparser::tokenizer::{Location, Span};
use quiver_base::{Error, Result, SqlType};
use quiver_catalog::{Database, Routine};
use quiver_parser::{
    DO_NOTHING, Statement, assigned_path, bare_select, folded, idents, plpgsql, query_of, table_factor,
    text_of,
};
use quiver_pg_catalog::dependencies::type_of_routine;
use std::sync::Arc;

/// The statements of a body as one tree, which is a tuple of subqueries.
pub(super) fn parse(body: &str) -> Result<ast::Expr> {
    let query = |parsed: quiver_parser::Parsed| {
        let Statement::Plannable(statement) = parsed.statement else { return Err(not_resolved()) };
        let body = match *statement {
            ast::Statement::Query(query) => return Ok(ast::Expr::Subquery(query)),
            insert @ ast::Statement::Insert(_) => SetExpr::Insert(insert),
            update @ ast::Statement::Update(_) => SetExpr::Update(update),
            delete @ ast::Statement::Delete(_) => SetExpr::Delete(delete),
            merge @ ast::Statement::Merge(_) => SetExpr::Merge(merge),
            _ => return Err(not_resolved()),
        };
        let empty = query_of(bare_select());
        Ok(ast::Expr::Subquery(Box::new(Query { body: Box::new(body), ..empty })))
    };
    quiver_parser::parse(body)?.into_iter().map(query).collect::<Result<_>>().map(ast::Expr::Tuple)
}

/// The text of such a tree.
pub(super) fn text(tree: &ast::Expr) -> String {
    statements(tree).map(text_of).collect::<Vec<_>>().join(";\n")
}

fn statements(tree: &ast::Expr) -> impl Iterator<Item = &Query> {
    let items = if let ast::Expr::Tuple(items) = tree { items.as_slice() } else { &[] };
    items.iter().filter_map(|item| if let ast::Expr::Subquery(query) = item { Some(&**query) } else { None })
}

fn not_resolved() -> Error {
    Error::unsupported("resolving this statement of a function's body")
}

/// The parameters of a routine as its statements see them.
pub(super) fn parameters(database: &Database, routine: &Routine) -> Result<Arc<Variables>> {
    let program = plpgsql::parse(routine, &[])?;
    Ok(Arc::new(Variables {
        scope: program.fragments.first().and_then(|fragment| fragment.scope),
        program: Arc::new(program),
        types: routine.parameters.iter().map(|it| type_of_routine(database, it.ty).map(Arc::new)).collect(),
        ..Variables::default()
    }))
}

/// Analyses each statement of a body.
pub(super) fn analyze(binder: &Binder, tree: &ast::Expr) -> Result<()> {
    statements(tree).try_for_each(|query| Analyzer::new(binder).statement_names(query).map(drop))
}

fn is_write(query: &Query) -> bool {
    matches!(*query.body, SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_))
}

/// The column that the target of an assignment names, and the path to a part of it. The tree may have the whole target as a
/// single word, so each field gets a position of its own that no other name has.
pub(super) fn located_path(target: &ObjectName) -> Result<(Ident, Vec<AccessExpr>)> {
    let (mut column, mut path) = assigned_path(target)?;
    column.span = idents(target).first().map_or(Span::empty(), |first| first.span);
    for (step, number) in path.iter_mut().zip(1..) {
        if let AccessExpr::Dot(ast::Expr::Identifier(field)) = step {
            field.span = Span::new(column.span.start, Location::new(0, number));
        }
    }
    Ok((column, path))
}

/// The target of an INSERT as an item of FROM.
pub(super) fn insert_target(insert: &ast::Insert) -> Option<TableFactor> {
    let TableObject::TableName(name) = &insert.table else { return None };
    let mut factor = table_factor(name.clone());
    if let (TableFactor::Table { alias, .. }, Some(own)) = (&mut factor, &insert.table_alias) {
        *alias = Some(TableAlias { explicit: true, name: own.alias.clone(), columns: Vec::new(), at: None });
    }
    Some(factor)
}

impl Analyzer<'_> {
    /// Analyses a query or a write, and returns the columns of its result.
    fn statement_names(&mut self, query: &Query) -> Result<AnalyzedQuery> {
        let mut ctes = query.with.iter().flat_map(|it| &it.cte_tables);
        if !is_write(query) && !ctes.any(|it| is_write(&it.query)) {
            return self.query(query, Untyped::AsText);
        }
        let known = self.ctes.len();
        query.with.iter().try_for_each(|with| self.with_names(with))?;
        let rows = match is_write(query) {
            true => self.in_new_scope(|this| this.write_names(&query.body))?,
            false => self.query(&Query { with: None, ..query.clone() }, Untyped::AsText)?,
        };
        self.ctes.truncate(known);
        Ok(rows)
    }

    fn with_names(&mut self, with: &ast::With) -> Result<()> {
        for cte in &with.cte_tables {
            if !is_write(&cte.query) {
                self.rows_of(Some(&ast::With { cte_tables: vec![cte.clone()], ..with.clone() }), &[], None)?;
                continue;
            }
            let mut rows = self.statement_names(&cte.query)?;
            let width = rows.names.len();
            rows.names = renamed(rows.names, width, &cte.alias, "WITH query")?;
            self.ctes.push(Cte { name: folded(&cte.alias.name), rows, is_step: false, once: None });
        }
        Ok(())
    }

    fn write_names(&mut self, write: &SetExpr) -> Result<AnalyzedQuery> {
        match write {
            SetExpr::Insert(ast::Statement::Insert(insert)) => self.insert_names(insert),
            SetExpr::Update(ast::Statement::Update(update)) => {
                let mut from = vec![update.table.clone()];
                if let Some(UpdateTableFromKind::AfterSet(tables) | UpdateTableFromKind::BeforeSet(tables)) =
                    &update.from
                {
                    from.extend(tables.iter().cloned());
                }
                self.target_names(&from, update.selection.as_ref())?;
                self.assignment_names(&update.assignments)?;
                self.returned_names(update.returning.as_deref())
            }
            SetExpr::Delete(ast::Statement::Delete(delete)) => {
                let (FromTable::WithFromKeyword(target) | FromTable::WithoutKeyword(target)) = &delete.from;
                let from: Vec<_> = target.iter().chain(delete.using.iter().flatten()).cloned().collect();
                self.target_names(&from, delete.selection.as_ref())?;
                self.returned_names(delete.returning.as_deref())
            }
            SetExpr::Merge(ast::Statement::Merge(merge)) => {
                self.merge_names(merge)?;
                self.returned_names(None)
            }
            _ => Err(not_resolved()),
        }
    }

    /// Puts the relations of a write in scope. The first of them is its target.
    fn target_names(&mut self, from: &[TableWithJoins], condition: Option<&ast::Expr>) -> Result<()> {
        self.rows_of(None, from, condition)?;
        self.note_target(self.target_relation()?);
        Ok(())
    }

    fn insert_names(&mut self, insert: &ast::Insert) -> Result<AnalyzedQuery> {
        let relation = insert_target(insert).ok_or_else(not_resolved)?;
        self.target_names(&[TableWithJoins { relation, joins: Vec::new() }], None)?;
        // The source does not see the target.
        let target = std::mem::take(&mut self.scope.visible);
        self.inserted_names(&insert.columns, |this, types| match insert.source.as_deref() {
            Some(Query { body, with: None, .. }) if let SetExpr::Values(values) = &**body => {
                this.assigned_values(values, types)
            }
            Some(query) => this.assigned_query(query, types),
            None => Ok(0),
        })?;
        self.scope.visible = target;
        let returned = self.returned_names(insert.returning.as_deref())?;
        if let Some(OnInsert::OnConflict(conflict)) = &insert.on {
            self.conflict_names(conflict)?;
        }
        Ok(returned)
    }

    /// Notes the columns that get values. `source` analyses the values for targets of some types, and returns their number.
    fn inserted_names(
        &mut self,
        names: &[ObjectName],
        source: impl FnOnce(&mut Self, &[Option<SqlType>]) -> Result<usize>,
    ) -> Result<()> {
        let target = self.target_relation()?;
        let (columns, types): (Vec<_>, Vec<_>) = match names {
            [] => target.listed().map(|at| (at, SqlType::of_field(&target.fields[at]))).unzip(),
            _ => names.iter().map(|name| self.assigned_part(name)).collect::<Result<_>>()?,
        };
        let width = source(self, &types)?;
        for at in columns.into_iter().take(width) {
            self.note_read(self.target_relation()?, at);
        }
        Ok(())
    }

    fn conflict_names(&mut self, OnConflict { conflict_target, action }: &OnConflict) -> Result<()> {
        let table = match &self.target_relation()?.source {
            Source::Table(table) => Some(table.clone()),
            _ => None,
        };
        match (conflict_target, &table) {
            (Some(ConflictTarget::Columns(keys)), _) => {
                keys.iter().try_for_each(|key| self.assigned_column(key).map(drop))?;
            }
            (Some(ConflictTarget::OnConstraint(name)), Some(table)) => {
                let name = name.0.last().and_then(|it| it.as_ident()).ok_or_else(not_resolved)?;
                let constraint = table.constraints.iter().find(|it| it.name == folded(name));
                self.binder.note_constraint(name, table.id, constraint.ok_or_else(not_resolved)?.id);
            }
            _ => {}
        }
        let OnConflictAction::DoUpdate(update) = action else { return Ok(()) };
        self.add_row(&table.ok_or_else(not_resolved)?, Some("excluded"));
        self.assignment_names(&update.assignments)?;
        update.selection.iter().try_for_each(|condition| self.expression(condition, Clause::Update).map(drop))
    }

    fn merge_names(&mut self, merge: &ast::Merge) -> Result<()> {
        let join_operator = JoinOperator::Inner(JoinConstraint::On((*merge.on).clone()));
        let joins = vec![Join { relation: merge.source.clone(), global: false, join_operator }];
        self.target_names(&[TableWithJoins { relation: merge.table.clone(), joins }], None)?;
        for clause in &merge.clauses {
            match clause.clause_kind {
                MergeClauseKind::Matched => self.merge_clause_names(clause)?,
                _ => self.without_target(|this| this.merge_clause_names(clause))?,
            }
        }
        Ok(())
    }

    fn merge_clause_names(&mut self, clause: &ast::MergeClause) -> Result<()> {
        clause.predicate.iter().try_for_each(|it| self.expression(it, Clause::MergeWhen).map(drop))?;
        let is_nothing = |name: &ObjectName| idents(name).iter().any(|it| it.value == DO_NOTHING);
        let sets_nothing =
            |it: &Assignment| matches!(&it.target, AssignmentTarget::ColumnName(it) if is_nothing(it));
        match &clause.action {
            MergeAction::Update(update) if !update.assignments.iter().any(sets_nothing) => {
                self.assignment_names(&update.assignments)
            }
            MergeAction::Insert(ast::MergeInsertExpr {
                columns,
                kind: MergeInsertKind::Values(values),
                ..
            }) if !columns.iter().any(is_nothing) => {
                self.inserted_names(columns, |this, types| this.assigned_values(values, types))
            }
            _ => Ok(()),
        }
    }

    fn assignment_names(&mut self, assignments: &[Assignment]) -> Result<()> {
        for Assignment { target, value } in assignments {
            match target {
                AssignmentTarget::ColumnName(name) => {
                    let (_, ty) = self.assigned_part(name)?;
                    self.assigned_value(value, ty)?;
                }
                AssignmentTarget::Tuple(names) => {
                    let types = names.iter().map(|name| Ok(self.assigned_part(name)?.1));
                    let types = types.collect::<Result<Vec<_>>>()?;
                    if let ast::Expr::Subquery(query) = value {
                        self.assigned_query(query, &types)?;
                        continue;
                    }
                    for (value, ty) in row_values(value).ok_or_else(not_resolved)?.into_iter().zip(types) {
                        self.assigned_value(value, ty)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// The columns of a RETURNING list, without rows.
    fn returned_names(&mut self, items: Option<&[SelectItem]>) -> Result<AnalyzedQuery> {
        let outputs = self.select_list(items.unwrap_or_default(), Clause::Returning)?;
        let (typing, mut names, mut nulls) = (self.typing(), Vec::new(), Vec::new());
        for (at, output) in outputs.into_iter().enumerate() {
            let ty = typing.of(&typing.adapt(output.value, &SqlType::Text)?)?;
            nulls.push(typing.adapt(null(), &ty)?.alias(format!("column{at}")));
            names.push(output.name);
        }
        Ok(AnalyzedQuery::new(if nulls.is_empty() { one_row() } else { project(one_row(), nulls)? }, names))
    }

    fn target_relation(&self) -> Result<&Relation> {
        self.scope.relations.first().ok_or_else(not_resolved)
    }

    /// The position of a column of the target that the statement names without reading it.
    fn assigned_column(&self, name: &Ident) -> Result<usize> {
        let (target, folded) = (self.target_relation()?, folded(name));
        let at = target.find(&folded).next().ok_or_else(not_resolved)?;
        self.note_assigned(name, target, at);
        Ok(at)
    }

    /// Notes the names in the target of an assignment. Returns the position of its column, and the type of the assigned part if
    /// it is known.
    fn assigned_part(&self, target: &ObjectName) -> Result<(usize, Option<SqlType>)> {
        let (column, path) = located_path(target)?;
        let at = self.assigned_column(&column)?;
        let mut ty = SqlType::of_field(&self.target_relation()?.fields[at]);
        let is_constant = |part: &ast::Expr| matches!(part, ast::Expr::Value(_));
        for step in &path {
            ty = match (step, ty) {
                (AccessExpr::Dot(ast::Expr::Identifier(name)), Some(SqlType::Record(row))) => {
                    let field = row.fields.iter().position(|(own, _)| *own == folded(name));
                    let field = field.ok_or_else(not_resolved)?;
                    self.binder.note_attribute(name, &row, field);
                    Some(row.fields[field].1.clone())
                }
                (AccessExpr::Dot(_), _) => None,
                (AccessExpr::Subscript(Subscript::Index { index }), ty) if is_constant(index) => {
                    ty.map(|ty| ty.leaf().clone())
                }
                (AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }), ty)
                    if lower_bound.iter().chain(upper_bound).all(is_constant) =>
                {
                    ty
                }
                // The printer cannot write a name within a subscript.
                (AccessExpr::Subscript(_), _) => return Err(not_resolved()),
            };
        }
        Ok((at, ty))
    }

    /// Analyses a value for a target of a type.
    fn assigned_value(&mut self, value: &ast::Expr, ty: Option<SqlType>) -> Result<()> {
        if matches!(value, ast::Expr::Identifier(it) if it.quote_style.is_none() && folded(it) == "default") {
            return Ok(());
        }
        let value = self.expression(value, Clause::Update)?;
        self.stored_as(value, ty)
    }

    /// Analyses rows for targets of some types, and returns their width.
    fn assigned_values(&mut self, values: &ast::Values, types: &[Option<SqlType>]) -> Result<usize> {
        for row in &values.rows {
            row.content
                .iter()
                .zip(types)
                .try_for_each(|(value, ty)| self.assigned_value(value, ty.clone()))?;
        }
        Ok(values.rows.first().map_or(0, |row| row.content.len()))
    }

    /// Does the same for the rows of a query.
    fn assigned_query(&mut self, query: &Query, types: &[Option<SqlType>]) -> Result<usize> {
        let rows = self.query(query, Untyped::Kept)?;
        for (position, value) in rows.untyped {
            self.stored_as(value, types.get(position).cloned().flatten())?;
        }
        Ok(rows.names.len())
    }

    /// Gives a constant the type of its target, if its meaning depends on that type.
    fn stored_as(&self, value: Expr, ty: Option<SqlType>) -> Result<()> {
        ty.filter(may_change).map_or(Ok(()), |ty| self.typing().adapt(value, &ty).map(drop))
    }
}
