//! Analyses calls: determines the kind of function, arranges positional and named arguments, and handles calls with special
//! syntax.

use super::{literals, set_returning};
use crate::bind::analyzer::Analyzer;
use crate::bind::build::untyped;
use crate::bind::functions::extensions::split_schema;
use crate::bind::functions::resolve::no_function;
use crate::bind::functions::{current_time, xid_age};
use crate::bind::names::types::{can_be_hidden, constructed_type};
use crate::bind::operators::binary::binary;
use crate::bind::operators::{choices, records};
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, DataType, DuplicateTreatment, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, Ident, OrderByExpr, TrimWhereField,
};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{exact, extension_function};
use quiver_parser::{at_name, folded, idents};
use quiver_pg_catalog::{citext_function, vector_function};
use quiver_types::catalog::operator_function;
use quiver_types::is_vector_like;
use quiver_types::oids::{type_of_oid, type_oid};

/// The types whose names can be used as cast functions, as in `date(at)`.
const CALLED_TYPES: [&str; 35] = [
    "bool",
    "bpchar",
    "cidr",
    "citext",
    "date",
    "float4",
    "float8",
    "inet",
    "int2",
    "int4",
    "int8",
    "jsonb",
    "jsonpath",
    "macaddr",
    "macaddr8",
    "money",
    "numeric",
    "regclass",
    "regconfig",
    "regnamespace",
    "regoper",
    "regoperator",
    "regproc",
    "regprocedure",
    "regrole",
    "regtype",
    "text",
    "time",
    "timestamp",
    "timestamptz",
    "timetz",
    "tsquery",
    "tsvector",
    "uuid",
    "varchar",
];

/// The functions behind operators that the engine implements under the same names.
const OF_ENGINE: [&str; 4] = ["starts_with", "array_append", "array_prepend", "array_cat"];

/// Functions that only the analyser may call, because they do not check their arguments.
const INTERNAL: [&str; 9] = [
    "collation_compare",
    "collation_key",
    "collation_value",
    quiver_functions::MAXSIM,
    "sql_json_predicate",
    "tsquery_key",
    "tsvector_length",
    quiver_functions::pgvector::VECTOR_VIEW,
    "width_bucket_array",
];

/// A call as it is written.
pub(in crate::bind) struct Call<'t> {
    /// The case-folded name, without a schema that is searched anyway.
    pub name: String,
    pub args: &'t [FunctionArg],
    pub distinct: bool,
    pub order_by: &'t [OrderByExpr],
    pub node: &'t ast::Function,
    /// An aggregate's argument in place of the written ones, and sort keys that follow the written ones.
    pub given: Option<(Expr, Vec<Sort>)>,
}

impl Call<'_> {
    fn of(node: &ast::Function) -> Result<Call<'_>> {
        let mut call = Call {
            name: function_name(&node.name),
            args: &[],
            distinct: false,
            order_by: &[],
            node,
            given: None,
        };
        if let FunctionArguments::List(list) = &node.args {
            call.args = &list.args;
            call.distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
            for clause in &list.clauses {
                match clause {
                    FunctionArgumentClause::OrderBy(keys) => call.order_by = keys,
                    other => return Err(Error::unsupported(format!("{other} in a call"))),
                }
            }
        }
        Ok(call)
    }

    /// Whether it is written `f(*)`.
    pub(in crate::bind) fn has_star(&self) -> bool {
        matches!(self.args, [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)])
    }

    /// Raises 42809 if the call has a clause that only aggregates and window functions accept.
    fn check_plain(&self) -> Result<()> {
        let name = &self.name;
        let written = match self.node {
            _ if self.has_star() => format!("{name}(*)"),
            _ if self.distinct => "DISTINCT".to_owned(),
            node if !node.within_group.is_empty() => "WITHIN GROUP".to_owned(),
            _ if !self.order_by.is_empty() => "ORDER BY".to_owned(),
            node if node.filter.is_some() => "FILTER".to_owned(),
            node if node.over.is_some() => {
                let message =
                    format!("OVER specified, but {name} is not a window function nor an aggregate function");
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            _ => return Ok(()),
        };
        let message = format!("{written} specified, but {name} is not an aggregate function");
        Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message))
    }
}

/// The name by which a function is looked up.
pub(in crate::bind) fn function_name(name: &ast::ObjectName) -> String {
    let parts: Vec<String> = idents(name).iter().map(folded).collect();
    match parts.as_slice() {
        [schema, name] if matches!(schema.as_str(), "pg_catalog" | "public") => name.clone(),
        [schema, name] if schema == "information_schema" && name == "_pg_expandarray" => name.clone(),
        _ => parts.join("."),
    }
}

/// Whether a word is a call without parentheses.
pub(super) fn is_function_word(ident: &Ident) -> bool {
    const WORDS: [&str; 8] = [
        "current_schema",
        "current_role",
        "current_user",
        "session_user",
        "user",
        "current_catalog",
        "localtime",
        "localtimestamp",
    ];
    ident.quote_style.is_none() && WORDS.iter().any(|word| word.eq_ignore_ascii_case(&ident.value))
}

/// The arguments of a construct that the parser reads as a call of `word`, such as `ROW(a, b)`.
pub(super) fn arguments_of<'e>(expr: &'e ast::Expr, word: &str) -> Option<&'e [FunctionArg]> {
    let ast::Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. }) = expr else {
        return None;
    };
    let [only] = name.0.as_slice() else { return None };
    only.as_ident().filter(|ident| ident.value.eq_ignore_ascii_case(word)).map(|_| list.args.as_slice())
}

pub(in crate::bind) fn plain_argument(arg: &FunctionArg) -> Option<&ast::Expr> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

/// The names of a function's parameters, and how many of them must be given.
fn parameter_names(function: &str) -> Option<(&'static [&'static str], usize)> {
    Some(match function {
        "make_interval" => (&["years", "months", "weeks", "days", "hours", "mins", "secs"], 0),
        "jsonb_insert" => (&["jsonb_in", "path", "replacement", "insert_after"], 3),
        "jsonb_set" => (&["jsonb_in", "path", "replacement", "create_if_missing"], 3),
        "jsonb_set_lax" => {
            (&["jsonb_in", "path", "replacement", "create_if_missing", "null_value_treatment"], 3)
        }
        "random_normal" => (&["mean", "stddev"], 0),
        "make_date" => (&["year", "month", "day"], 3),
        "make_time" => (&["hour", "min", "sec"], 3),
        "make_timestamp" => (&["year", "month", "mday", "hour", "min", "sec"], 6),
        _ if function.starts_with("jsonb_path_") && !function.ends_with("_opr") => {
            (&["target", "path", "vars", "silent"], 2)
        }
        _ => return None,
    })
}

/// The value of a parameter of [`parameter_names`] that a call leaves out.
fn default_value(parameter: &str) -> Expr {
    match parameter {
        "vars" => untyped("{}"),
        "silent" | "insert_after" => lit(false),
        "create_if_missing" => lit(true),
        "stddev" => lit(1),
        "null_value_treatment" => untyped("use_json_null"),
        _ => lit(0),
    }
}

impl Analyzer<'_> {
    pub(super) fn function(&mut self, node: &ast::Function) -> Result<Expr> {
        if let Some(value) = self.json_constructor(node)? {
            return Ok(value);
        }
        let mut call = Call::of(node)?;
        if call.name == quiver_parser::plpgsql::ASSIGN_PART && self.variables().is_some() {
            return self.variable_with_part(call.args);
        }
        if let Some(value) = self.normalize_to_form(&call)? {
            return Ok(value);
        }
        if let Some(name) = vector_function(&self.binder.database, &node.name)
            .or_else(|| citext_function(&self.binder.database, &node.name))
        {
            call.name = folded(name);
        }
        let analyzed = match &node.args {
            FunctionArguments::Subquery(query) => return self.array_subquery(query),
            _ if let Some(oid) = constructed_type(&self.binder.database, &self.binder.search_path, node)
                && let Some(ty) = self.binder.database.user_type(oid) =>
            {
                call.check_plain().and_then(|()| self.construct_range(&ty, call.args))
            }
            FunctionArguments::List(_)
                if (!call.has_star() || self.has_defined_aggregate(&call.name))
                    && let Some(found) = self.routine_call(
                        &node.name,
                        if call.has_star() { &[] } else { call.args },
                        false,
                    )? =>
            {
                self.note_result_type(node, Some(found.result_oid()));
                match found.is_aggregate() {
                    true => self.defined_aggregate(&call),
                    false => call.check_plain().and_then(|()| self.routine_value(found)),
                }
            }
            _ if matches!(call.name.as_str(), "range_agg" | "range_intersect_agg") => {
                self.range_aggregate(&call)
            }
            _ if node.over.is_some()
                && let Some(function) = self.window_function(&call.name) =>
            {
                self.window_call(&call, function).inspect(|value| self.use_aggregate(&call.name, value))
            }
            _ if self.is_aggregate(&call) => {
                self.aggregate_call(&call).inspect(|value| self.use_aggregate(&call.name, value))
            }
            _ if call.name == "pg_typeof" => {
                self.scalar_call(&call).and_then(|it| self.with_domain_as_type(call.args, it))
            }
            _ => {
                self.scalar_call(&call).and_then(|it| self.with_written_subscripts(&call.name, call.args, it))
            }
        };
        // Errors about operators, literals and clauses in the arguments have their own source positions.
        analyzed.map_err(|error| match error.state() {
            SqlState::UNDEFINED_FUNCTION
                if let [schema, _] = &idents(&node.name)[..]
                    && let schema = folded(schema)
                    && !matches!(schema.as_str(), "quiver" | "pg_temp")
                    && self.binder.database.schema_named(&schema).is_none() =>
            {
                at_name(
                    Error::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")),
                    &node.name,
                )
            }
            SqlState::GROUPING_ERROR
            | SqlState::WINDOWING_ERROR
            | SqlState::UNDEFINED_FUNCTION
            | SqlState::AMBIGUOUS_FUNCTION
                if error.place().is_none() =>
            {
                at_name(error, &node.name)
            }
            _ => error,
        })
    }

    /// Records the privilege that a call of a built-in aggregate or window function needs. pgvector's `avg` and `sum` return the
    /// type that they take.
    fn use_aggregate(&self, name: &str, value: &Expr) {
        let vector = self.typing().of(value).ok().filter(is_vector_like).map(|ty| [type_oid(&ty)]);
        self.binder.use_function(name, vector.as_ref().map(|it| &it[..]));
    }

    /// Records the privilege that a call needs if its function belongs to a contrib extension.
    pub(in crate::bind) fn use_extension_function(&self, written: &str, args: &[Expr]) -> Result<()> {
        let types = || Ok(self.typing().all_of(args)?.iter().map(type_oid).collect());
        self.binder.use_extension_function(split_schema(written).1, types)
    }

    /// `normalize(text, NFC)`, whose second argument is a keyword.
    fn normalize_to_form(&mut self, call: &Call<'_>) -> Result<Option<Expr>> {
        let ("normalize", [text, form], [_]) = (call.name.as_str(), call.args, &call.node.name.0[..]) else {
            return Ok(None);
        };
        match (plain_argument(text), plain_argument(form)) {
            (Some(text), Some(ast::Expr::Identifier(form)))
                if matches!(folded(form).as_str(), "nfc" | "nfd" | "nfkc" | "nfkd") =>
            {
                call.check_plain()?;
                let args = vec![self.expr(text)?, untyped(&form.value)];
                self.named_call("normalize", args).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn scalar_call(&mut self, call: &Call<'_>) -> Result<Expr> {
        let name = call.name.as_str();
        if name == "rrf" {
            call.check_plain()?;
            return self.rank_fusion(call.args);
        }
        if self.binder.engine.functions().window_functions().contains_key(name) {
            let message = format!("window function {name} requires an OVER clause");
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        if let Err(error) = call.check_plain() {
            let args = if call.has_star() { Vec::new() } else { self.arguments(name, call.args)? };
            if set_returning::returns_set(name) {
                return Err(error);
            }
            // If the function does not exist, that error takes precedence.
            return Err(self.typing().call(name, args).err().unwrap_or(error));
        }
        if let [FunctionArg::Unnamed(FunctionArgExpr::Expr(only))] = call.args
            && let Some(value) = self.called_cast(name, only)?
        {
            return Ok(value);
        }
        if let Some(value) = self.variadic_call(name, call.args)? {
            return Ok(value);
        }
        let args = self.arguments(name, call.args)?;
        if set_returning::returns_set(name) {
            self.scope.clause.allow_set()?;
            self.scope.has.sets = true;
            self.use_extension_function(name, &args)?;
            return set_returning::value(name, args, &self.typing());
        }
        if self.scope.has.sets && name == "coalesce" {
            args.iter().try_for_each(|arg| choices::refuse_sets(arg, "COALESCE"))?;
        }
        // `name(row)` is another way to write `(row).name`, unless a function of that name takes the row.
        if let [row] = args.as_slice()
            && let Ok(SqlType::Record(record)) = self.typing().of(row)
            && let Some(at) = record.fields.iter().position(|(field, _)| field == name)
            && let [written] = idents(&call.node.name).as_slice()
            && self.named_call(name, args.clone()).is_err()
        {
            self.scope.collation = self.scope.collation.field(at).clone();
            self.binder.note_attribute(written, &record, at);
            return records::field(row.clone(), name, &self.typing());
        }
        self.named_call(name, args)
    }

    /// A call of a function that returns one value, or of the operator behind its name.
    pub(in crate::bind) fn named_call(&self, name: &str, args: Vec<Expr>) -> Result<Expr> {
        self.use_extension_function(name, &args)?;
        let typing = self.typing();
        // DataFusion's functions of these names know neither the session's transaction nor its time zone.
        let name = match name {
            "today" => "current_date",
            "current_time" if args.is_empty() => return current_time::value(&typing),
            "timeofday" if args.is_empty() => {
                let format = untyped("Dy Mon DD HH24:MI:SS.US YYYY TZ");
                return typing.call("to_char", vec![typing.call("clock_timestamp", args)?, format]);
            }
            "pg_sleep_for" | "pg_sleep_until" if let [_] = args[..] => {
                return self.sleep(name, args);
            }
            // pgvector's functions of these names take no text, so PostgreSQL reads such a call as a cast.
            "vector" | "halfvec" | "sparsevec"
                if let ([value], Some(ty)) = (&args[..], SqlType::parse(name))
                    && matches!(
                        typing.of(value)?,
                        SqlType::Unknown | SqlType::Text | SqlType::Varchar(_)
                    ) =>
            {
                return typing.cast(value.clone(), &ty);
            }
            "like" => "textlike",
            "notlike" => "textnlike",
            name => name,
        };
        if INTERNAL.contains(&name) {
            return Err(crate::bind::functions::resolve::undefined_function(name, &typing.all_of(&args)?));
        }
        if let Some(age) = xid_age::call(name, &args, &typing)? {
            return Ok(age);
        }
        if name == "row" {
            return records::anonymous_row(args, &typing);
        }
        let is_own =
            || exact(name).is_some() || extension_function(name).is_some() || OF_ENGINE.contains(&name);
        match (operator_function(name), <[Expr; 2]>::try_from(args)) {
            (Some(operator), Ok([left, right])) if !is_own() => {
                let typed = |operand, oid: Option<u32>| match oid.and_then(type_of_oid) {
                    Some(ty) => typing.adapt(operand, &ty),
                    None => Ok(operand),
                };
                let op = BinaryOperator::PGCustomBinaryOperator(vec![operator.symbol.to_owned()]);
                binary(&op, typed(left, operator.operands[0])?, typed(right, operator.operands[1])?, &typing)
            }
            (_, args) => typing.call(name, args.map_or_else(|args| args, Vec::from)),
        }
    }

    /// `pg_sleep_for(interval)` or `pg_sleep_until(timestamptz)` as a call of `pg_sleep`.
    fn sleep(&self, name: &str, args: Vec<Expr>) -> Result<Expr> {
        let typing = self.typing();
        let is_interval = name == "pg_sleep_for";
        let ty = if is_interval { SqlType::Interval(None) } else { SqlType::Timestamptz(None) };
        let time = typing.adapt(args[0].clone(), &ty)?;
        let fits = match typing.of(&time)? {
            SqlType::Interval(_) | SqlType::Time(_) => is_interval,
            SqlType::Timestamptz(_) | SqlType::Timestamp(_) | SqlType::Date => !is_interval,
            _ => false,
        };
        if !fits {
            return Err(crate::bind::functions::resolve::undefined_function(name, &typing.all_of(&args)?));
        }
        let epoch = |time: Expr| typing.call("date_part", vec![untyped("epoch"), time]);
        let mut seconds = epoch(typing.cast(time, &ty)?)?;
        if !is_interval {
            let now = epoch(typing.call("clock_timestamp", Vec::new())?)?;
            seconds = binary(&BinaryOperator::Minus, seconds, now, &typing)?;
        }
        typing.call("pg_sleep", vec![seconds])
    }

    /// `date(at)` and `current_timestamp(2)`, which are casts.
    fn called_cast(&mut self, name: &str, argument: &ast::Expr) -> Result<Option<Expr>> {
        let is_string = matches!(argument, ast::Expr::Value(it) if literals::string(&it.value).is_some());
        let hidden = SqlType::parse(name).filter(can_be_hidden);
        if CALLED_TYPES.contains(&name) && exact(name).is_none() || is_string && hidden.is_some() {
            let schema = hidden.map(|_| Ident::new("pg_catalog"));
            let name: Vec<Ident> = schema.into_iter().chain([Ident::with_quote('"', name)]).collect();
            let ty = DataType::Custom(name.into(), Vec::new());
            return self.cast(argument, &ty).map(Some);
        }
        let clock = match name {
            "current_timestamp" => SqlType::Timestamptz(None),
            "localtimestamp" => SqlType::Timestamp(None),
            "localtime" => SqlType::Time(None),
            "current_time" => SqlType::Timetz(None),
            _ => return Ok(None),
        };
        if matches!(argument, ast::Expr::Value(it) if matches!(it.value, ast::Value::Placeholder(_))) {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                format!("the precision of {name} must be a constant"),
            ));
        }
        let Some(digits) = literals::number_text(argument).and_then(|text| text.parse::<u8>().ok()) else {
            return Ok(None);
        };
        let typing = self.typing();
        let name = if name == "current_time" { "now" } else { name };
        typing.cast(typing.call(name, Vec::new())?, &clock.with_precision(Some(digits.min(6)))).map(Some)
    }

    /// The arguments of a call in the order of the function's parameters.
    pub(in crate::bind) fn arguments(&mut self, function: &str, args: &[FunctionArg]) -> Result<Vec<Expr>> {
        let (mut values, mut named) = (Vec::with_capacity(args.len()), Vec::new());
        for arg in args {
            match arg {
                FunctionArg::Unnamed(_) if !named.is_empty() => {
                    return Err(Error::new(
                        SqlState::SYNTAX_ERROR,
                        "positional argument cannot follow named argument",
                    ));
                }
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => values.push(self.expr(value)?),
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(relation)) => match function {
                    "row" => values.extend(self.values_named(relation)?),
                    _ => values.push(self.row_named(relation)?),
                },
                FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. }
                | FunctionArg::ExprNamed {
                    name: ast::Expr::Identifier(name),
                    arg: FunctionArgExpr::Expr(value),
                    ..
                } => {
                    named.push((folded(name), self.expr(value)?));
                }
                _ => return Err(no_function(function, &[])),
            }
        }
        if named.is_empty() {
            return Ok(values);
        }
        let missing = || {
            let message = format!("function {function} with these named arguments does not exist");
            Error::new(SqlState::UNDEFINED_FUNCTION, message)
        };
        let (names, required) =
            parameter_names(function).ok_or_else(|| match quiver_types::catalog::is_function(function) {
                true => Error::unsupported(format!("a call of {function} with named arguments")),
                false => missing(),
            })?;
        for (at, name) in names.iter().enumerate().skip(values.len()) {
            values.push(match named.iter().position(|(given, _)| given == name) {
                Some(given) => named.swap_remove(given).1,
                None if at >= required => default_value(name),
                None => return Err(missing()),
            });
        }
        if named.is_empty() { Ok(values) } else { Err(missing()) }
    }

    /// TRIM, OVERLAY, POSITION, SUBSTRING and AT TIME ZONE: each is a plain call of a function.
    pub(super) fn special_form(&mut self, node: &ast::Expr) -> Result<Expr> {
        use ast::Expr as Ast;
        let first = Ast::value(ast::Value::Number("1".to_owned(), false));
        let (name, args): (&str, Vec<Option<&Ast>>) = match node {
            Ast::Trim { trim_where, trim_what, expr, trim_characters } => {
                let name = match trim_where {
                    Some(TrimWhereField::Leading) => "ltrim",
                    Some(TrimWhereField::Trailing) => "rtrim",
                    _ => "btrim",
                };
                let listed = trim_characters.iter().flatten().map(Some);
                (name, [Some(&**expr), trim_what.as_deref()].into_iter().chain(listed).collect())
            }
            Ast::IsNormalized { expr, form, negated } => {
                let args =
                    [self.expr(expr)?].into_iter().chain(form.map(|it| untyped(it.to_string()))).collect();
                let holds = self.named_call("is_normalized", args)?;
                return Ok(if *negated { !holds } else { holds });
            }
            Ast::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                ("overlay", vec![Some(expr), Some(overlay_what), Some(overlay_from), overlay_for.as_deref()])
            }
            Ast::Position { expr, r#in } => ("position", vec![Some(r#in), Some(expr)]),
            Ast::Substring { expr, substring_from, substring_for, shorthand, .. } => {
                let from = substring_from.as_deref().or(substring_for.as_ref().map(|_| &first));
                (
                    if *shorthand { "substr" } else { "substring" },
                    vec![Some(expr), from, substring_for.as_deref()],
                )
            }
            Ast::AtTimeZone { timestamp, time_zone } => ("timezone", vec![Some(time_zone), Some(timestamp)]),
            other => return Err(Error::unsupported(format!("the expression {other}"))),
        };
        let args = self.exprs(args.into_iter().flatten())?;
        self.typing().call(name, args)
    }
}
