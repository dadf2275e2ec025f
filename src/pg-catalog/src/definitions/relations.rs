//! `pg_class` and the catalogs that refer to it: columns, defaults, indexes and sequences.

use super::class_types::class_type_oid;
use super::partitions::{Member, bound_text};
use super::schema_objects::collation_named;
use super::sizes::{index_pages, table_pages};
use crate::context::CatalogContext;
use crate::context::fixed_rows::rows_with;
use crate::context::oids::{BM25, GIN, GIST, HNSW, IVFFLAT};
use crate::context::rows::{Cell, Rows};
use crate::deparse::index_text::default_text;
use crate::deparse::index_text::expression_text;
use crate::deparse::{index_key_text, index_predicate_text};
use crate::extensions::btree_gist::ScalarClass;
use crate::privileges::{acl_cell, acl_of};
use crate::table_options;
use crate::table_options::ColumnSettings;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::Expr;
use quiver_base::{ColumnId, SqlType, TableId};
use quiver_catalog::{
    Column, ConstraintKind, Index, IndexMethod, KeyColumn, Securable, Sequence, TEMPORARY_SCHEMA, Table,
    UNLOGGED_OPTION, View,
};
use quiver_index::VectorIndexKind;
use quiver_parser::{column_name, parse_expression};
use quiver_types::catalog::Collation;
use quiver_types::catalog::fixed;
use quiver_types::oids;

/// Access methods' oids.
const HEAP: u32 = 2;
const BTREE: u32 = 403;
const HASH: u32 = 405;
const BRIN: u32 = 3580;
const SPGIST: u32 = 4000;

/// pg_class.
pub(crate) fn pg_class(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in rows.selection().tables(context) {
        push_table(context, rows, table);
        for index in &table.indexes {
            push_index(context, rows, table, index);
        }
    }
    for sequence in rows.selection().sequences(context) {
        push_sequence(context, rows, sequence);
    }
    for view in rows.selection().views(context) {
        push_view(context, rows, view);
    }
    for composite in rows.selection().composites(context) {
        rows.push([
            ("oid", composite.relation.into()),
            ("relname", composite.name.as_str().into()),
            ("relnamespace", composite.schema.into()),
            ("reltype", composite.oid.into()),
            ("relowner", composite.owner.into()),
            ("reltuples", Cell::Float(-1.0)),
            ("relpersistence", "p".into()),
            ("relkind", "c".into()),
            ("relnatts", composite.row.fields.len().into()),
            ("relispopulated", true.into()),
            ("relreplident", "n".into()),
        ]);
    }
}

fn push_view(context: &CatalogContext, rows: &mut Rows<'_>, view: &View) {
    rows.push([
        ("oid", view.id.0.into()),
        ("relname", view.name.as_str().into()),
        ("relnamespace", view.schema.into()),
        ("reltype", oids::row_type(view.id.0).into()),
        ("relowner", view.owner.into()),
        acl_cell(context, rows, "relacl", Securable::Relation(view.id)),
        ("reltuples", Cell::Float(-1.0)),
        ("relpersistence", persistence(view.schema, None)),
        ("relkind", "v".into()),
        ("relhastriggers", (!view.triggers.is_empty()).into()),
        ("relnatts", view.columns.len().into()),
        ("relhasrules", true.into()),
        ("reloptions", Some(view.options.texts()).filter(|texts| !texts.is_empty()).into()),
        ("relispopulated", true.into()),
        ("relreplident", "n".into()),
    ]);
}

/// `relpersistence` of a relation that is, or belongs to, `table`.
fn persistence(schema: u32, table: Option<&Table>) -> Cell {
    let is_unlogged = table.is_some_and(|it| it.option(UNLOGGED_OPTION).is_some());
    if schema == TEMPORARY_SCHEMA {
        "t"
    } else if is_unlogged {
        "u"
    } else {
        "p"
    }
    .into()
}

fn live_rows(context: &CatalogContext, table: &Table) -> u64 {
    context.cluster().statistics().table_stats(table).live_rows()
}

/// A number for the storage of a table. It comes from the first shard, so tools can tell by it that the table has been rewritten.
pub(crate) fn file_node(table: &Table) -> Option<u32> {
    const FIRST: u32 = 1 << 30;
    table.shards.first().map(|shard| FIRST + shard.0 as u32 % FIRST)
}

/// psql looks for foreign keys where there are triggers, by which PostgreSQL enforces them.
pub(super) fn has_triggers(context: &CatalogContext, table: &Table) -> bool {
    !table.referrers.is_empty()
        || context.database.ancestors(table).any(|it| !it.referrers.is_empty())
        || table.foreign_keys().next().is_some()
        || !table.triggers.is_empty()
        || !super::triggers::inherited(context, table).is_empty()
}

fn push_table(context: &CatalogContext, rows: &mut Rows<'_>, table: &Table) {
    let checks =
        table.constraints.iter().filter(|it| matches!(it.kind, ConstraintKind::Check { .. })).count();
    let stores_rows = !table.is_partitioned();
    rows.push([
        ("oid", table.id.0.into()),
        ("relname", table.name.as_str().into()),
        ("relnamespace", table.schema.into()),
        ("reltype", oids::row_type(table.id.0).into()),
        ("relowner", table.owner.into()),
        acl_cell(context, rows, "relacl", Securable::Relation(table.id)),
        ("relam", if stores_rows { HEAP } else { 0 }.into()),
        ("relfilenode", file_node(table).unwrap_or(0).into()),
        ("reloftype", table.of_type().unwrap_or(0).into()),
        rows.if_wanted("relpages", || table_pages(context.cluster(), table)),
        rows.if_wanted("reltuples", || {
            let partitions = context.database.descendants(table.id);
            let leaves = partitions.iter().map(|it| &**it).chain([table]).filter(|it| !it.is_partitioned());
            Cell::Float(leaves.map(|it| live_rows(context, it)).sum::<u64>() as f64)
        }),
        ("relhasindex", (!table.indexes.is_empty()).into()),
        ("relhastriggers", has_triggers(context, table).into()),
        ("relrowsecurity", table.row_security.enabled.into()),
        ("relforcerowsecurity", table.row_security.forced.into()),
        ("relpersistence", persistence(table.schema, Some(table))),
        ("relhasrules", table.is_materialized().into()),
        (
            "relkind",
            if table.is_materialized() {
                "m"
            } else if stores_rows {
                "r"
            } else {
                "p"
            }
            .into(),
        ),
        ("relispartition", table.partition_of.is_some().into()),
        ("relhassubclass", context.database.partitions(table.id).next().is_some().into()),
        rows.if_wanted("relpartbound", || bound_text(context, table)),
        ("relnatts", table.columns.len().into()),
        ("relchecks", checks.into()),
        ("relispopulated", table.is_populated().into()),
        ("relreplident", table_options::replica_identity(table).into()),
        ("reloptions", table_options::storage_parameters(context, table)),
    ]);
}

fn push_index(context: &CatalogContext, rows: &mut Rows<'_>, table: &Table, index: &Index) {
    // The entries of a partial index are not counted.
    let entries = || if index.predicate.is_none() { live_rows(context, table) as f64 } else { -1.0 };
    rows.push([
        ("oid", index.id.0.into()),
        ("relname", index.name.as_str().into()),
        ("relnamespace", table.schema.into()),
        ("relowner", table.owner.into()),
        ("relam", access_method_oid(index).into()),
        ("relfilenode", if table.is_partitioned() { 0 } else { index.id.0 }.into()),
        rows.if_wanted("relpages", || index_pages(context.cluster(), table, index)),
        rows.if_wanted("reltuples", || Cell::Float(entries())),
        ("relpersistence", persistence(table.schema, Some(table))),
        ("relkind", if table.is_partitioned() { "I" } else { "i" }.into()),
        ("relispartition", table.parent_index(index.id).is_some().into()),
        (
            "relhassubclass",
            Member { table, index: Some(index.id) }.children(&context.database).next().is_some().into(),
        ),
        ("relnatts", (index.columns.len() + index.include.len()).into()),
        ("relispopulated", true.into()),
        ("relreplident", "n".into()),
        ("reloptions", table_options::shown(&index.options)),
    ]);
}

fn push_sequence(context: &CatalogContext, rows: &mut Rows<'_>, sequence: &Sequence) {
    rows.push([
        ("oid", sequence.id.0.into()),
        ("relname", sequence.name.as_str().into()),
        ("relnamespace", sequence.schema.into()),
        ("relowner", sequence.owner.into()),
        acl_cell(context, rows, "relacl", Securable::Relation(sequence.id)),
        ("relfilenode", sequence.id.0.into()),
        ("relpages", 1.into()),
        ("reltuples", Cell::Float(1.0)),
        (
            "relpersistence",
            persistence(
                sequence.schema,
                sequence.owned_by.and_then(|(id, _)| context.database.tables.get(&id)).map(AsRef::as_ref),
            ),
        ),
        ("relkind", "S".into()),
        ("relnatts", 3.into()),
        ("relispopulated", true.into()),
        ("relreplident", "n".into()),
    ]);
}

/// pg_attribute.
pub(crate) fn pg_attribute(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in rows.selection().tables(context) {
        for column in &table.columns {
            push_column(
                context,
                rows,
                table.id.0,
                column.id.0.into(),
                column,
                &ColumnSettings::of(context, table, column.id),
            );
        }
        for index in &table.indexes {
            for (position, key) in index.columns.iter().enumerate() {
                if let Some(column) = index_column(table, key) {
                    push_column(
                        context,
                        rows,
                        index.id.0,
                        position as i64 + 1,
                        &column,
                        &ColumnSettings::of_key(key),
                    );
                }
            }
            for (id, number) in index.include.iter().zip(index.columns.len() as i64 + 1..) {
                if let Some(column) = copied_column(table, *id) {
                    push_column(context, rows, index.id.0, number, &column, &ColumnSettings::default());
                }
            }
        }
    }
    let state = [("last_value", SqlType::Int8), ("log_cnt", SqlType::Int8), ("is_called", SqlType::Bool)];
    let state = Column::of_fields(&state.map(|(name, ty)| (name.to_owned(), ty)));
    for sequence in rows.selection().sequences(context) {
        for column in state.iter().map(|it| Column { not_null: true, ..it.clone() }) {
            push_column(
                context,
                rows,
                sequence.id.0,
                column.id.0.into(),
                &column,
                &ColumnSettings::default(),
            );
        }
    }
    let views = rows
        .selection()
        .views(context)
        .into_iter()
        .map(|it| (it.id.0, crate::described_columns(&context.database, it)));
    let composites = rows
        .selection()
        .composites(context)
        .into_iter()
        .map(|it| (it.relation, Column::of_fields(&it.row.fields)));
    for (relation, columns) in views.chain(composites).collect::<Vec<_>>() {
        let composite = context.database.composites.get(&oids::row_type(relation));
        for mut column in columns {
            column.domain = composite.map_or(column.domain, |it| it.domains.get(&column.name).copied());
            push_column(context, rows, relation, column.id.0.into(), &column, &ColumnSettings::default());
        }
    }
}

/// A column of a table as a column of an index.
fn copied_column(table: &Table, id: ColumnId) -> Option<Column> {
    let column = table.columns.iter().find(|it| it.id == id)?.clone();
    Some(Column {
        not_null: false,
        default: None,
        identity: None,
        missing: None,
        generated: None,
        domain: None,
        ..column
    })
}

/// Describes a key of an index as a column of that index.
fn index_column(table: &Table, key: &KeyColumn) -> Option<Column> {
    let Some(expression) = &key.expression else { return copied_column(table, key.column) };
    let named = parse_expression(&expression.sql).map(|expr| column_name(&expr)).ok();
    let name = named.filter(|name| name != "?column?").unwrap_or_else(|| "expr".to_owned());
    Some(Column {
        id: key.column,
        name,
        ty: expression.ty.clone(),
        not_null: false,
        default: None,
        identity: None,
        missing: None,
        dropped: false,
        generated: None,
        domain: None,
        collation: None,
        declares_row_type: false,
    })
}

fn access_method_oid(index: &Index) -> u32 {
    match index.method {
        IndexMethod::BTree => BTREE,
        IndexMethod::Hash => HASH,
        IndexMethod::Brin => BRIN,
        IndexMethod::Bm25(_) => BM25,
        IndexMethod::Gin => GIN,
        IndexMethod::Gist => GIST,
        IndexMethod::SpGist => SPGIST,
        IndexMethod::Vector { kind: VectorIndexKind::Hnsw(_), .. } => HNSW,
        IndexMethod::Vector { kind: VectorIndexKind::IvfFlat(_), .. } => IVFFLAT,
    }
}

fn push_column(
    context: &CatalogContext,
    rows: &mut Rows<'_>,
    relation: u32,
    number: i64,
    column: &Column,
    settings: &ColumnSettings,
) {
    let length = oids::type_len(&column.ty);
    let dropped_name = format!("........pg.dropped.{number}........");
    let identity = column.identity.map_or("", |it| if it.always { "a" } else { "d" });
    let key = Securable::Column(TableId(relation), column.id);
    // A domain has its modifier in pg_type. A dump learns of a second pair of brackets only from the column's modifier.
    let has_modifier = column.domain.is_none() || matches!(column.ty, SqlType::MultiArray(_));
    rows.push([
        ("attrelid", relation.into()),
        ("attacl", acl_of(context, context.database.acls.get(&key).map(AsRef::as_ref))),
        ("attname", if column.dropped { dropped_name.as_str() } else { column.name.as_str() }.into()),
        (
            "atttypid",
            if column.dropped { 0 } else { column.domain.unwrap_or_else(|| oids::told_oid(&column.ty)) }
                .into(),
        ),
        ("attlen", i64::from(length).into()),
        ("attnum", number.into()),
        ("attcacheoff", (-1).into()),
        ("atttypmod", if has_modifier { oids::declared_modifier(&column.ty) } else { -1 }.into()),
        (
            "attndims",
            (i32::from(column.ty.is_array()) + i32::from(matches!(column.ty, SqlType::MultiArray(_)))).into(),
        ),
        ("attbyval", (length > 0 && length <= 8).into()),
        rows.if_wanted("attalign", || alignment(&column.ty)),
        ("attstorage", settings.storage(&column.ty)),
        ("attcompression", settings.compression()),
        ("attnotnull", column.not_null.into()),
        ("atthasdef", (column.default.is_some() || column.generated.is_some()).into()),
        ("atthasmissing", column.missing.is_some().into()),
        rows.if_wanted("attmissingval", || missing_value(column)),
        ("attidentity", identity.into()),
        ("attgenerated", if column.generated.is_some() { "s" } else { "" }.into()),
        ("attisdropped", column.dropped.into()),
        ("attislocal", (!settings.is_inherited).into()),
        ("attinhcount", i32::from(settings.is_inherited).into()),
        ("attstattarget", settings.statistics()),
        ("attoptions", settings.parameters()),
        ("attcollation", collation_oid(column).into()),
    ]);
}

/// The oid of a column's collation, or 0 if its type has none.
fn collation_oid(column: &Column) -> u32 {
    if *column.ty.leaf() == SqlType::Name && column.collation.is_none() {
        return Collation::oid_of(Some("C"));
    }
    let is_text = matches!(
        column.ty.leaf(),
        SqlType::Text | SqlType::Varchar(_) | SqlType::Bpchar(_) | SqlType::Citext
    ) || column.collation.is_some();
    if is_text { Collation::oid_of(column.collation.as_deref()) } else { 0 }
}

/// The oid of the collation that an index key names, or else that of its column.
fn key_collation_oid(context: &CatalogContext, table: &Table, key: &KeyColumn) -> u32 {
    match key.expression.as_ref().map(|it| parse_expression(&it.sql)) {
        Some(Ok(Expr::Collate { collation, .. })) => {
            collation_named(&context.database, &context.settings.search_path(), &collation)
                .map_or(0, |it| it.oid())
        }
        _ => index_column(table, key).map_or(0, |column| collation_oid(&column)),
    }
}

/// `typalign` of a type. Rows are aligned as doubles are, and other user-defined types as integers.
fn alignment(ty: &SqlType) -> &'static str {
    let own = rows_with("pg_type", "oid", &oids::type_oid(ty).to_string()).next();
    let own = own.and_then(|row| fixed().tables.get("pg_type")?.value(row, "typalign"));
    if matches!(ty.leaf(), SqlType::Record(_)) { "d" } else { own.unwrap_or("i") }
}

/// The value of the rows that are older than a column, as the text of an array with one item.
fn missing_value(column: &Column) -> Option<String> {
    let kept = column.missing.as_deref()?;
    let text = match column.ty.leaf() {
        SqlType::Enum(labels) => labels.label(kept.parse().ok()?)?,
        _ => kept,
    };
    let array: arrow::array::ArrayRef =
        ScalarValue::new_list_nullable(&[text.into()], &SqlType::Text.arrow_type());
    let ty = SqlType::Array(Box::new(SqlType::Text));
    Some(quiver_types::to_text_array(&array, &ty, &quiver_types::CastStyle::utc()).ok()?.value(0).to_owned())
}

/// The oid of a column's row in `pg_attrdef`. It is derived from the ids of the table and the column, so that it is stable.
pub(crate) fn default_oid(table: u32, column: u16) -> i64 {
    0x4000_0000 + (i64::from(table) << 8 ^ i64::from(column)) % 0x3fff_ffff
}

/// pg_attrdef: adbin holds the expression's text, which pg_get_expr gives back.
pub(crate) fn pg_attrdef(context: &CatalogContext, rows: &mut Rows<'_>) {
    let views = rows.selection().views(context).into_iter().filter(|it| !it.defaults.is_empty());
    let views: Vec<Table> = views.map(|it| it.as_table()).collect();
    for table in rows.selection().tables(context).into_iter().map(|it| &**it).chain(&views) {
        for column in table.columns.iter().filter(|it| !it.dropped) {
            if let Some(sql) = column.generated.as_ref().or(column.default.as_ref().map(|it| &it.sql)) {
                let text = crate::deparse::qualified::text_or(context, Some(table), sql, |sql| match column
                    .generated
                {
                    Some(_) => expression_text(table, sql, false),
                    None => default_text(sql),
                });
                rows.push([
                    ("oid", default_oid(table.id.0, column.id.0).into()),
                    ("adrelid", table.id.0.into()),
                    ("adnum", i64::from(column.id.0).into()),
                    ("adbin", text.into()),
                ]);
            }
        }
    }
}

/// The oid of a key's operator class, or of the default one for its type.
fn operator_class_oid(index: &Index, key: &KeyColumn, ty: &SqlType) -> i64 {
    let Some(classes) = fixed().tables.get("pg_opclass") else { return 0 };
    let (method, name) = (access_method_oid(index), key.declared_class());
    if let Some(class) = ScalarClass::of(ty).filter(|_| method == GIST && name.is_none()) {
        return class.oid.into();
    }
    let ty = class_type_oid(ty);
    let fits = |row: &&Vec<Option<String>>| {
        let value = |column| classes.value(row, column);
        let same_method = value("opcmethod") == Some(method.to_string().as_str());
        same_method
            && match name {
                Some(name) => value("opcname") == Some(name),
                None => {
                    value("opcdefault") == Some("t") && value("opcintype") == Some(ty.to_string().as_str())
                }
            }
    };
    let mut candidates = match name {
        Some(name) => rows_with("pg_opclass", "opcname", name),
        None => rows_with("pg_opclass", "opcintype", &ty.to_string()),
    };
    let found = candidates.find(fits).and_then(|row| classes.value(row, "oid")?.parse().ok());
    found.or_else(|| crate::extensions::operator_classes::oid_of(name?, method).map(i64::from)).unwrap_or(0)
}

/// pg_index.
pub(crate) fn pg_index(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in rows.selection().tables(context) {
        let replica_identity = table_options::replica_identity_index(table).map(|index| index.id);
        for index in &table.indexes {
            let keys: Vec<i64> = index.columns.iter().map(|key| i64::from(key.column.0)).collect();
            let types = index.columns.iter().map(|key| {
                index_column(table, key).map_or(0, |column| operator_class_oid(index, key, &column.ty))
            });
            let texts: Vec<String> =
                index.columns.iter().filter_map(|key| index_key_text(table, key)).collect();
            let constraint = table.constraint_of(index.id).map(|it| &it.kind);
            let expressions = (!texts.is_empty()).then(|| texts.join(", "));
            let flags =
                index.columns.iter().map(|key| i64::from(key.descending) | i64::from(key.nulls_first) << 1);
            rows.push([
                ("indexrelid", index.id.0.into()),
                ("indrelid", table.id.0.into()),
                ("indnatts", (keys.len() + index.include.len()).into()),
                ("indnkeyatts", keys.len().into()),
                ("indisunique", index.unique.into()),
                ("indnullsnotdistinct", index.nulls_equal.into()),
                ("indisprimary", matches!(constraint, Some(ConstraintKind::PrimaryKey { .. })).into()),
                ("indisexclusion", index.is_exclusion().into()),
                ("indimmediate", index.deferral.is_never().into()),
                ("indisvalid", table.is_valid_index(index.id).into()),
                ("indisclustered", table.clustered_index().is_some_and(|it| it.id == index.id).into()),
                ("indisready", true.into()),
                ("indislive", true.into()),
                ("indisreplident", (replica_identity == Some(index.id)).into()),
                rows.if_wanted("indcollation", || {
                    index
                        .columns
                        .iter()
                        .map(|key| i64::from(key_collation_oid(context, table, key)))
                        .collect::<Vec<_>>()
                }),
                rows.if_wanted("indclass", || types.collect::<Vec<_>>()),
                ("indoption", flags.collect::<Vec<_>>().into()),
                ("indkey", keys.into_iter().chain(numbers(&index.include)).collect::<Vec<_>>().into()),
                ("indexprs", expressions.into()),
                ("indpred", index_predicate_text(table, index).into()),
            ]);
        }
    }
}

/// The numbers by which the catalogs list columns.
pub(crate) fn numbers(columns: &[ColumnId]) -> Vec<i64> {
    columns.iter().map(|column| i64::from(column.0)).collect()
}

/// pg_sequence.
pub(crate) fn pg_sequence(context: &CatalogContext, rows: &mut Rows<'_>) {
    for sequence in rows.selection().sequences(context) {
        rows.push([
            ("seqrelid", sequence.id.0.into()),
            ("seqtypid", oids::type_oid(&sequence.ty).into()),
            ("seqstart", sequence.start.into()),
            ("seqincrement", sequence.increment.into()),
            ("seqmax", sequence.max.into()),
            ("seqmin", sequence.min.into()),
            ("seqcache", sequence.cache.unwrap_or(1).into()),
            ("seqcycle", sequence.cycle.into()),
        ]);
    }
}
