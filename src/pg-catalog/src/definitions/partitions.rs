//! Partitioned tables in the system catalogs: pg_inherits, pg_partitioned_table, and the functions that walk partition trees.

mod text;

pub(crate) use text::bound_text;
pub use text::{bound_values_text, partition_key_names};

use super::class_types::class_type_oid;
use crate::context::CatalogContext;
use crate::context::call::{Arguments, Body, Returns, Value, missing, oid, text, user_table};
use crate::context::fixed_rows::rows_with;
use crate::context::names;
use crate::context::rows::Rows;
use crate::deparse::index_key_text;
use arrow::array::{BooleanArray, Int32Array, Int64Array};
use quiver_base::{IndexId, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Database, PartitionStrategy, Table};
use quiver_types::catalog::fixed;
use std::sync::Arc;

/// The catalog functions for partitions. Those whose names end in `_list` return the columns of set-returning functions.
pub(crate) const FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("pg_get_partkeydef", Returns::Text, |context, args| {
        let table = oid(args, 0).and_then(|oid| user_table(context, oid));
        Ok(table.and_then(|table| text::key_definition(table)).map_or(Value::Null, Value::Text))
    }),
    ("pg_get_partition_constraintdef", Returns::Text, |context, args| {
        let table = oid(args, 0).and_then(|oid| user_table(context, oid));
        Ok(table
            .and_then(|table| text::constraint_definition(context, table))
            .map_or(Value::Null, Value::Text))
    }),
    ("pg_partition_root", Returns::Regclass, |context, args| {
        Ok(ancestors(context, args)?.last().map_or(Value::Null, |root| Value::Int(*root)))
    }),
    ("pg_partition_ancestors_list", Returns::Regclasses, |context, args| {
        ancestors(context, args).map(Value::Ints)
    }),
    ("pg_partition_tree_list", Returns::Regclasses, |context, args| {
        Ok(Value::Ints(tree(context, args)?.iter().map(|(member, _)| member.oid().into()).collect()))
    }),
    ("pg_partition_parents_list", Returns::Regclasses, |context, args| {
        let parent =
            |(member, _): &(Member<'_>, i32)| member.parent(&context.database).map(|it| i64::from(it.oid()));
        Ok(Value::Items(Arc::new(tree(context, args)?.iter().map(parent).collect::<Int64Array>())))
    }),
    ("pg_partition_leaves_list", Returns::Bools, |context, args| {
        let is_leaf = |(member, _): &(Member<'_>, i32)| Some(!member.table.is_partitioned());
        Ok(Value::Items(Arc::new(tree(context, args)?.iter().map(is_leaf).collect::<BooleanArray>())))
    }),
    ("pg_partition_levels_list", Returns::Int4s, |context, args| {
        Ok(Value::Items(Arc::new(
            tree(context, args)?.iter().map(|(_, level)| *level).collect::<Int32Array>(),
        )))
    }),
];

/// A table, or an index of it, in a partition tree.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) table: &'a Table,
    pub(crate) index: Option<IndexId>,
}

impl<'a> Member<'a> {
    /// The relation that the first argument names, if it is partitioned or a partition.
    fn named(context: &'a CatalogContext, args: Arguments<'_>) -> Result<Option<Member<'a>>> {
        let oid = match (oid(args, 0), text(args, 0)) {
            (Some(oid), _) => oid,
            (None, Some(name)) => names::regclass(context, name)?
                .ok_or_else(|| missing(SqlState::UNDEFINED_TABLE, "relation", name))?,
            (None, None) => return Ok(None),
        };
        let database = &context.database;
        let table = database.tables.get(&TableId(oid)).map(|table| Member { table, index: None });
        let index =
            || database.index(IndexId(oid)).map(|(table, _)| Member { table, index: Some(IndexId(oid)) });
        Ok(table.or_else(index).filter(|it| it.table.is_partitioned() || it.parent(database).is_some()))
    }

    fn oid(self) -> u32 {
        self.index.map_or(self.table.id.0, |index| index.0)
    }

    fn parent(self, database: &'a Database) -> Option<Member<'a>> {
        let table = database.ancestors(self.table).next()?;
        match self.index {
            Some(index) => Some(Member { table, index: Some(self.table.parent_index(index)?) }),
            None => Some(Member { table, index: None }),
        }
    }

    /// The direct partitions, in the order of their tables' oids.
    pub(crate) fn children(self, database: &'a Database) -> impl Iterator<Item = Member<'a>> {
        database.partitions(self.table.id).filter_map(move |table| match self.index {
            Some(index) => {
                Some(Member { table, index: Some(database.inherited_index(table, self.table.id, index)?) })
            }
            None => Some(Member { table, index: None }),
        })
    }
}

/// The oids of a relation and of its ancestors.
fn ancestors(context: &CatalogContext, args: Arguments<'_>) -> Result<Vec<i64>> {
    let members = std::iter::successors(Member::named(context, args)?, |it| it.parent(&context.database));
    Ok(members.map(|member| member.oid().into()).collect())
}

/// A relation and its partitions, level by level, each with its distance from the first.
fn tree<'a>(context: &'a CatalogContext, args: Arguments<'_>) -> Result<Vec<(Member<'a>, i32)>> {
    let (mut found, mut next) = (Vec::from_iter(Member::named(context, args)?.map(|root| (root, 0))), 0);
    while let Some((member, level)) = found.get(next).copied() {
        found.extend(member.children(&context.database).map(|child| (child, level + 1)));
        next += 1;
    }
    Ok(found)
}

/// pg_inherits: each partition with its parent, and each attached index with the parent's.
pub(crate) fn pg_inherits(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in rows.selection().tables(context) {
        let Some(place) = &table.partition_of else { continue };
        let indexes = place.indexes.iter().map(|(parent, own)| (parent.0, own.0));
        for (parent, own) in std::iter::once((place.parent.0, table.id.0)).chain(indexes) {
            rows.push([("inhrelid", own.into()), ("inhparent", parent.into()), ("inhseqno", 1.into())]);
        }
    }
}

/// pg_partitioned_table.
pub(crate) fn pg_partitioned_table(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in rows.selection().tables(context) {
        let Some(partitioning) = &table.partitioning else { continue };
        let (letter, method) = match partitioning.strategy {
            PartitionStrategy::Range => ("r", "403"),
            PartitionStrategy::List => ("l", "403"),
            PartitionStrategy::Hash => ("h", "405"),
        };
        let directory = context.database.partition_directory(table.id);
        let default = directory.and_then(|it| it.default_partition()).map_or(0, |it| it.id.0);
        let (keys, types) = (&partitioning.keys, table.partition_key_types());
        let expressions: Vec<String> = keys.iter().filter_map(|key| index_key_text(table, key)).collect();
        let collation = |ty: &SqlType| match ty {
            SqlType::Text | SqlType::Varchar(_) | SqlType::Bpchar(_) => 100_i64,
            _ => 0,
        };
        rows.push([
            ("partrelid", table.id.0.into()),
            ("partstrat", letter.into()),
            ("partnatts", keys.len().into()),
            ("partdefid", default.into()),
            ("partattrs", keys.iter().map(|key| i64::from(key.column.0)).collect::<Vec<_>>().into()),
            (
                "partclass",
                types.iter().map(|ty| default_class(method, ty).unwrap_or(0)).collect::<Vec<_>>().into(),
            ),
            ("partcollation", types.iter().map(collation).collect::<Vec<_>>().into()),
            ("partexprs", (!expressions.is_empty()).then(|| expressions.join(", ")).into()),
        ]);
    }
}

/// The oid of a type's default operator class for the access method with this oid.
fn default_class(method: &str, ty: &SqlType) -> Option<i64> {
    let classes = fixed().tables.get("pg_opclass")?;
    let input = class_type_oid(ty).to_string();
    let found = rows_with("pg_opclass", "opcintype", &input).find(|row| {
        classes.value(row, "opcmethod") == Some(method) && classes.value(row, "opcdefault") == Some("t")
    })?;
    classes.value(found, "oid")?.parse().ok()
}
