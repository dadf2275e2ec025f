//! The types that tables, views and composite types bring along: one of their rows, and one of arrays of these.

use super::context::CatalogContext;
use super::enum_types;
use super::privileges::acl_cell;
use super::relations::PG_CLASS;
use super::rows::Rows;
use super::selection::{CUT_NAME_BYTES_MIN, Selection, relations_with_type_name};
use quiver_cluster::Securable;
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

fn relations<'a>(
    context: &'a CatalogContext,
    selection: Selection<'_>,
) -> impl Iterator<Item = Relation<'a>> + use<'a> {
    let tables = selection.tables(context).into_iter().map(|it| Relation {
        oid: it.id.0,
        schema: it.schema,
        name: &it.name,
        owner: it.owner,
    });
    let views = selection.views(context).into_iter().map(|it| Relation {
        oid: it.id.0,
        schema: it.schema,
        name: &it.name,
        owner: it.owner,
    });
    let composites = selection.composites(context).into_iter().map(|it| Relation {
        oid: it.relation,
        schema: it.schema,
        name: &it.name,
        owner: it.owner,
    });
    tables.chain(views).chain(composites)
}

/// The schema and name of the relation whose rows, or arrays of them, are of a type; `None` for other types and where it is gone.
pub(super) fn relation_of(context: &CatalogContext, ty: u32) -> Option<(u32, String, bool)> {
    let (relation, is_array) = relation_of_row_type(ty)?;
    let id = quiver_base::TableId(relation);
    let database = &context.database;
    let table = database.tables.get(&id).map(|it| (it.schema, &it.name));
    let composite = database.composites.get(&row_type(relation)).map(|it| (it.schema, &it.name));
    let (schema, name) =
        table.or(composite).or_else(|| database.views.get(&id).map(|it| (it.schema, &it.name)))?;
    Some((schema, name.clone(), is_array))
}

/// The type with a name in a schema.
pub(super) fn named(context: &CatalogContext, schema: u32, name: &str) -> Option<u32> {
    if let Some(relation) = relation_named(context, schema, name) {
        return Some(row_type(relation));
    }
    if !name.starts_with('_') {
        return None;
    }
    let candidates = relations_with_type_name(&context.database, name);
    let arrays = named_arrays(context, Selection { objects: candidates.as_ref(), names: None });
    let found = arrays.into_iter().find(|(it, array)| it.schema == schema && array == name);
    found.map(|(relation, _)| row_array_type(relation.oid))
}

/// The table, view or composite type with a name in a schema.
fn relation_named(context: &CatalogContext, schema: u32, name: &str) -> Option<u32> {
    let table = context.database.table_named(schema, name).map(|table| table.id.0);
    table
        .or_else(|| context.database.view_named(schema, name).map(|view| view.id.0))
        .or_else(|| Some(context.database.composite_named(schema, name)?.relation))
}

/// The selected relations, each with the name of its array type. All relations are visited only if one of these names may collide with another.
fn named_arrays<'a>(context: &'a CatalogContext, selection: Selection<'_>) -> Vec<(Relation<'a>, String)> {
    let without_collision = |relation: Relation<'a>| {
        let name = format!("_{}", relation.name);
        let is_free = !relation.name.starts_with('_')
            && name.len() < CUT_NAME_BYTES_MIN
            && relation_named(context, relation.schema, &name).is_none();
        is_free.then_some((relation, name))
    };
    relations(context, selection).map(without_collision).collect::<Option<_>>().unwrap_or_else(|| {
        all_named_arrays(context)
            .into_iter()
            .filter(|(relation, _)| selection.contains(relation.oid))
            .collect()
    })
}

/// Every relation with the name of the type of arrays of its rows: an underscore before its own, and more where that is taken.
fn all_named_arrays(context: &CatalogContext) -> Vec<(Relation<'_>, String)> {
    let mut taken: HashSet<(u32, String)> =
        relations(context, Selection::default()).map(|it| (it.schema, it.name.to_owned())).collect();
    let mut named = Vec::new();
    for relation in relations(context, Selection::default()) {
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

/// The generated rows of pg_type: enums, domains, and the types of relations.
pub(super) fn pg_type(context: &CatalogContext, rows: &mut Rows<'_>) {
    // Functions of records and arrays by their oids.
    const RECORD: [u32; 4] = [2290, 2291, 2402, 2403];
    const ARRAY: [u32; 4] = [750, 751, 2400, 2401];
    const SUBSCRIPT: u32 = 6179;
    const ANALYZE: u32 = 3816;
    enum_types::pg_type(context, rows);
    super::domains::pg_type(context, rows);
    super::citext::pg_type(context, rows);
    for (relation, array) in named_arrays(context, rows.selection()) {
        let mut push = |name: &str, is_array: bool| {
            let (of_rows, of_arrays) = (row_type(relation.oid), row_array_type(relation.oid));
            let [input, output, receive, send] = if is_array { ARRAY } else { RECORD };
            let only = |wanted: bool, oid: u32| if is_array == wanted { oid } else { 0 };
            rows.push([
                ("oid", if is_array { of_arrays } else { of_rows }.into()),
                ("typname", name.into()),
                ("typnamespace", relation.schema.into()),
                ("typowner", relation.owner.into()),
                acl_cell(context, rows, "typacl", Securable::Type(of_rows + u32::from(is_array))),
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
}

/// pg_depend: a row type goes with its relation, the type of arrays with the row type.
pub(super) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    const PG_TYPE: u32 = 1247;
    for relation in relations(context, rows.selection()) {
        let (of_rows, of_arrays) = (row_type(relation.oid), row_array_type(relation.oid));
        let mut of_relation = [(PG_TYPE, of_rows), (PG_CLASS, relation.oid)];
        // The relation of a composite type belongs to the type.
        if context.database.composites.contains_key(&of_rows) {
            of_relation.reverse();
        }
        for [(own_class, object), (class, on)] in [of_relation, [(PG_TYPE, of_arrays), (PG_TYPE, of_rows)]] {
            rows.push([
                ("classid", own_class.into()),
                ("objid", object.into()),
                ("refclassid", class.into()),
                ("refobjid", on.into()),
                ("deptype", "i".into()),
            ]);
        }
    }
}
