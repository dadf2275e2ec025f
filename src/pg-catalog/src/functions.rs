//! Functions that read the catalog: `format_type`, `pg_get_indexdef`, `…_is_visible`, sizes, privileges, and the input and output
//! of the reg types. Each is created for one statement and holds that statement's view of the catalog.

pub(crate) mod describe;
mod index_maintenance;
pub(crate) mod index_properties;
pub(crate) mod oid_names;
pub(crate) mod references;

use super::context::CatalogContext;
use super::deparse::{constraint_definition, index_column_definition, index_definition};
use crate::context::call::{
    Arguments, Body, Returns, Value, find_index, int, is_visible, missing, oid, text, user_table,
};
use crate::context::fixed_rows::rows_with;
use crate::context::names;
use crate::context::oids::{PG_CLASS, PG_CONSTRAINT};
use crate::context::selection::Selection;
use crate::definitions::objects::builtin_comment;
use arrow::array::{Array, ArrayRef, BooleanArray, Int64Array, ListArray, StringArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{DataFusionError, Result as DataFusionResult, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
    Volatility,
};
use quiver_base::{ColumnId, DatabaseId, Error, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Constraint, Table};
use quiver_types::catalog::{PG_CATALOG, fixed};
use quiver_types::encoding::Encoding;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The catalog function with this name, for one statement.
pub fn function(name: &str, context: &Arc<CatalogContext>) -> Option<Arc<ScalarUDF>> {
    let known = FUNCTIONS.iter().chain(describe::FUNCTIONS).chain(index_properties::FUNCTIONS);
    let known = known.chain(super::privileges::INQUIRY_FUNCTIONS).chain(super::privileges::ACL_FUNCTIONS);
    let mut known = known
        .chain(crate::definitions::partitions::FUNCTIONS)
        .chain(index_maintenance::FUNCTIONS)
        .chain(crate::definitions::schema_objects::FUNCTIONS)
        .chain(crate::definitions::sizes::FUNCTIONS)
        .chain(crate::definitions::text_search::FUNCTIONS)
        .chain(crate::monitoring::statistics::FUNCTIONS);
    let (name, returns, body) = known.find(|(known, _, _)| *known == name)?;
    Some(Arc::new(ScalarUDF::new_from_impl(CatalogFunction {
        name,
        returns: returns.sql_type(),
        body: *body,
        context: context.clone(),
        signature: Signature::one_of(
            vec![TypeSignature::VariadicAny, TypeSignature::Nullary],
            Volatility::Stable,
        ),
    })))
}

impl Returns {
    fn sql_type(self) -> SqlType {
        match self {
            Returns::Bool => SqlType::Bool,
            Returns::Int8 => SqlType::Int8,
            Returns::Void => SqlType::Void,
            Returns::Int4 => SqlType::Int4,
            Returns::Text => SqlType::Text,
            Returns::Name => SqlType::Name,
            Returns::Regclass => SqlType::Regclass,
            Returns::Regtype => SqlType::Regtype,
            Returns::Regproc => SqlType::Regproc,
            Returns::Regnamespace => SqlType::Regnamespace,
            Returns::Regrole => SqlType::Regrole,
            Returns::Regprocedure => SqlType::Regprocedure,
            Returns::Regoper => SqlType::Regoper,
            Returns::Regoperator => SqlType::Regoperator,
            Returns::Oid => SqlType::Oid,
            Returns::Timestamptz => SqlType::Timestamptz(None),
            Returns::Bools => SqlType::Array(Box::new(SqlType::Bool)),
            Returns::Int4s => SqlType::Array(Box::new(SqlType::Int4)),
            Returns::Regclasses => SqlType::Array(Box::new(SqlType::Regclass)),
            Returns::Oids => SqlType::Array(Box::new(SqlType::Oid)),
            Returns::Texts => SqlType::Array(Box::new(SqlType::Text)),
        }
    }
}

/// The functions by their names in PostgreSQL, where `regclassin` and similar functions implement the casts.
const FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("format_type", Returns::Text, format_type),
    ("oidvectortypes", Returns::Text, oidvectortypes),
    ("pg_get_expr", Returns::Text, |_, args| {
        Ok(text(args, 0).map_or(Value::Null, |it| Value::Text(it.to_owned())))
    }),
    ("pg_get_indexdef", Returns::Text, pg_get_indexdef),
    ("pg_get_constraintdef", Returns::Text, pg_get_constraintdef),
    ("pg_get_userbyid", Returns::Name, |context, args| {
        Ok(on_oid(args, |oid| Value::Text(context.role_name(oid))))
    }),
    ("pg_encoding_to_char", Returns::Name, |_, args| {
        let name = |number| Encoding::numbered(i32::try_from(number).ok()?).map(|it| it.name);
        Ok(on_oid(args, |it| Value::Text(name(it).unwrap_or_default().to_owned())))
    }),
    ("pg_char_to_encoding", Returns::Int8, |_, args| {
        let number = |name| Encoding::named(name).map_or(-1, |it| it.number.into());
        Ok(text(args, 0).map_or(Value::Null, |name| Value::Int(number(name))))
    }),
    ("pg_table_is_visible", Returns::Bool, pg_table_is_visible),
    ("pg_type_is_visible", Returns::Bool, |context, args| {
        match oid(args, 0).and_then(|oid| names::made_type(context, oid)) {
            Some((schema, name, _)) => Ok(Value::Bool(context.is_type_visible(schema, &name))),
            None => is_visible(args, "pg_type", "typnamespace"),
        }
    }),
    ("pg_function_is_visible", Returns::Bool, |_, args| is_visible(args, "pg_proc", "pronamespace")),
    ("pg_opclass_is_visible", Returns::Bool, |_, args| match oid(args, 0) {
        Some(class) if crate::extensions::operator_classes::is_listed(class) => Ok(Value::Bool(true)),
        _ => is_visible(args, "pg_opclass", "opcnamespace"),
    }),
    ("pg_opfamily_is_visible", Returns::Bool, |_, args| is_visible(args, "pg_opfamily", "opfnamespace")),
    ("pg_conversion_is_visible", Returns::Bool, |_, args| is_visible(args, "pg_conversion", "connamespace")),
    ("pg_get_function_result", Returns::Text, pg_get_function_result),
    ("pg_get_function_arguments", Returns::Text, pg_get_function_arguments),
    ("pg_get_function_identity_arguments", Returns::Text, pg_get_function_arguments),
    ("pg_relation_is_publishable", Returns::Bool, |context, args| {
        Ok(on_oid(args, |oid| Value::Bool(user_table(context, oid).is_some())))
    }),
    ("pg_get_triggerdef", Returns::Text, crate::definitions::triggers::definition),
    ("pg_get_viewdef", Returns::Text, |context, args| {
        let oid = match (oid(args, 0), text(args, 0)) {
            (Some(oid), _) => Some(oid),
            (None, Some(name)) => names::regclass(context, name)?,
            (None, None) => None,
        };
        let view = oid.and_then(|oid| context.database.views.get(&TableId(oid)));
        let pretty = is_pretty(args) || int(args, 1).is_some();
        Ok(view.map_or(Value::Null, |view| {
            Value::Text(crate::definitions::views::definition(context, view, pretty))
        }))
    }),
    ("pg_get_ruledef", Returns::Text, pg_get_ruledef),
    ("pg_get_serial_sequence", Returns::Text, pg_get_serial_sequence),
    ("pg_tablespace_location", Returns::Text, |_, _| Ok(Value::Text(String::new()))),
    ("pg_is_in_recovery", Returns::Bool, |context, _| {
        Ok(Value::Bool(context.settings.is_on("in_hot_standby")))
    }),
    ("obj_description", Returns::Text, obj_description),
    ("col_description", Returns::Text, col_description),
    ("shobj_description", Returns::Text, shobj_description),
    ("to_regclass", Returns::Regclass, |context, args| optional_name(context, args, &SqlType::Regclass)),
    ("to_regtype", Returns::Regtype, |context, args| optional_name(context, args, &SqlType::Regtype)),
    ("to_regproc", Returns::Regproc, |context, args| optional_name(context, args, &SqlType::Regproc)),
    ("to_regnamespace", Returns::Regnamespace, |context, args| {
        optional_name(context, args, &SqlType::Regnamespace)
    }),
    ("to_regrole", Returns::Regrole, |context, args| optional_name(context, args, &SqlType::Regrole)),
    ("to_regprocedure", Returns::Regprocedure, |context, args| {
        optional_name(context, args, &SqlType::Regprocedure)
    }),
    ("to_regoper", Returns::Regoper, |context, args| optional_name(context, args, &SqlType::Regoper)),
    ("to_regoperator", Returns::Regoperator, |context, args| {
        optional_name(context, args, &SqlType::Regoperator)
    }),
];

fn on_oid(args: Arguments<'_>, body: impl FnOnce(u32) -> Value) -> Value {
    oid(args, 0).map_or(Value::Null, body)
}

fn format_type(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let modifier = int(args, 1).and_then(|it| i32::try_from(it).ok());
    Ok(on_oid(args, |oid| Value::Text(names::type_text(context, oid, modifier))))
}

/// The names of the types in a list of oids, such as `pg_proc.proargtypes`.
fn oidvectortypes(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let Some(ScalarValue::List(list)) = args.first().filter(|it| !it.is_null()) else {
        return Ok(Value::Null);
    };
    let oids = list.value(0);
    let oids = oids.as_any().downcast_ref::<Int64Array>().into_iter().flatten().flatten();
    let names = oids.filter_map(|oid| Some(names::type_text(context, oid.try_into().ok()?, None)));
    Ok(Value::Text(names.collect::<Vec<_>>().join(", ")))
}

fn pg_get_indexdef(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let Some((table, index)) = oid(args, 0).and_then(|oid| find_index(context, oid)) else {
        return Ok(Value::Null);
    };
    let pretty = matches!(args.get(2), Some(ScalarValue::Boolean(Some(true))));
    Ok(match int(args, 1).and_then(|it| usize::try_from(it).ok()) {
        None | Some(0) => Value::Text(index_definition(context, table, index, pretty)),
        Some(column) => index_column_definition(table, index, column, pretty)
            .map_or(Value::Text(String::new()), Value::Text),
    })
}

fn find_constraint(context: &CatalogContext, oid: u32) -> Option<(&Table, &Constraint)> {
    let table = context.database.table_with_part(oid)?;
    Some((table.as_ref(), table.constraints.iter().find(|it| it.id == oid)?))
}

fn pg_get_constraintdef(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let found = oid(args, 0).and_then(|oid| find_constraint(context, oid));
    let pretty = is_pretty(args);
    let text = match found {
        Some((table, constraint)) => Some(constraint_definition(context, table, constraint, pretty)),
        None => oid(args, 0)
            .and_then(|oid| crate::definitions::domains::constraint_definition(context, oid, pretty)),
    };
    Ok(text.map_or(Value::Null, Value::Text))
}

fn pg_table_is_visible(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    Ok(on_oid(args, |oid| match names::relation(context, oid) {
        Some((schema, name)) => Value::Bool(context.is_visible(schema, &name)),
        None => Value::Null,
    }))
}

fn procedure(oid: u32, column: &str) -> Option<String> {
    let table = fixed().tables.get("pg_proc")?;
    let oid = oid.to_string();
    let row = rows_with("pg_proc", "oid", &oid).next()?;
    Some(table.value(row, column)?.to_owned())
}

/// The result type of a function in the fixed rows.
pub(super) fn function_result(oid: u32) -> Option<String> {
    let ty = procedure(oid, "prorettype")?.parse().ok()?;
    let set = if procedure(oid, "proretset").as_deref() == Some("t") { "SETOF " } else { "" };
    Some(format!("{set}{}", names::format_type(ty, None)))
}

fn pg_get_function_result(_: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    Ok(oid(args, 0).and_then(function_result).map_or(Value::Null, Value::Text))
}

/// The arguments of a function in the fixed rows, including its output arguments.
pub(super) fn function_arguments(oid: u32) -> Option<String> {
    let list = |column| {
        let text = procedure(oid, column)?;
        Some(text.trim_matches(['{', '}']).split(',').map(str::to_owned).collect::<Vec<_>>())
    };
    let types = match list("proallargtypes") {
        Some(all) => all,
        None => procedure(oid, "proargtypes")?.split_ascii_whitespace().map(str::to_owned).collect(),
    };
    let (named, modes) = (list("proargnames").unwrap_or_default(), list("proargmodes").unwrap_or_default());
    let types = types.iter().enumerate().filter_map(|(position, ty)| {
        let ty = names::format_type(ty.parse().unwrap_or(0), None);
        let mode = match modes.get(position).map_or("i", String::as_str) {
            "o" => "OUT ",
            "b" => "INOUT ",
            "v" => "VARIADIC ",
            // The columns of RETURNS TABLE are not arguments.
            "t" => return None,
            _ => "",
        };
        Some(match named.get(position).filter(|it| !it.is_empty() && *it != "\"\"") {
            Some(name) => format!("{mode}{name} {ty}"),
            None => format!("{mode}{ty}"),
        })
    });
    Some(types.collect::<Vec<_>>().join(", "))
}

fn pg_get_function_arguments(_: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    Ok(oid(args, 0).and_then(function_arguments).map_or(Value::Null, Value::Text))
}

fn pg_get_serial_sequence(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let (Some(relation), Some(column)) = (text(args, 0), text(args, 1)) else { return Ok(Value::Null) };
    let oid = names::regclass(context, relation)?
        .ok_or_else(|| missing(SqlState::UNDEFINED_TABLE, "relation", relation))?;
    let Some(table) = user_table(context, oid) else { return Ok(Value::Null) };
    let id = table.columns.iter().find(|it| it.name == column && !it.dropped).map(|it| it.id).ok_or_else(
        || {
            let message = format!("column \"{column}\" of relation \"{}\" does not exist", table.name);
            Error::new(SqlState::UNDEFINED_COLUMN, message)
        },
    )?;
    let owned = context.database.sequences_owned_by(table.id).find(|it| it.owned_by == Some((table.id, id)));
    Ok(owned.map_or(Value::Null, |sequence| {
        let schema = names::quote_ident(&context.schema_name(sequence.schema));
        Value::Text(format!("{schema}.{}", names::quote_ident(&sequence.name)))
    }))
}

fn comment(context: &CatalogContext, class: u32, object: u32, column: u32) -> Option<String> {
    if let Some(text) = context.database.comments.get(&(class, object, column)) {
        return Some(text.clone());
    }
    if let Some((_, text)) = builtin_comment(context, object).filter(|(own, _)| (*own, column) == (class, 0))
    {
        return Some(text);
    }
    let table = fixed().tables.get("pg_description")?;
    let (class, object, column) = (class.to_string(), object.to_string(), column.to_string());
    let row = rows_with("pg_description", "objoid", &object).find(|row| {
        table.value(row, "classoid") == Some(&class) && table.value(row, "objsubid") == Some(&column)
    })?;
    Some(table.value(row, "description")?.to_owned())
}

/// The comment on the object with this oid, whichever catalog it is in. Comments on databases are not in `pg_description`.
fn comment_of_any_class(context: &CatalogContext, object: u32) -> Option<String> {
    let databases = names::relation_in(context, PG_CATALOG, "pg_database");
    let is_wanted = |&(class, _, column): &(u32, u32, u32)| column == 0 && Some(class) != databases;
    let comments = Selection { objects: Some(&BTreeSet::from([object])), names: None }.comments(context);
    if let Some((_, text)) = comments.into_iter().find(|(key, _)| is_wanted(key)) {
        return Some(text.clone());
    }
    if let Some((_, text)) = builtin_comment(context, object) {
        return Some(text);
    }
    let (table, object) = (fixed().tables.get("pg_description")?, object.to_string());
    let row = rows_with("pg_description", "objoid", &object)
        .find(|row| table.value(row, "objsubid") == Some("0"))?;
    Some(table.value(row, "description")?.to_owned())
}

fn obj_description(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let Some(object) = oid(args, 0) else { return Ok(Value::Null) };
    if args.len() == 1 {
        return Ok(comment_of_any_class(context, object).map_or(Value::Null, Value::Text));
    }
    let class = match text(args, 1) {
        None => return Ok(Value::Null),
        Some("pg_constraint") => PG_CONSTRAINT,
        Some(name) => match names::relation_in(context, PG_CATALOG, name) {
            Some(oid) => oid,
            None => return Ok(Value::Null),
        },
    };
    Ok(comment(context, class, object, 0).map_or(Value::Null, Value::Text))
}

/// Among the shared objects, only databases and roles have comments. Each stores its own.
fn shobj_description(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    if let (Some(role), Some("pg_authid")) = (oid(args, 0), text(args, 1)) {
        let comment = context.catalog.roles.get(&role).and_then(|role| role.comment.clone());
        return Ok(comment.map_or(Value::Null, Value::Text));
    }
    let (Some(object), Some("pg_database")) = (oid(args, 0), text(args, 1)) else { return Ok(Value::Null) };
    let class = names::relation_in(context, PG_CATALOG, "pg_database");
    let database = context.catalog.databases.get(&DatabaseId(object));
    let comment =
        class.zip(database).and_then(|(class, database)| database.comments.get(&(class, object, 0)));
    Ok(comment.cloned().map_or(Value::Null, Value::Text))
}

fn is_pretty(args: Arguments<'_>) -> bool {
    matches!(args.get(1), Some(ScalarValue::Boolean(Some(true))))
}

/// The only rules are those of views, and each has the oid of its view.
fn pg_get_ruledef(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let view = oid(args, 0).and_then(|oid| context.database.views.get(&TableId(oid)));
    Ok(view.map_or(Value::Null, |view| {
        let name = if is_pretty(args) {
            names::regclass_name(context, view.id.0)
        } else {
            let schema = names::quote_ident(&context.schema_name(view.schema));
            format!("{schema}.{}", names::quote_ident(&view.name))
        };
        let query = crate::definitions::views::definition(context, view, is_pretty(args));
        Value::Text(format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD {query}"))
    }))
}

fn col_description(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let (Some(object), Some(column)) = (oid(args, 0), int(args, 1).and_then(|it| u16::try_from(it).ok()))
    else {
        return Ok(Value::Null);
    };
    let column = ColumnId(column);
    Ok(comment(context, PG_CLASS, object, column.0.into()).map_or(Value::Null, Value::Text))
}

/// Implements `to_regclass` and similar functions, which return NULL where a cast would fail because the object does not exist.
fn optional_name(context: &CatalogContext, args: Arguments<'_>, ty: &SqlType) -> Result<Value> {
    let Some(name) = text(args, 0) else { return Ok(Value::Null) };
    // The name is ambiguous or malformed, or it is a signature with an unknown type.
    let finds_nothing = [
        SqlState::AMBIGUOUS_FUNCTION,
        SqlState::INVALID_NAME,
        SqlState::INVALID_TEXT_REPRESENTATION,
        SqlState::UNDEFINED_OBJECT,
    ];
    match references::find(context, ty, name) {
        Err(error) if finds_nothing.contains(&error.state()) => Ok(Value::Null),
        found => Ok(found?.map_or(Value::Null, |oid| Value::Int(oid.into()))),
    }
}

/// One of [`FUNCTIONS`], with the statement's view of the catalog.
struct CatalogFunction {
    name: &'static str,
    returns: SqlType,
    body: Body,
    context: Arc<CatalogContext>,
    signature: Signature,
}

impl std::fmt::Debug for CatalogFunction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for CatalogFunction {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && Arc::ptr_eq(&self.context, &other.context)
    }
}

impl Eq for CatalogFunction {}

impl std::hash::Hash for CatalogFunction {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl CatalogFunction {
    fn call(&self, args: &[ScalarValue]) -> DataFusionResult<ScalarValue> {
        let value = crate::definitions::user_routines::answer(&self.context, self.name, args)
            .map_or_else(|| (self.body)(&self.context, args), Ok)
            .map_err(|error| DataFusionError::External(Box::new(error)))?;
        Ok(match value {
            Value::Null => ScalarValue::try_from(&self.returns.arrow_type())?,
            Value::Bool(it) => ScalarValue::Boolean(Some(it)),
            Value::Int(it) if self.returns == SqlType::Int4 => ScalarValue::Int32(it.try_into().ok()),
            Value::Int(it) => ScalarValue::Int64(Some(it)),
            Value::Text(it) => ScalarValue::Utf8(Some(it)),
            Value::Time(us) => ScalarValue::TimestampMicrosecond(Some(us), Some("+00:00".into())),
            Value::Items(items) => self.list(items)?,
            Value::Bools(items) => self.list(Arc::new(BooleanArray::from(items)))?,
            Value::Ints(items) => self.list(Arc::new(Int64Array::from(items)))?,
            Value::Texts(items) => self.list(Arc::new(StringArray::from(items)))?,
        })
    }

    fn list(&self, items: ArrayRef) -> DataFusionResult<ScalarValue> {
        let DataType::List(item) = self.returns.arrow_type() else {
            return Err(DataFusionError::Internal(format!("{} does not return an array", self.name)));
        };
        let offsets = OffsetBuffer::from_lengths([items.len()]);
        Ok(ScalarValue::List(Arc::new(ListArray::try_new(item, offsets, items, None)?)))
    }
}

impl ScalarUDFImpl for CatalogFunction {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DataFusionResult<DataType> {
        Ok(self.returns.arrow_type())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> DataFusionResult<FieldRef> {
        Ok(Arc::new(self.returns.field(self.name, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
        let scalars: Option<Vec<ScalarValue>> = args
            .args
            .iter()
            .map(|it| match it {
                ColumnarValue::Scalar(scalar) => Some(scalar.clone()),
                ColumnarValue::Array(_) => None,
            })
            .collect();
        if let Some(scalars) = scalars {
            return match self.call(&scalars) {
                // A call for no rows must not raise an error.
                Err(_) if args.number_rows == 0 => {
                    Ok(ColumnarValue::Array(arrow::array::new_empty_array(&self.returns.arrow_type())))
                }
                value => value.map(ColumnarValue::Scalar),
            };
        }
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let mut values = Vec::with_capacity(args.number_rows);
        for row in 0..args.number_rows {
            let scalars = arrays.iter().map(|it: &ArrayRef| ScalarValue::try_from_array(it, row));
            values.push(self.call(&scalars.collect::<DataFusionResult<Vec<_>>>()?)?);
        }
        match values.is_empty() {
            true => Ok(ColumnarValue::Array(arrow::array::new_empty_array(&self.returns.arrow_type()))),
            false => Ok(ColumnarValue::Array(ScalarValue::iter_to_array(values)?)),
        }
    }
}
