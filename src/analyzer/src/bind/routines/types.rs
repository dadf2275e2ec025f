//! The types of parameters, results and variables: from their names to the oids that the catalog stores, and from these to SQL
//! types.

use crate::bind::reads::Relation;
use crate::bind::statement::shown_type;
use crate::bind::{Binder, RelationName, can_assign, relation_name};
use crate::context::{CallKind, Callee};
use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, DataType, ObjectName};
use quiver_base::{Error, RecordType, Result, SqlState, SqlType};
use quiver_catalog::{Database, Routine, Securable};
use quiver_parser::ddl::TypeReference;
use quiver_parser::{folded, idents};
use quiver_pg_catalog::dependencies::type_of_routine;
use quiver_pg_catalog::live_columns;
use quiver_pg_catalog::privileges::type_named;
use quiver_types::oids::{self, told_oid};
use std::sync::Arc;

/// The types that only routines have. A `refcursor` is carried as text.
const PSEUDO_TYPES: [&str; 15] = [
    "anyarray",
    "anycompatible",
    "anycompatiblearray",
    "anycompatiblemultirange",
    "anycompatiblenonarray",
    "anycompatiblerange",
    "anyelement",
    "anyenum",
    "anymultirange",
    "anynonarray",
    "anyrange",
    "record",
    "refcursor",
    "trigger",
    "void",
];

fn record(oid: Option<u32>, fields: Vec<(String, SqlType)>) -> SqlType {
    SqlType::Record(Box::new(RecordType { oid, fields }))
}

/// A routine with its declared types. `None` if they depend on the call.
pub fn declared_callee(database: &Database, routine: &Arc<Routine>) -> Option<Callee> {
    callee_with(routine, routine.types().map(|oid| type_of_routine(database, oid)).collect())
        .filter(|it| !super::is_open_record(&it.result))
}

/// A routine with the given types for its parameters and its result.
pub(super) fn callee_with(routine: &Arc<Routine>, mut types: Vec<Option<SqlType>>) -> Option<Callee> {
    let (result, parameters) = (types.pop()?, types.into_iter().collect::<Option<Vec<_>>>()?);
    let outputs = routine.parameters.iter().zip(&parameters).filter(|(it, _)| it.mode.is_output()).zip(1..);
    let fields = outputs.map(|((it, ty), at)| {
        (if it.name.is_empty() { format!("column{at}") } else { it.name.clone() }, ty.clone())
    });
    let result = if routine.result == Routine::RECORD { record(None, fields.collect()) } else { result? };
    Some(Callee { parameters, ..Callee::new(routine.clone(), CallKind::Value, result) })
}

/// The types to which the columns of an SQL function's last statement are cast; 42P13 if they do not suit its result.
pub fn result_columns(callee: &Callee, given: &[SqlType]) -> Result<Vec<SqlType>> {
    if let ([SqlType::Record(_)], SqlType::Record(_)) = (given, &callee.result)
        && !(callee.routine.is_procedure && callee.routine.outputs().count() == 1)
    {
        return Ok(vec![callee.result.clone()]);
    }
    let wanted: Vec<SqlType> = callee.row_type().fields.into_iter().map(|(_, ty)| ty).collect();
    let detail = match given.iter().zip(&wanted).position(|(from, to)| !can_assign(from, to)) {
        _ if given.is_empty() => {
            "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.".to_owned()
        }
        Some(at) => {
            format!("Final statement returns {} instead of {} at column {}.", given[at], wanted[at], at + 1)
        }
        None if given.len() == wanted.len() => return Ok(wanted),
        None => format!(
            "Final statement returns too {} columns.",
            if given.len() < wanted.len() { "few" } else { "many" }
        ),
    };
    let message = format!("return type mismatch in function declared to return {}", callee.result);
    Err(Error::new(SqlState::INVALID_FUNCTION_DEFINITION, message).with_detail(detail))
}

impl Binder {
    /// The oid of a type in a routine's definition, and the type of its values with any modifier, unless it is a pseudo-type.
    pub fn referenced_type(&self, reference: &TypeReference) -> Result<(u32, Option<SqlType>)> {
        let written = match reference {
            TypeReference::Named(written) => written,
            TypeReference::Of(path) => return self.column_type(path),
        };
        let name = written.to_string().to_lowercase().replace('"', "");
        let name = name.trim_start_matches("pg_catalog.");
        if PSEUDO_TYPES.contains(&name)
            && let Some(Securable::Type(oid)) = type_named(&self.database, name).map(|it| it.securable)
        {
            return Ok((oid, (oid == Routine::REFCURSOR).then_some(SqlType::Text)));
        }
        let names = self.type_names();
        match names.sql_type(written) {
            Ok(ty) => Ok((names.declared_domain(written).unwrap_or_else(|| told_oid(&ty)), Some(ty))),
            Err(error) => {
                let oid = self.row_type_oid(written).ok_or(error)?;
                Ok((oid, type_of_routine(&self.database, oid)))
            }
        }
    }

    /// As [`Self::referenced_type`], for a variable. It may also have the row type of a system catalog, which is an anonymous
    /// record.
    pub fn variable_type(&self, reference: &TypeReference) -> Result<(u32, Option<SqlType>)> {
        self.referenced_type(reference).or_else(|error| {
            let TypeReference::Named(DataType::Custom(name, _)) = reference else { return Err(error) };
            let columns = self.system_columns(&relation_name(name, &self.database.name)?)?.ok_or(error)?;
            Ok((Routine::RECORD, Some(record(None, columns))))
        })
    }

    /// The columns of a system catalog, if the name is that of one.
    fn system_columns(&self, name: &RelationName) -> Result<Option<Vec<(String, SqlType)>>> {
        let rows = quiver_pg_catalog::table(name.schema.as_deref(), &name.name, &self.system)?;
        Ok(rows.map(|rows| {
            rows.schema().fields().iter().map(|it| (it.name().clone(), shown_type(it))).collect()
        }))
    }

    fn row_type_oid(&self, written: &DataType) -> Option<u32> {
        match written {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => Some(self.row_type_oid(item)? | 1),
            DataType::Custom(name, _) => Some(oids::row_type(
                match self.relation(&relation_name(name, &self.database.name).ok()?).ok()? {
                    Relation::Table(table) => table.id.0,
                    Relation::View(view) => view.id.0,
                },
            )),
            _ => None,
        }
    }

    /// `relation.column%TYPE`.
    fn column_type(&self, written: &ObjectName) -> Result<(u32, Option<SqlType>)> {
        let mut path = idents(written);
        let Some(column) = path.pop().filter(|_| !path.is_empty()).as_ref().map(folded) else {
            return Err(Error::new(SqlState::SYNTAX_ERROR, format!("invalid type name \"{written}%TYPE\"")));
        };
        let relation = relation_name(&path.into(), &self.database.name)?;
        let mut of_catalog = self.system_columns(&relation)?.into_iter().flatten();
        if let Some((_, ty)) = of_catalog.find(|(name, _)| *name == column) {
            return Ok((told_oid(&ty), Some(ty)));
        }
        let found = match self.relation(&relation)? {
            Relation::Table(table) => {
                live_columns(&table).iter().find(|it| it.name == column).map(|it| (it.domain, it.ty.clone()))
            }
            Relation::View(view) => {
                view.columns.iter().find(|(name, _)| *name == column).map(|(_, ty)| (None, ty.clone()))
            }
        };
        let (domain, ty) = found.ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_COLUMN,
                format!("column \"{column}\" of relation \"{relation}\" does not exist"),
            )
        })?;
        Ok((domain.unwrap_or_else(|| told_oid(&ty)), Some(ty)))
    }
}
