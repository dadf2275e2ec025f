//! Converts names to oids and back, for the `regclass`, `regtype` and `regproc` casts and for `format_type`.

use super::CatalogContext;
pub(crate) use quiver_base::split_name;
use quiver_base::{Error, INFORMATION_SCHEMA, IndexId, IntervalModifier, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Privileges, Securable};
pub(crate) use quiver_functions::quote_ident;
use quiver_types::catalog::{PG_CATALOG, fixed};
use quiver_types::oids;
use std::collections::HashMap;
use std::sync::OnceLock;

/// Fixed relations of a schema by name.
fn fixed_relations() -> &'static HashMap<(u32, String), u32> {
    static RELATIONS: OnceLock<HashMap<(u32, String), u32>> = OnceLock::new();
    RELATIONS.get_or_init(|| {
        let Some(classes) = fixed().tables.get("pg_class") else { return HashMap::new() };
        let number =
            |row: &[Option<String>], column| classes.value(row, column).and_then(|it| it.parse::<u32>().ok());
        classes
            .rows
            .iter()
            .filter_map(|row| {
                let name = classes.value(row, "relname")?.to_owned();
                Some(((number(row, "relnamespace")?, name), number(row, "oid")?))
            })
            .collect()
    })
}

/// The relation (table, index, sequence, system relation) with this name in a schema.
pub(crate) fn relation_in(context: &CatalogContext, schema: u32, name: &str) -> Option<u32> {
    let own = context.database.relation_named(schema, name);
    own.or_else(|| fixed_relations().get(&(schema, name.to_owned())).copied())
}

/// `text::regclass`: an oid in digits, or a relation's name. `None` if there is none.
pub(crate) fn regclass(context: &CatalogContext, text: &str) -> Result<Option<u32>> {
    if let Ok(oid) = text.trim().parse() {
        return Ok(Some(oid));
    }
    let parts = split_name(text)?;
    Ok(match parts.as_slice() {
        [name] => context.search_path().into_iter().find_map(|schema| relation_in(context, schema, name)),
        [.., schema, name] => {
            let schema = context.database.schema_named(schema);
            if let Some(schema) = schema {
                context.access().require(Securable::Schema(schema.id), Privileges::USAGE)?;
            }
            schema.and_then(|schema| relation_in(context, schema.id, name))
        }
        [] => None,
    })
}

/// A relation's schema and name.
pub(crate) fn relation(context: &CatalogContext, oid: u32) -> Option<(u32, String)> {
    if let Some(table) = context.database.tables.get(&TableId(oid)) {
        return Some((table.schema, table.name.clone()));
    }
    if let Some((table, at)) = context.database.index(IndexId(oid)) {
        return Some((table.schema, table.indexes[at].name.clone()));
    }
    if let Some(sequence) = context.database.sequences.get(&TableId(oid)) {
        return Some((sequence.schema, sequence.name.clone()));
    }
    if let Some(view) = context.database.views.get(&TableId(oid)) {
        return Some((view.schema, view.name.clone()));
    }
    if let Some(composite) = context.database.composites.get(&oids::row_type(oid)) {
        return Some((composite.schema, composite.name.clone()));
    }
    let ((schema, name), _) = fixed_relations().iter().find(|(_, fixed)| **fixed == oid)?;
    Some((*schema, name.clone()))
}

/// The text form of a relation's oid: its name, qualified unless the search path finds it, or the number if it does not exist.
pub(crate) fn regclass_name(context: &CatalogContext, oid: u32) -> String {
    match relation(context, oid) {
        None if oid == 0 => "-".to_owned(),
        None => oid.to_string(),
        Some((schema, name)) if context.is_visible(schema, &name) => quote_ident(&name),
        Some((schema, name)) => {
            format!("{}.{}", quote_ident(&context.schema_name(schema)), quote_ident(&name))
        }
    }
}

/// The columns of `pg_type` that `format_type` and `regtype` need.
#[derive(Debug)]
pub(crate) struct TypeName {
    pub(crate) name: String,
    pub(crate) schema: u32,
    /// The element type of a true array.
    pub(crate) item: Option<u32>,
}

/// pg_type's names by oid.
pub(crate) fn types() -> &'static HashMap<u32, TypeName> {
    static TYPES: OnceLock<HashMap<u32, TypeName>> = OnceLock::new();
    TYPES.get_or_init(|| {
        let Some(table) = fixed().tables.get("pg_type") else { return HashMap::new() };
        let number =
            |row: &[Option<String>], column| table.value(row, column).and_then(|it| it.parse::<u32>().ok());
        let read = |row: &Vec<Option<String>>| {
            let name = table.value(row, "typname")?.to_owned();
            let is_array =
                name.starts_with('_') && (table.value(row, "typcategory") == Some("A") || name == "_record");
            let item = number(row, "typelem").filter(|_| is_array);
            Some((number(row, "oid")?, TypeName { name, schema: number(row, "typnamespace")?, item }))
        };
        table.rows.iter().filter_map(read).collect()
    })
}

/// `format_type(oid, typmod)`.
pub(crate) fn format_type(oid: u32, modifier: Option<i32>) -> String {
    if oid == 0 {
        return "-".to_owned();
    }
    let Some(found) = types().get(&oid) else { return "???".to_owned() };
    if let Some(item) = found.item {
        return format!("{}[]", format_type(item, modifier));
    }
    let length = modifier.filter(|it| *it >= 0);
    let name = match found.name.as_str() {
        "bool" => "boolean",
        "int2" => "smallint",
        "int4" => "integer",
        "int8" => "bigint",
        "float4" => "real",
        "float8" => "double precision",
        "bpchar" if modifier.is_none() => "character",
        "bpchar" => {
            return length.map_or_else(|| "bpchar".to_owned(), |it| format!("character({})", it - 4));
        }
        "varchar" => return with_length("character varying", length.map(|it| it - 4)),
        "char" => "\"char\"",
        "numeric" => {
            return match length {
                Some(packed) => {
                    let packed = packed - 4;
                    format!("numeric({},{})", (packed >> 16) & 0xffff, ((packed & 0x7ff) ^ 1024) - 1024)
                }
                None => "numeric".to_owned(),
            };
        }
        // The bare word `bit` means `bit(1)`, so the type without a length is quoted.
        "bit" if modifier.is_some() && length.is_none() => "\"bit\"",
        // `interval` is a keyword, but it names a type without quotes.
        "interval" => return SqlType::Interval(length.and_then(IntervalModifier::unpacked)).to_string(),
        "bit" => return with_length("bit", length),
        "varbit" => return with_length("bit varying", length),
        "time" => return format!("{} without time zone", with_length("time", length)),
        "timetz" => return format!("{} with time zone", with_length("time", length)),
        "timestamp" => return format!("{} without time zone", with_length("timestamp", length)),
        "timestamptz" => return format!("{} with time zone", with_length("timestamp", length)),
        "vector" | "halfvec" | "sparsevec" => return with_length(&found.name, length),
        name if found.schema == PG_CATALOG || oid >= 15_000 => return quote_ident(name),
        name => return format!("information_schema.{}", quote_ident(name)),
    };
    name.to_owned()
}

fn with_length(name: &str, length: Option<i32>) -> String {
    length.map_or_else(|| name.to_owned(), |length| format!("{name}({length})"))
}

/// The schema and name of a user-defined type or a relation's row type, and whether the oid is that of its array type.
pub(crate) fn made_type(context: &CatalogContext, oid: u32) -> Option<(u32, String, bool)> {
    crate::context::type_names::relation_of(context, oid)
        .or_else(|| crate::context::type_names::enum_type_of(context, oid))
}

/// `format_type(oid, typmod)` of any type, relations' own included.
pub(crate) fn type_text(context: &CatalogContext, oid: u32, modifier: Option<i32>) -> String {
    if let Some(of_items) = modifier.and_then(oids::multi_array_modifier) {
        let name = type_text(context, oid, Some(of_items));
        return if name.ends_with("[]") { name + "[]" } else { name };
    }
    let Some((schema, name, is_array)) = made_type(context, oid) else {
        let name = format_type(oid, modifier);
        return match super::vector_schema::of_type(&context.database, oid) {
            Some(schema) if !context.search_path().contains(&schema.id) => {
                format!("{}.{name}", quote_ident(&schema.name))
            }
            _ => name,
        };
    };
    let name = match context.is_type_visible(schema, &name) {
        true => quote_ident(&name),
        false => format!("{}.{}", quote_ident(&context.schema_name(schema)), quote_ident(&name)),
    };
    if is_array { format!("{name}[]") } else { name }
}

/// The text form of a type's oid.
pub(crate) fn regtype_name(context: &CatalogContext, oid: u32) -> String {
    let known = oid == 0 || types().contains_key(&oid) || made_type(context, oid).is_some();
    if known { type_text(context, oid, None) } else { oid.to_string() }
}

/// `text::regtype`: an oid in digits, SQL's spelling of a type, or pg_type's. `None` if there is none.
pub(crate) fn regtype(context: &CatalogContext, text: &str) -> Result<Option<u32>> {
    let text = text.trim();
    if let Ok(oid) = text.parse() {
        return Ok(Some(oid));
    }
    if let Some(item) = without_dimensions(text) {
        let Some(item) = regtype(context, item)? else { return Ok(None) };
        return Ok(match oids::relation_of_row_type(item) {
            Some((relation, _)) => Some(oids::row_array_type(relation)),
            None if oids::enum_of(item).is_some() || oids::extension_of(item).is_some() => Some(item | 1),
            None => types().iter().find(|(_, it)| it.item == Some(item)).map(|(oid, _)| *oid),
        });
    }
    if let Some(oid) = spelled_type(text) {
        return Ok(Some(oid));
    }
    // Only a built-in type can have a modifier, as in `public.vector(3)`.
    let modified = text.strip_suffix(')').and_then(|it| it.rsplit_once('(')).map(|(name, _)| name);
    let parts = split_name(modified.unwrap_or(text))?;
    let Some(name) = parts.last() else { return Ok(None) };
    let fixed = |schema: u32| {
        types().iter().find(|(_, it)| it.name == *name && it.schema == schema).map(|(oid, _)| *oid)
    };
    let made = |schema: u32| {
        crate::context::type_names::row_type_named(context, schema, name)
            .or_else(|| crate::context::type_names::enum_type_named(context, schema, name))
    };
    let in_schema = |schema: u32| fixed(schema).or_else(|| made(schema).filter(|_| modified.is_none()));
    Ok(match parts.len() {
        // The extension's types are found regardless of the search path.
        1 => context.search_path().into_iter().find_map(in_schema).or_else(|| fixed_type(name)),
        count => {
            let schema = context.database.schema_named(&parts[count - 2]);
            // The fixed rows list the types of the extension in `public`, wherever it is installed.
            let of_extension = |schema: u32| {
                let is_there = |oid: &u32| {
                    super::vector_schema::of_type(&context.database, *oid).is_some_and(|it| it.id == schema)
                };
                fixed_type(name).filter(is_there)
            };
            schema.and_then(|schema| in_schema(schema.id).or_else(|| of_extension(schema.id)))
        }
    })
}

/// Finds a type in the fixed rows of `pg_type` by its name in any schema, or by its SQL spelling.
pub(crate) fn fixed_type(name: &str) -> Option<u32> {
    spelled_type(name).or_else(|| types().iter().find(|(_, it)| it.name == name).map(|(oid, _)| *oid))
}

/// The type of the items, if the name is that of an array. All numbers and sizes of dimensions name the same type.
fn without_dimensions(text: &str) -> Option<&str> {
    let mut item = text;
    while let Some((before, size)) = item.strip_suffix(']').and_then(|it| it.rsplit_once('['))
        && size.trim().bytes().all(|it| it.is_ascii_digit())
    {
        item = before.trim_end();
    }
    let keyword =
        item.rsplit_once(char::is_whitespace).filter(|(_, last)| last.eq_ignore_ascii_case("array"));
    Some(keyword.map_or(item, |(before, _)| before)).filter(|item| item.len() < text.len())
}

/// The words of a type's name with single spaces between them, and the modifier that stood in parentheses among them.
fn without_modifier(text: &str) -> (String, String) {
    let (before, rest) = text.split_once('(').unwrap_or((text, ""));
    let (modifier, after) = rest.split_once(')').unwrap_or((rest, ""));
    (
        before.split_whitespace().chain(after.split_whitespace()).collect::<Vec<_>>().join(" "),
        modifier.trim().to_owned(),
    )
}

/// The names in a list of types. A comma in a modifier or between quotes separates none.
pub(crate) fn type_list(text: &str) -> impl Iterator<Item = &str> {
    let (mut depth, mut is_quoted) = (0, false);
    let separates = move |character: char| {
        match character {
            '"' => is_quoted = !is_quoted,
            '(' if !is_quoted => depth += 1,
            ')' if !is_quoted => depth -= 1,
            _ => {}
        }
        character == ',' && depth == 0 && !is_quoted
    };
    text.split(separates).filter(|name| !name.trim().is_empty())
}

/// Finds a type by its SQL spelling.
fn spelled_type(text: &str) -> Option<u32> {
    let (bare, modifier) = without_modifier(&text.to_lowercase());
    let alias = match bare.as_str() {
        "int" => "integer",
        "decimal" | "dec" => "numeric",
        "timestamp" => "timestamp without time zone",
        "timestamptz" => "timestamp with time zone",
        "time" => "time without time zone",
        "varchar" => "character varying",
        "char" => "character",
        "float" if modifier.parse().is_ok_and(|bits: u8| bits <= 24) => "real",
        "float" => "double precision",
        other => other,
    };
    SqlType::parse(alias).map(|ty| oids::type_oid(&ty)).filter(|oid| oids::extension_of(*oid).is_none())
}

/// A function's name and schema.
#[derive(Debug)]
struct FunctionName {
    name: String,
    schema: u32,
    /// Whether other functions have the same name.
    overloaded: bool,
}

/// Functions by oid.
fn functions() -> &'static HashMap<u32, FunctionName> {
    static FUNCTIONS: OnceLock<HashMap<u32, FunctionName>> = OnceLock::new();
    FUNCTIONS.get_or_init(|| {
        let Some(table) = fixed().tables.get("pg_proc") else { return HashMap::new() };
        let mut count: HashMap<&str, usize> = HashMap::new();
        for row in &table.rows {
            *count.entry(table.value(row, "proname").unwrap_or_default()).or_default() += 1;
        }
        let read = |row: &Vec<Option<String>>| {
            let name = table.value(row, "proname")?;
            let overloaded = count.get(name).is_some_and(|count| *count > 1);
            let schema = table.value(row, "pronamespace")?.parse().ok()?;
            let oid = table.value(row, "oid")?.parse().ok()?;
            Some((oid, FunctionName { name: name.to_owned(), schema, overloaded }))
        };
        table.rows.iter().filter_map(read).collect()
    })
}

/// The text form of a function's oid. The name is qualified if it is overloaded.
pub(crate) fn regproc_name(oid: u32) -> String {
    match functions().get(&oid) {
        None if oid == 0 => "-".to_owned(),
        None => oid.to_string(),
        Some(found) if found.overloaded => {
            let schema = match found.schema {
                PG_CATALOG => "pg_catalog",
                schema if schema == INFORMATION_SCHEMA => "information_schema",
                _ => "public",
            };
            format!("{schema}.{}", quote_ident(&found.name))
        }
        Some(found) => quote_ident(&found.name),
    }
}

/// `text::regproc`: the one function with this name.
pub(crate) fn regproc(text: &str) -> Result<Option<u32>> {
    if let Ok(oid) = text.trim().parse() {
        return Ok(Some(oid));
    }
    let parts = split_name(text)?;
    let Some(name) = parts.last() else { return Ok(None) };
    let mut found = functions().iter().filter(|(_, it)| it.name == *name).map(|(oid, _)| *oid);
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => {
            Err(Error::new(SqlState::AMBIGUOUS_FUNCTION, format!("more than one function named \"{text}\"")))
        }
        (one, _) => Ok(one),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_print_as_postgresql_prints_them() {
        assert_eq!(format_type(1043, Some(54)), "character varying(50)");
        assert_eq!(format_type(1700, Some(655_366)), "numeric(10,2)");
        assert_eq!(format_type(1009, Some(-1)), "text[]");
        assert_eq!(format_type(15_001, Some(3)), "vector(3)");
        assert_eq!(format_type(1184, None), "timestamp with time zone");
        assert_eq!(format_type(999_999, None), "???");
        for name in ["integer", "int4", "INT"] {
            assert_eq!(fixed_type(name), Some(23), "{name}");
        }
        assert_eq!(fixed_type("_text"), Some(1009));
        assert_eq!(fixed_type("vector"), Some(15_001));
        assert_eq!(fixed_type("nothing"), None);
    }

    #[test]
    fn names_split_and_quote() {
        assert_eq!(split_name("Public.\"My \"\"T\"").expect("valid"), ["public", "My \"T"]);
        assert!(split_name("a..b").is_err());
        assert_eq!(quote_ident("select"), "\"select\"");
        assert_eq!(quote_ident("ok_1"), "ok_1");
        assert_eq!(quote_ident("Ok"), "\"Ok\"");
    }
}
