//! The operator classes of the extension btree_gist, with which a gist index takes scalar keys.

use quiver_base::SqlType;
use quiver_types::oids::type_oid;

pub(crate) const NAME: &str = "btree_gist";

const FIRST_OID: u32 = 15_970;
const ANYENUM: u32 = 3_500;
/// The name of each class and the oid of its type, in the order of the classes' oids.
const CLASSES: [(&str, u32); 21] = [
    ("gist_bool_ops", 16),
    ("gist_bytea_ops", 17),
    ("gist_int8_ops", 20),
    ("gist_int2_ops", 21),
    ("gist_int4_ops", 23),
    ("gist_text_ops", 25),
    ("gist_oid_ops", 26),
    ("gist_cidr_ops", 650),
    ("gist_float4_ops", 700),
    ("gist_float8_ops", 701),
    ("gist_inet_ops", 869),
    ("gist_bpchar_ops", 1_042),
    ("gist_date_ops", 1_082),
    ("gist_time_ops", 1_083),
    ("gist_timestamp_ops", 1_114),
    ("gist_timestamptz_ops", 1_184),
    ("gist_interval_ops", 1_186),
    ("gist_timetz_ops", 1_266),
    ("gist_numeric_ops", 1_700),
    ("gist_uuid_ops", 2_950),
    ("gist_enum_ops", ANYENUM),
];

/// A default operator class of gist for a scalar type.
#[derive(Clone, Copy, Debug)]
pub struct ScalarClass {
    /// The class's name.
    pub name: &'static str,
    pub(crate) oid: u32,
    /// The oid of its type.
    pub(crate) ty: u32,
}

impl ScalarClass {
    /// All classes of the extension.
    pub fn all() -> impl Iterator<Item = ScalarClass> {
        (FIRST_OID..).zip(CLASSES).map(|(oid, (name, ty))| ScalarClass { name, oid, ty })
    }

    /// The class of a type.
    pub fn of(ty: &SqlType) -> Option<ScalarClass> {
        let oid = match ty {
            SqlType::Varchar(_) => type_oid(&SqlType::Text),
            SqlType::Enum(_) => ANYENUM,
            other => type_oid(other),
        };
        ScalarClass::all().find(|class| class.ty == oid)
    }
}
