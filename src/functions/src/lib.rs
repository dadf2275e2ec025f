//! The vector functions, and the PostgreSQL functions and operators that DataFusion lacks or defines differently. Functions that
//! read the session, the cluster or the system catalogs are in the crates `backends` and `pg-catalog`.

mod aggregates;
mod array;
mod between;
mod cast;
mod datetime;
mod enums;
mod extensions;
mod footprint;
mod json;
mod jsonpath;
mod math;
mod misc;
mod nullif;
mod numeric;
mod ordering;
mod overloads;
mod paced;
pub mod pgvector;
mod pieces;
mod portable;
mod properties;
mod recipe;
mod records;
mod regexp;
mod sampling;
mod strings;
pub mod text_search;
mod tuple_id;
mod widening;
mod windows;

pub use extensions::fuzzystrmatch;
pub use extensions::hstore_rows;
pub use extensions::pgcrypto;
pub use extensions::uuid_ossp;
pub use sampling::{SAMPLED_BY_SEED, sampled};
pub use tuple_id::{TUPLE_ID, row_id_of};
mod vectors;

pub use aggregates::bit_aggregate::bit_aggregate;
pub use aggregates::collect::{aggregate, array_agg, bytes_collected, is_collected, on_lines};
pub use aggregates::distinct::over_distinct_values;
pub use aggregates::each_group::{for_each_group, for_one_group};
pub use aggregates::extreme_items::extreme_items;
pub use aggregates::group_value::group_value;
pub use aggregates::interval_extreme::interval_extreme_aggregate;
pub use aggregates::item_labels::keeping_item_labels;
pub use aggregates::labelled::labelled_aggregate;
pub use aggregates::real_sum::real_sum;
pub use aggregates::sums::called;
pub use array::assign::{Step, assign_part};
pub use array::each_item::{each_item, each_pair};
pub use array::empty_array::array_of_nothing;
pub use array::multi::ArrayOperation;
pub use array::nested_arrays::{array_of_arrays, matching_arrays};
pub use array::{Quantifier, compare_array};
pub use cast::{LABEL, PgCast, beyond_timestamps, first_instant, is_time, label};
pub use datetime::dates::extract;
pub use datetime::series::Series;
pub use datetime::zones::interval_math;
pub use extensions::trigram::unaccent_by_dictionary;
pub use footprint::Footprint;
pub use json::record::populate;
pub use json::{json_member_text, json_operator};
pub use jsonpath::one_key::{ONLY_MEMBER, only_key_of_path, only_member};
pub use math::{date_math, int_math};
pub use nullif::nullif_by;
pub use numeric::{
    NUMERIC_KEY, Neighbour, is_numeric_neighbour, numeric_aggregate, numeric_function, numeric_neighbour,
    numeric_result_type, under_numeric_key,
};
pub use ordering::locale::language_tag;
pub use ordering::{
    canonical_form, equality_key, equality_keys, extreme, frame_key, grouping_key, has_key,
    has_several_forms, in_one_form, is_key, key, one_zero, one_zero_function, under_one_zero, unsigned_zeros,
};
pub use overloads::{has_overloads, hstore_signatures, overload, range_constructors};
pub use paced::paced;
pub use portable::{PortableAggregate, PortableFunction, PortableWindow};
pub use properties::{Effect, Fails, Properties, Reads};
pub use records::{chosen_value, make_row, row_field, row_is_null, row_values};
pub use strings::identifiers::quote_ident;
pub use strings::pattern::{like_escape, similar_to_escape};
pub use strings::regex::{check_pattern, plain_pattern, regex_operator, required_texts};
pub use strings::text::quote_literal;
pub use vectors::maxsim::{MAXSIM, VectorItems};
pub use vectors::vector_key;
pub use widening::Widening;
pub use windows::aggregation::{Aggregation, Movement, Pieces, RowFrame};
pub use windows::framed::{Edge, Exclusion, Frame, Framed, OfFrame, framed, nth_positions, nth_row};
pub use windows::held_values::{HeldValues, RowSizes};
pub use windows::row_arguments::with_row_arguments;
pub use windows::sliding::{AggregateCall, has_filter, windowed, with_filter};
pub use windows::window_filter;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, ListArray, StringArray, StructArray};
use arrow::datatypes::{DataType, FieldRef, Float64Type, Int64Type};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use pieces::Pace;
use quiver_base::{Error, MemoryBudget, Result, SqlType, check_interrupts};
use quiver_types::nan::with_canonical_nans;
use quiver_types::{
    CastContext, CastStyle, Clock, cast_array, is_unknown_field, only_value, to_datafusion, with_own_items,
};
use recipe::{Recipe, Style, Type};
use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

/// Computes the result type from the argument types.
type Returns = Arc<dyn Fn(&[SqlType]) -> Result<SqlType> + Send + Sync>;
/// Computes the result from the arguments.
type Body = Arc<dyn Fn(&Args<'_>) -> Result<ArrayRef> + Send + Sync>;

/// A scalar function made from a closure. Arguments are not coerced: the body casts them to the types that it needs.
pub struct Function {
    name: String,
    /// The infix operator that a call is printed as. `None` prints it as a function call.
    operator: Option<&'static str>,
    returns: Returns,
    /// The result type, if it is the same for every call.
    fixed: Option<SqlType>,
    /// Whether the result is NULL if any argument is NULL.
    strict: bool,
    /// Whether the body receives a constant argument as a single row instead of repeated for each row.
    keeps_constants: bool,
    body: Body,
    signature: Signature,
    /// It is `None` for a function that checks for a cancel itself.
    pace: Option<Pace>,
    /// How another node can rebuild the function, if it is in no function table and needs no catalog.
    recipe: Option<Recipe>,
    /// Where the results for the pieces of a batch are reserved, if they may be long.
    memory: Option<Arc<MemoryBudget>>,
}

impl Function {
    /// A function that always returns the same type.
    pub fn new(
        name: &str,
        volatility: Volatility,
        returns: SqlType,
        body: impl Fn(&Args<'_>) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Function {
        let fixed = Some(returns.clone());
        Function { fixed, ..Self::typed(name, volatility, move |_| Ok(returns.clone()), body) }
    }

    /// A function whose result type depends on the types of its arguments.
    pub fn typed(
        name: &str,
        volatility: Volatility,
        returns: impl Fn(&[SqlType]) -> Result<SqlType> + Send + Sync + 'static,
        body: impl Fn(&Args<'_>) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Function {
        Function {
            name: name.to_owned(),
            operator: None,
            returns: Arc::new(returns),
            fixed: None,
            strict: false,
            keeps_constants: false,
            body: Arc::new(body),
            signature: Signature::variadic_any(volatility),
            pace: Some(Pace::default()),
            recipe: None,
            memory: None,
        }
    }

    fn made_by(mut self, recipe: Recipe) -> Function {
        self.recipe = Some(recipe);
        self
    }

    /// Counts long results against a memory limit.
    fn counted_in(mut self, memory: &Arc<MemoryBudget>) -> Function {
        self.memory = Some(memory.clone());
        self
    }

    /// Makes calls print as an infix operator.
    pub fn operator(mut self, operator: &'static str) -> Function {
        self.operator = Some(operator);
        self
    }

    /// Passes constants to the body as arrays of one row. See [`Args::is_constant`].
    pub fn keeping_constants(mut self) -> Function {
        self.keeps_constants = true;
        self
    }

    /// Gets whole batches however long it takes for them.
    pub fn unpaced(mut self) -> Function {
        self.pace = None;
        self
    }

    /// Converts the function to a DataFusion UDF.
    pub fn udf(mut self) -> Arc<ScalarUDF> {
        // `VariadicAny` requires at least one argument.
        let volatility = self.signature.volatility;
        self.strict = quiver_types::catalog::is_strict(self.name.strip_suffix("_list").unwrap_or(&self.name));
        self.signature = Signature::one_of(
            vec![
                datafusion::logical_expr::TypeSignature::VariadicAny,
                datafusion::logical_expr::TypeSignature::Nullary,
            ],
            volatility,
        );
        Arc::new(ScalarUDF::new_from_impl(self))
    }
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

/// The result type of a function, or `None` if it depends on the arguments or the function is not defined here.
pub fn fixed_type(function: &ScalarUDF) -> Option<&SqlType> {
    function.inner().downcast_ref::<Function>()?.fixed.as_ref()
}

/// The operator that a call stands for.
pub fn operator_of(function: &ScalarUDF) -> Option<&'static str> {
    function.inner().downcast_ref::<Function>()?.operator
}

/// Whether a function is one that [`typed_as`] makes.
pub fn is_typed_as(function: &ScalarUDF) -> bool {
    function
        .inner()
        .downcast_ref::<Function>()
        .is_some_and(|it| matches!(it.recipe, Some(Recipe::TypedAs(_))))
}

fn types(fields: &[FieldRef]) -> Vec<SqlType> {
    fields
        .iter()
        .map(|field| match is_unknown_field(field) {
            true => SqlType::Unknown,
            false => SqlType::of_field(field).unwrap_or(SqlType::Unknown).with_precision(None),
        })
        .collect()
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        &self.name
    }

    fn display_name(&self, args: &[Expr]) -> DfResult<String> {
        let list: Vec<String> = args.iter().map(ToString::to_string).collect();
        Ok(match (self.operator, list.as_slice()) {
            (Some(operator), [left, right]) => format!("({left} {operator} {right})"),
            _ => format!("{}({})", self.name, list.join(", ")),
        })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> DfResult<DataType> {
        let types: Vec<SqlType> =
            args.iter().map(|ty| SqlType::from_arrow(ty).unwrap_or(SqlType::Unknown)).collect();
        Ok((self.returns)(&types).map_err(to_datafusion)?.arrow_type())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        let ty = (self.returns)(&types(args.arg_fields)).map_err(to_datafusion)?;
        Ok(Arc::new(ty.field(&self.name, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        // Only floats and values with other labels can change in `typed_as`.
        if let (Some(Recipe::TypedAs(_)), [ColumnarValue::Array(values)]) = (&self.recipe, &args.args[..])
            && values.data_type() == args.return_field.data_type()
            && !values.data_type().is_floating()
        {
            return Ok(ColumnarValue::Array(values.clone()));
        }
        let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let once = constant && self.signature.volatility != Volatility::Volatile;
        let rows = if once { 1 } else { args.number_rows };
        let repeated = if self.keeps_constants { rows } else { pieces::rows_at_once(&args.args, rows) };
        let at_once = || self.pace.as_ref().map_or(usize::MAX, Pace::rows_at_once).min(repeated);
        if !once && at_once() < rows {
            return pieces::in_pieces(self, &args, at_once, self.memory.as_ref());
        }
        check_interrupts().map_err(to_datafusion)?;
        let is_kept = |arg: &ColumnarValue| self.keeps_constants && matches!(arg, ColumnarValue::Scalar(_));
        let array = |arg: &ColumnarValue| {
            with_own_items(&arg.to_array(if is_kept(arg) { 1 } else { rows })?).map_err(to_datafusion)
        };
        let arrays = args.args.iter().map(array).collect::<DfResult<Vec<_>>>()?;
        let types = types(&args.arg_fields);
        let body = || (self.body)(&Args { arrays: &arrays, types: &types, rows });
        let result = self.pace.as_ref().map_or_else(body, |pace| pace.timed(rows, body));
        // Constants are evaluated even for a batch without rows, which must not raise an error.
        if result.is_err() && args.number_rows == 0 {
            return Ok(ColumnarValue::Array(arrow::array::new_empty_array(args.return_field.data_type())));
        }
        let result = result.map_err(to_datafusion)?;
        // List items carry their SQL type as metadata, which Arrow's builders do not set.
        let promised = args.return_field.data_type();
        let mut result = with_canonical_nans(relabelled(result, promised)?);
        if self.strict {
            result = null_where_any_is(result, &arrays)?;
        }
        if once {
            return Ok(ColumnarValue::Scalar(only_value(&result)?));
        }
        Ok(ColumnarValue::Array(result))
    }
}

/// Sets the result to NULL in each row where any argument is NULL.
fn null_where_any_is(result: ArrayRef, arguments: &[ArrayRef]) -> DfResult<ArrayRef> {
    let mut nulls = None;
    for argument in arguments.iter().filter(|argument| argument.len() == result.len()) {
        nulls = arrow::buffer::NullBuffer::union(nulls.as_ref(), argument.logical_nulls().as_ref());
    }
    match nulls.filter(|nulls| nulls.null_count() > result.logical_null_count()) {
        Some(nulls) => Ok(arrow::compute::nullif(&result, &BooleanArray::new(!nulls.inner(), None))?),
        None => Ok(result),
    }
}

/// Converts an array to the declared type, by replacing the metadata of list items or else by a cast.
pub fn relabelled(array: ArrayRef, promised: &DataType) -> DfResult<ArrayRef> {
    if array.data_type() == promised {
        return Ok(array);
    }
    if let (DataType::List(field), Some(list)) = (promised, array.as_list_opt::<i32>()) {
        let items = relabelled(list.values().clone(), field.data_type())?;
        let list = ListArray::try_new(field.clone(), list.offsets().clone(), items, list.nulls().cloned())?;
        return Ok(Arc::new(list));
    }
    if let (DataType::Struct(fields), Some(rows)) = (promised, array.as_struct_opt())
        && fields.len() == rows.num_columns()
    {
        let columns = rows.columns().iter().zip(fields);
        let columns = columns.map(|(column, field)| relabelled(column.clone(), field.data_type()));
        let columns = columns.collect::<DfResult<Vec<_>>>()?;
        let (nulls, length) = (rows.nulls().cloned(), rows.len());
        return Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, length)?));
    }
    quiver_base::numeric::convert(&array, promised).map_err(to_datafusion)
}

/// A function that returns its argument unchanged, with a SQL type that the Arrow type does not express.
pub fn typed_as(ty: &SqlType) -> Function {
    Function::new(&format!("as {ty}"), Volatility::Immutable, ty.clone(), |args| Ok(args.array(0).clone()))
        .made_by(Recipe::TypedAs(Type::of(ty)))
}

/// Evaluated arguments.
pub struct Args<'a> {
    arrays: &'a [ArrayRef],
    types: &'a [SqlType],
    rows: usize,
}

impl Args<'_> {
    /// The number of arguments.
    pub fn count(&self) -> usize {
        self.arrays.len()
    }

    /// The number of rows to return.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// An argument without any conversion.
    pub fn array(&self, index: usize) -> &ArrayRef {
        &self.arrays[index]
    }

    /// An argument of a row type. It fails for the untyped NULL with which the optimizer tests whether a condition rejects NULLs.
    pub fn records(&self, index: usize) -> Result<&StructArray> {
        self.arrays[index].as_struct_opt().ok_or_else(|| Error::internal("an argument is not a row"))
    }

    /// Whether an argument is a single row that stands for all rows. This occurs only if the function keeps constants.
    pub fn is_constant(&self, index: usize) -> bool {
        self.arrays[index].len() != self.rows
    }

    /// An argument's type.
    pub fn ty(&self, index: usize) -> &SqlType {
        &self.types[index]
    }

    /// An argument cast to a type.
    pub fn cast(&self, index: usize, to: &SqlType) -> Result<ArrayRef> {
        let style = CastStyle::utc();
        cast_array(&self.arrays[index], &self.types[index], to, CastContext::Explicit, &style)
    }

    /// An argument as text.
    pub fn text(&self, index: usize) -> Result<StringArray> {
        let array = match &self.types[index] {
            SqlType::Json | SqlType::Jsonb => arrow::compute::cast(&self.arrays[index], &DataType::Utf8)?,
            _ => self.cast(index, &SqlType::Text)?,
        };
        Ok(array.as_string::<i32>().clone())
    }

    /// An argument as bigint.
    pub fn int8(&self, index: usize) -> Result<Int64Array> {
        Ok(self.cast(index, &SqlType::Int8)?.as_primitive::<Int64Type>().clone())
    }

    /// An argument as double precision.
    pub fn float8(&self, index: usize) -> Result<arrow::array::Float64Array> {
        Ok(self.cast(index, &SqlType::Float8)?.as_primitive::<Float64Type>().clone())
    }

    /// An argument as boolean.
    pub fn bool(&self, index: usize) -> Result<BooleanArray> {
        Ok(self.cast(index, &SqlType::Bool)?.as_boolean().clone())
    }
}

/// The functions that do not depend on the session, by name. The table is built once.
pub fn fixed() -> &'static HashMap<String, Arc<ScalarUDF>> {
    static FIXED: OnceLock<HashMap<String, Arc<ScalarUDF>>> = OnceLock::new();
    FIXED.get_or_init(|| {
        let lists = [
            array::functions(),
            ordering::collation::functions(),
            array::containment::functions(),
            strings::bytes::functions(),
            math::degrees::functions(),
            strings::encodings::functions(),
            enums::functions(),
            math::exact::functions(),
            strings::hash_text::functions(),
            datetime::intervals::functions(),
            json::functions(),
            array::lists::functions(),
            math::functions(),
            strings::normal_forms::functions(),
            strings::regex::functions(),
            aggregates::hypothetical::functions(),
            json::edit::functions(),
            json::record::functions(),
            jsonpath::functions(),
            misc::functions(),
            numeric::functions(),
            aggregates::ordered_sets::functions(),
            vectors::maxsim::functions(),
            overloads::functions(),
            extensions::trigram::functions(),
            text_search::functions(),
            vec![
                array::buckets::function(),
                between::between_once(),
                tuple_id::function(),
                json::validity::function(),
                strings::chunks::chunk_text(),
                strings::pattern::unchecked_like_escape(),
                similar_to_escape(),
                numeric::number_parse::to_number(),
                strings::identifiers::parse_ident(),
            ],
        ];
        let own_name = |function: &Function| {
            let shared = ["length", "bit_length", "octet_length", "substring", "overlay", "position"];
            !shared.contains(&function.name.as_str())
        };
        let bits = strings::bits::functions().into_iter().filter(own_name);
        by_name(lists.into_iter().flatten().chain(vectors::functions()).chain(bits))
    })
}

/// Looks up a function of vectors or bit strings, even if a text function has the same name.
pub fn extension_function(name: &str) -> Option<Arc<ScalarUDF>> {
    static EXTENSION: OnceLock<HashMap<String, Arc<ScalarUDF>>> = OnceLock::new();
    let all = EXTENSION.get_or_init(|| {
        let mut all = by_name(strings::bits::functions().into_iter().chain(vectors::functions()));
        for function in pgvector::extension_functions() {
            for alias in function.aliases() {
                all.insert(alias.clone(), function.clone());
            }
            all.insert(function.name().to_owned(), function);
        }
        all
    });
    all.get(name).cloned()
}

/// Looks up a session-independent function by name, such as one that replaces a DataFusion function to match PostgreSQL exactly.
pub fn exact(name: &str) -> Option<Arc<ScalarUDF>> {
    fixed().get(name).cloned()
}

/// Functions by their names.
pub fn by_name(functions: impl Iterator<Item = Function>) -> HashMap<String, Arc<ScalarUDF>> {
    functions.map(|function| (function.name.clone(), function.udf())).collect()
}

/// The state of the calling session that functions can read.
#[derive(Clone, Debug)]
pub struct SessionContext {
    /// The session's text formats and time zone.
    pub style: Arc<CastStyle>,
    /// The clock that reports when the session's statements began.
    pub session: Arc<dyn Clock>,
    /// The start time of the server, in microseconds since 1970.
    pub started_us: i64,
}

type SessionList = fn(&Arc<SessionContext>) -> Vec<Function>;

/// The lists of the functions whose results depend on the session's settings or on the time.
const SESSION_LISTS: [SessionList; 9] = [
    datetime::date_parse::functions,
    datetime::dates::functions,
    jsonpath::session_functions,
    datetime::make_dates::functions,
    datetime::overlaps::functions,
    datetime::series::functions,
    datetime::time::functions,
    strings::text::functions,
    |context| json::build::functions(context),
];

/// The function of this name, if its results depend on the session's settings or on the time.
pub fn session_function(context: &Arc<SessionContext>, name: &str) -> Option<Function> {
    // The names are the same in every session, and making all lists takes longer than analysing a statement.
    static PLACES: OnceLock<HashMap<String, (usize, usize)>> = OnceLock::new();
    let places = PLACES.get_or_init(|| {
        let lists = SESSION_LISTS.iter().map(|list| list(context).into_iter().enumerate()).enumerate();
        lists.flat_map(|(list, all)| all.map(move |(at, function)| (function.name, (list, at)))).collect()
    });
    let (list, at) = places.get(name)?;
    let function = SESSION_LISTS[*list](context).swap_remove(*at);
    Some(function.made_by(Recipe::Session(Style(context.style.clone()), context.started_us)))
}
