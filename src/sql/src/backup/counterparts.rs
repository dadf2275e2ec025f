//! Finds the types and roles of this database that mean what those of a backup meant, and translates a restored table's values to them.
//!
//! Oids and the numbers of enum labels identify an object only within one cluster. There they survive a rename, so they are tried first.
//! Everything else is matched by name.

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray, new_null_array};
use arrow::datatypes::{DataType, Int64Type};
use quiver_base::{EnumType, Error, Result, SqlState, SqlType};
use quiver_catalog::{Catalog, Database, Domain, PUBLIC_ROLE, Table};
use quiver_pg_catalog::dependencies::{relation_within, type_of_routine};
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// No role has this oid, so a policy that names it is not restored.
const MISSING_ROLE: u32 = u32::MAX;

pub(super) struct Counterparts {
    /// Of the backup and of this server.
    catalogs: [Arc<Catalog>; 2],
    databases: [Arc<Database>; 2],
    is_same_cluster: bool,
}

impl Counterparts {
    pub(super) fn new(
        catalogs: [Arc<Catalog>; 2],
        databases: [Arc<Database>; 2],
        is_same_cluster: bool,
    ) -> Counterparts {
        Counterparts { catalogs, databases, is_same_cluster }
    }

    /// A table of the backup with the types, domains and roles of this server.
    pub(super) fn table(&self, source: &Table, notices: &mut Vec<Notice>) -> Result<Table> {
        let mut table = source.clone();
        for column in table.columns.iter_mut().filter(|column| !column.dropped) {
            crate::ddl::adopt_collation(column, &self.databases[0], &self.databases[1])?;
            let problem = format!("the type of column \"{}\" has changed or does not exist", column.name);
            column.ty = self.ty(&column.ty).ok_or_else(|| refusal(SqlState::UNDEFINED_OBJECT, problem))?;
            let Some(old) = column.domain else { continue };
            column.domain = self.domain(old);
            if column.domain.is_none() {
                let message = format!(
                    "the domain of column \"{}\" is not restored, because it has changed or does not exist",
                    column.name
                );
                notices.push(Notice::warning(SqlState::WARNING, message));
            }
        }
        for key in table.indexes.iter_mut().flat_map(|index| &mut index.columns) {
            if let Some(text) = &mut key.expression {
                let problem = format!("the type of the indexed expression {} does not exist", text.sql);
                text.ty = self.ty(&text.ty).ok_or_else(|| refusal(SqlState::UNDEFINED_OBJECT, problem))?;
            }
        }
        for role in table.row_security.policies.iter_mut().flat_map(|policy| &mut policy.roles) {
            *role = self.role(*role).unwrap_or(MISSING_ROLE);
        }
        Ok(table)
    }

    fn role(&self, oid: u32) -> Option<u32> {
        let [old, new] = &self.catalogs;
        if oid == PUBLIC_ROLE || (self.is_same_cluster && new.role_name(oid).is_some()) {
            return Some(oid);
        }
        new.role_id(old.role_name(oid)?)
    }

    /// Whether a schema of the backup and one of this server have the same name.
    fn is_same_schema(&self, old: u32, new: u32) -> bool {
        let name = |side: usize, oid: u32| self.databases[side].schemas.get(&oid).map(|it| &it.name);
        name(0, old) == name(1, new)
    }

    fn ty(&self, ty: &SqlType) -> Option<SqlType> {
        let [old, new] = &self.databases;
        Some(match ty {
            SqlType::Array(item) => SqlType::Array(Box::new(self.ty(item)?)),
            _ if let Some(oid) = quiver_catalog::enum_within(ty) => {
                let was = old.types.get(&oid)?;
                let same = new.types.get(&oid).filter(|_| self.is_same_cluster);
                let mut all = new.types.values();
                let found = same.or_else(|| {
                    all.find(|it| it.name == was.name && self.is_same_schema(was.schema, it.schema))
                });
                let form =
                    |ty: &SqlType| (std::mem::discriminant(ty), ty.range_kind().map(|it| it.element()));
                new.user_type(found?.ty.oid).filter(|it| form(it) == form(ty))?
            }
            SqlType::Record(row) if relation_within(old, ty).is_some() => {
                type_of_routine(new, row.oid?).filter(|now| self.is_same_cluster && now == ty)?
            }
            SqlType::Record(row) => {
                let was = old.composites.get(&row.oid?)?;
                let same = new.composites.get(&was.oid).filter(|_| self.is_same_cluster);
                let mut all = new.composites.values();
                same.or_else(|| {
                    all.find(|it| it.name == was.name && self.is_same_schema(was.schema, it.schema))
                })
                .filter(|it| {
                    // The restored attributes must satisfy their present domains.
                    let mut nested =
                        was.row.fields.iter().filter(|(_, ty)| !old.inner_domains(ty, None).is_empty());
                    nested.all(|(_, ty)| self.ty(ty).is_some())
                        && it.domains.iter().all(|(name, oid)| {
                            was.domains.get(name).and_then(|old| self.domain(*old)) == Some(*oid)
                        })
                })?
                .sql_type()
            }
            other => other.clone(),
        })
    }

    /// The domain that demands what one of the backup did, so that the restored rows satisfy it.
    fn domain(&self, declared: u32) -> Option<u32> {
        let oid = quiver_catalog::domain_of(declared);
        let [old, new] = &self.databases;
        let was = old.domains.get(&oid)?;
        let same = new.domains.get(&oid).filter(|_| self.is_same_cluster);
        let mut all = new.domains.values();
        let found = same
            .or_else(|| all.find(|it| it.name == was.name && self.is_same_schema(was.schema, it.schema)))?;
        let holds = |domain: &Domain| {
            (was.not_null || !domain.not_null)
                && domain.checks.iter().all(|check| was.checks.iter().any(|it| it.sql == check.sql))
        };
        let has_parent =
            found.parent.is_none_or(|it| was.parent.and_then(|old| self.domain(old)) == Some(it));
        (self.ty(&was.base)? == found.base && has_parent && holds(found))
            .then_some(found.oid + (declared - oid))
    }

    /// Translates values of the backup's type `old` to its counterpart `new`.
    pub(super) fn values(&self, values: &ArrayRef, old: &SqlType, new: &SqlType) -> Result<ArrayRef> {
        let unexpected = || Error::internal(format!("the backup has {} for type {old}", values.data_type()));
        match (old, new, new.arrow_type()) {
            (SqlType::Enum(old), SqlType::Enum(new), _) => {
                let numbers = values.as_primitive_opt::<Int64Type>().ok_or_else(unexpected)?;
                Ok(Arc::new(numbers.try_unary::<_, Int64Type, _>(|number| self.label(number, old, new))?))
            }
            (SqlType::Array(old), SqlType::Array(new), DataType::List(item))
                if matches!(**old, SqlType::Enum(_) | SqlType::Record(_))
                    || old.defined_range().is_some() =>
            {
                let list = values.as_list_opt::<i32>().ok_or_else(unexpected)?;
                // The items of rows outside a sliced list may be deleted rows, with labels that no longer exist.
                let (first, last) = (list.value_offsets()[0], list.value_offsets()[list.len()]);
                let items =
                    self.values(&list.values().slice(first as usize, (last - first) as usize), old, new)?;
                let offsets = arrow::buffer::OffsetBuffer::from_lengths(list.offsets().lengths());
                Ok(Arc::new(ListArray::try_new(item, offsets, items, list.nulls().cloned())?))
            }
            (SqlType::Record(was), SqlType::Record(row), DataType::Struct(fields)) => {
                let rows = values.as_struct_opt().ok_or_else(unexpected)?;
                let mut columns: Vec<_> =
                    fields.iter().map(|it| new_null_array(it.data_type(), rows.len())).collect();
                let is_same_type = self.is_same_cluster && was.oid == row.oid;
                for (position, ((name, ty), values)) in was.fields.iter().zip(rows.columns()).enumerate() {
                    // Within one type, a name at another position may have been swapped by renames.
                    let at = row.fields.iter().position(|(other, _)| other == name);
                    let at = at.filter(|at| {
                        (!is_same_type || *at == position) && self.ty(ty).as_ref() == Some(&row.fields[*at].1)
                    });
                    let at = at.ok_or_else(|| {
                        let problem =
                            format!("attribute \"{name}\" of type {new} has changed or does not exist");
                        refusal(SqlState::UNDEFINED_OBJECT, problem)
                    })?;
                    columns[at] = self.values(values, ty, &row.fields[at].1)?;
                }
                Ok(Arc::new(StructArray::try_new_with_length(
                    fields,
                    columns,
                    rows.nulls().cloned(),
                    rows.len(),
                )?))
            }
            _ => Ok(values.clone()),
        }
    }

    fn label(&self, number: i64, old: &EnumType, new: &EnumType) -> Result<i64> {
        if self.is_same_cluster && old.oid == new.oid && new.label(number).is_some() {
            return Ok(number);
        }
        let label = old.label(number).unwrap_or_default();
        new.value(label).ok_or_else(|| {
            let problem = format!("invalid input value for enum {}: \"{label}\"", new.name);
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, problem)
                .with_hint("The backup has rows with this label. Add it with ALTER TYPE ... ADD VALUE.")
        })
    }
}

fn refusal(state: SqlState, problem: String) -> Error {
    Error::new(state, problem)
        .with_hint("Restore the whole backup into a separate data directory, and copy the table from there.")
}
