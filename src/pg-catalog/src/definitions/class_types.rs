//! The types for which operator classes are declared.

use quiver_base::SqlType;
use quiver_types::oids;

const ANYARRAY: u32 = 2277;
const ANYMULTIRANGE: u32 = 4537;
const ANYRANGE: u32 = 3831;
/// The oid of the pseudo-type `anyenum`.
const ANYENUM: u32 = 3500;

/// The oid of the type for which the operator class of a key is declared.
pub(super) fn class_type_oid(ty: &SqlType) -> u32 {
    match ty {
        // varchar has no operator class of its own in PostgreSQL, and uses that of text.
        SqlType::Varchar(_) | SqlType::Citext => oids::type_oid(&SqlType::Text),
        SqlType::Array(_) | SqlType::MultiArray(_) => ANYARRAY,
        SqlType::Enum(_) => ANYENUM,
        SqlType::Range(_) => ANYRANGE,
        SqlType::Multirange(_) => ANYMULTIRANGE,
        SqlType::Cidr => oids::type_oid(&SqlType::Inet),
        other => oids::type_oid(other),
    }
}
