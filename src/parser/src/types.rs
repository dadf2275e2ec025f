//! SQL type names to [`SqlType`], with the errors that PostgreSQL gives for bad names and modifiers.

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo, Ident, ObjectName, ObjectNamePart,
    TimezoneInfo,
};
use quiver_base::{Error, IntervalFields, IntervalModifier, Result, SqlState, SqlType, Subject};
use quiver_types::catalog::{PG_CATALOG, fixed};
use quiver_types::{is_oid, is_vector_like};
use std::collections::HashSet;
use std::sync::LazyLock;

/// The integer type under `smallserial`, `serial` and `bigserial`.
pub fn serial(ty: &DataType) -> Option<SqlType> {
    let DataType::Custom(name, _) = ty else { return None };
    match last_part(name)?.as_str() {
        "smallserial" | "serial2" => Some(SqlType::Int2),
        "serial" | "serial4" => Some(SqlType::Int4),
        "bigserial" | "serial8" => Some(SqlType::Int8),
        _ => None,
    }
}

/// Looks up user-defined types.
type Made<'a> = &'a dyn Fn(&ObjectName) -> Option<SqlType>;

/// The type that a name stands for in any database; 42704 if there is none.
pub fn sql_type(ty: &DataType) -> Result<SqlType> {
    sql_type_or(ty, &|_| None)
}

/// The type that a name stands for: a built-in one, or a user-defined one that `made` finds; 42704 if there is none.
pub fn sql_type_or(ty: &DataType, made: Made<'_>) -> Result<SqlType> {
    named_type(ty, made).map_err(|error| match error.state() {
        SqlState::UNDEFINED_OBJECT | SqlState::FEATURE_NOT_SUPPORTED => error,
        _ => {
            let text = ty.to_string().to_lowercase();
            let name = text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default();
            error.about(Subject::Modifier(name.to_owned()))
        }
    })
}

fn named_type(ty: &DataType, made: Made<'_>) -> Result<SqlType> {
    Ok(match ty {
        DataType::Boolean | DataType::Bool => SqlType::Bool,
        DataType::SmallInt(_) | DataType::Int2(_) => SqlType::Int2,
        DataType::Int(_) | DataType::Integer(_) | DataType::Int4(_) => SqlType::Int4,
        DataType::BigInt(_) | DataType::Int8(_) => SqlType::Int8,
        DataType::Real | DataType::Float4 => SqlType::Float4,
        DataType::DoublePrecision | DataType::Float8 | DataType::Double(ExactNumberInfo::None) => {
            SqlType::Float8
        }
        DataType::Float(ExactNumberInfo::Precision(bits)) if *bits <= 24 => SqlType::Float4,
        DataType::Float(_) => SqlType::Float8,
        DataType::Numeric(info) | DataType::Decimal(info) | DataType::Dec(info) => numeric(info)?,
        DataType::Text => SqlType::Text,
        DataType::Varchar(n) | DataType::CharacterVarying(n) | DataType::CharVarying(n) => {
            SqlType::Varchar(length("varchar", n.as_ref())?)
        }
        DataType::Char(n) | DataType::Character(n) => {
            SqlType::Bpchar(Some(length("char", n.as_ref())?.unwrap_or(1)))
        }
        DataType::Bit(n) => SqlType::Bit(Some(bit_length("bit", *n)?.unwrap_or(1))),
        DataType::BitVarying(n) | DataType::VarBit(n) => SqlType::Varbit(bit_length("varbit", *n)?),
        DataType::Bytea => SqlType::Bytea,
        DataType::Date => SqlType::Date,
        DataType::Time(p, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            SqlType::Time(second_digits(*p))
        }
        DataType::Time(p, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => {
            SqlType::Timetz(second_digits(*p))
        }
        DataType::Timestamp(p, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            SqlType::Timestamp(second_digits(*p))
        }
        DataType::Timestamp(p, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => {
            SqlType::Timestamptz(second_digits(*p))
        }
        DataType::Interval { fields, precision } => {
            let fields = fields.as_ref().and_then(|fields| IntervalFields::parse(&fields.to_string()));
            SqlType::Interval(IntervalModifier::new(fields, second_digits(*precision)))
        }
        DataType::Uuid => SqlType::Uuid,
        DataType::JSON => SqlType::Json,
        DataType::JSONB => SqlType::Jsonb,
        DataType::Regclass => SqlType::Regclass,
        DataType::TsVector => SqlType::Tsvector,
        DataType::TsQuery => SqlType::Tsquery,
        DataType::Array(
            ArrayElemTypeDef::SquareBracket(item, _)
            | ArrayElemTypeDef::AngleBracket(item)
            | ArrayElemTypeDef::Parenthesis(item),
        ) => match sql_type_or(item, made)? {
            // PostgreSQL does not tell arrays of arrays from arrays.
            array @ SqlType::Array(_) => array,
            item => SqlType::Array(Box::new(item)),
        },
        DataType::GeometricType(_) if let Some(ty) = SqlType::parse(&ty.to_string().to_lowercase()) => ty,
        DataType::Custom(name, modifiers) => return custom(name, modifiers, made),
        other => return Err(unknown(&other.to_string().to_lowercase())),
    })
}

/// The digits of seconds that a type keeps: six at most.
fn second_digits(precision: Option<u64>) -> Option<u8> {
    precision.map(|precision| u8::try_from(precision).unwrap_or(u8::MAX).min(6))
}

/// Whether a name stands for a built-in type whatever types a database has.
pub fn is_always_built_in(ty: &DataType) -> bool {
    !matches!(ty, DataType::Custom(name, modifiers) if modifiers.is_empty() && has_other_schema(name))
        && sql_type(ty).is_ok()
}

/// Whether a name has another schema than `pg_catalog`. It then means a built-in type only if that schema has no type of this
/// name.
fn has_other_schema(name: &ObjectName) -> bool {
    name.0
        .iter()
        .rev()
        .nth(1)
        .and_then(|part| part.as_ident())
        .is_some_and(|it| crate::folded(it) != "pg_catalog")
}

fn custom(name: &ObjectName, modifiers: &[String], made: Made<'_>) -> Result<SqlType> {
    let quoted = name.0.last().and_then(|part| part.as_ident()).is_some_and(|i| i.quote_style.is_some());
    let last = last_part(name).unwrap_or_default();
    if let Some(ty) = (modifiers.is_empty() && has_other_schema(name)).then(|| made(name)).flatten() {
        return Ok(ty);
    }
    if let Some(ty) = with_modifiers(&last, modifiers) {
        return ty;
    }
    if let Some(ty) = of_information_schema(name, &last) {
        return Ok(ty);
    }
    Ok(match last.as_str() {
        "vector" => SqlType::Vector(short_dimensions("vector", modifiers)?),
        "halfvec" => SqlType::Halfvec(short_dimensions("halfvec", modifiers)?),
        "sparsevec" => SqlType::Sparsevec(dimensions("sparsevec", modifiers, SqlType::SPARSEVEC_DIM_MAX)?),
        // Only the bare word is short for bit(1).
        "bit" => SqlType::Bit(None),
        "varbit" => SqlType::Varbit(None),
        "char" if quoted => SqlType::Char,
        "name" => SqlType::Name,
        "oid" | "xid" | "cid" => SqlType::Oid,
        "xid8" => SqlType::Int8,
        "bpchar" => SqlType::Bpchar(None),
        "nchar" if !quoted => SqlType::Bpchar(Some(1)),
        "bool" => SqlType::Bool,
        "int2" => SqlType::Int2,
        "int4" => SqlType::Int4,
        "int8" => SqlType::Int8,
        "float4" => SqlType::Float4,
        "float8" => SqlType::Float8,
        "text" => SqlType::Text,
        "varchar" => SqlType::Varchar(None),
        "numeric" => SqlType::Numeric(None),
        "bytea" => SqlType::Bytea,
        "date" => SqlType::Date,
        "time" => SqlType::Time(None),
        "timetz" => SqlType::Timetz(None),
        "timestamp" => SqlType::Timestamp(None),
        "timestamptz" => SqlType::Timestamptz(None),
        "interval" => SqlType::Interval(None),
        "uuid" => SqlType::Uuid,
        "json" => SqlType::Json,
        "jsonb" => SqlType::Jsonb,
        "regclass" => SqlType::Regclass,
        "regtype" => SqlType::Regtype,
        "regproc" => SqlType::Regproc,
        "regprocedure" => SqlType::Regprocedure,
        "regoper" => SqlType::Regoper,
        "regoperator" => SqlType::Regoperator,
        "regnamespace" => SqlType::Regnamespace,
        "regrole" => SqlType::Regrole,
        "tsvector" => SqlType::Tsvector,
        "tsquery" => SqlType::Tsquery,
        "regconfig" => SqlType::Regconfig,
        "regdictionary" => SqlType::Regdictionary,
        "jsonpath" => SqlType::Jsonpath,
        "bm25query" => SqlType::Bm25query,
        "int2vector" => SqlType::Int2Vector,
        "oidvector" => SqlType::OidVector,
        "unknown" => SqlType::Unknown,
        "smallserial" | "serial2" | "serial" | "serial4" | "bigserial" | "serial8" => {
            return Err(unknown(&last));
        }
        _ if made(name).is_none()
            && let Some(array) = array_named(name, &last, made) =>
        {
            array
        }
        _ => {
            let parts = name.0.iter().filter_map(|part| part.as_ident()).map(crate::folded);
            return made(name).ok_or_else(|| unknown(&parts.collect::<Vec<_>>().join(".")));
        }
    })
}

/// The base type of a domain of `information_schema`.
fn of_information_schema(name: &ObjectName, last: &str) -> Option<SqlType> {
    let [schema, _] = name.0.as_slice() else { return None };
    let ty = match last {
        "sql_identifier" => SqlType::Name,
        "character_data" => SqlType::Varchar(None),
        "yes_or_no" => SqlType::Varchar(Some(3)),
        "cardinal_number" => SqlType::Int4,
        "time_stamp" => SqlType::Timestamptz(Some(2)),
        _ => return None,
    };
    (crate::folded(schema.as_ident()?) == "information_schema").then_some(ty)
}

/// An array type by its name in pg_type, such as `_text`, which is how some tools write it.
fn array_named(name: &ObjectName, last: &str, made: Made<'_>) -> Option<SqlType> {
    let item = last.strip_prefix('_').filter(|it| !it.starts_with('_'))?;
    let mut name = name.clone();
    *name.0.last_mut()? = ObjectNamePart::Identifier(Ident::with_quote('"', item));
    let item = custom(&name, &[], made)
        .ok()
        .filter(|it| !matches!(it, SqlType::Array(_) | SqlType::Unknown | SqlType::Void))?;
    // A domain comes as its base type, and an array of that would lose the constraints.
    (made(&name).is_none()
        || matches!(item, SqlType::Enum(_) | SqlType::Record(_))
        || item.defined_range().is_some())
    .then(|| SqlType::Array(Box::new(item)))
}

/// A built-in type that has modifiers and is named as in pg_type, such as `bpchar(3)` or `pg_catalog.numeric(8, 2)`.
fn with_modifiers(name: &str, modifiers: &[String]) -> Option<Result<SqlType>> {
    let numbers =
        modifiers.iter().map(|it| it.trim_matches('\'').parse().ok()).collect::<Option<Vec<u64>>>()?;
    let characters = |length| Some(CharacterLength::IntegerLength { length, unit: None });
    let keyword = match (name, numbers.as_slice()) {
        ("bpchar" | "nchar", &[length]) => DataType::Char(characters(length)),
        ("varchar", &[length]) => DataType::Varchar(characters(length)),
        ("bit", &[length]) => DataType::Bit(Some(length)),
        ("varbit", &[length]) => DataType::VarBit(Some(length)),
        ("numeric", &[precision]) => DataType::Numeric(ExactNumberInfo::Precision(precision)),
        ("numeric", &[precision, scale]) => {
            DataType::Numeric(ExactNumberInfo::PrecisionAndScale(precision, scale.try_into().ok()?))
        }
        ("time", &[digits]) => DataType::Time(Some(digits), TimezoneInfo::None),
        ("timetz", &[digits]) => DataType::Time(Some(digits), TimezoneInfo::Tz),
        ("timestamp", &[digits]) => DataType::Timestamp(Some(digits), TimezoneInfo::None),
        ("timestamptz", &[digits]) => DataType::Timestamp(Some(digits), TimezoneInfo::Tz),
        _ => return None,
    };
    Some(named_type(&keyword, &|_| None))
}

/// Whether PostgreSQL has a built-in type of this name, whether or not Quiver has it, too.
pub fn is_type_of_postgresql(name: &str) -> bool {
    static NAMES: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        let Some(types) = fixed().tables.get("pg_type") else { return HashSet::new() };
        let schema = PG_CATALOG.to_string();
        let built_in = types.rows.iter().filter(|row| types.value(row, "typnamespace") == Some(&schema));
        built_in.filter_map(|row| types.value(row, "typname")).collect()
    });
    NAMES.contains(name)
}

/// 42704, or 0A000 if PostgreSQL has the type.
fn unknown(name: &str) -> Error {
    let unqualified = name.strip_prefix("pg_catalog.").unwrap_or(name);
    if is_type_of_postgresql(unqualified) {
        return Error::unsupported(format!("the type {unqualified}"));
    }
    Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
}

fn last_part(name: &ObjectName) -> Option<String> {
    let ident = name.0.last()?.as_ident()?;
    Some(match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_lowercase(),
    })
}

fn short_dimensions(name: &str, modifiers: &[String]) -> Result<Option<u16>> {
    let dim = dimensions(name, modifiers, SqlType::VECTOR_DIM_MAX.into())?;
    Ok(dim.and_then(|dim| u16::try_from(dim).ok()))
}

fn dimensions(name: &str, modifiers: &[String], max: u32) -> Result<Option<u32>> {
    let invalid = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    match modifiers {
        [] => Ok(None),
        [one] => {
            let dim = quiver_types::decode::parse_int(
                one.trim_matches('\''),
                "integer",
                i32::MIN.into(),
                i32::MAX.into(),
            )?;
            match u32::try_from(dim) {
                Ok(0) | Err(_) => Err(invalid(format!("dimensions for type {name} must be at least 1"))),
                Ok(dim) if dim > max => {
                    Err(invalid(format!("dimensions for type {name} cannot exceed {max}")))
                }
                Ok(dim) => Ok(Some(dim)),
            }
        }
        _ => Err(invalid("invalid type modifier".to_owned())),
    }
}

fn bit_length(name: &str, length: Option<u64>) -> Result<Option<u32>> {
    let invalid = |message: String| Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    match length.map(u32::try_from) {
        None => Ok(None),
        Some(Ok(0)) => invalid(format!("length for type {name} must be at least 1")),
        Some(Ok(n)) if n <= SqlType::BIT_LENGTH_MAX => Ok(Some(n)),
        Some(_) => invalid(format!("length for type {name} cannot exceed {}", SqlType::BIT_LENGTH_MAX)),
    }
}

fn length(name: &str, length: Option<&CharacterLength>) -> Result<Option<u32>> {
    let Some(CharacterLength::IntegerLength { length, .. }) = length else { return Ok(None) };
    match u32::try_from(*length) {
        Ok(0) => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("length for type {name} must be at least 1"),
        )),
        Ok(n) if n <= 10_485_760 => Ok(Some(n)),
        _ => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("length for type {name} cannot exceed 10485760"),
        )),
    }
}

fn numeric(info: &ExactNumberInfo) -> Result<SqlType> {
    let (precision, scale) = match info {
        ExactNumberInfo::None => return Ok(SqlType::Numeric(None)),
        ExactNumberInfo::Precision(precision) => (*precision, 0),
        ExactNumberInfo::PrecisionAndScale(precision, scale) => (*precision, *scale),
    };
    if !(1..=1000).contains(&precision) {
        return Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("NUMERIC precision {precision} must be between 1 and 1000"),
        ));
    }
    if !(-1000..=1000).contains(&scale) {
        return Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("NUMERIC scale {scale} must be between -1000 and 1000"),
        ));
    }
    Ok(SqlType::Numeric(Some((precision as u16, scale as i16))))
}

/// Whether DataFusion's own expressions lose this SQL type, because its Arrow type also represents other SQL types.
pub fn needs_label(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(item) => needs_label(item),
        ty => {
            is_oid(ty)
                || is_vector_like(ty)
                || matches!(
                    ty,
                    SqlType::Json | SqlType::Jsonb | SqlType::Enum(_) | SqlType::Hstore | SqlType::Timetz(_)
                )
                || matches!(ty, SqlType::Citext | SqlType::Tid)
                || ty.is_specialized()
                || matches!(ty, SqlType::Tsvector | SqlType::Tsquery | SqlType::Jsonpath | SqlType::Bm25query)
        }
    }
}

/// Whether an expression that chooses among values of this type must label its result. This includes varchar and char.
pub fn is_lost_in_choice(ty: &SqlType) -> bool {
    needs_label(ty) || matches!(ty, SqlType::Varchar(_) | SqlType::Bpchar(_))
}
