//! SQL types as PostgreSQL numbers them: type oids, lengths and modifiers. pg_type shows the same.

use quiver_base::ranges::{DefinedRange, RangeKind};
use quiver_base::{Shape, SqlType};

/// `vector` of the vector extension. Extensions get oids from 16384 on in PostgreSQL; clients look this one up by name.
pub const VECTOR: u32 = 15_001;
/// `vector[]`.
pub const VECTOR_ARRAY: u32 = 15_007;
/// `bm25query` of the extension pg_textsearch. The type of its arrays has the next oid.
pub const BM25QUERY: u32 = 15_901;
/// `citext` of the extension with that name. The type of its arrays has the next oid.
pub const CITEXT: u32 = 15_910;
/// `hstore` of the extension with that name. The type of its arrays has the next oid.
pub const HSTORE: u32 = 15_912;

/// The oids and names of the types that exist once the extension of the same name is installed.
pub const EXTENSION_TYPES: [(u32, &str); 2] = [(CITEXT, "citext"), (HSTORE, "hstore")];

/// The extension in [`EXTENSION_TYPES`] that brings a type or the type of its arrays.
pub fn extension_of(ty: u32) -> Option<&'static str> {
    EXTENSION_TYPES.into_iter().find(|(oid, _)| *oid == ty & !1).map(|(_, name)| name)
}

/// The first oid of the row types of relations. They lie above every allocated oid and fit in a signed 32-bit integer.
const ROW_TYPES: u32 = 1 << 30;

/// Where enum types begin, each followed by the type of arrays of it; they end where those of rows begin.
const ENUM_TYPES: u32 = 1 << 29;

/// The oid of an enum type, from a number that is given to nothing else.
pub fn enum_type(number: u32) -> u32 {
    ENUM_TYPES + 2 * (number % ((ROW_TYPES - ENUM_TYPES) / 2))
}

/// The enum, domain or user-defined range or multirange type behind an oid, and whether the oid is that of its arrays.
pub fn enum_of(ty: u32) -> Option<(u32, bool)> {
    (DefinedRange::OIDS.start..ROW_TYPES).contains(&ty).then_some((ty & !1, ty % 2 == 1))
}

/// The oid of a table's or view's row type, which is derived from the relation's oid.
pub fn row_type(relation: u32) -> u32 {
    ROW_TYPES + 2 * (relation % (ROW_TYPES / 2))
}

/// The type of arrays of a relation's rows.
pub fn row_array_type(relation: u32) -> u32 {
    row_type(relation) + 1
}

/// The relation whose rows, or arrays of whose rows, are of a type; `None` for other types.
pub fn relation_of_row_type(ty: u32) -> Option<(u32, bool)> {
    let place = ty.checked_sub(ROW_TYPES).filter(|place| *place < ROW_TYPES)?;
    Some((place / 2, place % 2 == 1))
}

/// (type oid, oid of its array type, typlen) of a type that is no array.
fn base(ty: &SqlType) -> (u32, u32, i16) {
    match ty {
        SqlType::Bool => (16, 1000, 1),
        SqlType::Bytea => (17, 1001, -1),
        SqlType::Char => (18, 1002, 1),
        SqlType::Name => (19, 1003, 64),
        SqlType::Int8 => (20, 1016, 8),
        SqlType::Int2 => (21, 1005, 2),
        SqlType::Int2Vector => (22, 1006, -1),
        SqlType::Int4 => (23, 1007, 4),
        SqlType::Regproc => (24, 1008, 4),
        SqlType::Text => (25, 1009, -1),
        SqlType::Oid => (26, 1028, 4),
        SqlType::OidVector => (30, 1013, -1),
        SqlType::Json => (114, 199, -1),
        SqlType::Float4 => (700, 1021, 4),
        SqlType::Float8 => (701, 1022, 8),
        SqlType::Unknown => (705, 0, -2),
        SqlType::Bpchar(_) => (1042, 1014, -1),
        SqlType::Varchar(_) => (1043, 1015, -1),
        SqlType::Date => (1082, 1182, 4),
        SqlType::Time(_) => (1083, 1183, 8),
        SqlType::Timetz(_) => (1266, 1270, 12),
        SqlType::Timestamp(_) => (1114, 1115, 8),
        SqlType::Timestamptz(_) => (1184, 1185, 8),
        SqlType::Interval(_) => (1186, 1187, 16),
        SqlType::Numeric(_) => (1700, 1231, -1),
        SqlType::Regclass => (2205, 2210, 4),
        SqlType::Regtype => (2206, 2211, 4),
        SqlType::Void => (2278, 0, 4),
        SqlType::Record(_) => (2249, 2287, -1),
        SqlType::Uuid => (2950, 2951, 16),
        SqlType::Jsonb => (3802, 3807, -1),
        SqlType::Regprocedure => (2202, 2207, 4),
        SqlType::Regoper => (2203, 2208, 4),
        SqlType::Regoperator => (2204, 2209, 4),
        SqlType::Regnamespace => (4089, 4090, 4),
        SqlType::Bit(_) => (1560, 1561, -1),
        SqlType::Varbit(_) => (1562, 1563, -1),
        SqlType::Regrole => (4096, 4097, 4),
        SqlType::Vector(_) => (VECTOR, VECTOR_ARRAY, -1),
        SqlType::Halfvec(_) => (15_114, 15_120, -1),
        SqlType::Sparsevec(_) => (15_249, 15_255, -1),
        SqlType::Tsvector => (3614, 3643, -1),
        SqlType::Tsquery => (3615, 3645, -1),
        SqlType::Regconfig => (3734, 3735, 4),
        SqlType::Regdictionary => (3769, 3770, 4),
        SqlType::Jsonpath => (4072, 4073, -1),
        SqlType::Bm25query => (BM25QUERY, BM25QUERY + 1, -1),
        SqlType::Citext => (CITEXT, CITEXT + 1, -1),
        SqlType::Hstore => (HSTORE, HSTORE + 1, -1),
        SqlType::Tid => (27, 1010, 6),
        SqlType::Inet => (869, 1041, -1),
        SqlType::Cidr => (650, 651, -1),
        SqlType::Range(RangeKind::Int4) => (3904, 3905, -1),
        SqlType::Range(RangeKind::Numeric) => (3906, 3907, -1),
        SqlType::Range(RangeKind::Timestamp) => (3908, 3909, -1),
        SqlType::Range(RangeKind::Timestamptz) => (3910, 3911, -1),
        SqlType::Range(RangeKind::Date) => (3912, 3913, -1),
        SqlType::Range(RangeKind::Int8) => (3926, 3927, -1),
        SqlType::Multirange(RangeKind::Int4) => (4451, 6150, -1),
        SqlType::Multirange(RangeKind::Numeric) => (4532, 6151, -1),
        SqlType::Multirange(RangeKind::Timestamp) => (4533, 6152, -1),
        SqlType::Multirange(RangeKind::Timestamptz) => (4534, 6153, -1),
        SqlType::Multirange(RangeKind::Date) => (4535, 6155, -1),
        SqlType::Multirange(RangeKind::Int8) => (4536, 6157, -1),
        SqlType::Range(RangeKind::Defined(it)) => (it.oid, it.oid + 1, -1),
        SqlType::Multirange(RangeKind::Defined(it)) => (it.oid + 2, it.oid + 3, -1),
        SqlType::Money => (790, 791, 8),
        SqlType::Macaddr => (829, 1040, 6),
        SqlType::Macaddr8 => (774, 775, 8),
        SqlType::Lsn => (3220, 3221, 8),
        SqlType::Snapshot => (5038, 5039, -1),
        SqlType::TxidSnapshot => (2970, 2949, -1),
        SqlType::Geometry(Shape::Point) => (600, 1017, 16),
        SqlType::Geometry(Shape::Lseg) => (601, 1018, 32),
        SqlType::Geometry(Shape::Path) => (602, 1019, -1),
        SqlType::Geometry(Shape::Box) => (603, 1020, 32),
        SqlType::Geometry(Shape::Polygon) => (604, 1027, -1),
        SqlType::Geometry(Shape::Line) => (628, 629, 24),
        SqlType::Geometry(Shape::Circle) => (718, 719, 24),
        SqlType::Enum(it) => (it.oid, it.oid + 1, 4),
        // An array of arrays is the same type in PostgreSQL.
        SqlType::Array(item) | SqlType::MultiArray(item) => base(item),
    }
}

/// The oid of a type, as in pg_type.
pub fn type_oid(ty: &SqlType) -> u32 {
    match ty {
        SqlType::Array(item) | SqlType::MultiArray(item) => base(item).1,
        _ => base(ty).0,
    }
}

/// The oid reported to clients. It differs from [`type_oid`] only for named row types and arrays of them.
pub fn told_oid(ty: &SqlType) -> u32 {
    let named = |ty: &SqlType| match ty {
        SqlType::Record(record) => record.oid,
        _ => None,
    };
    match ty {
        // An array type has the oid after its row type's.
        SqlType::Array(item) => named(item).map_or_else(|| type_oid(ty), |oid| oid + 1),
        ty => named(ty).unwrap_or_else(|| type_oid(ty)),
    }
}

/// Whether the text of a value may have the name behind an oid, also in an item of an array or a field of a row.
pub fn shows_name(ty: &SqlType) -> bool {
    match ty.leaf() {
        SqlType::Record(row) => row.fields.iter().any(|(_, ty)| shows_name(ty)),
        leaf => crate::is_oid(leaf) && *leaf != SqlType::Oid,
    }
}

/// Whether a type is an array or a row with such names inside.
pub fn contains_names(ty: &SqlType) -> bool {
    shows_name(ty) && !crate::is_oid(ty)
}

/// typlen: bytes of a fixed-length type, -1 for variable length.
pub fn type_len(ty: &SqlType) -> i16 {
    match ty {
        SqlType::Array(_) | SqlType::MultiArray(_) => -1,
        _ => base(ty).2,
    }
}

/// The type's atttypmod: n for vector(n), bit(n) and similar types, n + 4 for varchar(n) and char(n), and PostgreSQL's packed
/// form for numeric(p, s) and intervals. A time type has its precision, and a type without a modifier has -1.
pub fn type_modifier(ty: &SqlType) -> i32 {
    match ty {
        SqlType::Vector(Some(dim)) | SqlType::Halfvec(Some(dim)) => i32::from(*dim),
        SqlType::Sparsevec(Some(n)) | SqlType::Bit(Some(n)) | SqlType::Varbit(Some(n)) => {
            i32::try_from(*n).unwrap_or(-1)
        }
        SqlType::Varchar(Some(n)) | SqlType::Bpchar(Some(n)) => i32::try_from(*n).map_or(-1, |n| n + 4),
        SqlType::Numeric(Some((precision, scale))) => {
            ((i32::from(*precision) << 16) | (i32::from(*scale) & 0x7ff)) + 4
        }
        SqlType::Time(Some(p))
        | SqlType::Timetz(Some(p))
        | SqlType::Timestamp(Some(p))
        | SqlType::Timestamptz(Some(p)) => i32::from(*p),
        SqlType::Interval(Some(modifier)) => modifier.packed(),
        SqlType::Array(item) | SqlType::MultiArray(item) => type_modifier(item),
        _ => -1,
    }
}

/// The modifier that the system catalogs show for a column or a domain. That of a [`SqlType::MultiArray`] is mirrored to
/// below -1, which PostgreSQL takes for no modifier. `format_type` writes two pairs of brackets for it, so that a dump restores
/// the same type.
pub fn declared_modifier(ty: &SqlType) -> i32 {
    if let SqlType::MultiArray(item) = ty { -3 - type_modifier(item) } else { type_modifier(ty) }
}

/// The modifier of the items, if [`declared_modifier`] gave this one for a [`SqlType::MultiArray`].
pub fn multi_array_modifier(declared: i32) -> Option<i32> {
    (declared < -1).then(|| -3 - declared)
}

/// The type that a client means by an oid. Returns `None` for 0 (unspecified) and for types that Quiver does not have.
pub fn type_of_oid(oid: u32) -> Option<SqlType> {
    // xid and cid are synonyms of oid here, and xid8 is one of bigint.
    let oid = match oid {
        28 | 29 => 26,
        5069 => 20,
        oid => oid,
    };
    let types = [
        SqlType::Bool,
        SqlType::Bytea,
        SqlType::Char,
        SqlType::Name,
        SqlType::Int8,
        SqlType::Int2,
        SqlType::Int2Vector,
        SqlType::Int4,
        SqlType::Regproc,
        SqlType::Text,
        SqlType::Oid,
        SqlType::OidVector,
        SqlType::Json,
        SqlType::Float4,
        SqlType::Float8,
        SqlType::Unknown,
        SqlType::Bpchar(None),
        SqlType::Varchar(None),
        SqlType::Date,
        SqlType::Time(None),
        SqlType::Timestamp(None),
        SqlType::Timestamptz(None),
        SqlType::Interval(None),
        SqlType::Numeric(None),
        SqlType::Regclass,
        SqlType::Regtype,
        SqlType::Void,
        SqlType::Uuid,
        SqlType::Jsonb,
        SqlType::Regnamespace,
        SqlType::Bit(None),
        SqlType::Varbit(None),
        SqlType::Regrole,
        SqlType::Regprocedure,
        SqlType::Regoper,
        SqlType::Regoperator,
        SqlType::Vector(None),
        SqlType::Halfvec(None),
        SqlType::Sparsevec(None),
        SqlType::Tsvector,
        SqlType::Tsquery,
        SqlType::Regconfig,
        SqlType::Regdictionary,
        SqlType::Jsonpath,
        SqlType::Bm25query,
        SqlType::Citext,
        SqlType::Tid,
        SqlType::Timetz(None),
        SqlType::Hstore,
    ];
    if oid == 0 {
        return None;
    }
    types.into_iter().chain(SqlType::specialized()).find_map(|ty| match base(&ty) {
        (own, _, _) if own == oid => Some(ty),
        (_, array, _) if array == oid => Some(SqlType::Array(Box::new(ty))),
        _ => None,
    })
}

/// The type of an oid, including user-defined types that occur in `types`, directly or as element or array types.
pub fn type_among(oid: u32, types: &[SqlType]) -> Option<SqlType> {
    let of = |ty: &SqlType| match ty {
        ty if type_oid(ty) == oid => Some(ty.clone()),
        SqlType::Array(item) if type_oid(item) == oid => Some((**item).clone()),
        SqlType::Enum(_) | SqlType::Record(_) if base(ty).1 == oid => {
            Some(SqlType::Array(Box::new(ty.clone())))
        }
        _ => {
            let (_, range) = ty.leaf().defined_range().filter(|(_, it)| it.oid == oid & !3)?;
            let item = DefinedRange::sql_type(oid & !1, range.names.clone())?;
            Some(if oid % 2 == 1 { SqlType::Array(Box::new(item)) } else { item })
        }
    };
    let is_named = |ty: &&SqlType| told_oid(ty) >= DefinedRange::OIDS.start;
    type_of_oid(oid).or_else(|| types.iter().filter(is_named).find_map(of))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oids_lead_back_to_their_types() {
        for ty in
            [SqlType::Int4, SqlType::Jsonb, SqlType::Vector(None), SqlType::Array(Box::new(SqlType::Text))]
        {
            assert_eq!(type_of_oid(type_oid(&ty)), Some(ty));
        }
        assert_eq!(type_of_oid(0), None);
        assert_eq!(type_of_oid(999_999), None);
    }

    #[test]
    fn types_of_rows_lead_back_to_their_relations() {
        for relation in [16_384, 16_385, 400_000_000] {
            assert_eq!(relation_of_row_type(row_type(relation)), Some((relation, false)));
            assert_eq!(relation_of_row_type(row_array_type(relation)), Some((relation, true)));
            assert!(i32::try_from(row_array_type(relation)).is_ok());
        }
        assert_eq!(relation_of_row_type(23), None);
        assert_eq!(enum_of(enum_type(20_000) + 1), Some((enum_type(20_000), true)));
        assert_eq!((enum_of(23), enum_of(row_type(20_000))), (None, None));
    }

    #[test]
    fn modifiers_are_packed_as_in_postgresql() {
        assert_eq!(type_modifier(&SqlType::Numeric(Some((10, 2)))), 655_366);
        assert_eq!(type_modifier(&SqlType::Varchar(Some(7))), 11);
        assert_eq!(type_modifier(&SqlType::Vector(Some(384))), 384);
        assert_eq!(type_modifier(&SqlType::Text), -1);
    }
}
