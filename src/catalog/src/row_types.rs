//! The types that tables and views bring along: one of their rows, and one of arrays of these.

use super::context::CatalogContext;
use super::enum_types;
use super::relations::PG_CLASS;
use super::rows::Rows;
use quiver_base::Result;
use quiver_types::catalog::fixed;
use quiver_types::oids::{relation_of_row_type, row_array_type, row_type};
use std::collections::HashSet;

/// Names are cut to this many bytes.
const NAME_BYTES_MAX: usize = 63;

/// What a relation's row type says of it.
struct Relation<'a> {
    oid: u32,
    schema: u32,
    name: &'a str,
    owner: u32,
}

fn relations(context: &CatalogContext) -> impl Iterator<Item = Relation<'_>> {
    let tables = context.tables().map(|it| Relation {
        oid: it.id.0,
        schema: it.schema,
        name: &it.name,
        owner: it.owner,
    });
    let views = context.database.views.values().map(|it| Relation {
        oid: it.id.0,
        schema: it.schema,
        name: &it.name,
        owner: it.owner,
    });
    tables.chain(views)
}

/// The schema and name of the relation whose rows, or arrays of them, are of a type; `None` for other types and where it is gone.
pub(super) fn relation_of(context: &CatalogContext, ty: u32) -> Option<(u32, String, bool)> {
    let (relation, is_array) = relation_of_row_type(ty)?;
    let id = quiver_base::TableId(relation);
    let database = &context.database;
    let table = database.tables.get(&id).map(|it| (it.schema, &it.name));
    let (schema, name) = table.or_else(|| database.views.get(&id).map(|it| (it.schema, &it.name)))?;
    Some((schema, name.clone(), is_array))
}

/// The type with a name in a schema.
pub(super) fn named(context: &CatalogContext, schema: u32, name: &str) -> Option<u32> {
    let own = relations(context).find(|it| it.schema == schema && it.name == name);
    if let Some(relation) = own {
        return Some(row_type(relation.oid));
    }
    if !name.starts_with('_') {
        return None;
    }
    let arrays = named_arrays(context);
    let found = arrays.into_iter().find(|(it, array)| it.schema == schema && array == name);
    found.map(|(relation, _)| row_array_type(relation.oid))
}

/// Every relation with the name of the type of arrays of its rows: an underscore before its own, and more where that is taken.
fn named_arrays(context: &CatalogContext) -> Vec<(Relation<'_>, String)> {
    let mut taken: HashSet<(u32, String)> =
        relations(context).map(|it| (it.schema, it.name.to_owned())).collect();
    let mut named = Vec::new();
    for relation in relations(context) {
        let mut name = relation.name.to_owned();
        loop {
            name.insert(0, '_');
            while name.len() > NAME_BYTES_MAX {
                name.pop();
            }
            if taken.insert((relation.schema, name.clone())) || name.bytes().all(|byte| byte == b'_') {
                break;
            }
        }
        named.push((relation, name));
    }
    named
}

/// pg_type: PostgreSQL's and the extension's, and those of relations.
pub(super) fn pg_type(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    // Functions of records and arrays by their oids.
    const RECORD: [u32; 4] = [2290, 2291, 2402, 2403];
    const ARRAY: [u32; 4] = [750, 751, 2400, 2401];
    const SUBSCRIPT: u32 = 6179;
    const ANALYZE: u32 = 3816;
    if let Some(table) = fixed().tables.get("pg_type") {
        rows.push_fixed(table)?;
    }
    enum_types::pg_type(context, rows);
    super::domains::pg_type(context, rows);
    for (relation, array) in named_arrays(context) {
        let mut push = |name: &str, is_array: bool| {
            let (of_rows, of_arrays) = (row_type(relation.oid), row_array_type(relation.oid));
            let [input, output, receive, send] = if is_array { ARRAY } else { RECORD };
            let only = |wanted: bool, oid: u32| if is_array == wanted { oid } else { 0 };
            rows.push([
                ("oid", if is_array { of_arrays } else { of_rows }.into()),
                ("typname", name.into()),
                ("typnamespace", relation.schema.into()),
                ("typowner", relation.owner.into()),
                ("typlen", (-1).into()),
                ("typtype", if is_array { "b" } else { "c" }.into()),
                ("typcategory", if is_array { "A" } else { "C" }.into()),
                ("typisdefined", true.into()),
                ("typdelim", ",".into()),
                ("typrelid", only(false, relation.oid).into()),
                ("typsubscript", only(true, SUBSCRIPT).into()),
                ("typelem", only(true, of_rows).into()),
                ("typarray", only(false, of_arrays).into()),
                ("typinput", input.into()),
                ("typoutput", output.into()),
                ("typreceive", receive.into()),
                ("typsend", send.into()),
                ("typanalyze", only(true, ANALYZE).into()),
                ("typalign", "d".into()),
                ("typstorage", "x".into()),
                ("typtypmod", (-1).into()),
            ]);
        };
        push(relation.name, false);
        push(&array, true);
    }
    Ok(())
}

/// pg_depend: a row type goes with its relation, the type of arrays with the row type.
pub(super) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    const PG_TYPE: u32 = 1247;
    for relation in relations(context) {
        let (of_rows, of_arrays) = (row_type(relation.oid), row_array_type(relation.oid));
        for (object, class, on) in [(of_rows, PG_CLASS, relation.oid), (of_arrays, PG_TYPE, of_rows)] {
            rows.push([
                ("classid", PG_TYPE.into()),
                ("objid", object.into()),
                ("refclassid", class.into()),
                ("refobjid", on.into()),
                ("deptype", "i".into()),
            ]);
        }
    }
}
