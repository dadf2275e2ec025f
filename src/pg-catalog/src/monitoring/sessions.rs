//! The locks of all sessions, and the prepared statements and cursors of the current session.

use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use quiver_base::SqlType;
use quiver_cluster::LockTarget;

/// Generates the rows of `pg_locks`: table locks, advisory locks, and row locks that a session is waiting for.
pub(crate) fn pg_locks(context: &CatalogContext, rows: &mut Rows<'_>) {
    for lock in context.cluster().locks().list_locks() {
        let (database, relation, [class, object, kind_number]) = match lock.target {
            LockTarget::Table(database, table) => (Some(database.0), Some(table.0), [None; 3]),
            LockTarget::Advisory(key) => {
                let kind = if key.is_pair { 2 } else { 1 };
                (Some(key.database.0), None, [Some(key.high), Some(key.low), Some(kind)])
            }
            LockTarget::Row | LockTarget::Object => (None, None, [None; 3]),
        };
        let session = i64::try_from(lock.session).unwrap_or(0);
        rows.push([
            ("locktype", lock.target.kind_name().into()),
            ("database", database.into()),
            ("relation", relation.into()),
            ("page", Cell::Null),
            ("tuple", Cell::Null),
            ("classid", class.into()),
            ("objid", object.into()),
            ("objsubid", kind_number.into()),
            ("virtualtransaction", format!("{session}/1").into()),
            ("pid", session.into()),
            ("mode", lock.mode.into()),
            ("granted", lock.granted.into()),
        ]);
    }
}

/// pg_prepared_statements.
pub(crate) fn pg_prepared_statements(context: &CatalogContext, rows: &mut Rows<'_>) {
    let types = |list: &[SqlType]| {
        Cell::Ints(list.iter().map(|ty| quiver_types::oids::told_oid(ty).into()).collect())
    };
    let count = |plans: u64| Cell::from(i64::try_from(plans).unwrap_or(i64::MAX));
    for listed in context.session.listed_statements() {
        rows.push([
            ("name", listed.name.into()),
            ("statement", quiver_base::redact_store_urls(&listed.statement).into_owned().into()),
            ("prepare_time", listed.prepared_us.into()),
            ("parameter_types", types(&listed.params)),
            ("result_types", listed.columns.map_or(Cell::Null, |columns| types(&columns))),
            ("from_sql", listed.from_sql.into()),
            ("generic_plans", count(listed.plans.kept)),
            ("custom_plans", count(listed.plans.made)),
        ]);
    }
}

/// pg_cursors.
pub(crate) fn pg_cursors(context: &CatalogContext, rows: &mut Rows<'_>) {
    for cursor in context.session.listed_cursors() {
        rows.push([
            ("name", cursor.name.into()),
            ("statement", cursor.statement.into()),
            ("is_holdable", cursor.is_holdable.into()),
            ("is_binary", cursor.is_binary.into()),
            ("is_scrollable", cursor.is_scrollable.into()),
            ("creation_time", cursor.created_us.into()),
        ]);
    }
}
