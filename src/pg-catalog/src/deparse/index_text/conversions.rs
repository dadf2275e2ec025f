//! Prints the implicit casts of a query, which PostgreSQL shows like explicit ones.

use super::{Printed, Printer, Shape, only_type, typed};
use quiver_base::SqlType;
use quiver_types::catalog::common;
use quiver_types::oids::{type_of_oid, type_oid};
use quiver_types::without_modifier;

/// Types between which an explicit cast gives the same value as the implicit one.
#[derive(PartialEq)]
enum Family {
    Number,
    String,
    Moment,
}

fn family(ty: &SqlType) -> Option<Family> {
    match ty {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => Some(Family::Number),
        SqlType::Float4 | SqlType::Float8 | SqlType::Numeric(_) => Some(Family::Number),
        SqlType::Text | SqlType::Varchar(_) | SqlType::Bpchar(_) => Some(Family::String),
        SqlType::Date | SqlType::Timestamp(_) | SqlType::Timestamptz(_) => Some(Family::Moment),
        _ => None,
    }
}

/// Whether the printed name of a type means that type under any search path. The names of enums are checked when their columns
/// enter the scope.
fn is_always_found(ty: &SqlType) -> bool {
    use SqlType::{Bool, Bytea, Enum, Interval, Json, Jsonb, Name, Time, Uuid};
    family(ty.leaf()).is_some()
        || matches!(ty.leaf(), Bool | Bytea | Enum(_) | Interval(_) | Json | Jsonb | Name | Time(_) | Uuid)
}

/// Whether a value is a string or NULL without a cast.
pub(super) fn is_untyped(value: &Printed) -> bool {
    value.ty == Some(SqlType::Unknown) || value.text == "NULL"
}

impl Printer<'_> {
    /// A value with its cast to `ty`, if it needs one and both types are known.
    pub(super) fn implicit_cast(&self, value: &Printed, ty: Option<&SqlType>) -> Option<String> {
        let (own, ty) = (without_modifier(value.ty.as_ref()?), without_modifier(ty?));
        let is_shown = self.scope.is_some() && own != ty && family(&own)? == family(&ty)?;
        // The name `character` would cut the value to one character.
        let name = if ty == SqlType::Bpchar(None) { "bpchar".to_owned() } else { ty.to_string() };
        is_shown.then(|| self.cast_text(value, &name))
    }

    /// A value in a place that gives it the type `ty`.
    pub(super) fn converted(&self, value: &Printed, ty: Option<&SqlType>) -> String {
        self.implicit_cast(value, ty).unwrap_or_else(|| self.labelled(value, ty))
    }

    /// A value in a place where PostgreSQL shows the type of a string or NULL, but no other conversion.
    pub(super) fn labelled(&self, value: &Printed, ty: Option<&SqlType>) -> String {
        if !is_untyped(value) || value.text == "NULL" && !ty.is_some_and(is_always_found) {
            return value.text.clone();
        }
        if ty.is_some_and(|ty| {
            ty.is_array() && matches!(ty.leaf(), SqlType::Bpchar(_) | SqlType::Bit(_) | SqlType::Char)
        }) {
            // The names of these arrays would give each item a length of one.
            return value.text.clone();
        }
        let text = value.text.clone();
        let untyped = Printed { text, ty: Some(SqlType::Unknown), shape: Shape::Simple, constant: true };
        typed(&untyped, ty.map(without_modifier).as_ref(), self.pretty)
    }

    /// The type to which CASE, COALESCE and VALUES convert these values, if it is certain.
    pub(super) fn common_type(&self, values: &[Printed]) -> Option<SqlType> {
        let oid = |it: &Printed| it.ty.as_ref().filter(|ty| family(ty).is_some()).map(type_oid);
        only_type(values).or_else(|| {
            let oids: Vec<u32> =
                values.iter().filter(|it| !is_untyped(it)).map(oid).collect::<Option<_>>()?;
            type_of_oid(common(&oids).ok()?).filter(|_| self.scope.is_some())
        })
    }
}
