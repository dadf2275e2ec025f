//! Checks the catalog edits that a DDL statement has made, whichever clause made them: new and moved objects need CREATE on their schema,
//! new columns need USAGE on their types, and so on. An error here undoes the statement like any other.

use super::authorize::Authority;
use super::names::Names;
use quiver_base::{Error, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Access, CatalogEdit, Database, ObjectKind, Privileges, Protected, Securable};
use quiver_parser::ddl::Ddl;
use quiver_types::oids::told_oid;
use std::collections::BTreeSet;

/// Checks a statement's edits. `names` holds the role's privileges before the edits, and `after` those after them.
pub(super) fn check(
    statement: &Ddl,
    authority: Authority,
    names: &Names<'_>,
    after: &Access,
    edits: &[CatalogEdit],
) -> Result<()> {
    // The elements of CREATE SCHEMA were checked one by one, and PostgreSQL checks no further for the others.
    if matches!(
        statement,
        Ddl::CreateSchema(_) | Ddl::CreateExtension(_) | Ddl::ReassignOwned { .. } | Ddl::DropOwned { .. }
    ) {
        return Ok(());
    }
    let before = names.access;
    let objects: BTreeSet<Securable> = edits.iter().filter_map(|edit| Some(edit.securable()?.1)).collect();
    for object in objects {
        check_linked_sequence(before.database(), after.database(), object)?;
        if before.is_superuser() {
            continue;
        }
        let (old, new) = (before.database().protected(object), after.database().protected(object));
        if let Some(old) = &old {
            if let Ddl::Truncate(_) = statement {
                check_truncated(before, old)?;
            }
            // Open access to one object does not let a cascade destroy another that has been protected.
            let loses_data =
                new.is_none() || columns(after.database(), object) < columns(before.database(), object);
            if authority == Authority::OpenAccess
                && loses_data
                && !before.may_alter(old)
                && !is_linked(before, old)
            {
                return Err(old.not_owned());
            }
        }
        if authority == Authority::OpenAccess {
            check_redefined_view(statement, before, after.database(), object)?;
        }
        if let Some(new) = &new {
            check_place(before, after, old.as_ref(), new)?;
            let known = types(before.database(), object);
            types(after.database(), object).difference(&known).try_for_each(|ty| names.require_type(*ty))?;
        }
    }
    Ok(())
}

fn relation_id(object: Securable) -> Option<TableId> {
    match object {
        Securable::Relation(id) => Some(id),
        _ => None,
    }
}

/// The table that owns a sequence.
fn linked_table(database: &Database, object: Securable) -> Option<TableId> {
    Some(database.sequences.get(&relation_id(object)?)?.owned_by?.0)
}

/// Whether the object is a sequence that belongs to a table, and shares that table's fate.
fn is_linked(access: &Access, object: &Protected) -> bool {
    linked_table(access.database(), object.securable).is_some()
}

/// OWNED BY links a sequence only to a table of the same owner. The releases without privileges did not ask for that.
fn check_linked_sequence(before: &Database, after: &Database, object: Securable) -> Result<()> {
    let table = linked_table(after, object).filter(|table| linked_table(before, object) != Some(*table));
    let owner = |object| after.protected(object).map(|it| it.owner);
    if after.open_access || table.is_none_or(|table| owner(Securable::Relation(table)) == owner(object)) {
        return Ok(());
    }
    let message = "sequence must have same owner as table it is linked to";
    Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
}

/// TRUNCATE needs its privilege on the tables that CASCADE adds, and RESTART IDENTITY needs ownership of the sequences. A partition is
/// covered by the privilege on its parent, which was truncated with it unless the statement named the partition.
fn check_truncated(access: &Access, object: &Protected) -> Result<()> {
    if object.kind == ObjectKind::Sequence {
        return if access.may_alter(object) { Ok(()) } else { Err(object.not_owned()) };
    }
    let parent = |id: &TableId| Some(access.database().tables.get(id)?.partition_of.as_ref()?.parent);
    let mut tables = std::iter::successors(relation_id(object.securable), parent);
    match tables.any(|table| access.has(Securable::Relation(table), Privileges::TRUNCATE)) {
        true => Ok(()),
        false => Err(object.denied()),
    }
}

/// A view reads with its owner's privileges. A role that changes another's view through open access must not reach protected relations
/// that way.
fn check_redefined_view(statement: &Ddl, before: &Access, after: &Database, object: Securable) -> Result<()> {
    let views = relation_id(object).and_then(|id| before.database().views.get(&id).zip(after.views.get(&id)));
    let Some((old, new)) = views else { return Ok(()) };
    if !matches!(statement, Ddl::CreateView(_)) && old.options == new.options {
        return Ok(());
    }
    let mut read = new.reads.iter().filter_map(|id| before.database().protected(Securable::Relation(*id)));
    match read.all(|relation| before.may_alter(&relation)) {
        true => Ok(()),
        false => Err(super::denied(format!("must be owner of view {}", old.name))),
    }
}

/// Checks a new name, schema or owner of an object, and the new indexes of a table.
fn check_place(before: &Access, after: &Access, old: Option<&Protected>, new: &Protected) -> Result<()> {
    let is_given_away = old.is_some_and(|old| old.owner != new.owner);
    let is_renamed = old.is_some_and(|old| old.name != new.name);
    let Some(schema) = new.schema.map(Securable::Schema) else {
        let is_changed = new.kind == ObjectKind::Schema && (is_given_away || is_renamed);
        return if is_changed { before.require(Securable::Database, Privileges::CREATE) } else { Ok(()) };
    };
    if is_given_away && !is_linked(after, new) {
        before.of(new.owner).require(schema, Privileges::CREATE)?;
    }
    let indexes = |access: &Access| {
        let table = relation_id(new.securable).and_then(|id| access.database().tables.get(&id));
        table.map_or(0, |table| table.indexes.len())
    };
    let takes_name = old.is_none_or(|old| old.schema != new.schema)
        || (is_renamed && new.kind != ObjectKind::Type)
        || indexes(after) > indexes(before);
    if takes_name { before.require(schema, Privileges::CREATE) } else { Ok(()) }
}

/// The number of live columns of a table.
fn columns(database: &Database, object: Securable) -> usize {
    let table = relation_id(object).and_then(|id| database.tables.get(&id));
    table.map_or(0, |table| table.columns.iter().filter(|column| !column.dropped).count())
}

/// The oids of the types that the columns of a relation have, or on which a domain is based. An array counts as its element type.
fn types(database: &Database, object: Securable) -> BTreeSet<u32> {
    fn element(ty: &SqlType) -> u32 {
        if let SqlType::Array(item) = ty { element(item) } else { told_oid(ty) }
    }
    match object {
        Securable::Relation(id) => {
            let of_table = database.tables.get(&id).into_iter().flat_map(|table| &table.columns);
            let of_table = of_table
                .filter(|it| !it.dropped)
                .map(|it| it.domain.map_or_else(|| element(&it.ty), quiver_catalog::domain_of));
            let of_view = database.views.get(&id).into_iter().flat_map(|view| &view.columns);
            of_table.chain(of_view.map(|(_, ty)| element(ty))).collect()
        }
        Securable::Type(id) => {
            let attributes = database.composites.get(&id).into_iter().flat_map(|it| &it.row.fields);
            let domains =
                database.composites.get(&id).into_iter().flat_map(|it| it.domains.values().copied());
            let domains = domains.chain(database.domains.get(&id).and_then(|it| it.parent));
            attributes
                .map(|(_, ty)| ty)
                .chain(database.domains.get(&id).map(|it| &it.base))
                .map(element)
                .chain(domains.map(quiver_catalog::domain_of))
                .collect()
        }
        Securable::Function(id) => database.routines.get(id).iter().flat_map(|it| it.types()).collect(),
        _ => BTreeSet::new(),
    }
}
