//! ALTER VIEW, and the texts of views that read a relation which gets another name.

use super::names::{cut, is_taken, new_owner};
use super::relation::{new_schema, refused};
use super::storage::refuse_values;
use super::view::check_readers_of;
use super::view_options::changed_options;
use datafusion::sql::sqlparser::ast::{
    self, Ident, ObjectName, Query, TableAlias, TableFactor, Visit, VisitMut, Visitor, VisitorMut,
};
use quiver_analyzer::bind::relation_name;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, TableId};
use quiver_cluster::{CatalogEdit, Database, View};
use quiver_parser::ddl::{ColumnAction, TableAction};
use quiver_parser::{Statement, StorageChange, folded, text_of};
use std::ops::ControlFlow;
use std::sync::Arc;

/// ALTER VIEW, and what ALTER TABLE may say of a view.
pub(super) async fn alter_view(
    ctx: &mut StatementContext<'_>,
    found: &Arc<View>,
    actions: &[TableAction],
) -> Result<()> {
    let database = ctx.txn.database();
    let mut made = View::clone(found);
    let mut edits = Vec::new();
    for action in actions {
        match action {
            TableAction::SetSchema(to) => {
                if let Some(schema) = new_schema(&database, made.schema, to, &[&made.name])? {
                    edits = renamed(ctx, made.id, schema, &made.name)?;
                    made.schema = schema;
                }
            }
            TableAction::Storage(StorageChange::Table(change)) => {
                refuse_values(change)?;
                made.options = changed_options(made.options.clone(), &change.parameters, change.resets)?;
            }
            TableAction::Owner(owner) => made.owner = new_owner(ctx, owner)?,
            TableAction::RenameColumn { old, new } => {
                rename_column(&mut made, &folded(old), &cut(&folded(new)))?
            }
            TableAction::AlterColumn(column, ColumnAction::DropDefault) => {
                column_place(&made, &folded(column)).ok_or_else(|| {
                    let (column, view) = (folded(column), &made.name);
                    let message = format!("column \"{column}\" of relation \"{view}\" does not exist");
                    Error::new(SqlState::UNDEFINED_COLUMN, message)
                })?;
            }
            TableAction::AlterColumn(_, ColumnAction::SetDefault(_)) => {
                return Err(Error::unsupported("a default of a view's column"));
            }
            TableAction::Rename(new) => {
                let new = folded(new);
                if is_taken(&database, made.schema, &new) {
                    let message = format!("relation \"{new}\" already exists");
                    return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
                }
                edits = renamed(ctx, made.id, made.schema, &new)?;
                made.name = new;
            }
            action => return Err(refused(action, &made.name, "views")),
        }
    }
    let id = made.id;
    edits.push(CatalogEdit::PutView(ctx.session.database_id, Arc::new(made)));
    ctx.txn.edit(edits).await?;
    let database = ctx.txn.database();
    database.views.get(&id).map_or(Ok(()), |view| check_readers_of(ctx, id, "view", &view.name))
}

fn column_place(view: &View, name: &str) -> Option<usize> {
    view.columns.iter().position(|(column, _)| column == name)
}

fn rename_column(view: &mut View, old: &str, new: &str) -> Result<()> {
    let missing = || Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{old}\" does not exist"));
    let place = column_place(view, old).ok_or_else(missing)?;
    if column_place(view, new).is_some() {
        let message = format!("column \"{new}\" of relation \"{}\" already exists", view.name);
        return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
    }
    new.clone_into(&mut view.columns[place].0);
    Ok(())
}

/// The views that read a relation which gets another name or schema: they name it by the new one and go on calling it by the old.
pub(super) fn renamed(
    ctx: &StatementContext<'_>,
    id: TableId,
    schema: u32,
    name: &str,
) -> Result<Vec<CatalogEdit>> {
    let database = ctx.txn.database();
    let schema = database.schemas.get(&schema).map(|schema| schema.name.clone()).unwrap_or_default();
    let mut edits = Vec::new();
    for view in database.views.values().filter(|view| view.reads.contains(&id)) {
        let mut query = query_of(view)?;
        let mut renaming = Renaming {
            database: &database,
            path: &view.search_path,
            id,
            new: ObjectName::from(vec![Ident::with_quote('"', &schema), Ident::with_quote('"', name)]),
            hidden: names_of_with(&query),
        };
        if let ControlFlow::Break(error) = VisitMut::visit(&mut query, &mut renaming) {
            return Err(error);
        }
        let changed = View { sql: text_of(&query), ..View::clone(view) };
        edits.push(CatalogEdit::PutView(ctx.session.database_id, Arc::new(changed)));
    }
    Ok(edits)
}

/// A view's query, parsed again.
pub(super) fn query_of(view: &View) -> Result<Query> {
    let parsed = quiver_parser::parse(&view.sql)?.into_iter().next().map(|parsed| parsed.statement);
    match parsed {
        Some(Statement::Plannable(statement)) => match *statement {
            ast::Statement::Query(query) => Ok(*query),
            _ => Err(Error::internal("a view is no query")),
        },
        _ => Err(Error::internal("a view is no query")),
    }
}

/// Names that the query's WITHs give: they stand before those of relations.
fn names_of_with(query: &Query) -> Vec<String> {
    struct Names(Vec<String>);
    impl Visitor for Names {
        type Break = ();

        fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
            let tables = query.with.iter().flat_map(|with| &with.cte_tables);
            self.0.extend(tables.map(|table| folded(&table.alias.name)));
            ControlFlow::Continue(())
        }
    }
    let mut names = Names(Vec::new());
    let _ = query.visit(&mut names);
    names.0
}

/// Puts a relation's new name in the place of its old one.
struct Renaming<'a> {
    database: &'a Database,
    path: &'a [String],
    id: TableId,
    new: ObjectName,
    hidden: Vec<String>,
}

impl VisitorMut for Renaming<'_> {
    type Break = Error;

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        let TableFactor::Table { name, alias, args: None, .. } = factor else {
            return ControlFlow::Continue(());
        };
        let said = match relation_name(name, &self.database.name) {
            Ok(said) => said,
            Err(error) => return ControlFlow::Break(error),
        };
        let table = quiver_analyzer::bind::find_table(self.database, self.path, &said).map(|table| table.id);
        let found = table.or_else(|| {
            quiver_analyzer::bind::find_view(self.database, self.path, &said).map(|view| view.id)
        });
        if found != Some(self.id) {
            return ControlFlow::Continue(());
        }
        if said.schema.is_none() && self.hidden.contains(&said.name) {
            let what = "renaming a relation whose name a view also gives to a query in WITH";
            return ControlFlow::Break(Error::unsupported(what));
        }
        let old = Ident::with_quote('"', said.name);
        alias.get_or_insert(TableAlias { explicit: true, name: old, columns: Vec::new(), at: None });
        name.clone_from(&self.new);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        // `schema.table.column`: the schema says nothing that the alias does not.
        if let ast::Expr::CompoundIdentifier(parts) = expr
            && parts.len() > 2
        {
            parts.drain(..parts.len() - 2);
        }
        ControlFlow::Continue(())
    }
}
