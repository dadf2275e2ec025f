//! The views of `information_schema` that tell which relations, columns and functions a definition uses. As in PostgreSQL, they
//! show only the uses of objects that the current role owns.

use super::needs_of;
use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use crate::dependencies::{Dependent, Holder, Object};
use crate::privileges::Visibility;
use quiver_base::{ColumnId, TableId};
use quiver_catalog::Routine;

type Cells = Vec<(String, Cell)>;

/// The three columns that name an object, such as `table_catalog`, `table_schema` and `table_name`.
fn named(context: &CatalogContext, prefix: &str, (schema, name): (&str, &str)) -> Cells {
    let parts = [("catalog", context.database.name.as_str()), ("schema", schema), ("name", name)];
    parts.into_iter().map(|(part, value)| (format!("{prefix}_{part}"), value.into())).collect()
}

fn specific_name(context: &CatalogContext, prefix: &str, routine: &Routine) -> Cells {
    named(
        context,
        prefix,
        (&context.schema_name(routine.schema), &format!("{}_{}", routine.name, routine.oid)),
    )
}

/// Adds a row for each use that `shown` gives the remaining columns of.
fn push_uses(
    context: &CatalogContext,
    rows: &mut Rows<'_>,
    (holder, own): (Holder<'_>, Cells),
    shown: impl Fn(Object) -> Option<Cells>,
) {
    let is_own = |it: &Dependent| matches!(it, Dependent::View(_) | Dependent::Routine(_));
    let needs =
        needs_of(context, holder).into_iter().filter(|(it, _)| is_own(it)).flat_map(|(_, needs)| needs);
    for used in needs.collect::<std::collections::BTreeSet<_>>().into_iter().filter_map(shown) {
        rows.push_all(own.iter().chain(&used).map(|(name, cell)| (name.as_str(), cell.clone())));
    }
}

fn of_views(
    context: &CatalogContext,
    rows: &mut Rows<'_>,
    prefix: &str,
    shown: impl Fn(Object) -> Option<Cells>,
) {
    for view in context.database.views.values().filter(|it| !context.database.tables.contains_key(&it.id)) {
        let own = named(context, prefix, (&context.schema_name(view.schema), &view.name));
        push_uses(context, rows, (Holder::View(view), own), &shown);
    }
}

fn of_routines(context: &CatalogContext, rows: &mut Rows<'_>, shown: impl Fn(Object) -> Option<Cells>) {
    for routine in context.database.routines.iter() {
        let mut own = specific_name(context, "specific", routine);
        own.extend(named(context, "routine", (&context.schema_name(routine.schema), &routine.name)));
        push_uses(context, rows, (Holder::Routine(routine), own), &shown);
    }
}

fn relation(context: &CatalogContext, visible: &Visibility, id: TableId) -> Option<Cells> {
    let database = &context.database;
    let is_listed = database.tables.contains_key(&id) != database.views.contains_key(&id) && visible.owns(id);
    Some(named(context, "table", Object::Relation(id).name(database).filter(|_| is_listed)?))
}

fn used_relation(context: &CatalogContext) -> impl Fn(Object) -> Option<Cells> {
    let visible = Visibility::of(context);
    move |object| if let Object::Relation(id) = object { relation(context, &visible, id) } else { None }
}

fn used_column(context: &CatalogContext) -> impl Fn(Object) -> Option<Cells> {
    let visible = Visibility::of(context);
    move |object| {
        let Object::Column(id, _) = object else { return None };
        let mut cells = relation(context, &visible, id)?;
        cells.push(("column_name".to_owned(), object.name(&context.database)?.1.into()));
        Some(cells)
    }
}

pub(crate) fn view_table_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    of_views(context, rows, "view", used_relation(context));
}

pub(crate) fn view_column_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    of_views(context, rows, "view", used_column(context));
}

pub(crate) fn view_routine_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    let access = context.access();
    of_views(context, rows, "table", |object| {
        let Object::Routine(oid) = object else { return None };
        let routine = context.database.routines.get(oid).filter(|it| access.has_privileges_of(it.owner))?;
        Some(specific_name(context, "specific", routine))
    });
}

pub(crate) fn routine_table_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    of_routines(context, rows, used_relation(context));
}

pub(crate) fn routine_column_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    of_routines(context, rows, used_column(context));
}

/// The columns of which generated columns are computed.
pub(crate) fn column_column_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    let used = used_column(context);
    for table in context.tables().filter(|it| it.columns.iter().any(|column| column.generated.is_some())) {
        let name = |column: ColumnId| Object::Column(table.id, column).name(&context.database).map(|it| it.1);
        for (dependent, needs) in needs_of(context, Holder::Table(table)) {
            let Dependent::Column(_, generated) = dependent else { continue };
            for cells in needs.into_iter().filter_map(&used) {
                let own = cells.iter().map(|(name, cell)| (name.as_str(), cell.clone()));
                rows.push_all(own.chain([("dependent_column", name(generated).into())]));
            }
        }
    }
}
