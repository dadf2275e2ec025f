//! Resolves window functions with analysed arguments and keys, and builds the frames that Quiver computes in place of DataFusion.

use super::{aggregates, vectors};
use crate::bind::types::keys;
use crate::bind::types::typing::Typing;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::{Cast, NullTreatment, Sort, WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{AggregateUDF, Expr, ExprSchemable, WindowFrame, WindowFunctionDefinition};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{
    Edge, Exclusion, Frame, framed, keeping_item_labels, with_filter, with_row_arguments,
};
use quiver_types::{from_datafusion, is_float, is_integer, is_number, without_modifier};

/// Builds the call of a window function, over DataFusion's frame or over one that Quiver computes.
pub(in crate::bind) fn typed(
    mut function: WindowFunction,
    frame: Option<OwnFrame>,
    typing: &Typing<'_>,
) -> Result<Expr> {
    if let WindowFunctionDefinition::AggregateUDF(aggregate) = &function.fun
        && aggregates::sums_money(aggregate, &mut function.params.args, typing)?
    {
        return typing.cast(typed(function, frame, typing)?, &SqlType::Money);
    }
    let ignores_nulls = function.params.null_treatment == Some(NullTreatment::IgnoreNulls);
    let args = &mut function.params.args;
    function.fun = match function.fun {
        WindowFunctionDefinition::AggregateUDF(aggregate) => {
            WindowFunctionDefinition::AggregateUDF(aggregates::overloaded(aggregate, args, typing)?)
        }
        own => {
            vectors::check_signature(own.name(), args, typing)?;
            typed_arguments(own.name(), args, typing)?;
            let takes_rows = !has_plain_arguments(own.name(), args) && !ignores_nulls;
            with_row_arguments(own.name())
                .filter(|_| takes_rows)
                .map_or(own, WindowFunctionDefinition::WindowUDF)
        }
    };
    // DataFusion counts in unsigned integers, which would be numerics.
    let counts = match function.fun.name() {
        "ntile" => Some(DataType::Int32),
        "row_number" | "rank" | "dense_rank" | "regr_count" | "approx_distinct" => Some(DataType::Int64),
        _ => None,
    };
    for key in &mut function.params.order_by {
        key.expr = vectors::frame_key(std::mem::take(&mut key.expr), typing)?;
    }
    let first = function.params.args.first().map(|arg| typing.of(arg)).transpose()?;
    let mut function = keys::in_window(function, typing)?;
    if let Some(frame) = frame {
        function = frame.around(function, typing)?;
    } else if let WindowFunctionDefinition::AggregateUDF(aggregate) = &mut function.fun
        && let Some(condition) = function.params.filter.take()
    {
        *aggregate = with_filter(aggregate)
            .ok_or_else(|| Error::internal("an aggregate is not adapted to windows"))?;
        function.params.args.push(*condition);
    }
    let value = keeping_item_labels(Expr::WindowFunction(Box::new(function)), first.as_ref());
    Ok(match counts {
        Some(ty) => Expr::Cast(Cast::new(Box::new(value), ty)),
        None => value,
    })
}

/// Whether DataFusion's own function gives PostgreSQL's answer: its count and its default must be literals, and the count valid.
fn has_plain_arguments(name: &str, args: &[Expr]) -> bool {
    let count = match args.get(usize::from(name != "ntile")) {
        None => return true,
        Some(Expr::Literal(ScalarValue::Int32(Some(count)), _)) => *count,
        Some(_) => return false,
    };
    match name {
        "ntile" => count > 0,
        // Released versions count a negative position from the end of the frame.
        "nth_value" => count != 0,
        _ => args.get(2).is_none_or(|default| matches!(default, Expr::Literal(..))),
    }
}

/// Coerces counts to integers, and gives a default the same type as the value that it replaces.
fn typed_arguments(name: &str, args: &mut [Expr], typing: &Typing<'_>) -> Result<()> {
    if let ("lag" | "lead", [value, _, default]) = (name, &mut *args) {
        let mut both = typing.unify(vec![std::mem::take(value), std::mem::take(default)], name)?.into_iter();
        (*value, *default) = (both.next().unwrap_or_default(), both.next().unwrap_or_default());
    }
    if let Some(count) = args.get_mut(usize::from(name != "ntile")) {
        *count = typing.adapt(std::mem::take(count), &SqlType::Int4)?;
    }
    Ok(())
}

/// A frame, with the expressions from which it is computed.
pub(in crate::bind) struct OwnFrame {
    frame: Frame,
    /// The sort key of a RANGE frame, followed by any offsets.
    args: Vec<Expr>,
}

impl OwnFrame {
    /// Creates a RANGE frame over a single sort key, or a ROWS frame if there is no key.
    pub(in crate::bind) fn new(
        start: Edge,
        end: Edge,
        key: Option<&Sort>,
        offsets: Vec<Expr>,
        typing: &Typing<'_>,
    ) -> Result<OwnFrame> {
        let units = if key.is_some() { "RANGE" } else { "ROWS" };
        let key_type = key.map(|key| typing.of(&key.expr)).transpose()?.as_ref().map(without_modifier);
        let ty = key_type.as_ref().map_or(Ok(SqlType::Int8), offset_type)?;
        let mut args: Vec<Expr> = key.iter().map(|key| key.expr.clone()).collect();
        for offset in offsets {
            if offset.any_column_refs() {
                let message = format!("argument of {units} must not contain variables");
                return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message));
            }
            let offset = typing.adapt(offset, &ty)?;
            let own = without_modifier(&typing.of(&offset)?);
            let fits = match &ty {
                ty if is_integer(ty) => is_integer(&own),
                SqlType::Numeric(_) => is_number(&own) && !is_float(&own),
                SqlType::Float8 => is_number(&own),
                ty => own == *ty,
            };
            if !fits {
                let message = format!("argument of {units} must be type bigint, not type {own}");
                let mismatch = Error::new(SqlState::DATATYPE_MISMATCH, message);
                return Err(key_type.map_or(mismatch, |key| unsupported(&key, Some(&own))));
            }
            args.push(if own == ty { offset } else { typing.cast(offset, &ty)? });
        }
        let (descending, nulls_first) = key.map(|key| (!key.asc, key.nulls_first)).unwrap_or_default();
        let frame = Frame {
            start,
            end,
            key: key_type,
            descending,
            nulls_first,
            zone: typing.style.input.time_zone,
            counts_groups: false,
            exclusion: None,
            peer_keys: 0,
        };
        Ok(OwnFrame { frame, args })
    }

    /// Adds the properties that depend on which rows are peers.
    pub(in crate::bind) fn with_peers(self, counts_groups: bool, exclusion: Option<Exclusion>) -> OwnFrame {
        OwnFrame { frame: Frame { counts_groups, exclusion, ..self.frame }, ..self }
    }

    /// Evaluates a function over this frame. A function that ignores frames is returned unchanged.
    fn around(mut self, function: WindowFunction, typing: &Typing<'_>) -> Result<WindowFunction> {
        let WindowFunction { fun, params } = function;
        if self.frame.counts_groups || self.frame.exclusion.is_some() {
            self.frame.peer_keys = params.order_by.len();
            self.args.extend(params.order_by.iter().map(|key| key.expr.clone()));
        }
        let Some(own) = framed(&fun, self.frame, params.args.len(), params.filter.is_some()) else {
            return Ok(WindowFunction { fun, params });
        };
        let own_args = match &fun {
            WindowFunctionDefinition::AggregateUDF(aggregate) => accepted(aggregate, &params.args, typing)?,
            WindowFunctionDefinition::WindowUDF(_) => params.args,
        };
        let args = own_args.into_iter().chain(params.filter.map(|filter| *filter)).chain(self.args).collect();
        let window_frame = WindowFrame::new((!params.order_by.is_empty()).then_some(false));
        Ok(WindowFunction {
            fun: own,
            params: WindowFunctionParams { args, filter: None, window_frame, ..params },
        })
    }
}

/// The type of a RANGE offset for a sort key of this type.
fn offset_type(key: &SqlType) -> Result<SqlType> {
    Ok(match key {
        key if is_integer(key) => SqlType::Int8,
        SqlType::Numeric(_) => SqlType::Numeric(None),
        SqlType::Float4 | SqlType::Float8 => SqlType::Float8,
        SqlType::Date
        | SqlType::Time(_)
        | SqlType::Timetz(_)
        | SqlType::Timestamp(_)
        | SqlType::Timestamptz(_)
        | SqlType::Interval(_) => SqlType::Interval(None),
        other => return Err(unsupported(other, None)),
    })
}

fn unsupported(key: &SqlType, offset: Option<&SqlType>) -> Error {
    let message = format!("RANGE with offset PRECEDING/FOLLOWING is not supported for column type {key}");
    match offset {
        None => Error::new(SqlState::FEATURE_NOT_SUPPORTED, message),
        Some(offset) => {
            Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{message} and offset type {offset}"))
                .with_hint("Cast the offset value to an appropriate type.")
        }
    }
}

/// Casts the arguments to the types that an aggregate accepts. DataFusion does this only for its own window functions.
fn accepted(aggregate: &AggregateUDF, args: &[Expr], typing: &Typing<'_>) -> Result<Vec<Expr>> {
    let fields = args.iter().map(|arg| Ok(arg.to_field(typing.schema)?.1)).collect::<DfResult<Vec<_>>>();
    let fields = fields.map_err(from_datafusion)?;
    let wanted = fields_with_udf(&fields, aggregate).map_err(from_datafusion)?;
    let cast = |((arg, own), wanted): ((&Expr, &FieldRef), &FieldRef)| match wanted.data_type() {
        ty if ty == own.data_type() => arg.clone(),
        ty => Expr::Cast(Cast::new(Box::new(arg.clone()), ty.clone())),
    };
    Ok(args.iter().zip(&fields).zip(&wanted).map(cast).collect())
}
