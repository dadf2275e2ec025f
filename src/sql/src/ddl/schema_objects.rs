//! The statements about collations, statistics objects, operators and casts. Their names, owners and comments work alike, and each kind has a
//! module for its definition.

mod casts;
pub(crate) mod collations;
mod lookup;
mod operators;
pub(super) mod statistics;

use super::constraint::skipping;
use super::names::{creation_schema, new_owner, split};
use crate::outcome::Outcome;
use crate::privileges::{access, denied};
use quiver_analyzer::bind::{RelationName, catalog_context};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{
    BOOTSTRAP_ROLE, CatalogEdit, ObjectDefinition, Privileges, SchemaObject, SchemaObjectKind, Securable,
    TEMPORARY_SCHEMA,
};
use quiver_parser::ddl::{ObjectChange, ObjectReference, ObjectStatement};
use quiver_pg_catalog::schema_objects::cast_name;
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// Runs a statement if the current role may.
pub(super) async fn execute(ctx: &mut StatementContext<'_>, statement: &ObjectStatement) -> Result<Outcome> {
    let (tag, edits) = match statement {
        ObjectStatement::CreateCollation { name, if_not_exists, options } => {
            let (name, definition) = (split(ctx, name)?, collations::define(ctx, options)?);
            create(ctx, name, ObjectDefinition::Collation(definition), *if_not_exists)?
        }
        ObjectStatement::CreateStatistics(written) => {
            let (name, definition) = statistics::define(ctx, written)?;
            create(ctx, name, ObjectDefinition::Statistics(definition), written.if_not_exists)?
        }
        ObjectStatement::CreateOperator { operator, options } => {
            let name = split(ctx, &operator.name)?;
            target_schema(ctx, &name)?;
            let definition = operators::define(ctx, operator, options)?;
            create(ctx, name, ObjectDefinition::Operator(definition), false)?
        }
        ObjectStatement::CreateCast { cast, function, context } => {
            (tag("CREATE", cast.kind), vec![casts::create(ctx, cast, function.as_ref(), *context)?])
        }
        ObjectStatement::Alter { object, if_exists, change } => {
            let edits = alter(ctx, object, change);
            (tag("ALTER", object.kind), unless_missing(ctx, edits, *if_exists)?)
        }
        ObjectStatement::Drop { kind, objects, if_exists, cascade: _ } => {
            let mut all = Vec::new();
            for object in objects {
                let edits = drop_object(ctx, object, *if_exists);
                all.extend(unless_missing(ctx, edits, *if_exists)?);
            }
            (tag("DROP", *kind), all)
        }
        ObjectStatement::Comment(object, text) => {
            let key = (object.kind.class(), changeable(ctx, object)?.oid, 0);
            let text = text.clone().filter(|text| !text.is_empty());
            ("COMMENT".to_owned(), vec![CatalogEdit::PutComment(ctx.session.database_id, key, text)])
        }
    };
    if !edits.is_empty() {
        ctx.txn.edit(edits).await?;
    }
    Ok(Outcome::Done(tag))
}

fn tag(verb: &str, kind: SchemaObjectKind) -> String {
    format!("{verb} {}", kind.noun().trim_end_matches(" object").to_uppercase())
}

/// With IF EXISTS, turns the error for a missing object, schema or type into a notice.
fn unless_missing(
    ctx: &mut StatementContext<'_>,
    edits: Result<Vec<CatalogEdit>>,
    if_exists: bool,
) -> Result<Vec<CatalogEdit>> {
    let states = [SqlState::UNDEFINED_OBJECT, SqlState::UNDEFINED_FUNCTION, SqlState::INVALID_SCHEMA_NAME];
    match edits {
        Err(error) if if_exists && states.contains(&error.state()) => {
            skipping(ctx, error.state(), format!("{}, skipping", error.message()));
            Ok(Vec::new())
        }
        edits => edits,
    }
}

/// The schema into which an object is created or moved.
fn target_schema(ctx: &StatementContext<'_>, name: &RelationName) -> Result<u32> {
    let schema = creation_schema(ctx, name)?.id;
    if schema == TEMPORARY_SCHEMA {
        return Err(Error::unsupported(
            "a collation, a statistics object or an operator in the temporary schema",
        ));
    }
    access(ctx).require(Securable::Schema(schema), Privileges::CREATE).map(|()| schema)
}

/// Returns the command tag and the edits.
fn create(
    ctx: &mut StatementContext<'_>,
    name: RelationName,
    definition: ObjectDefinition,
    if_not_exists: bool,
) -> Result<(String, Vec<CatalogEdit>)> {
    let (schema, owner, database) = (target_schema(ctx, &name)?, ctx.current_role(), ctx.txn.database());
    let object = SchemaObject {
        oid: ctx.txn.new_oid(),
        schema,
        name: name.name,
        owner,
        definition,
        resolved: Default::default(),
    };
    let (tag, name) = (tag("CREATE", object.kind()), &object.name);
    if database.object_in(schema, object.key()).is_none() {
        return Ok((tag, vec![CatalogEdit::PutSchemaObject(database.id, Arc::new(object))]));
    }
    let (state, message) = match object.kind() {
        SchemaObjectKind::Operator => {
            (SqlState::DUPLICATE_FUNCTION, format!("operator {name} already exists"))
        }
        kind => (SqlState::DUPLICATE_OBJECT, format!("{} \"{name}\" already exists", kind.noun())),
    };
    if !if_not_exists {
        return Err(Error::new(state, message));
    }
    skipping(ctx, state, format!("{message}, skipping"));
    Ok((tag, Vec::new()))
}

/// The object that a statement names, or `None` for a built-in one; 42501 unless the current role owns it.
fn owned(ctx: &StatementContext<'_>, object: &ObjectReference) -> Result<Option<Arc<SchemaObject>>> {
    if object.kind == SchemaObjectKind::Cast {
        return casts::find(ctx, object);
    }
    let found = lookup::find(ctx, object, false)?;
    match access(ctx).has_privileges_of(found.as_ref().map_or(BOOTSTRAP_ROLE, |it| it.owner)) {
        true => Ok(found),
        false => {
            Err(denied(format!("must be owner of {} {}", object.kind.noun(), split(ctx, &object.name)?.name)))
        }
    }
}

fn changeable(ctx: &StatementContext<'_>, object: &ObjectReference) -> Result<Arc<SchemaObject>> {
    owned(ctx, object)?
        .ok_or_else(|| Error::unsupported(format!("changing a built-in {}", object.kind.noun())))
}

fn alter(
    ctx: &mut StatementContext<'_>,
    object: &ObjectReference,
    change: &ObjectChange,
) -> Result<Vec<CatalogEdit>> {
    // No index depends on the rules of a language, so collations have no versions.
    if let ObjectChange::RefreshVersion = change {
        owned(ctx, object)?;
        ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, "version has not changed"));
        return Ok(Vec::new());
    }
    let (found, access, database) = (changeable(ctx, object)?, access(ctx), ctx.txn.database());
    let mut changed = SchemaObject::clone(&found);
    match (change, &mut changed.definition) {
        (ObjectChange::Rename(name), _) => {
            access.require(Securable::Schema(found.schema), Privileges::CREATE)?;
            changed.name = name.clone();
        }
        (ObjectChange::SetSchema(schema), _) => {
            changed.schema =
                target_schema(ctx, &RelationName { schema: Some(schema.clone()), name: found.name.clone() })?;
        }
        (ObjectChange::Owner(role), _) => {
            changed.owner = new_owner(ctx, role)?;
            if !access.is_superuser() && changed.owner != found.owner {
                access.of(changed.owner).require(Securable::Schema(found.schema), Privileges::CREATE)?;
            }
        }
        (ObjectChange::SetStatistics(target), ObjectDefinition::Statistics(it)) => {
            it.target = statistics::target(ctx, *target)?
        }
        (ObjectChange::SetOptions(options), ObjectDefinition::Operator(it)) => operators::alter(it, options)?,
        _ => return Err(Error::internal("the parser has accepted an action for another kind of object")),
    }
    let takes_name = changed.schema != found.schema || matches!(change, ObjectChange::Rename(_));
    if takes_name && database.object_in(changed.schema, changed.key()).is_some() {
        let schema = database.schemas.get(&changed.schema).map_or("", |it| &it.name);
        let message =
            format!("{} \"{}\" already exists in schema \"{schema}\"", object.kind.noun(), changed.name);
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
    }
    Ok(vec![CatalogEdit::PutSchemaObject(database.id, Arc::new(changed))])
}

fn drop_object(
    ctx: &StatementContext<'_>,
    object: &ObjectReference,
    if_exists: bool,
) -> Result<Vec<CatalogEdit>> {
    let found = match object.kind {
        SchemaObjectKind::Cast => casts::find(ctx, object)?,
        _ => lookup::find(ctx, object, if_exists)?,
    };
    let database = ctx.txn.database();
    // The owner of a schema may drop any object in it. A cast belongs to no schema, and its lookup has checked the role.
    let schema = found.as_ref().and_then(|it| database.protected(Securable::Schema(it.schema)));
    if object.kind != SchemaObjectKind::Cast
        && !schema.is_some_and(|it| access(ctx).has_privileges_of(it.owner))
    {
        owned(ctx, object)?;
    }
    let Some(found) = found else {
        let name = match object.kind {
            SchemaObjectKind::Cast => cast_name(&catalog_context(ctx), lookup::operands(ctx, object)?),
            _ => object.name.to_string(),
        };
        let noun = object.kind.noun();
        let message = format!("cannot drop {noun} {name} because it is required by the database system");
        return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
    };
    Ok(vec![CatalogEdit::DropSchemaObject(database.id, found.oid)])
}
