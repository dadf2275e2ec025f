//! The functions of `hstore` that convert from and to rows. They use the session's text forms of the fields.

use crate::Function;
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, BooleanArray, StringArray, StructArray};
use arrow::buffer::NullBuffer;
use arrow::compute::kernels::zip::zip;
use arrow::compute::{is_null, nullif};
use datafusion::logical_expr::Volatility;
use quiver_base::{Hstore, RecordType, Result, SqlType};
use quiver_types::encode::ColumnEncoder;
use quiver_types::oids::told_oid;
use quiver_types::{CastStyle, from_text};
use std::sync::Arc;

/// `hstore(record)`. A NULL row gives NULL for each key.
pub fn from_row(record: &RecordType, style: &Arc<CastStyle>) -> Function {
    let (record, style) = (record.clone(), style.clone());
    Function::new("hstore of row", Volatility::Stable, SqlType::Hstore, move |args| {
        let rows = args.records(0)?;
        let columns = rows.columns().iter().zip(&record.fields);
        let encoders = columns.map(|(column, (_, ty))| ColumnEncoder::new(ty, column, &style.output));
        let encoders = encoders.collect::<Result<Vec<_>>>()?;
        let value = |row: usize| {
            let pair = |((name, _), encoder): (&(String, SqlType), &ColumnEncoder)| {
                let mut text = Vec::new();
                let written =
                    (rows.is_valid(row) && !encoder.is_null(row)).then(|| encoder.text(row, &mut text));
                Ok((name.clone(), written.transpose()?.map(|()| String::from_utf8_lossy(&text).into_owned())))
            };
            Ok(Some(record.fields.iter().zip(&encoders).map(pair).collect::<Result<Hstore>>()?.encode()))
        };
        Ok(Arc::new((0..args.rows()).map(value).collect::<Result<BinaryArray>>()?))
    })
}

/// `populate_record(record, hstore)`: the row with new values in the fields whose names are keys.
pub fn populate(record: &RecordType, style: &Arc<CastStyle>) -> Function {
    let ty = SqlType::Record(Box::new(record.clone()));
    let (record, style) = (record.clone(), style.clone());
    Function::new(&format!("populate row {}", told_oid(&ty)), Volatility::Stable, ty, move |args| {
        let (rows, style) = (args.records(0)?, style.at_run());
        let values =
            args.array(1).as_binary::<i32>().iter().map(|bytes| bytes.map(Hstore::decode).transpose());
        let values = values.collect::<Result<Vec<_>>>()?;
        let column = |(old, (name, ty)): (&ArrayRef, &(String, SqlType))| {
            let found = || values.iter().map(|it| it.as_ref()?.get(name));
            let texts: ArrayRef = Arc::new(found().map(Option::flatten).collect::<StringArray>());
            let is_set: BooleanArray = found().map(|it| Some(it.is_some())).collect();
            let new = arrow::compute::cast(&from_text(&texts, ty, &style)?, old.data_type())?;
            Ok(zip(&is_set, &new, &nullif(old, &is_null(rows)?)?)?)
        };
        let columns = rows.columns().iter().zip(&record.fields).map(column).collect::<Result<_>>()?;
        let nulls: NullBuffer =
            (0..args.rows()).map(|row| rows.is_valid(row) || values[row].is_some()).collect();
        Ok(Arc::new(StructArray::try_new_with_length(
            rows.fields().clone(),
            columns,
            Some(nulls),
            args.rows(),
        )?))
    })
}
