//! The system relations that describe views, sequences and time zones.

use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use crate::deparse::index_text::view_text;
use crate::deparse::{qualified, visible};
use crate::privileges::Visibility;
use futures::future::BoxFuture;
use quiver_base::{Result, SqlType};
use quiver_catalog::{Column, Database, Privileges, Securable, TriggerEvent, View, domain_of};
use quiver_types::Clock;
use quiver_types::oids;

/// The columns of a view with the types that a client is told. A computed column has no modifier.
pub fn declared_columns(view: &View) -> Vec<(String, SqlType)> {
    let mut columns = view.columns.clone();
    for (_, ty) in
        columns.iter_mut().enumerate().filter(|(at, _)| view.computed.contains(at)).map(|(_, it)| it)
    {
        *ty = quiver_types::without_modifier(ty);
    }
    columns
}

/// The columns of a view as the system catalogs describe them.
pub fn described_columns(database: &Database, view: &View) -> Vec<Column> {
    let mut columns = view.with_defaults(&declared_columns(view));
    // A leader of an earlier release may have replaced a view below this one, and then dropped the domain.
    for (at, oid) in view.domains.iter().filter(|(_, oid)| database.domains.contains_key(&domain_of(*oid))) {
        let column = &mut columns[*at];
        column.domain = Some(*oid);
        // An array of a domain has an oid of its own.
        if let Some(domain) = database.domains.get(oid) {
            column.ty = domain.base.clone();
        }
    }
    columns
}

/// A view's query as pg_get_viewdef lays it out: a line for each column and clause.
pub(crate) fn definition(context: &CatalogContext, view: &View, pretty: bool) -> String {
    let query = if qualified::is_wanted(context) { None } else { visible::query(context, &view.sql) };
    if let Some(text) = query.as_ref().and_then(|query| view_text(context, view, query, pretty)) {
        return format!("{text};");
    }
    let text =
        query.map(|query| qualified::with_names(view, *query)).or_else(|| qualified::view(context, view));
    format!(" {};", text.as_ref().unwrap_or(&view.sql))
}

/// pg_views.
pub(crate) fn views(context: &CatalogContext, rows: &mut Rows<'_>) {
    for view in rows.selection().views(context) {
        rows.push([
            ("schemaname", context.schema_name(view.schema).into()),
            ("viewname", view.name.as_str().into()),
            ("viewowner", context.role_name(view.owner).into()),
            ("definition", definition(context, view, false).into()),
        ]);
    }
}

/// pg_matviews.
pub(crate) fn materialized_views(context: &CatalogContext, rows: &mut Rows<'_>) {
    for view in rows.selection().stored_queries(context) {
        let Some(table) = context.database.tables.get(&view.id) else { continue };
        rows.push([
            ("schemaname", context.schema_name(view.schema).into()),
            ("matviewname", view.name.as_str().into()),
            ("matviewowner", context.role_name(view.owner).into()),
            ("hasindexes", (!table.indexes.is_empty()).into()),
            ("ispopulated", table.is_populated().into()),
            ("definition", definition(context, view, false).into()),
        ]);
    }
}

/// information_schema.views.
pub(crate) fn standard_views(context: &CatalogContext, rows: &mut Rows<'_>) {
    let visible = Visibility::of(context);
    for view in rows.selection().views(context).into_iter().filter(|it| visible.shows_relation(it.id)) {
        let word = |is: bool| Cell::from(if is { "YES" } else { "NO" });
        let is_updatable = super::simple_views::updatable_columns(&context.database, view).contains(&true);
        rows.push([
            ("table_catalog", context.database.name.as_str().into()),
            ("table_schema", context.schema_name(view.schema).into()),
            ("table_name", view.name.as_str().into()),
            ("view_definition", visible.owns(view.id).then(|| definition(context, view, false)).into()),
            ("check_option", view.options.check_option.map_or("none", |it| it.word()).to_uppercase().into()),
            ("is_updatable", word(is_updatable)),
            ("is_insertable_into", word(is_updatable)),
            ("is_trigger_updatable", word(view.has_instead_trigger(TriggerEvent::Update))),
            ("is_trigger_deletable", word(view.has_instead_trigger(TriggerEvent::Delete))),
            ("is_trigger_insertable_into", word(view.has_instead_trigger(TriggerEvent::Insert))),
        ]);
    }
}

/// Generates the rows of `pg_rewrite`: one rule for each view.
pub(crate) fn rules(context: &CatalogContext, rows: &mut Rows<'_>) {
    for view in rows.selection().stored_queries(context) {
        rows.push([
            // Nothing refers to a rule by its oid, so it shares the oid of its view.
            ("oid", view.id.0.into()),
            ("rulename", "_RETURN".into()),
            ("ev_class", view.id.0.into()),
            ("ev_type", "1".into()),
            ("ev_enabled", "O".into()),
            ("is_instead", true.into()),
        ]);
    }
}

/// pg_sequences.
pub(crate) fn sequences<'a>(
    context: &'a CatalogContext,
    mut rows: Rows<'a>,
) -> BoxFuture<'a, Result<Rows<'a>>> {
    Box::pin(async move {
        for sequence in context.database.sequences.values() {
            // A sequence that was dropped in the meantime has no value.
            let (session, database) = (context.session.owner(), context.database.id);
            let state = context.cluster().sequences().state(session, database, sequence.id).await;
            let wanted = Privileges::SELECT | Privileges::USAGE;
            let may_read = context.access().require_any(Securable::Relation(sequence.id), wanted).is_ok();
            let last = state.ok().filter(|(_, is_called)| *is_called && may_read).map(|(last, _)| last);
            rows.push([
                ("schemaname", context.schema_name(sequence.schema).into()),
                ("sequencename", sequence.name.as_str().into()),
                ("sequenceowner", context.role_name(sequence.owner).into()),
                ("data_type", oids::type_oid(&sequence.ty).into()),
                ("start_value", sequence.start.into()),
                ("min_value", sequence.min.into()),
                ("max_value", sequence.max.into()),
                ("increment_by", sequence.increment.into()),
                ("cycle", sequence.cycle.into()),
                ("cache_size", sequence.cache.unwrap_or(1).into()),
                ("last_value", last.into()),
            ]);
        }
        Ok(rows)
    })
}

/// Generates the rows of `pg_timezone_names`, with the current offsets.
pub(crate) fn time_zones(context: &CatalogContext, rows: &mut Rows<'_>) {
    use chrono_tz::OffsetComponents;
    use chrono_tz::OffsetName;
    let now = context.session.statement_start_us();
    for zone in chrono_tz::TZ_VARIANTS {
        let offset = quiver_types::calendar::offset_at_s(quiver_types::calendar::Zone::Named(zone), now);
        let Some(local) = chrono::DateTime::from_timestamp_micros(now) else { continue };
        let zoned = local.with_timezone(&zone);
        let summer = zoned.offset().dst_offset().num_seconds() != 0;
        rows.push([
            ("name", zone.name().into()),
            ("abbrev", zoned.offset().abbreviation().unwrap_or_default().into()),
            ("utc_offset", Cell::Interval(i64::from(offset) * 1_000_000)),
            ("is_dst", summer.into()),
        ]);
    }
}
