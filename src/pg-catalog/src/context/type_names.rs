//! Finds enum types and row types by their oids and names.

use super::CatalogContext;
use super::selection::{CUT_NAME_BYTES_MIN, Selection, relations_with_type_name};
use quiver_catalog::domain_of;
use quiver_types::oids::{
    EXTENSION_TYPES, enum_of, extension_of, relation_of_row_type, row_array_type, row_type,
};
use std::collections::HashSet;

/// The schema and name of an enum type, a domain or the type of an extension, and whether the oid is that of arrays of it; `None`
/// for other types.
pub(crate) fn enum_type_of(context: &CatalogContext, oid: u32) -> Option<(u32, String, bool)> {
    if let Some(domain) = context.database.domains.get(&domain_of(oid)) {
        return Some((domain.schema, domain.name.clone(), oid != domain.oid));
    }
    if let Some(name) = extension_of(oid) {
        return Some((*context.database.extensions.get(name)?, name.to_owned(), oid % 2 == 1));
    }
    let (oid, is_array) = enum_of(oid)?;
    let found = context.database.types.get(&oid)?;
    Some((found.schema, found.name.clone(), is_array))
}

/// The type with a name in a schema.
pub(crate) fn enum_type_named(context: &CatalogContext, schema: u32, name: &str) -> Option<u32> {
    if let Some((oid, _)) = EXTENSION_TYPES.into_iter().find(|(_, own)| *own == name)
        && context.database.extensions.get(name) == Some(&schema)
    {
        return Some(oid);
    }
    let domains = context.database.domains.values().map(|it| (it.schema, &it.name, it.oid));
    let all = domains.chain(context.database.types.values().map(|it| (it.schema, &it.name, it.ty.oid)));
    let found = all.filter(|(own, item, _)| *own == schema && (*item == name || array_name(item) == name));
    found.map(|(_, item, oid)| (item != name, oid)).min().map(|(is_array, oid)| oid + u32::from(is_array))
}

/// The name of an array type, truncated to the maximum length of a name.
pub(crate) fn array_name(item: &str) -> String {
    const NAME_BYTES_MAX: usize = 63;
    let mut name = format!("_{item}");
    while name.len() > NAME_BYTES_MAX {
        name.pop();
    }
    name
}

/// Names are truncated to this many bytes.
pub(crate) const NAME_BYTES_MAX: usize = 63;

/// The properties of a relation that its row type shows.
pub(crate) struct Relation<'a> {
    pub(crate) oid: u32,
    pub(crate) schema: u32,
    pub(crate) name: &'a str,
    pub(crate) owner: u32,
}

pub(crate) fn relations<'a>(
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

/// The schema and name of the relation that has this row type or array type, and whether it is the array type. `None` for other
/// types and for a dropped relation.
pub(crate) fn relation_of(context: &CatalogContext, ty: u32) -> Option<(u32, String, bool)> {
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
pub(crate) fn row_type_named(context: &CatalogContext, schema: u32, name: &str) -> Option<u32> {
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
pub(crate) fn relation_named(context: &CatalogContext, schema: u32, name: &str) -> Option<u32> {
    let table = context.database.table_named(schema, name).map(|table| table.id.0);
    table
        .or_else(|| context.database.view_named(schema, name).map(|view| view.id.0))
        .or_else(|| Some(context.database.composite_named(schema, name)?.relation))
}

/// The selected relations, each with the name of its array type. All relations are visited only if one of these names may collide
/// with another.
pub(crate) fn named_arrays<'a>(
    context: &'a CatalogContext,
    selection: Selection<'_>,
) -> Vec<(Relation<'a>, String)> {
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

/// Every relation with the name of its array type: its own name after an underscore, or after several if that name is taken.
pub(crate) fn all_named_arrays(context: &CatalogContext) -> Vec<(Relation<'_>, String)> {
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
