//! The access methods of CREATE INDEX, with their operator classes and options.

use crate::ddl::tables::storage_parameters::unrecognized_namespace;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_index::{HnswParams, IvfParams, Metric, Quantization, VectorIndexKind};
use quiver_parser::{Parameter, folded};
use quiver_types::decode::bool_word;
use quiver_types::{is_oid, is_text, without_modifier};

/// An access method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ddl) enum Method {
    /// An ordered index.
    BTree,
    /// Single values, for equality.
    Hash,
    /// Ranges of values, in the files of a btree.
    Brin,
    /// Items of arrays, leaves and keys of jsonb, lexemes and trigrams.
    Gin,
    /// Lexemes and trigrams in the files of gin, and ranges and scalars in those of a btree.
    Gist,
    /// Ranges, networks and texts, in the files of gist.
    SpGist,
    /// Terms of texts, for ranking by BM25.
    Bm25,
    /// A graph of vectors.
    Hnsw,
    /// Lists of vectors.
    IvfFlat,
}

impl Method {
    /// By name; 42704 for an unknown one.
    pub(in crate::ddl) fn named(name: &str) -> Result<Method> {
        match name {
            "btree" => Ok(Method::BTree),
            "hash" => Ok(Method::Hash),
            "brin" => Ok(Method::Brin),
            "gin" => Ok(Method::Gin),
            "gist" | "rtree" => Ok(Method::Gist),
            "bm25" => Ok(Method::Bm25),
            "hnsw" => Ok(Method::Hnsw),
            "ivfflat" => Ok(Method::IvfFlat),
            "spgist" => Ok(Method::SpGist),
            other => Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("access method \"{other}\" does not exist"),
            )),
        }
    }

    /// The access method of a vector index.
    pub(in crate::ddl) fn of_kind(kind: VectorIndexKind) -> Method {
        match kind {
            VectorIndexKind::Hnsw(_) => Method::Hnsw,
            VectorIndexKind::IvfFlat(_) => Method::IvfFlat,
        }
    }

    /// The access method's name.
    pub(in crate::ddl) fn name(self) -> &'static str {
        match self {
            Method::BTree => "btree",
            Method::Hash => "hash",
            Method::Brin => "brin",
            Method::Gin => "gin",
            Method::Gist => "gist",
            Method::SpGist => "spgist",
            Method::Bm25 => "bm25",
            Method::Hnsw => "hnsw",
            Method::IvfFlat => "ivfflat",
        }
    }

    /// Whether the method indexes vectors.
    pub(in crate::ddl) fn is_vector(self) -> bool {
        matches!(self, Method::Hnsw | Method::IvfFlat)
    }

    /// The error `access method "…" does not support …`.
    pub(in crate::ddl) fn refuses(self, what: &str) -> Error {
        Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("access method \"{}\" does not support {what}", self.name()),
        )
    }
}

/// An operator class for vectors.
#[derive(Clone, Copy, Debug)]
pub(in crate::ddl) struct VectorClass {
    name: &'static str,
    /// The indexed type, without dimensions.
    of: VectorType,
    /// The distance metric.
    pub(in crate::ddl) metric: Metric,
    /// Whether ivfflat also supports the class.
    lists: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VectorType {
    Vector,
    Halfvec,
    Sparsevec,
    Bit,
    VectorArray,
    HalfvecArray,
}

impl VectorType {
    fn of(ty: &SqlType) -> Option<VectorType> {
        match ty {
            SqlType::Vector(_) => Some(VectorType::Vector),
            SqlType::Halfvec(_) => Some(VectorType::Halfvec),
            SqlType::Sparsevec(_) => Some(VectorType::Sparsevec),
            SqlType::Bit(_) => Some(VectorType::Bit),
            SqlType::Array(item) if matches!(**item, SqlType::Vector(_)) => Some(VectorType::VectorArray),
            SqlType::Array(item) if matches!(**item, SqlType::Halfvec(_)) => Some(VectorType::HalfvecArray),
            _ => None,
        }
    }
}

const fn class(name: &'static str, of: VectorType, metric: Metric, lists: bool) -> VectorClass {
    VectorClass { name, of, metric, lists }
}

const CLASSES: [VectorClass; 16] = [
    class("vector_l2_ops", VectorType::Vector, Metric::L2, true),
    class("vector_ip_ops", VectorType::Vector, Metric::InnerProduct, true),
    class("vector_cosine_ops", VectorType::Vector, Metric::Cosine, true),
    class("vector_l1_ops", VectorType::Vector, Metric::L1, false),
    class("halfvec_l2_ops", VectorType::Halfvec, Metric::L2, true),
    class("halfvec_ip_ops", VectorType::Halfvec, Metric::InnerProduct, true),
    class("halfvec_cosine_ops", VectorType::Halfvec, Metric::Cosine, true),
    class("halfvec_l1_ops", VectorType::Halfvec, Metric::L1, false),
    class("sparsevec_l2_ops", VectorType::Sparsevec, Metric::L2, false),
    class("sparsevec_ip_ops", VectorType::Sparsevec, Metric::InnerProduct, false),
    class("sparsevec_cosine_ops", VectorType::Sparsevec, Metric::Cosine, false),
    class("sparsevec_l1_ops", VectorType::Sparsevec, Metric::L1, false),
    // Bits are indexed as zeros and ones, whose Hamming distance is the square of L2.
    class("bit_hamming_ops", VectorType::Bit, Metric::L2, true),
    class("bit_jaccard_ops", VectorType::Bit, Metric::Jaccard, false),
    class("vector_maxsim_ops", VectorType::VectorArray, Metric::InnerProduct, true),
    class("halfvec_maxsim_ops", VectorType::HalfvecArray, Metric::InnerProduct, true),
];

/// The error `operator class "…" does not exist for access method "…"`.
pub(in crate::ddl) fn no_class(name: &str, method: Method) -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!("operator class \"{name}\" does not exist for access method \"{}\"", method.name()),
    )
}

/// The error `operator class "…" does not accept data type …`.
pub(in crate::ddl) fn wrong_type(name: &str, ty: &SqlType) -> Error {
    Error::new(
        SqlState::DATATYPE_MISMATCH,
        format!("operator class \"{name}\" does not accept data type {}", without_modifier(ty)),
    )
}

pub(in crate::ddl) fn no_default(ty: &SqlType, method: Method) -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!(
            "data type {} has no default operator class for access method \"{}\"",
            without_modifier(ty),
            method.name()
        ),
    )
    .with_hint("You must specify an operator class for the index or define a default operator class for the data type.")
}

/// The name of an operator class without its schema.
pub(in crate::ddl) fn class_name(class: &ObjectName) -> String {
    class.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

/// Resolves the operator class of a vector index's key. Also returns the name to store, unless it is the default class.
pub(in crate::ddl) fn vector_class(
    method: Method,
    class: Option<&ObjectName>,
    ty: &SqlType,
) -> Result<(VectorClass, Option<String>)> {
    let exists = |class: &&VectorClass| method == Method::Hnsw || class.lists;
    let Some(class) = class else {
        let default = CLASSES.iter().find(|class| class.name == "vector_l2_ops");
        return match (method, VectorType::of(ty), default) {
            (Method::IvfFlat, Some(VectorType::Vector), Some(class)) => Ok((*class, None)),
            _ => Err(no_default(ty, method)),
        };
    };
    let name = class_name(class);
    let found = CLASSES.iter().filter(exists).find(|class| class.name == name);
    let found = found.ok_or_else(|| no_class(&name, method))?;
    if VectorType::of(ty) != Some(found.of) {
        return Err(wrong_type(&name, ty));
    }
    let is_default = method == Method::IvfFlat && name == "vector_l2_ops";
    Ok((*found, (!is_default).then_some(name)))
}

/// Checks the operator class of a btree, hash or BRIN key, and returns the name to store, if any. Of the text classes, only the
/// `_pattern_ops` ones are stored. They compare text by bytes, which these indexes do in any case.
pub(in crate::ddl) fn key_class(
    method: Method,
    class: Option<&ObjectName>,
    ty: &SqlType,
) -> Result<Option<String>> {
    if method == Method::Brin {
        return brin_class(class, ty);
    }
    let Some(class) = class else {
        return if matches!(ty, SqlType::Json | SqlType::Jsonpath | SqlType::Bm25query | SqlType::Geometry(_))
            || matches!(ty, SqlType::Snapshot | SqlType::TxidSnapshot)
        {
            Err(no_default(ty, method))
        } else {
            Ok(None)
        };
    };
    let name = class_name(class);
    // PostgreSQL would compare these values as those of the class's type.
    if matches!(
        (name.as_str(), ty),
        ("oid_ops", SqlType::Int4) | ("bpchar_ops", SqlType::Text | SqlType::Varchar(_))
    ) {
        return Err(Error::unsupported(format!(
            "operator class \"{name}\" for type {}",
            without_modifier(ty)
        )));
    }
    let is_btree = method == Method::BTree;
    let accept_if = |fits: bool| if fits { Ok(None) } else { Err(wrong_type(&name, ty)) };
    match name.as_str() {
        "text_pattern_ops" | "varchar_pattern_ops" | "text_ops" | "varchar_ops" => {
            if !is_text(ty) || matches!(ty, SqlType::Bpchar(_)) {
                return Err(wrong_type(&name, ty));
            }
            Ok(name.ends_with("_pattern_ops").then_some(name))
        }
        "bpchar_pattern_ops" | "bpchar_ops" => match ty {
            SqlType::Bpchar(_) => Ok(name.ends_with("_pattern_ops").then_some(name)),
            _ => Err(wrong_type(&name, ty)),
        },
        "cidr_ops" => accept_if(matches!(ty, SqlType::Inet | SqlType::Cidr)),
        "bit_ops" | "varbit_ops" if is_btree => accept_if(matches!(ty, SqlType::Bit(_) | SqlType::Varbit(_))),
        "record_ops" => accept_if(matches!(ty, SqlType::Record(_))),
        "tsvector_ops" if is_btree => accept_if(*ty == SqlType::Tsvector),
        "tsquery_ops" if is_btree => accept_if(*ty == SqlType::Tsquery),
        // An xid8 is carried as a bigint.
        "xid8_ops" => accept_if(*ty == SqlType::Int8),
        "oid_ops" => accept_if(is_oid(ty)),
        _ if *ty == SqlType::Hstore && name == format!("{}_hstore_ops", method.name()) => Ok(None),
        _ if default_key_class(ty).is_some_and(|default| default == name) => Ok(None),
        _ if is_key_class(&name) => Err(wrong_type(&name, ty)),
        _ => Err(no_class(&name, method)),
    }
}

/// The class of a brin index's key. All classes are served by the same file.
fn brin_class(class: Option<&ObjectName>, ty: &SqlType) -> Result<Option<String>> {
    let of_btree = match ty {
        SqlType::Geometry(quiver_base::Shape::Box) => Some("box_ops"),
        SqlType::Text | SqlType::Varchar(_) | SqlType::Citext => Some("text_ops"),
        SqlType::Bpchar(_) => Some("bpchar_ops"),
        SqlType::Bit(_) => Some("bit_ops"),
        SqlType::Varbit(_) => Some("varbit_ops"),
        _ => default_key_class(ty),
    };
    let stem = of_btree.and_then(|it| it.strip_suffix("ops"));
    let stem = stem.filter(|it| !["bool_", "jsonb_", "vector_", "array_", "enum_"].contains(it));
    let Some(name) = class.map(class_name) else {
        return stem.map(|_| None).ok_or_else(|| no_default(ty, Method::Brin));
    };
    match ["minmax_ops", "minmax_multi_ops", "bloom_ops", "inclusion_ops"]
        .into_iter()
        .find(|it| name.ends_with(it))
    {
        None => Err(no_class(&name, Method::Brin)),
        Some(kind) if name.strip_suffix(kind) != stem => Err(wrong_type(&name, ty)),
        Some(kind) => Ok((kind != "minmax_ops").then_some(name)),
    }
}

/// Whether this is the default class of a btree for some type other than text.
pub(in crate::ddl) fn is_key_class(name: &str) -> bool {
    KEY_CLASSES.contains(&name)
}

const KEY_CLASSES: [&str; 31] = [
    "name_ops",
    "char_ops",
    "oid_ops",
    "tid_ops",
    "timetz_ops",
    "bool_ops",
    "int2_ops",
    "int4_ops",
    "int8_ops",
    "float4_ops",
    "float8_ops",
    "numeric_ops",
    "bytea_ops",
    "date_ops",
    "time_ops",
    "timestamp_ops",
    "timestamptz_ops",
    "interval_ops",
    "uuid_ops",
    "jsonb_ops",
    "vector_ops",
    "array_ops",
    "enum_ops",
    "citext_ops",
    "inet_ops",
    "range_ops",
    "multirange_ops",
    "money_ops",
    "macaddr_ops",
    "macaddr8_ops",
    "pg_lsn_ops",
];

pub(in crate::ddl) fn default_key_class(ty: &SqlType) -> Option<&'static str> {
    Some(match ty {
        SqlType::Bool => "bool_ops",
        SqlType::Int2 => "int2_ops",
        SqlType::Int4 => "int4_ops",
        SqlType::Int8 => "int8_ops",
        SqlType::Float4 => "float4_ops",
        SqlType::Float8 => "float8_ops",
        SqlType::Numeric(_) => "numeric_ops",
        SqlType::Bytea => "bytea_ops",
        SqlType::Date => "date_ops",
        SqlType::Time(_) => "time_ops",
        SqlType::Timetz(_) => "timetz_ops",
        SqlType::Timestamp(_) => "timestamp_ops",
        SqlType::Timestamptz(_) => "timestamptz_ops",
        SqlType::Interval(_) => "interval_ops",
        SqlType::Uuid => "uuid_ops",
        SqlType::Jsonb => "jsonb_ops",
        SqlType::Vector(_) => "vector_ops",
        SqlType::Array(_) | SqlType::MultiArray(_) => "array_ops",
        SqlType::Enum(_) => "enum_ops",
        SqlType::Citext => "citext_ops",
        SqlType::Inet | SqlType::Cidr => "inet_ops",
        SqlType::Range(_) => "range_ops",
        SqlType::Multirange(_) => "multirange_ops",
        SqlType::Name => "name_ops",
        SqlType::Char => "char_ops",
        SqlType::Oid => "oid_ops",
        SqlType::Tid => "tid_ops",
        SqlType::Money => "money_ops",
        SqlType::Macaddr => "macaddr_ops",
        SqlType::Macaddr8 => "macaddr8_ops",
        SqlType::Lsn => "pg_lsn_ops",
        _ => return None,
    })
}

/// Index options as stored: names with their values as written.
pub(in crate::ddl) type Options = Vec<(String, String)>;

/// Reads `WITH (…)` of a vector index.
pub(in crate::ddl) fn vector_options(method: Method, options: Options) -> Result<(VectorIndexKind, Options)> {
    let mut hnsw = HnswParams::default();
    let mut lists = IvfParams::default();
    for (name, value) in &options {
        match (method, name.as_str()) {
            (Method::Hnsw, "m") => hnsw.m = bounded(name, value, 2, 100)?,
            (Method::Hnsw, "ef_construction") => hnsw.ef_construction = bounded(name, value, 4, 1000)?,
            (Method::Hnsw, "quantization") => hnsw.quantization = value.parse()?,
            (Method::IvfFlat, "lists") => lists.lists = bounded(name, value, 1, 32_768)?,
            _ => return Err(unrecognized(name)),
        }
    }
    match method {
        Method::IvfFlat => Ok((VectorIndexKind::IvfFlat(lists), options)),
        _ => Ok((VectorIndexKind::Hnsw(hnsw), options)),
    }
}

/// Runs the checks that pgvector makes last, at build time, and checks that the quantization suits the type and metric.
pub(in crate::ddl) fn check_params(kind: VectorIndexKind, metric: Metric, ty: &SqlType) -> Result<()> {
    let VectorIndexKind::Hnsw(params) = kind else { return Ok(()) };
    if params.ef_construction < 2 * params.m {
        let message = "ef_construction must be greater than or equal to 2 * m";
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    // Sparse vectors are stored in inverted lists, not in a graph.
    let is_coded = !matches!(params.quantization, Quantization::Auto | Quantization::None);
    if is_coded && matches!(ty, SqlType::Sparsevec(_)) {
        return Err(Error::unsupported(format!("quantization \"{}\" of sparsevec", params.quantization)));
    }
    params.check(metric)
}

/// Reads `WITH (…)` of a btree, hash, brin, gin, gist or spgist index, whose options change nothing here.
pub(in crate::ddl) fn key_options(method: Method, options: Options) -> Result<Options> {
    for (name, value) in &options {
        match name.as_str() {
            "fastupdate" if method == Method::Gin => boolean(name, value)?,
            "gin_pending_list_limit" if method == Method::Gin => {
                bounded::<i64>(name, value, 64, 2_147_483_647)?;
            }
            "pages_per_range" if method == Method::Brin => {
                bounded::<i64>(name, value, 1, 131_072)?;
            }
            "autosummarize" if method == Method::Brin => boolean(name, value)?,
            "fillfactor" if !matches!(method, Method::Gin | Method::Brin) => {
                bounded::<i64>(name, value, 10, 100)?;
            }
            "buffering" if method == Method::Gist => {
                if !["on", "off", "auto"].contains(&value.to_ascii_lowercase().as_str()) {
                    let message = format!("invalid value for enum option \"{name}\": {value}");
                    return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
            }
            "deduplicate_items" if method == Method::BTree => {}
            _ => return Err(unrecognized(name)),
        }
    }
    Ok(options)
}

pub(in crate::ddl) fn options_of(with: &[Parameter]) -> Result<Options> {
    let mut options: Options = Vec::new();
    for option in with {
        if let Some(namespace) = &option.namespace {
            return Err(unrecognized_namespace(namespace));
        }
        let (name, value) = (option.name.clone(), option.text().to_owned());
        if options.iter().any(|(other, _)| *other == name) {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("parameter \"{name}\" specified more than once"),
            ));
        }
        options.push((name, value));
    }
    Ok(options)
}

pub(in crate::ddl) fn unrecognized(name: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized parameter \"{name}\""))
}

fn boolean(name: &str, text: &str) -> Result<()> {
    if bool_word(text).is_some() {
        return Ok(());
    }
    let message = format!("invalid value for boolean option \"{name}\": {text}");
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
}

/// Parses an integer option within bounds. A fraction is rounded, as PostgreSQL does for settings.
pub(in crate::ddl) fn bounded<T: TryFrom<i64>>(name: &str, text: &str, min: i64, max: i64) -> Result<T> {
    let text = text.trim();
    let whole = text.parse::<i64>().ok();
    let rounded = || {
        let number: f64 = text.parse().ok()?;
        // The cast saturates, and non-finite values are rejected.
        number.is_finite().then(|| number.round_ties_even() as i64)
    };
    let value = whole.or_else(rounded).ok_or_else(|| {
        Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid value for integer option \"{name}\": {text}"),
        )
    })?;
    match T::try_from(value) {
        Ok(fits) if (min..=max).contains(&value) => Ok(fits),
        _ => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("value {text} out of bounds for option \"{name}\""),
        )
        .with_detail(format!("Valid values are between \"{min}\" and \"{max}\"."))),
    }
}
