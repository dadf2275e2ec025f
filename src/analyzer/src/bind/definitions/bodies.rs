//! Resolves the body of a routine in the form of the SQL standard. Of a statement that writes, only the names are resolved here.

use super::constants::may_change;
use crate::bind::analyzer::{Analyzer, Untyped};
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use crate::bind::names::scope::{Relation, Source};
use crate::context::Variables;
use datafusion::sql::sqlparser::ast::{
    self, Assignment, AssignmentTarget, ConflictTarget, FromTable, Ident, OnConflict, OnConflictAction,
    OnInsert, Query, SelectItem, SetExpr, TableAlias, TableFactor, TableObject, TableWithJoins,
    UpdateTableFromKind,
};
use quiver_base::{Error, Result, SqlType};
use quiver_catalog::{Database, Routine};
use quiver_parser::{
    Statement, assigned_path, bare_select, folded, plpgsql, query_of, table_factor, text_of,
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
    for query in statements(tree) {
        let (mut analyzer, with) = (Analyzer::new(binder), query.with.as_ref());
        match &*query.body {
            SetExpr::Insert(ast::Statement::Insert(insert)) => analyzer.insert_names(with, insert)?,
            SetExpr::Update(ast::Statement::Update(update)) => {
                let mut from = vec![update.table.clone()];
                if let Some(UpdateTableFromKind::AfterSet(tables) | UpdateTableFromKind::BeforeSet(tables)) =
                    &update.from
                {
                    from.extend(tables.iter().cloned());
                }
                analyzer.rows_of(with, &from, update.selection.as_ref())?;
                analyzer.assignment_names(&update.assignments)?;
                analyzer.returned_names(update.returning.as_deref())?;
            }
            SetExpr::Delete(ast::Statement::Delete(delete)) => {
                let (FromTable::WithFromKeyword(target) | FromTable::WithoutKeyword(target)) = &delete.from;
                let from: Vec<_> = target.iter().chain(delete.using.iter().flatten()).cloned().collect();
                analyzer.rows_of(with, &from, delete.selection.as_ref())?;
                analyzer.returned_names(delete.returning.as_deref())?;
            }
            _ => drop(analyzer.query(query, Untyped::AsText)?),
        }
    }
    Ok(())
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
    fn insert_names(&mut self, with: Option<&ast::With>, insert: &ast::Insert) -> Result<()> {
        let relation = insert_target(insert).ok_or_else(not_resolved)?;
        self.rows_of(with, &[TableWithJoins { relation, joins: Vec::new() }], None)?;
        let named = insert.columns.iter().map(|name| self.assigned_column(&assigned_path(name)?.0));
        let mut columns = named.collect::<Result<Vec<_>>>()?;
        // The source does not see the target.
        let target = std::mem::take(&mut self.scope.visible);
        let listed =
            if columns.is_empty() { self.target_relation()?.listed().collect() } else { columns.clone() };
        let width = match insert.source.as_deref() {
            Some(Query { body, with: None, .. }) if let SetExpr::Values(values) = &**body => {
                for row in &values.rows {
                    row.content
                        .iter()
                        .zip(&listed)
                        .try_for_each(|(value, at)| self.assigned_value(value, Some(*at)))?;
                }
                values.rows.first().map_or(0, |row| row.content.len())
            }
            Some(query) => {
                let source = Query { with: query.with.clone().or_else(|| with.cloned()), ..query.clone() };
                Analyzer::new(self.binder).query(&source, Untyped::AsText)?.names.len()
            }
            None => 0,
        };
        self.scope.visible = target;
        if columns.is_empty() {
            columns = listed.into_iter().take(width).collect();
        }
        for at in columns {
            self.note_read(self.target_relation()?, at);
        }
        self.returned_names(insert.returning.as_deref())?;
        let Some(OnInsert::OnConflict(OnConflict { conflict_target, action })) = &insert.on else {
            return Ok(());
        };
        if let Some(ConflictTarget::Columns(keys)) = conflict_target {
            keys.iter().try_for_each(|key| self.assigned_column(key).map(drop))?;
        }
        let OnConflictAction::DoUpdate(update) = action else { return Ok(()) };
        let Source::Table(table) = &self.target_relation()?.source else { return Err(not_resolved()) };
        let table = table.clone();
        self.add_row(&table, Some("excluded"));
        self.assignment_names(&update.assignments)?;
        update.selection.iter().try_for_each(|condition| self.expression(condition, Clause::Update).map(drop))
    }

    fn assignment_names(&mut self, assignments: &[Assignment]) -> Result<()> {
        for Assignment { target, value } in assignments {
            match target {
                AssignmentTarget::ColumnName(name) => {
                    let (name, path) = assigned_path(name)?;
                    let at = self.assigned_column(&name)?;
                    self.assigned_value(value, path.is_empty().then_some(at))?;
                }
                AssignmentTarget::Tuple(names) => {
                    let ast::Expr::Tuple(values) = value else { return Err(not_resolved()) };
                    for (name, value) in names.iter().zip(values) {
                        let at = self.assigned_column(&assigned_path(name)?.0)?;
                        self.assigned_value(value, Some(at))?;
                    }
                }
            }
        }
        Ok(())
    }

    fn returned_names(&mut self, items: Option<&[SelectItem]>) -> Result<()> {
        self.select_list(items.unwrap_or_default(), Clause::Returning).map(drop)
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

    /// Analyses a value, which is stored in the target's column at a position if that is given.
    fn assigned_value(&mut self, value: &ast::Expr, column: Option<usize>) -> Result<()> {
        if matches!(value, ast::Expr::Identifier(it) if it.quote_style.is_none() && folded(it) == "default") {
            return Ok(());
        }
        let value = self.expression(value, Clause::Update)?;
        let target = self.target_relation()?;
        let ty = column.and_then(|at| SqlType::of_field(&target.fields[at]));
        ty.filter(may_change).map_or(Ok(()), |ty| self.typing().adapt(value, &ty).map(drop))
    }
}
