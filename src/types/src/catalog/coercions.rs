//! Type coercion according to pg_type and pg_cast: type categories, casts by context, and the common type of several values
//! (select_common_type). Types are identified by oid, because the catalog lists more types than the server implements.

use super::fixed::fixed;
use crate::oids::{CITEXT, HSTORE, enum_of, relation_of_row_type, type_oid};
use quiver_base::SqlType;
use quiver_base::ranges::{DefinedRange, RangeKind};
use std::collections::HashMap;
use std::sync::OnceLock;

/// `unknown`: untyped literals and parameters.
pub(super) const UNKNOWN: u32 = 705;
const PG_NODE_TREE: u32 = 194;
const INT2VECTOR: u32 = 22;
const OIDVECTOR: u32 = 30;
/// `"any"`: accepts every type and does not constrain the other arguments.
pub const ANY: u32 = 2276;
const ANYARRAY: u32 = 2277;
const ANYELEMENT: u32 = 2283;
const ANYNONARRAY: u32 = 2776;
const ANYENUM: u32 = 3500;
const ANYRANGE: u32 = 3831;
const ANYMULTIRANGE: u32 = 4537;
const RECORD_ARRAY: u32 = 2287;
const ANYCOMPATIBLE: u32 = 5077;
const ANYCOMPATIBLEARRAY: u32 = 5078;
const ANYCOMPATIBLENONARRAY: u32 = 5079;
const ANYCOMPATIBLERANGE: u32 = 5080;
const ANYCOMPATIBLEMULTIRANGE: u32 = 4538;

/// The context of a cast, which decides which casts are allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// An implicit cast, allowed in any expression.
    Implicit,
    /// An assignment cast, allowed where a value is stored.
    Assignment,
    /// `CAST(x AS t)`.
    Explicit,
}

#[derive(Debug)]
struct Type {
    category: char,
    preferred: bool,
    /// The element type of an array type, or 0 for other types.
    item: u32,
    /// The array type whose elements have this type.
    array: u32,
}

#[derive(Debug, Default)]
struct Types {
    types: HashMap<u32, Type>,
    casts: HashMap<(u32, u32), Reach>,
}

fn all() -> &'static Types {
    static ALL: OnceLock<Types> = OnceLock::new();
    ALL.get_or_init(read)
}

fn read() -> Types {
    let mut all = Types::default();
    let tables = &fixed().tables;
    if let Some(table) = tables.get("pg_type") {
        for row in &table.rows {
            let number = |column| table.value(row, column).and_then(|text| text.parse().ok()).unwrap_or(0);
            let category = table.value(row, "typcategory").and_then(|text| text.chars().next());
            let category = category.unwrap_or('X');
            let ty = Type {
                category,
                preferred: table.value(row, "typispreferred") == Some("t"),
                item: if category == 'A' || number("oid") == RECORD_ARRAY { number("typelem") } else { 0 },
                array: number("typarray"),
            };
            all.types.insert(number("oid"), ty);
        }
    }
    if let Some(table) = tables.get("pg_cast") {
        for row in &table.rows {
            let number = |column| table.value(row, column).and_then(|text| text.parse().ok()).unwrap_or(0);
            let reach = match table.value(row, "castcontext") {
                Some("i") => Reach::Implicit,
                Some("a") => Reach::Assignment,
                _ => Reach::Explicit,
            };
            all.casts.insert((number("castsource"), number("casttarget")), reach);
        }
    }
    add_extensions(&mut all);
    all
}

/// The dumped server does not have the extensions `citext` and `hstore`.
fn add_extensions(all: &mut Types) {
    for (oid, category) in [(CITEXT, 'S'), (HSTORE, 'U')] {
        all.types.insert(oid, Type { category, preferred: false, item: 0, array: oid + 1 });
        all.types.insert(oid + 1, Type { category: 'A', preferred: false, item: oid, array: 0 });
    }
    all.casts.insert((type_oid(&SqlType::Array(Box::new(SqlType::Text))), HSTORE), Reach::Explicit);
    all.casts.extend([SqlType::Json, SqlType::Jsonb].map(|to| ((HSTORE, type_oid(&to)), Reach::Explicit)));
    all.casts
        .extend([SqlType::Text, SqlType::Varchar(None)].map(|to| ((CITEXT, type_oid(&to)), Reach::Implicit)));
}

fn is_any_range(ty: u32) -> bool {
    matches!(ty, ANYRANGE | ANYMULTIRANGE | ANYCOMPATIBLERANGE | ANYCOMPATIBLEMULTIRANGE)
}

/// Each built-in type that `anyrange` or one of its relatives can stand for, with the type of its elements.
fn ranges(declared: u32) -> impl Iterator<Item = (u32, u32)> {
    let ty =
        if matches!(declared, ANYRANGE | ANYCOMPATIBLERANGE) { SqlType::Range } else { SqlType::Multirange };
    RangeKind::ALL.into_iter().map(move |kind| (type_oid(&ty(kind.clone())), type_oid(&kind.element())))
}

/// The range type or multirange type that a polymorphic one stands for beside a user-defined type of either kind.
fn defined_range(declared: u32, given: u32) -> Option<u32> {
    Some(DefinedRange::pair(given)?[usize::from(matches!(declared, ANYMULTIRANGE | ANYCOMPATIBLEMULTIRANGE))])
}

fn element_of(declared: u32, range: u32) -> Option<u32> {
    if defined_range(declared, range) == Some(range) {
        return Some(type_oid(&DefinedRange::subtype(range)));
    }
    ranges(declared).find(|(own, _)| *own == range).map(|(_, element)| element)
}

/// The type that a polymorphic range type stands for, or that type itself if the elements have none.
fn range_over(declared: u32, element: u32) -> u32 {
    ranges(declared).find(|(_, own)| *own == element).map_or(declared, |(range, _)| range)
}

/// An enum or a composite type, and whether the oid is that of its arrays.
fn user_defined(ty: u32) -> Option<(u32, bool)> {
    enum_of(ty).or(relation_of_row_type(ty)).map(|(_, is_array)| (ty & !1, is_array))
}

/// typcategory.
pub(super) fn category(ty: u32) -> char {
    if let Some((_, is_array)) = enum_of(ty) {
        return if is_array {
            'A'
        } else if DefinedRange::OIDS.contains(&ty) {
            'R'
        } else {
            'E'
        };
    }
    all().types.get(&ty).map_or('X', |ty| ty.category)
}

/// typispreferred.
pub(super) fn is_preferred(ty: u32) -> bool {
    all().types.get(&ty).is_some_and(|ty| ty.preferred)
}

/// The type of an array's items.
pub(super) fn item_of(ty: u32) -> Option<u32> {
    if let Some((of, is_array)) = user_defined(ty) {
        return is_array.then_some(of);
    }
    all().types.get(&ty).map(|ty| ty.item).filter(|item| *item != 0)
}

fn array_of(ty: u32) -> Option<u32> {
    if let Some((of, is_array)) = user_defined(ty) {
        return (!is_array).then_some(of + 1);
    }
    all().types.get(&ty).map(|ty| ty.array).filter(|array| *array != 0)
}

/// Whether a value of one type may be turned into one of another.
pub fn can_coerce(from: u32, to: u32, reach: Reach) -> bool {
    // An array of untyped items has no oid. Expressions that the catalog keeps are text here.
    if from == to || from == UNKNOWN || from == 0 || is_polymorphic(to) || to == PG_NODE_TREE {
        return true;
    }
    if let Some(needed) = all().casts.get(&(from, to)) {
        return *needed <= reach;
    }
    // Arrays are not coerced to oidvector or int2vector, which would otherwise match calls meant for ordinary arrays.
    if let (Some(from), Some(item)) = (item_of(from), item_of(to))
        && !matches!(to, OIDVECTOR | INT2VECTOR)
        && can_coerce(from, item, reach)
    {
        return true;
    }
    if DefinedRange::pair(from) == Some([from, to]) {
        return reach == Reach::Explicit;
    }
    // Otherwise the cast goes through the text form.
    reach >= Reach::Assignment && category(to) == 'S' || reach == Reach::Explicit && category(from) == 'S'
}

/// Whether a type is polymorphic, such as anyelement.
pub(super) fn is_polymorphic(ty: u32) -> bool {
    matches!(
        ty,
        ANY | ANYARRAY
            | ANYELEMENT
            | ANYNONARRAY
            | ANYENUM
            | ANYCOMPATIBLE
            | ANYCOMPATIBLEARRAY
            | ANYCOMPATIBLENONARRAY
    ) || is_any_range(ty)
}

/// Returns the common type, which is `text` if all values are untyped. The error holds two types that cannot be matched.
pub fn common(types: &[u32]) -> Result<u32, (u32, u32)> {
    const TEXT: u32 = 25;
    let mut types = types.iter().copied().filter(|ty| *ty != UNKNOWN);
    let Some(mut chosen) = types.next() else { return Ok(TEXT) };
    for ty in types {
        if ty == chosen {
            continue;
        }
        if category(ty) != category(chosen) {
            return Err((chosen, ty));
        }
        let forward = can_coerce(chosen, ty, Reach::Implicit);
        if !is_preferred(chosen) && forward && !can_coerce(ty, chosen, Reach::Implicit) {
            chosen = ty;
        }
    }
    Ok(chosen)
}

/// Replaces the polymorphic types in `declared` with concrete ones. Returns `None` if the arguments are inconsistent.
pub(super) fn real_types(declared: &[u32], args: &[u32]) -> Option<Vec<u32>> {
    if !declared.iter().any(|ty| is_polymorphic(*ty) && *ty != ANY) {
        return Some(declared.to_vec());
    }
    let element = element(declared, args)?;
    let compatible = compatible(declared, args)?;
    // Several range types can have the same elements, so the arguments must agree on one of them.
    let range = |ty: u32, arg: u32, family: [u32; 2], element: u32| {
        let mut related = declared.iter().zip(args).filter(|(other, _)| family.contains(other));
        match related.find_map(|(_, given)| defined_range(ty, *given)) {
            Some(range) => (element_of(ty, range) == Some(element)).then_some(range),
            None => Some(range_over(ty, element)),
        }
        .filter(|range| arg == UNKNOWN || *range == arg)
    };
    declared
        .iter()
        .zip(args)
        .map(|(ty, arg)| match *ty {
            // Also int2vector, which is an array of its own.
            ANYARRAY if *arg != UNKNOWN => Some(*arg),
            ANYARRAY if element == UNKNOWN => Some(UNKNOWN),
            ANYARRAY => array_of(element),
            ANYELEMENT => Some(element),
            ANYRANGE | ANYMULTIRANGE => range(*ty, *arg, [ANYRANGE, ANYMULTIRANGE], element),
            ANYCOMPATIBLERANGE | ANYCOMPATIBLEMULTIRANGE => {
                range(*ty, *arg, [ANYCOMPATIBLERANGE, ANYCOMPATIBLEMULTIRANGE], compatible)
            }
            ANYENUM => (category(element) == 'E').then_some(element),
            ANYNONARRAY => item_of(element).is_none().then_some(element),
            ANYCOMPATIBLEARRAY => match compatible {
                UNKNOWN => Some(*arg),
                compatible => array_of(compatible),
            },
            ANYCOMPATIBLE => Some(compatible),
            ANYCOMPATIBLENONARRAY => item_of(compatible).is_none().then_some(compatible),
            ty => Some(ty),
        })
        .collect()
}

/// Whether the declaration has polymorphic arguments but no actual argument determines their type.
pub(super) fn is_undetermined(declared: &[u32], args: &[u32]) -> bool {
    let polymorphic = |ty: &u32| matches!(*ty, ANYARRAY | ANYELEMENT | ANYNONARRAY);
    declared.iter().any(polymorphic) && element(declared, args) == Some(UNKNOWN)
}

/// Whether the `inputs` of a routine determine one of its polymorphic types. An element does not determine its range type.
pub fn is_determined(ty: u32, inputs: &[u32]) -> bool {
    let is_compatible = |ty: u32| {
        matches!(
            ty,
            ANYCOMPATIBLE
                | ANYCOMPATIBLEARRAY
                | ANYCOMPATIBLENONARRAY
                | ANYCOMPATIBLERANGE
                | ANYCOMPATIBLEMULTIRANGE
        )
    };
    let determines = |input: &u32| {
        is_polymorphic(*input)
            && is_compatible(*input) == is_compatible(ty)
            && (is_any_range(*input) || !is_any_range(ty))
    };
    !is_polymorphic(ty) || inputs.iter().any(determines)
}

/// The concrete type of anyelement, or `unknown` if no argument determines it.
fn element(declared: &[u32], args: &[u32]) -> Option<u32> {
    let mut found = UNKNOWN;
    for (ty, arg) in declared.iter().zip(args).filter(|(_, arg)| **arg != UNKNOWN) {
        let says = match *ty {
            ANYELEMENT | ANYNONARRAY | ANYENUM => *arg,
            ANYARRAY => item_of(*arg)?,
            ANYRANGE | ANYMULTIRANGE => element_of(*ty, *arg)?,
            _ => continue,
        };
        if found != UNKNOWN && found != says {
            return None;
        }
        found = says;
    }
    Some(found)
}

/// The concrete type of anycompatible.
fn compatible(declared: &[u32], args: &[u32]) -> Option<u32> {
    let mut says = Vec::new();
    for (ty, arg) in declared.iter().zip(args).filter(|(_, arg)| **arg != UNKNOWN) {
        match *ty {
            ANYCOMPATIBLE | ANYCOMPATIBLENONARRAY => says.push(*arg),
            ANYCOMPATIBLEARRAY => says.push(item_of(*arg)?),
            ANYCOMPATIBLERANGE | ANYCOMPATIBLEMULTIRANGE => says.push(element_of(*ty, *arg)?),
            _ => {}
        }
    }
    if says.is_empty() {
        // Nothing but untyped literals: they are text.
        const TEXT: u32 = 25;
        return Some(TEXT);
    }
    let common = common(&says).ok()?;
    says.iter().all(|ty| can_coerce(*ty, common, Reach::Implicit)).then_some(common)
}

/// Real types that stand in for polymorphic ones, so that the functions of a polymorphic aggregate can be chosen before any call.
pub mod witness {
    use super::*;

    /// No implicit cast leads away from `timestamptz`, and it has arrays, ranges and multiranges.
    const ELEMENT: u32 = 1184;
    const PLAIN: [u32; 4] = [ANYELEMENT, ANYARRAY, ANYRANGE, ANYMULTIRANGE];
    const COMPATIBLE: [u32; 4] =
        [ANYCOMPATIBLE, ANYCOMPATIBLEARRAY, ANYCOMPATIBLERANGE, ANYCOMPATIBLEMULTIRANGE];

    /// The witness of a polymorphic type. Any other type stays as it is.
    pub fn of(ty: u32) -> u32 {
        match ty {
            ANYARRAY | ANYCOMPATIBLEARRAY => array_of(ELEMENT).unwrap_or(ty),
            _ if is_any_range(ty) => range_over(ty, ELEMENT),
            _ if is_polymorphic(ty) => ELEMENT,
            _ => ty,
        }
    }

    /// The polymorphic type that a result stands for, if the `declared` arguments have witnesses.
    pub fn generalized(result: u32, declared: &[u32]) -> u32 {
        let Some(first) = declared.iter().find(|ty| is_polymorphic(**ty)) else { return result };
        let family = if is_determined(ANYELEMENT, &[*first]) { PLAIN } else { COMPATIBLE };
        family.into_iter().find(|ty| of(*ty) == result).unwrap_or(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INT4: u32 = 23;
    const INT8: u32 = 20;
    const TEXT: u32 = 25;
    const NUMERIC: u32 = 1700;
    const INT4_ARRAY: u32 = 1007;

    #[test]
    fn casts_reach_as_far_as_the_catalog_says() {
        assert!(can_coerce(INT4, INT8, Reach::Implicit));
        assert!(!can_coerce(INT8, INT4, Reach::Implicit));
        assert!(can_coerce(INT8, INT4, Reach::Assignment));
        assert!(!can_coerce(INT4, TEXT, Reach::Implicit));
        assert!(can_coerce(TEXT, INT4, Reach::Explicit));
        assert!(!can_coerce(INT4_ARRAY, OIDVECTOR, Reach::Implicit));
    }

    #[test]
    fn values_meet_in_the_type_that_holds_them() {
        assert_eq!(common(&[INT4, UNKNOWN, NUMERIC]), Ok(NUMERIC));
        assert_eq!(common(&[UNKNOWN]), Ok(TEXT));
        assert_eq!(common(&[INT4, TEXT]), Err((INT4, TEXT)));
    }

    #[test]
    fn polymorphic_types_become_real() {
        assert_eq!(real_types(&[ANYARRAY, ANYELEMENT], &[INT4_ARRAY, UNKNOWN]), Some(vec![INT4_ARRAY, INT4]));
        assert_eq!(real_types(&[ANYARRAY, ANYELEMENT], &[INT4_ARRAY, TEXT]), None);
        assert_eq!(real_types(&[ANYARRAY], &[INT4]), None);
    }
}
