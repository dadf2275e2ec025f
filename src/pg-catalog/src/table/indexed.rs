//! The system relations that describe definitions. Their rows are generated when a plan runs, and only for the objects that a
//! lookup finds.

use crate::context::CatalogContext;
use crate::context::fixed_rows::FixedRows;
use crate::context::rows::Rows;
use crate::context::selection::{Key, Selection};
use crate::context::vector_schema;
use crate::privileges::with_current_acls;
use arrow::array::{Array, UInt32Array};
use arrow::compute::{concat, take};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quiver_base::Result;
use quiver_catalog::PUBLIC_SCHEMA;
use quiver_exec::{Lookup, SystemRelation};
use quiver_types::catalog::{FixedColumn, fixed};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Adds the rows of the objects that `Rows::selection` names.
pub(crate) type Generate = fn(&CatalogContext, &mut Rows<'_>);

/// The indexed columns of a relation.
pub(crate) type Keys = &'static [(&'static str, Key)];

/// The number of rows for user objects that the planner assumes a relation to have.
const TYPICAL_GENERATED_ROWS: usize = 10;

/// The indexed columns of a relation that has generated rows. `None` if the relation describes the state of the server, not
/// definitions.
pub(crate) fn keys_of(is_pg_catalog: bool, name: &str) -> Option<Keys> {
    use Key::{ConstraintName, Oid, OptionalOid, ReferencedOid, RelationName};
    Some(match (is_pg_catalog, name) {
        (true, "pg_class") => &[("oid", Oid), ("relname", RelationName), ("reltype", OptionalOid)],
        (true, "pg_attribute") => &[("attrelid", Oid)],
        (true, "pg_attrdef") => &[("adrelid", Oid)],
        (true, "pg_index") => &[("indexrelid", Oid), ("indrelid", Oid)],
        (true, "pg_constraint") => &[
            ("oid", Oid),
            ("conname", ConstraintName),
            ("conrelid", OptionalOid),
            ("contypid", OptionalOid),
            ("conindid", ReferencedOid),
            ("confrelid", ReferencedOid),
        ],
        (true, "pg_inherits") => &[("inhrelid", Oid), ("inhparent", Key::ParentOid)],
        (true, "pg_partitioned_table") => &[("partrelid", Oid)],
        (true, "pg_sequence") => &[("seqrelid", Oid)],
        (true, "pg_depend") => &[("objid", Key::Dependent), ("refobjid", Key::DependedOn)],
        (true, "pg_indexes") => &[("tablename", RelationName), ("indexname", RelationName)],
        (true, "pg_trigger") => &[("tgrelid", Oid)],
        (true, "pg_policy") => &[("polrelid", Oid)],
        (true, "pg_tables" | "pg_policies") => &[("tablename", RelationName)],
        (true, "pg_views") => &[("viewname", RelationName)],
        (true, "pg_rewrite") => &[("oid", Oid), ("ev_class", Oid)],
        (true, "pg_type") => &[
            ("oid", Oid),
            ("typname", Key::TypeName),
            ("typtype", Key::TypeKind),
            ("typrelid", OptionalOid),
            ("typelem", OptionalOid),
            ("typarray", OptionalOid),
        ],
        (true, "pg_enum") => &[("enumtypid", Oid)],
        (true, "pg_namespace") => &[("oid", Oid), ("nspname", Key::SchemaName)],
        (true, "pg_description") => &[("objoid", Oid)],
        (
            true,
            "pg_database" | "pg_roles" | "pg_user" | "pg_extension" | "pg_default_acl" | "pg_statistic_ext",
        ) => &[],
        (false, "schemata") => &[("schema_name", Key::SchemaName)],
        (
            false,
            "tables" | "columns" | "views" | "table_privileges" | "role_table_grants" | "column_privileges"
            | "role_column_grants",
        ) => &[("table_name", RelationName)],
        (false, "table_constraints" | "key_column_usage") => {
            &[("table_name", RelationName), ("constraint_name", ConstraintName)]
        }
        (false, "constraint_column_usage") => {
            &[("table_name", Key::ReferencedRelationName), ("constraint_name", ConstraintName)]
        }
        (false, "referential_constraints") => {
            &[("constraint_name", ConstraintName), ("unique_constraint_name", Key::ReferencedConstraintName)]
        }
        (false, "check_constraints") => &[("constraint_name", ConstraintName)],
        (false, "sequences") => &[("sequence_name", RelationName)],
        _ => return None,
    })
}

/// A relation of fixed rows that are followed by generated rows. Either part may be missing.
pub(crate) struct IndexedRelation {
    pub(crate) name: &'static str,
    pub(crate) columns: &'static [FixedColumn],
    pub(crate) schema: SchemaRef,
    pub(crate) fixed: Option<&'static FixedRows>,
    pub(crate) generated: Option<(Generate, Keys)>,
    /// Whether the relation is in information_schema.
    pub(crate) is_standard: bool,
    pub(crate) context: Arc<CatalogContext>,
}

quiver_base::opaque_debug!(IndexedRelation);

impl IndexedRelation {
    fn key(&self, column: usize) -> Option<Key> {
        let (_, keys) = self.generated?;
        keys.iter().find(|(name, _)| *name == self.columns[column].name).map(|(_, key)| *key)
    }

    /// The objects whose rows a lookup needs; `None` for all.
    fn objects(&self, lookup: Lookup<'_>) -> Option<BTreeSet<u32>> {
        self.key(lookup.column)?.objects(&self.context, lookup.keys)
    }

    /// Whether a column of the fixed rows names the schema of the extension `vector`, and that schema or the extension has been
    /// dropped.
    fn names_dropped_schema(&self, column: usize) -> bool {
        self.fixed.is_some()
            && self.columns[column].name.ends_with("namespace")
            && (!self.context.database.schemas.contains_key(&PUBLIC_SCHEMA)
                || vector_schema::is_dropped(&self.context.database))
    }

    /// The positions of the fixed rows that a scan reads. `None` stands for all.
    fn fixed_positions(&self, fixed: &FixedRows, lookup: Option<Lookup<'_>>) -> Option<UInt32Array> {
        let mut positions: Option<Vec<u32>> =
            lookup.map(|lookup| fixed.positions(lookup).flatten().copied().collect());
        let refers = self.columns.iter().position(|column| matches!(&*column.name, "refobjid" | "objoid"));
        if let Some(column) = refers.filter(|_| vector_schema::is_dropped(&self.context.database)) {
            let of_extension = fixed.with_value(column, &vector_schema::EXTENSION_OID.to_string());
            let all = positions.get_or_insert_with(|| (0..).take(fixed.count()).collect());
            all.retain(|position| of_extension.binary_search(position).is_err());
        }
        positions.map(|mut positions| {
            positions.sort_unstable();
            UInt32Array::from(positions)
        })
    }

    fn fixed_count(&self) -> usize {
        self.fixed.map_or(0, FixedRows::count)
    }
}

impl SystemRelation for IndexedRelation {
    fn name(&self) -> &str {
        self.name
    }

    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn typical_rows(&self) -> usize {
        self.fixed_count() + self.generated.map_or(0, |_| TYPICAL_GENERATED_ROWS)
    }

    fn scan_cost(&self) -> usize {
        let database = &self.context.database;
        let objects = match self.generated {
            None => 0,
            Some((_, [])) => TYPICAL_GENERATED_ROWS,
            Some(_) => {
                let relations = database.tables.len() + database.views.len() + database.sequences.len();
                relations + database.schemas.len() + database.types.len() + database.domains.len()
            }
        };
        self.fixed_count() + objects
    }

    fn lookup_cost(&self, lookup: Lookup<'_>) -> Option<usize> {
        if self.names_dropped_schema(lookup.column) {
            return None;
        }
        let objects = if self.generated.is_some() { self.objects(lookup)?.len() } else { 0 };
        Some(objects + self.fixed.map_or(0, |rows| rows.positions(lookup).map(<[u32]>::len).sum()))
    }

    fn values_with_prefix(&self, column: usize, prefix: &str) -> Option<Vec<String>> {
        self.key(column).filter(|key| matches!(key, Key::RelationName | Key::ReferencedRelationName))?;
        let classes = fixed().tables.get("pg_class")?;
        let position = classes.position("relname")?;
        let system = classes
            .rows
            .iter()
            .filter_map(|row| row[position].as_deref())
            .filter(|name| name.starts_with(prefix));
        Some(
            system
                .map(str::to_owned)
                .chain(self.context.database.names_with_prefix(prefix).map(str::to_owned))
                .collect(),
        )
    }

    fn read(&self, lookup: Option<Lookup<'_>>, columns: &[usize], schema: &SchemaRef) -> Result<RecordBatch> {
        let objects = lookup.and_then(|lookup| self.objects(lookup));
        let by_name = lookup.filter(|lookup| self.key(lookup.column) == Some(Key::RelationName));
        let selection =
            Selection { objects: objects.as_ref(), names: by_name.map(|lookup| &lookup.keys.texts) };
        let mut rows = Rows::of_selection(self.columns, columns, selection);
        if self.is_standard {
            rows.leave_null();
        }
        if let Some((generate, _)) = self.generated {
            generate(&self.context, &mut rows);
        }
        let (mut arrays, mut count) = rows.into_arrays()?;
        if let Some(fixed) = self.fixed {
            let positions = self.fixed_positions(fixed, lookup);
            let fixed_count = positions.as_ref().map_or(fixed.count(), Array::len);
            if fixed_count > 0 {
                let all = fixed.batch(self.columns)?;
                for (array, column) in arrays.iter_mut().zip(columns) {
                    let whole = match self.names_dropped_schema(*column) {
                        true => vector_schema::moved(&self.context.database, all.column(*column))?,
                        false => with_current_acls(&self.context, self.name, self.columns, all, *column)?,
                    };
                    let first = match &positions {
                        Some(positions) => take(&whole, positions, None)?,
                        None => whole,
                    };
                    *array = if count == 0 { first } else { concat(&[first.as_ref(), array.as_ref()])? };
                }
                count += fixed_count;
            }
        }
        Ok(RecordBatch::try_new_with_options(
            schema.clone(),
            arrays,
            &RecordBatchOptions::new().with_row_count(Some(count)),
        )?)
    }
}
