//! SQL types and the Arrow types that carry them. Arrow alone cannot tell jsonb from text, so a field carries
//! its SQL type as metadata; DataFusion keeps field metadata through plans.

use crate::enums::EnumType;
use crate::intervals::{IntervalFields, IntervalModifier};
use crate::multi_arrays;
use crate::numeric::Fixed;
use crate::range_kinds::{DefinedRange, RangeKind};
use crate::records::RecordType;
use crate::shape::Shape;
use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

/// Field metadata key whose value is [`SqlType`]'s display form, set where the Arrow type alone is ambiguous.
pub const SQL_TYPE_KEY: &str = "quiver.type";

/// Field metadata key for a stored column's [`crate::ColumnId`]; the key that Parquet files use for field ids.
pub const FIELD_ID_KEY: &str = "PARQUET:field_id";

/// A SQL type of a column, parameter or result.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[allow(missing_docs)] // the names are PostgreSQL's
pub enum SqlType {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    /// `numeric(precision, scale)`, or `numeric`; carried in one of the two forms of [`crate::numeric`].
    Numeric(Option<(u16, i16)>),
    Text,
    /// `varchar(n)`, n in characters.
    Varchar(Option<u32>),
    /// `char(n)`, blank-padded.
    Bpchar(Option<u32>),
    Bytea,
    Date,
    /// The precision is the number of fractional digits, as in the next three types. Only [`crate::stored_type`] serializes it.
    Time(#[serde(skip)] Option<u8>),
    Timestamp(#[serde(skip)] Option<u8>),
    Timestamptz(#[serde(skip)] Option<u8>),
    Interval(#[serde(skip)] Option<IntervalModifier>),
    Uuid,
    Json,
    Jsonb,
    /// `vector(n)`, or `vector` whose rows may differ in dimension.
    Vector(Option<u16>),
    /// `halfvec(n)`, or `halfvec` whose rows may differ in dimension.
    Halfvec(Option<u16>),
    /// `sparsevec(n)`, or `sparsevec` whose rows may differ in dimension; carried by the bytes of [`crate::sparse`].
    Sparsevec(Option<u32>),
    /// `bit(n)`, or `bit` of any length, as literals have it; carried by the bytes of [`crate::bits`].
    Bit(Option<u32>),
    /// `bit varying(n)`; carried as [`SqlType::Bit`] is.
    Varbit(Option<u32>),
    Array(Box<SqlType>),
    // Types of the system catalogs.
    Oid,
    /// The 63-byte identifier type.
    Name,
    /// The one-byte `"char"`.
    Char,
    Regclass,
    Regtype,
    Regproc,
    Regnamespace,
    Regrole,
    Regprocedure,
    Regoper,
    Regoperator,
    Int2Vector,
    OidVector,
    /// A literal whose type has not been determined yet.
    Unknown,
    Void,
    /// A row.
    Record(Box<RecordType>),
    /// An enum type, carried by numbers that sort in the order of the labels.
    Enum(Box<EnumType>),
    /// The lexemes of a document, carried by the bytes that the crate `text` defines.
    Tsvector,
    /// A full-text query, carried by the bytes that the crate `text` defines.
    Tsquery,
    Regconfig,
    Regdictionary,
    /// Carried by its normalised text.
    Jsonpath,
    /// The words of a BM25 search, optionally after the name of an index and a colon. It is carried by that text.
    Bm25query,
    /// Text that compares without regard to case.
    Citext,
    /// Carried by the bytes of [`crate::Network`].
    Inet,
    /// Carried as [`SqlType::Inet`] is.
    Cidr,
    /// Carried by the bytes of [`crate::ranges`].
    Range(RangeKind),
    /// A block number and an offset, carried as `block << 16 | offset`.
    Tid,
    /// Carried by the integer of [`crate::ZonedTime`]. Its precision is serialized as that of [`SqlType::Time`].
    Timetz(#[serde(skip)] Option<u8>),
    /// Carried by the bytes of [`crate::Hstore`].
    Hstore,
    /// An array in which each value has its own number of dimensions, carried as [`crate::MultiArrays`]. To clients it is
    /// the same type as [`SqlType::Array`], whose values have one dimension for each level of nesting.
    MultiArray(Box<SqlType>),
    /// Carried by the bytes of [`crate::Multirange`].
    Multirange(RangeKind),
    /// Carried by a count of cents.
    Money,
    /// Carried by six bytes.
    Macaddr,
    /// Carried by eight bytes.
    Macaddr8,
    /// Carried by its binary form.
    Geometry(Shape),
    /// `pg_lsn`, carried by its binary form: eight bytes in big-endian order.
    Lsn,
    /// `pg_snapshot`, carried by its binary form.
    Snapshot,
    /// The older name of [`SqlType::Snapshot`], which is a type of its own.
    TxidSnapshot,
}

impl SqlType {
    /// The maximum number of dimensions of a vector, as in pgvector.
    pub const VECTOR_DIM_MAX: u16 = 16_000;
    /// The maximum number of dimensions of a sparsevec, as in pgvector.
    pub const SPARSEVEC_DIM_MAX: u32 = 1_000_000_000;
    /// The longest bit string that a column can be declared for, as in PostgreSQL.
    pub const BIT_LENGTH_MAX: u32 = 83_886_080;

    /// The Arrow type that carries values of this type.
    pub fn arrow_type(&self) -> DataType {
        match self {
            SqlType::Bool => DataType::Boolean,
            SqlType::Int2 => DataType::Int16,
            SqlType::Int4 => DataType::Int32,
            SqlType::Int8 => DataType::Int64,
            SqlType::Float4 => DataType::Float32,
            SqlType::Float8 => DataType::Float64,
            SqlType::Numeric(_) => self.fixed().map_or(DataType::LargeBinary, Fixed::arrow_type),
            SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Bpchar(_)
            | SqlType::Json
            | SqlType::Jsonb
            | SqlType::Jsonpath
            | SqlType::Bm25query
            | SqlType::Citext
            | SqlType::Name
            | SqlType::Char
            | SqlType::Unknown
            | SqlType::Void => DataType::Utf8,
            SqlType::Bytea
            | SqlType::Sparsevec(_)
            | SqlType::Bit(_)
            | SqlType::Varbit(_)
            | SqlType::Inet
            | SqlType::Cidr
            | SqlType::Range(_)
            | SqlType::Multirange(_)
            | SqlType::Macaddr
            | SqlType::Macaddr8
            | SqlType::Geometry(_)
            | SqlType::Lsn
            | SqlType::Snapshot
            | SqlType::TxidSnapshot
            | SqlType::Hstore
            | SqlType::Tsvector
            | SqlType::Tsquery => DataType::Binary,
            SqlType::Date => DataType::Date32,
            SqlType::Time(_) => DataType::Time64(TimeUnit::Microsecond),
            SqlType::Timestamp(_) => DataType::Timestamp(TimeUnit::Microsecond, None),
            SqlType::Timestamptz(_) => DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into())),
            SqlType::Interval(_) => DataType::Interval(IntervalUnit::MonthDayNano),
            SqlType::Uuid => DataType::FixedSizeBinary(16),
            SqlType::Vector(Some(dim)) => DataType::FixedSizeList(Arc::new(vector_item()), i32::from(*dim)),
            SqlType::Vector(None) => DataType::List(Arc::new(vector_item())),
            SqlType::Halfvec(Some(dim)) => DataType::FixedSizeList(Arc::new(halfvec_item()), i32::from(*dim)),
            SqlType::Halfvec(None) => DataType::List(Arc::new(halfvec_item())),
            SqlType::Array(item) => DataType::List(Arc::new(item.field("item", true))),
            // oids are unsigned in PostgreSQL; Int64 holds them all and compares with integer literals.
            SqlType::Oid
            | SqlType::Regclass
            | SqlType::Regtype
            | SqlType::Regproc
            | SqlType::Regnamespace
            | SqlType::Regrole
            | SqlType::Regprocedure
            | SqlType::Regoper
            | SqlType::Regoperator
            | SqlType::Regconfig
            | SqlType::Regdictionary
            | SqlType::Tid
            | SqlType::Money
            | SqlType::Timetz(_)
            | SqlType::Enum(_) => DataType::Int64,
            SqlType::Int2Vector => DataType::List(Arc::new(SqlType::Int2.field("item", true))),
            SqlType::OidVector => DataType::List(Arc::new(SqlType::Oid.field("item", true))),
            SqlType::Record(record) => DataType::Struct(record.arrow_fields()),
            SqlType::MultiArray(item) => DataType::Struct(multi_arrays::arrow_fields(item)),
        }
    }

    /// The fixed-width form of a numeric type that has one.
    pub fn fixed(&self) -> Option<Fixed> {
        let SqlType::Numeric(Some((precision, scale))) = self else { return None };
        Fixed::new(*precision, *scale)
    }

    /// Whether this is a numeric type in the variable-length form, in which each value has its own scale.
    pub fn is_variable_numeric(&self) -> bool {
        matches!(self, SqlType::Numeric(_)) && self.fixed().is_none()
    }

    /// The type of an array's innermost items, or the type itself if it is not an array.
    pub fn leaf(&self) -> &SqlType {
        if let SqlType::Array(item) | SqlType::MultiArray(item) = self { item.leaf() } else { self }
    }

    /// Whether this is an array type of either kind.
    pub fn is_array(&self) -> bool {
        matches!(self, SqlType::Array(_) | SqlType::MultiArray(_))
    }

    /// The [`SqlType::MultiArray`] with the items of this array type. There is none for vectors, bit strings and items that
    /// refer to the catalog.
    pub fn with_any_dimensions(&self) -> Option<SqlType> {
        use SqlType::{
            Bit, Enum, Halfvec, Int2Vector, OidVector, Record, Sparsevec, Unknown, Varbit, Vector,
        };
        let item = self.leaf();
        let is_name = item.arrow_type() == DataType::Int64
            && !matches!(
                item,
                SqlType::Int8 | SqlType::Oid | SqlType::Tid | SqlType::Timetz(_) | SqlType::Money
            );
        let has_none = matches!(item, Vector(_) | Halfvec(_) | Sparsevec(_) | Bit(_) | Varbit(_))
            || matches!(item, Enum(_) | Record(_) | Int2Vector | OidVector | Unknown)
            || item.defined_range().is_some();
        (self.is_array() && !is_name && !has_none).then(|| SqlType::MultiArray(Box::new(item.clone())))
    }

    /// Whether indexes hold a canonical form of the values, because equal values can be stored differently.
    pub fn has_canonical_form(&self) -> bool {
        matches!(self.leaf(), SqlType::Citext | SqlType::Record(_))
            || self.leaf().range_kind().is_some_and(RangeKind::has_scales)
            || matches!(self, SqlType::MultiArray(_))
    }

    /// The kind of the ranges, if this is a range type or a multirange type.
    pub fn range_kind(&self) -> Option<&RangeKind> {
        if let SqlType::Range(kind) | SqlType::Multirange(kind) = self { Some(kind) } else { None }
    }

    /// The built-in types that SQL has no keyword for, and that version 0.1.0 lacked.
    pub fn specialized() -> impl Iterator<Item = SqlType> {
        let ranges = RangeKind::ALL
            .into_iter()
            .flat_map(|kind| [SqlType::Range(kind.clone()), SqlType::Multirange(kind)]);
        let others = [SqlType::Inet, SqlType::Cidr, SqlType::Money, SqlType::Macaddr, SqlType::Macaddr8];
        let positions = [SqlType::Lsn, SqlType::Snapshot, SqlType::TxidSnapshot];
        ranges.chain(Shape::ALL.map(SqlType::Geometry)).chain(others).chain(positions)
    }

    /// Whether this is one of [`SqlType::specialized`], or a user-defined range or multirange type.
    pub fn is_specialized(&self) -> bool {
        use SqlType::{Cidr, Geometry, Inet, Macaddr, Macaddr8, Money, Multirange, Range};
        matches!(self, Range(_) | Multirange(_) | Geometry(_) | Inet | Cidr | Money | Macaddr | Macaddr8)
            || matches!(self, SqlType::Lsn | SqlType::Snapshot | SqlType::TxidSnapshot)
    }

    /// The number of fractional digits of seconds that a time, timestamp or interval type keeps, if the type specifies it.
    pub fn precision(&self) -> Option<u8> {
        match self {
            SqlType::Time(p) | SqlType::Timetz(p) | SqlType::Timestamp(p) | SqlType::Timestamptz(p) => *p,
            SqlType::Interval(Some(modifier)) => modifier.precision,
            _ => None,
        }
    }

    /// The fields of a type such as `interval day to hour`.
    pub fn interval_fields(&self) -> Option<IntervalFields> {
        match self {
            SqlType::Interval(Some(modifier)) => modifier.fields,
            _ => None,
        }
    }

    /// Whether this is a time, timestamp or interval type with a precision or fields.
    pub fn has_time_modifier(&self) -> bool {
        self.precision().is_some() || self.interval_fields().is_some()
    }

    /// Sets the precision of a time, timestamp or interval type. An interval loses its fields. Other types are unchanged.
    pub fn with_precision(self, precision: Option<u8>) -> SqlType {
        match self {
            SqlType::Time(_) => SqlType::Time(precision),
            SqlType::Timetz(_) => SqlType::Timetz(precision),
            SqlType::Timestamp(_) => SqlType::Timestamp(precision),
            SqlType::Timestamptz(_) => SqlType::Timestamptz(precision),
            SqlType::Interval(_) => SqlType::Interval(IntervalModifier::new(None, precision)),
            other => other,
        }
    }

    /// An Arrow field of this type. The metadata holds the SQL type if the Arrow type does not determine it.
    pub fn field(&self, name: &str, nullable: bool) -> Field {
        let field = Field::new(name, self.arrow_type(), nullable);
        if Self::from_arrow(field.data_type()).as_ref() == Some(self) {
            return field;
        }
        field.with_metadata(HashMap::from([(SQL_TYPE_KEY.to_owned(), self.metadata())]))
    }

    /// The text that describes the type in a field's metadata. [`SqlType::parse`] reads it back.
    pub fn metadata(&self) -> String {
        match self {
            SqlType::Enum(it) => it.metadata(),
            SqlType::Array(item) => format!("{}[]", item.metadata()),
            SqlType::MultiArray(item) => format!("{}[*]", item.metadata()),
            _ if let Some((oid, range)) = self.defined_range() => range.metadata(oid),
            other => other.to_string(),
        }
    }

    /// The SQL type of a field, from its metadata if it has any, and otherwise from its Arrow type.
    /// Returns `None` for Arrow types that do not carry any SQL type.
    pub fn of_field(field: &Field) -> Option<SqlType> {
        if let Some(ty) = field.metadata().get(SQL_TYPE_KEY).and_then(|text| SqlType::parse(text)) {
            return Some(ty);
        }
        Self::from_arrow(field.data_type())
    }

    /// The SQL type that an Arrow type stands for when nothing else is known.
    pub fn from_arrow(ty: &DataType) -> Option<SqlType> {
        Some(match ty {
            DataType::Boolean => SqlType::Bool,
            DataType::Int8 | DataType::Int16 | DataType::UInt8 => SqlType::Int2,
            DataType::Int32 | DataType::UInt16 => SqlType::Int4,
            DataType::Int64 | DataType::UInt32 => SqlType::Int8,
            DataType::UInt64 => SqlType::Numeric(Some((20, 0))),
            DataType::Float16 | DataType::Float32 => SqlType::Float4,
            DataType::Float64 => SqlType::Float8,
            DataType::Decimal128(p, s) | DataType::Decimal256(p, s) => {
                SqlType::Numeric(Some(((*p).into(), (*s).into())))
            }
            DataType::LargeBinary => SqlType::Numeric(None),
            DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => SqlType::Text,
            DataType::Binary | DataType::BinaryView => SqlType::Bytea,
            DataType::FixedSizeBinary(16) => SqlType::Uuid,
            DataType::FixedSizeBinary(_) => SqlType::Bytea,
            DataType::Date32 | DataType::Date64 => SqlType::Date,
            DataType::Time32(_) | DataType::Time64(_) => SqlType::Time(None),
            DataType::Timestamp(_, None) => SqlType::Timestamp(None),
            DataType::Timestamp(_, Some(_)) => SqlType::Timestamptz(None),
            DataType::Interval(_) | DataType::Duration(_) => SqlType::Interval(None),
            DataType::FixedSizeList(item, dim) if *item.data_type() == DataType::Float32 => {
                SqlType::Vector(u16::try_from(*dim).ok())
            }
            DataType::FixedSizeList(item, dim) if *item.data_type() == DataType::Float16 => {
                SqlType::Halfvec(u16::try_from(*dim).ok())
            }
            // No array type is carried by half floats.
            DataType::List(item) if *item.data_type() == DataType::Float16 => SqlType::Halfvec(None),
            DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
                SqlType::Array(Box::new(SqlType::of_field(item)?))
            }
            DataType::Dictionary(_, value) => SqlType::from_arrow(value)?,
            DataType::Null => SqlType::Unknown,
            DataType::Struct(fields) => match multi_arrays::item_type(fields) {
                Some(item) => SqlType::MultiArray(Box::new(item)),
                None => SqlType::Record(Box::new(RecordType::of_fields(fields)?)),
            },
            _ => return None,
        })
    }

    /// Parses field metadata, which is the display form except for enums, user-defined ranges and `MultiArray`. Not a SQL parser.
    pub fn parse(text: &str) -> Option<SqlType> {
        if let Some(item) = text.strip_suffix("[]") {
            return Some(SqlType::Array(Box::new(SqlType::parse(item)?)));
        }
        if let Some(item) = text.strip_suffix("[*]") {
            return Some(SqlType::MultiArray(Box::new(SqlType::parse(item)?)));
        }
        if let Some(it) = EnumType::from_metadata(text) {
            return Some(SqlType::Enum(Box::new(it)));
        }
        if let Some(range) = DefinedRange::from_metadata(text) {
            return Some(range);
        }
        if let Some((name, zone)) = text.split_once(") ") {
            let (name, precision) = name.split_once('(')?;
            let precision = precision.parse().ok()?;
            return Some(SqlType::parse(&format!("{name} {zone}"))?.with_precision(Some(precision)));
        }
        let (name, args) = match text.split_once('(') {
            Some((name, rest)) => (name, Some(rest.strip_suffix(')')?)),
            None => (text, None),
        };
        Some(match (name, args) {
            ("boolean", None) => SqlType::Bool,
            ("smallint", None) => SqlType::Int2,
            ("integer", None) => SqlType::Int4,
            ("bigint", None) => SqlType::Int8,
            ("real", None) => SqlType::Float4,
            ("double precision", None) => SqlType::Float8,
            ("numeric", None) => SqlType::Numeric(None),
            ("numeric", Some(args)) => {
                let (p, s) = args.split_once(',')?;
                SqlType::Numeric(Some((p.parse().ok()?, s.parse().ok()?)))
            }
            ("text", None) => SqlType::Text,
            ("character varying", None) => SqlType::Varchar(None),
            ("character varying", Some(n)) => SqlType::Varchar(Some(n.parse().ok()?)),
            ("character", None) => SqlType::Bpchar(None),
            ("character", Some(n)) => SqlType::Bpchar(Some(n.parse().ok()?)),
            ("bytea", None) => SqlType::Bytea,
            ("date", None) => SqlType::Date,
            ("time without time zone", None) => SqlType::Time(None),
            ("time with time zone", None) => SqlType::Timetz(None),
            ("timestamp without time zone", None) => SqlType::Timestamp(None),
            ("timestamp with time zone", None) => SqlType::Timestamptz(None),
            ("interval", None) => SqlType::Interval(None),
            ("interval", Some(p)) => SqlType::Interval(None).with_precision(Some(p.parse().ok()?)),
            (name, precision) if name.starts_with("interval ") => {
                let fields = IntervalFields::parse(name.strip_prefix("interval ")?)?;
                let precision = precision.map(str::parse).transpose().ok()?;
                SqlType::Interval(IntervalModifier::new(Some(fields), precision))
            }
            ("uuid", None) => SqlType::Uuid,
            ("json", None) => SqlType::Json,
            ("jsonb", None) => SqlType::Jsonb,
            ("vector", None) => SqlType::Vector(None),
            ("vector", Some(n)) => SqlType::Vector(Some(n.parse().ok()?)),
            ("halfvec", None) => SqlType::Halfvec(None),
            ("halfvec", Some(n)) => SqlType::Halfvec(Some(n.parse().ok()?)),
            ("sparsevec", None) => SqlType::Sparsevec(None),
            ("sparsevec", Some(n)) => SqlType::Sparsevec(Some(n.parse().ok()?)),
            ("bit", None) => SqlType::Bit(None),
            ("bit", Some(n)) => SqlType::Bit(Some(n.parse().ok()?)),
            ("bit varying", None) => SqlType::Varbit(None),
            ("bit varying", Some(n)) => SqlType::Varbit(Some(n.parse().ok()?)),
            ("oid", None) => SqlType::Oid,
            ("name", None) => SqlType::Name,
            ("\"char\"", None) => SqlType::Char,
            ("regclass", None) => SqlType::Regclass,
            ("regtype", None) => SqlType::Regtype,
            ("regproc", None) => SqlType::Regproc,
            ("regnamespace", None) => SqlType::Regnamespace,
            ("regrole", None) => SqlType::Regrole,
            ("regprocedure", None) => SqlType::Regprocedure,
            ("regoper", None) => SqlType::Regoper,
            ("regoperator", None) => SqlType::Regoperator,
            ("tsvector", None) => SqlType::Tsvector,
            ("tsquery", None) => SqlType::Tsquery,
            ("regconfig", None) => SqlType::Regconfig,
            ("regdictionary", None) => SqlType::Regdictionary,
            ("jsonpath", None) => SqlType::Jsonpath,
            ("bm25query", None) => SqlType::Bm25query,
            ("int2vector", None) => SqlType::Int2Vector,
            ("oidvector", None) => SqlType::OidVector,
            ("unknown", None) => SqlType::Unknown,
            ("void", None) => SqlType::Void,
            ("citext", None) => SqlType::Citext,
            ("hstore", None) => SqlType::Hstore,
            ("tid", None) => SqlType::Tid,
            (name, None) => SqlType::specialized().find(|it| it.to_string() == name)?,
            _ => return None,
        })
    }
}

impl From<Fixed> for SqlType {
    fn from(fixed: Fixed) -> SqlType {
        SqlType::Numeric(Some((fixed.precision.into(), fixed.scale.into())))
    }
}

fn vector_item() -> Field {
    Field::new("item", DataType::Float32, true)
}

fn halfvec_item() -> Field {
    Field::new("item", DataType::Float16, true)
}

/// PostgreSQL's `format_type` form.
impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            SqlType::Bool => "boolean",
            SqlType::Int2 => "smallint",
            SqlType::Int4 => "integer",
            SqlType::Int8 => "bigint",
            SqlType::Float4 => "real",
            SqlType::Float8 => "double precision",
            SqlType::Numeric(None) => "numeric",
            SqlType::Numeric(Some((p, s))) => return write!(f, "numeric({p},{s})"),
            SqlType::Text => "text",
            SqlType::Varchar(None) => "character varying",
            SqlType::Varchar(Some(n)) => return write!(f, "character varying({n})"),
            SqlType::Bpchar(None) => "character",
            SqlType::Bpchar(Some(n)) => return write!(f, "character({n})"),
            SqlType::Bytea => "bytea",
            SqlType::Date => "date",
            SqlType::Time(None) => "time without time zone",
            SqlType::Time(Some(p)) => return write!(f, "time({p}) without time zone"),
            SqlType::Timetz(None) => "time with time zone",
            SqlType::Timetz(Some(p)) => return write!(f, "time({p}) with time zone"),
            SqlType::Timestamp(None) => "timestamp without time zone",
            SqlType::Timestamp(Some(p)) => return write!(f, "timestamp({p}) without time zone"),
            SqlType::Timestamptz(None) => "timestamp with time zone",
            SqlType::Timestamptz(Some(p)) => return write!(f, "timestamp({p}) with time zone"),
            SqlType::Interval(None) => "interval",
            SqlType::Interval(Some(modifier)) => return write!(f, "interval{modifier}"),
            SqlType::Uuid => "uuid",
            SqlType::Json => "json",
            SqlType::Jsonb => "jsonb",
            SqlType::Vector(None) => "vector",
            SqlType::Vector(Some(n)) => return write!(f, "vector({n})"),
            SqlType::Halfvec(None) => "halfvec",
            SqlType::Halfvec(Some(n)) => return write!(f, "halfvec({n})"),
            SqlType::Sparsevec(None) => "sparsevec",
            SqlType::Sparsevec(Some(n)) => return write!(f, "sparsevec({n})"),
            SqlType::Bit(None) => "bit",
            SqlType::Bit(Some(n)) => return write!(f, "bit({n})"),
            SqlType::Varbit(None) => "bit varying",
            SqlType::Varbit(Some(n)) => return write!(f, "bit varying({n})"),
            SqlType::Array(item) => return write!(f, "{item}[]"),
            SqlType::MultiArray(item) => return write!(f, "{item}[][]"),
            SqlType::Oid => "oid",
            SqlType::Name => "name",
            SqlType::Char => "\"char\"",
            SqlType::Regclass => "regclass",
            SqlType::Regtype => "regtype",
            SqlType::Regproc => "regproc",
            SqlType::Regnamespace => "regnamespace",
            SqlType::Regrole => "regrole",
            SqlType::Regprocedure => "regprocedure",
            SqlType::Regoper => "regoper",
            SqlType::Regoperator => "regoperator",
            SqlType::Tsvector => "tsvector",
            SqlType::Tsquery => "tsquery",
            SqlType::Regconfig => "regconfig",
            SqlType::Regdictionary => "regdictionary",
            SqlType::Jsonpath => "jsonpath",
            SqlType::Bm25query => "bm25query",
            SqlType::Int2Vector => "int2vector",
            SqlType::OidVector => "oidvector",
            SqlType::Unknown => "unknown",
            SqlType::Void => "void",
            SqlType::Citext => "citext",
            SqlType::Hstore => "hstore",
            SqlType::Inet => "inet",
            SqlType::Tid => "tid",
            SqlType::Cidr => "cidr",
            SqlType::Range(kind) => kind.name(),
            SqlType::Multirange(kind) => kind.multirange_name(),
            SqlType::Money => "money",
            SqlType::Macaddr => "macaddr",
            SqlType::Macaddr8 => "macaddr8",
            SqlType::Lsn => "pg_lsn",
            SqlType::Snapshot => "pg_snapshot",
            SqlType::TxidSnapshot => "txid_snapshot",
            SqlType::Geometry(shape) => shape.name(),
            SqlType::Record(_) => "record",
            SqlType::Enum(it) => &it.name,
        };
        f.write_str(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_comes_back_from_its_field() {
        let mood = EnumType::new(7, "mood".to_owned(), ["sad) ok", "[]"].map(str::to_owned));
        let types = [
            SqlType::Bool,
            SqlType::Int2,
            SqlType::Int4,
            SqlType::Int8,
            SqlType::Float4,
            SqlType::Float8,
            SqlType::Numeric(None),
            SqlType::Numeric(Some((10, 2))),
            SqlType::Numeric(Some((60, 5))),
            SqlType::Numeric(Some((1000, -5))),
            SqlType::Text,
            SqlType::Varchar(None),
            SqlType::Varchar(Some(7)),
            SqlType::Bpchar(Some(3)),
            SqlType::Bytea,
            SqlType::Date,
            SqlType::Time(None),
            SqlType::Timestamp(None),
            SqlType::Timestamptz(None),
            SqlType::Interval(None),
            SqlType::Time(Some(0)),
            SqlType::Timestamp(Some(3)),
            SqlType::Timestamptz(Some(6)),
            SqlType::Interval(IntervalModifier::new(None, Some(2))),
            SqlType::Interval(IntervalModifier::new(IntervalFields::parse("day"), None)),
            SqlType::Interval(IntervalModifier::new(IntervalFields::parse("day to second"), Some(2))),
            SqlType::Uuid,
            SqlType::Json,
            SqlType::Jsonb,
            SqlType::Vector(None),
            SqlType::Vector(Some(384)),
            SqlType::Halfvec(None),
            SqlType::Halfvec(Some(384)),
            SqlType::Sparsevec(None),
            SqlType::Sparsevec(Some(30_000)),
            SqlType::Bit(None),
            SqlType::Bit(Some(8)),
            SqlType::Varbit(None),
            SqlType::Varbit(Some(70_000)),
            SqlType::Array(Box::new(SqlType::Vector(None))),
            SqlType::Array(Box::new(SqlType::Halfvec(None))),
            SqlType::Array(Box::new(SqlType::Sparsevec(None))),
            SqlType::Array(Box::new(SqlType::Bit(None))),
            SqlType::Array(Box::new(SqlType::Jsonb)),
            SqlType::Array(Box::new(SqlType::Float4)),
            SqlType::Oid,
            SqlType::Name,
            SqlType::Char,
            SqlType::Regclass,
            SqlType::Tsvector,
            SqlType::Tsquery,
            SqlType::Regconfig,
            SqlType::Regdictionary,
            SqlType::Jsonpath,
            SqlType::Bm25query,
            SqlType::Int2Vector,
            SqlType::OidVector,
            SqlType::Unknown,
            SqlType::Void,
            SqlType::Enum(Box::new(mood.clone())),
            SqlType::Array(Box::new(SqlType::Enum(Box::new(mood)))),
        ];
        for ty in types {
            assert_eq!(SqlType::of_field(&ty.field("x", true)), Some(ty.clone()), "{ty}");
            assert_eq!(SqlType::parse(&ty.metadata()), Some(ty));
        }
    }

    #[test]
    fn a_type_of_times_is_stored_with_its_digits() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Column(#[serde(with = "crate::stored_type")] SqlType);
        let read = |bytes: &[u8]| rmp_serde::from_slice::<Column>(bytes).ok();
        for ty in
            [SqlType::Timestamp(Some(3)), SqlType::Timestamp(None), SqlType::Varchar(Some(7)), SqlType::Text]
        {
            let bytes = rmp_serde::to_vec_named(&Column(ty.clone())).unwrap_or_default();
            assert_eq!(read(&bytes), Some(Column(ty.clone())));
            // Releases without precisions stored the plain type, which must still be readable.
            let plain = ty.with_precision(None);
            let bytes = rmp_serde::to_vec_named(&plain).unwrap_or_default();
            assert_eq!(read(&bytes), Some(Column(plain)));
        }
    }

    #[test]
    fn older_nodes_can_read_an_interval_with_fields() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Column(#[serde(with = "crate::stored_type")] SqlType);
        #[derive(Debug, PartialEq, Deserialize)]
        struct Rounded {
            rounded: SqlType,
            precision: u8,
        }
        let column = Column(SqlType::Interval(IntervalModifier::new(IntervalFields::parse("day"), None)));
        let bytes = rmp_serde::to_vec_named(&column).unwrap_or_default();
        assert_eq!(rmp_serde::from_slice(&bytes).ok(), Some(column));
        let older = Rounded { rounded: SqlType::Interval(None), precision: 6 };
        assert_eq!(rmp_serde::from_slice(&bytes).ok(), Some(older));
    }
}
