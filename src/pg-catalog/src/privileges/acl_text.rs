//! The text form of `aclitem`, such as `alice=r*w/bob`, and the functions that make and take apart such values.

use crate::context::CatalogContext;
use crate::context::call::{Arguments, Body, Returns, Value, missing, oid, text};
use arrow::array::{Array, AsArray};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Acl, AclItem, BOOTSTRAP_ROLE, Catalog, ObjectKind, PUBLIC_ROLE, Privileges};
use quiver_types::decode::value_from_text;

/// The four lists are the columns of `aclexplode`.
pub(crate) const ACL_FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("acldefault", Returns::Texts, acldefault),
    ("makeaclitem", Returns::Text, makeaclitem),
    ("acl_grantors_list", Returns::Oids, |context, args| {
        exploded(context, args, Value::Ints, |item, _, _| item.grantor.into())
    }),
    ("acl_grantees_list", Returns::Oids, |context, args| {
        exploded(context, args, Value::Ints, |item, _, _| item.grantee.into())
    }),
    ("acl_privileges_list", Returns::Texts, |context, args| {
        exploded(context, args, Value::Texts, |_, _, keyword| keyword.to_owned())
    }),
    ("acl_grant_options_list", Returns::Bools, |context, args| {
        exploded(context, args, Value::Bools, |item, privilege, _| item.grantable.contains(privilege))
    }),
];

/// Each item of an ACL as text.
pub(super) fn item_texts(catalog: &Catalog, acl: &Acl) -> Vec<String> {
    acl.items.iter().map(|item| item_text(catalog, item)).collect()
}

fn item_text(catalog: &Catalog, item: &AclItem) -> String {
    let name = |role| match catalog.role_name(role) {
        Some(name) if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') => {
            name.to_owned()
        }
        Some(name) => format!("\"{}\"", name.replace('"', "\"\"")),
        None => role.to_string(),
    };
    let mut text = if item.grantee == PUBLIC_ROLE { String::new() } else { name(item.grantee) };
    text.push('=');
    for (privilege, _, letter) in item.privileges.each() {
        text.push(letter);
        text.extend(item.grantable.contains(privilege).then_some('*'));
    }
    format!("{text}/{}", name(item.grantor))
}

/// Splits a role name, which may be quoted, from the start of `text`.
fn split_role(text: &str) -> (String, &str) {
    let (mut name, mut is_quoted) = (String::new(), false);
    let mut characters = text.char_indices().peekable();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' if is_quoted && characters.next_if(|(_, next)| *next == '"').is_some() => name.push('"'),
            '"' => is_quoted = !is_quoted,
            '=' | '/' if !is_quoted => return (name, &text[at..]),
            other => name.push(other),
        }
    }
    (name, "")
}

/// Reads one item. `role` gives the oid for a name.
pub(super) fn parse_item(text: &str, role: &dyn Fn(&str) -> Result<u32>) -> Result<AclItem> {
    let invalid = |message: &str| Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
    let (grantee, rest) = split_role(text.trim());
    let rest = rest.strip_prefix('=').ok_or_else(|| invalid("missing \"=\" sign"))?;
    let (letters, grantor) = rest.split_once('/').map_or((rest, None), |(a, b)| (a, Some(split_role(b).0)));
    let grantee = if grantee.is_empty() { PUBLIC_ROLE } else { role(&grantee)? };
    let grantor = grantor.map_or(Ok(BOOTSTRAP_ROLE), |name| role(&name))?;
    let (mut item, mut last) = (AclItem::new(grantee, grantor, Privileges::NONE), Privileges::NONE);
    for letter in letters.chars() {
        if letter == '*' {
            item.grantable |= last;
            continue;
        }
        last = Privileges::of_letter(letter)
            .ok_or_else(|| invalid("invalid mode character: must be one of \"arwdDxtXUCTcsA\""))?;
        item.privileges |= last;
    }
    Ok(item)
}

/// One column of `aclexplode`, which has a row for each privilege of each item.
fn exploded<T>(
    context: &CatalogContext,
    args: Arguments<'_>,
    list: fn(Vec<T>) -> Value,
    value: fn(&AclItem, Privileges, &str) -> T,
) -> Result<Value> {
    let (array, style) = (SqlType::Array(Box::new(SqlType::Text)), context.settings.input_style(0));
    let literal = text(args, 0).map(|text| value_from_text(&array, text, &style)).transpose()?;
    let texts = match literal.as_ref().map_or(args, std::slice::from_ref) {
        [any] if any.is_null() => return Ok(Value::Null),
        [ScalarValue::List(lists)] => arrow::compute::cast(&lists.value(0), &DataType::Utf8)?,
        _ => {
            let message = "function aclexplode takes one argument of type aclitem[]";
            return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message));
        }
    };
    if texts.null_count() > 0 {
        return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "ACL arrays must not contain null values"));
    }
    let role = |name: &str| {
        let known = context.catalog.role_id(name).or_else(|| name.parse().ok());
        known.ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "role", name))
    };
    let mut values = Vec::new();
    for text in texts.as_string::<i32>().iter().flatten() {
        let item = parse_item(text, &role)?;
        values.extend(item.privileges.each().map(|(privilege, keyword, _)| value(&item, privilege, keyword)));
    }
    Ok(list(values))
}

fn acldefault(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let (Some(letter), Some(owner)) = (text(args, 0), oid(args, 1)) else { return Ok(Value::Null) };
    let of_kind = |kind| Acl::default_for(kind, owner);
    let of_owner = |privileges| Acl { items: vec![AclItem::new(owner, owner, privileges)] };
    let acl = match letter {
        "c" => of_kind(ObjectKind::Column),
        "r" => of_kind(ObjectKind::Table),
        "s" => of_kind(ObjectKind::Sequence),
        "d" => of_kind(ObjectKind::Database),
        "f" => of_kind(ObjectKind::Function),
        "n" => of_kind(ObjectKind::Schema),
        // A language has the privileges of a type.
        "T" | "l" => of_kind(ObjectKind::Type),
        "L" => of_owner(Privileges::SELECT | Privileges::UPDATE),
        "p" => of_owner(Privileges::SET | Privileges::ALTER_SYSTEM),
        "t" => of_owner(Privileges::CREATE),
        "F" | "S" => of_owner(Privileges::USAGE),
        other => {
            let message = format!("unrecognized object type abbreviation: {other}");
            return Err(Error::new(SqlState::INTERNAL_ERROR, message));
        }
    };
    Ok(Value::Texts(item_texts(&context.catalog, &acl)))
}

fn makeaclitem(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let (Some(grantee), Some(grantor), Some(keywords), Some(ScalarValue::Boolean(Some(is_grantable)))) =
        (oid(args, 0), oid(args, 1), text(args, 2), args.get(3))
    else {
        return Ok(Value::Null);
    };
    let mut privileges = Privileges::NONE;
    for keyword in keywords.split(',').map(str::trim) {
        privileges |= Privileges::named(keyword).ok_or_else(|| unrecognized(keyword))?;
    }
    let grantable = if *is_grantable { privileges } else { Privileges::NONE };
    Ok(Value::Text(item_text(&context.catalog, &AclItem { grantee, grantor, privileges, grantable })))
}

/// The error for a privilege that a function does not know.
pub(super) fn unrecognized(keyword: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized privilege type: \"{keyword}\""))
}
