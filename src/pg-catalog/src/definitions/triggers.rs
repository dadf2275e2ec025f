//! Triggers in the system catalogs: pg_trigger, `pg_get_triggerdef()` and the views of information_schema.

use super::user_routines::shown_name;
use crate::context::CatalogContext;
use crate::context::call::{Arguments, Value, oid};
use crate::context::names::quote_ident;
use crate::context::rows::{Cell, Rows};
use crate::deparse::index_text::trigger_text;
use crate::deparse::visible;
use crate::privileges::Visibility;
use datafusion::common::ScalarValue;
use quiver_base::Result;
use quiver_catalog::{Deferral, Table, Trigger, TriggerEvent, TriggerFiring, View};
use quiver_functions::quote_literal;
use std::borrow::Cow;
use std::sync::Arc;

/// The triggers that a partition has from its ancestors, each with the oid of the parent's trigger. The catalog holds no copies,
/// so their oids are computed.
pub(super) fn inherited(context: &CatalogContext, table: &Table) -> Vec<(Trigger, u32)> {
    let oid_in = |table: u32, trigger: u32| {
        0x4000_0000 | (trigger.wrapping_mul(0x9e37_79b1).wrapping_add(table) & 0x3fff_ffff)
    };
    let Some(parent) = table.partition_of.as_ref().map(|it| it.parent) else { return Vec::new() };
    let mut all = Vec::new();
    for level in context.database.ancestors(table) {
        for it in level.triggers.iter().filter(|it| it.is_per_row) {
            let columns =
                it.columns.iter().filter_map(|id| Some(table.counterpart(level, *id)?.id)).collect();
            let copy = Trigger { oid: oid_in(table.id.0, it.oid), columns, ..Trigger::clone(it) };
            all.push((copy, if level.id == parent { it.oid } else { oid_in(parent.0, it.oid) }));
        }
    }
    all
}

/// The own and the inherited triggers of a table, each with the oid of its parent or 0.
fn triggers_of<'a>(context: &CatalogContext, table: &'a Table) -> Vec<(Cow<'a, Trigger>, u32)> {
    let own = table.triggers.iter().map(|it| (Cow::Borrowed(it.as_ref()), 0));
    own.chain(inherited(context, table).into_iter().map(|(it, parent)| (Cow::Owned(it), parent))).collect()
}

/// The given tables, followed by those of the given views that have triggers.
fn with_views<'a>(
    tables: impl IntoIterator<Item = &'a Arc<Table>>,
    views: impl IntoIterator<Item = &'a Arc<View>>,
) -> impl Iterator<Item = Arc<Table>> {
    tables
        .into_iter()
        .cloned()
        .chain(views.into_iter().filter(|it| !it.triggers.is_empty()).map(|it| Arc::new(it.as_table())))
}

pub(crate) fn pg_trigger(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in with_views(rows.selection().tables(context), rows.selection().views(context)) {
        for (it, parent) in triggers_of(context, &table) {
            let events: u32 = it.events.iter().map(|event| 4 << *event as u32).sum();
            let enabled = match it.firing {
                TriggerFiring::Origin => "O",
                TriggerFiring::Replica => "R",
                TriggerFiring::Always => "A",
                TriggerFiring::Disabled => "D",
            };
            rows.push([
                ("oid", it.oid.into()),
                ("tgrelid", table.id.0.into()),
                ("tgparentid", parent.into()),
                ("tgname", it.name.as_str().into()),
                ("tgfoid", it.function.into()),
                (
                    "tgtype",
                    (events
                        + if it.is_instead { 64 } else { 2 * u32::from(it.is_before) }
                        + u32::from(it.is_per_row))
                    .into(),
                ),
                ("tgenabled", enabled.into()),
                ("tgdeferrable", it.constraint.is_some_and(|it| !it.is_never()).into()),
                ("tginitdeferred", (it.constraint == Some(Deferral::Initially)).into()),
                ("tgnargs", it.arguments.len().into()),
                ("tgattr", Cell::Ints(it.columns.iter().map(|column| column.0.into()).collect())),
                ("tgargs", it.arguments.iter().flat_map(|it| [it, "\0"]).collect::<String>().into()),
                ("tgqual", it.condition.clone().into()),
                ("tgoldtable", it.transition_tables[0].clone().into()),
                ("tgnewtable", it.transition_tables[1].clone().into()),
            ]);
        }
    }
}

fn action(context: &CatalogContext, trigger: &Trigger) -> String {
    let function = context.database.routines.get(trigger.function).map(|it| shown_name(context, it));
    let function =
        function.or_else(|| super::built_in_triggers::name_of(trigger.function).map(str::to_owned));
    let arguments: Vec<String> = trigger.arguments.iter().map(|it| quote_literal(it)).collect();
    format!("EXECUTE FUNCTION {}({})", function.unwrap_or_default(), arguments.join(", "))
}

fn column_names<'a>(table: &'a Table, trigger: &'a Trigger) -> impl Iterator<Item = &'a str> {
    trigger.columns.iter().filter_map(|id| Some(table.columns.iter().find(|it| it.id == *id)?.name.as_str()))
}

pub(crate) fn definition(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let wanted = oid(args, 0);
    let found = with_views(context.tables(), context.database.views.values()).find_map(|table| {
        let (it, _) = triggers_of(context, &table).into_iter().find(|(it, _)| Some(it.oid) == wanted)?;
        Some((it.into_owned(), table.clone()))
    });
    let Some((it, table)) = &found else { return Ok(Value::Null) };
    let is_pretty = matches!(args.get(1), Some(ScalarValue::Boolean(Some(true))));
    let columns: Vec<String> = column_names(table, it).map(quote_ident).collect();
    let events = it.events.iter().map(|event| match event {
        TriggerEvent::Update if !columns.is_empty() => format!("UPDATE OF {}", columns.join(", ")),
        _ => event.keyword().to_owned(),
    });
    let relation = match is_pretty {
        true => context.shown_relation(table.schema, &table.name),
        false => format!("{}.{}", quote_ident(&context.schema_name(table.schema)), quote_ident(&table.name)),
    };
    let named = ["OLD", "NEW"]
        .iter()
        .zip(&it.transition_tables)
        .filter_map(|(age, name)| Some(format!(" {age} TABLE AS {}", quote_ident(name.as_ref()?))));
    let referencing =
        named.reduce(|old, new| old + &new).map(|all| format!(" REFERENCING{all}")).unwrap_or_default();
    let condition = it.condition.as_ref().map(|sql| {
        let usual = |sql: &str| trigger_text(context, table, sql, is_pretty);
        format!("WHEN ({}) ", crate::deparse::qualified::text_or(context, Some(table), sql, usual))
    });
    let (kind, deferral) = match it.constraint {
        None => ("", ""),
        Some(Deferral::Never) => ("CONSTRAINT ", " NOT DEFERRABLE INITIALLY IMMEDIATE"),
        Some(Deferral::OnRequest) => ("CONSTRAINT ", " DEFERRABLE INITIALLY IMMEDIATE"),
        Some(Deferral::Initially) => ("CONSTRAINT ", " DEFERRABLE INITIALLY DEFERRED"),
    };
    Ok(Value::Text(format!(
        "CREATE {kind}TRIGGER {} {} {} ON {relation}{deferral}{referencing} FOR EACH {} {}{}",
        quote_ident(&it.name),
        it.timing(),
        events.collect::<Vec<_>>().join(" OR "),
        it.level(),
        condition.unwrap_or_default(),
        action(context, it)
    )))
}

/// The columns by which information_schema names a trigger and its table.
fn identity(
    context: &CatalogContext,
    table: &Table,
    trigger: &Trigger,
) -> impl Iterator<Item = (&'static str, Cell)> {
    let (database, schema) = (context.database.name.as_str(), context.schema_name(table.schema));
    [
        ("trigger_catalog", database.into()),
        ("trigger_schema", schema.as_str().into()),
        ("trigger_name", trigger.name.as_str().into()),
        ("event_object_catalog", database.into()),
        ("event_object_schema", schema.into()),
        ("event_object_table", table.name.as_str().into()),
    ]
    .into_iter()
}

/// information_schema.triggers.
pub(crate) fn triggers(context: &CatalogContext, rows: &mut Rows<'_>) {
    let visible = Visibility::of(context);
    let views = rows.selection().views(context).into_iter().filter(|it| visible.owns(it.id));
    for table in with_views(visible.owned_tables(context, rows.selection()), views) {
        let all = triggers_of(context, &table);
        for (it, _) in &all {
            for event in it.events.iter().filter(|event| **event != TriggerEvent::Truncate) {
                let alike = all.iter().map(|(other, _)| other).filter(|other| {
                    (other.is_before, other.is_per_row) == (it.is_before, it.is_per_row)
                        && other.events.contains(event)
                });
                let condition = it
                    .condition
                    .as_ref()
                    .map(|sql| trigger_text(context, &table, &visible::expression(context, sql), false));
                rows.push_all(identity(context, &table, it).chain([
                    ("event_manipulation", event.keyword().into()),
                    ("action_order", alike.filter(|other| other.name <= it.name).count().into()),
                    ("action_condition", condition.into()),
                    ("action_statement", action(context, it).into()),
                    ("action_orientation", it.level().into()),
                    ("action_timing", it.timing().into()),
                    ("action_reference_old_table", it.transition_tables[0].clone().into()),
                    ("action_reference_new_table", it.transition_tables[1].clone().into()),
                ]));
            }
        }
    }
}

/// information_schema.triggered_update_columns.
pub(crate) fn update_columns(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in Visibility::of(context).owned_tables(context, rows.selection()) {
        for it in &table.triggers {
            for column in column_names(table, it) {
                rows.push_all(identity(context, table, it).chain([("event_object_column", column.into())]));
            }
        }
    }
}
