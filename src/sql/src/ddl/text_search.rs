//! CREATE, ALTER and DROP of text search configurations and dictionaries.

mod definition;
mod indexes;
mod references;

pub(super) use indexes::{rebuild_indexes, renew_copies, renew_indexes};
pub(super) use references::{bm25_configuration, copy_for, qualify_names, stored_name};

use super::constraint::skipping;
use super::done;
use super::drop::depends;
use super::names::{creation_schema, new_owner, schema, split};
use super::tables::alter::drop_comments;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::bind::RelationName;
use quiver_analyzer::context::StatementContext;
use quiver_base::TextSearchKind;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{
    BOOTSTRAP_ROLE, CatalogEdit, Database, Privileges, Securable, TextSearchDefinition, TextSearchObject,
};
use quiver_functions::quote_ident;
use quiver_parser::ddl::{DefinitionOption, ObjectKind, TextSearchChange};
use quiver_parser::folded;
use quiver_text::Template;
use std::sync::Arc;

/// Returns the OID of an object, which may be built in, or fails with 42704.
fn find(ctx: &StatementContext<'_>, kind: TextSearchKind, name: &ObjectName) -> Result<u32> {
    let (name, database) = (split(ctx, name)?, ctx.txn.database());
    if let Some(schema) = name.schema.as_ref().and_then(|schema| database.schema_named(schema)) {
        crate::privileges::access(ctx).require(Securable::Schema(schema.id), Privileges::USAGE)?;
    }
    let found =
        database.find_text_search(kind, &ctx.settings.search_path(), name.schema.as_deref(), &name.name);
    found.ok_or_else(|| kind.missing(&name.to_string()))
}

/// Looks up a user-created object. Fails with 0A000 for a built-in one.
pub(super) fn changeable(
    ctx: &StatementContext<'_>,
    kind: TextSearchKind,
    name: &ObjectName,
) -> Result<Arc<TextSearchObject>> {
    let oid = find(ctx, kind, name)?;
    ctx.txn.database().text_search.get(oid).cloned().ok_or_else(|| {
        Error::unsupported(format!("changing a built-in {}", kind.noun()))
            .with_hint(format!("Create a {} of your own, and change that.", kind.noun()))
    })
}

/// An object's name in messages, which has the schema unless the search path finds the object.
fn shown(ctx: &StatementContext<'_>, kind: TextSearchKind, oid: u32) -> String {
    let database = ctx.txn.database();
    let (schema, name) = database.text_search_name(kind, oid).unwrap_or_default();
    match database.find_text_search(kind, &ctx.settings.search_path(), None, name) == Some(oid) {
        true => quote_ident(name),
        false => format!("{}.{}", quote_ident(schema), quote_ident(name)),
    }
}

fn tag(verb: &str, kind: TextSearchKind) -> Result<Outcome> {
    done(&format!("{verb} {}", ObjectKind::TextSearch(kind).keyword()))
}

/// 23505 with the unique index of a system catalog, which is how PostgreSQL reports some duplicates. Migrations catch this SQLSTATE.
fn duplicate_key(index: &str, columns: &str, values: &str) -> Error {
    let message = format!("duplicate key value violates unique constraint \"{index}\"");
    Error::new(SqlState::UNIQUE_VIOLATION, message)
        .with_detail(format!("Key ({columns})=({values}) already exists."))
}

async fn add(ctx: &mut StatementContext<'_>, object: TextSearchObject) -> Result<()> {
    let database = ctx.txn.database();
    if database.text_search.named(object.kind(), object.schema, &object.name).is_some() {
        let values = format!("{}, {}", object.name, object.schema);
        return Err(match object.kind() {
            TextSearchKind::Configuration => {
                duplicate_key("pg_ts_config_cfgname_index", "cfgname, cfgnamespace", &values)
            }
            TextSearchKind::Dictionary => {
                duplicate_key("pg_ts_dict_dictname_index", "dictname, dictnamespace", &values)
            }
        });
    }
    ctx.txn.edit(vec![CatalogEdit::PutTextSearch(database.id, Arc::new(object))]).await
}

/// CREATE TEXT SEARCH CONFIGURATION or DICTIONARY.
pub(super) async fn create(
    ctx: &mut StatementContext<'_>,
    kind: TextSearchKind,
    name: &ObjectName,
    options: &[DefinitionOption],
) -> Result<Outcome> {
    let name = split(ctx, name)?;
    let schema = creation_schema(ctx, &name)?.id;
    let definition = match kind {
        TextSearchKind::Configuration => definition::configuration(ctx, options)?,
        TextSearchKind::Dictionary => definition::dictionary(ctx, &name.name, options)?,
    };
    let (oid, owner) = (ctx.txn.new_oid(), ctx.current_role());
    add(ctx, TextSearchObject { oid, schema, name: name.name, owner, extension: None, definition }).await?;
    tag("CREATE", kind)
}

/// Creates the dictionary that the extension unaccent brings.
pub(super) async fn create_unaccent(ctx: &mut StatementContext<'_>, schema: u32) -> Result<()> {
    let name = "unaccent".to_owned();
    let options = vec![("rules".to_owned(), name.clone())];
    let definition = TextSearchDefinition::Dictionary { template: Template::Unaccent, options };
    let (oid, extension) = (ctx.txn.new_oid(), Some(name.clone()));
    add(ctx, TextSearchObject { oid, schema, name, owner: BOOTSTRAP_ROLE, extension, definition }).await
}

/// ALTER TEXT SEARCH CONFIGURATION or DICTIONARY.
pub(super) async fn alter(
    ctx: &mut StatementContext<'_>,
    kind: TextSearchKind,
    name: &ObjectName,
    change: &TextSearchChange,
) -> Result<Outcome> {
    let found = changeable(ctx, kind, name)?;
    let mut changed = TextSearchObject::clone(&found);
    let access = crate::privileges::access(ctx);
    match change {
        TextSearchChange::Rename(new) => {
            access.require(Securable::Schema(found.schema), Privileges::CREATE)?;
            changed.name = folded(new);
            refuse_taken_name(&ctx.txn.database(), &changed)?;
        }
        TextSearchChange::SetSchema(to) => {
            changed.schema =
                creation_schema(ctx, &RelationName { schema: Some(folded(to)), name: found.name.clone() })?
                    .id;
            access.require(Securable::Schema(changed.schema), Privileges::CREATE)?;
            if changed.schema != found.schema {
                refuse_taken_name(&ctx.txn.database(), &changed)?;
            }
        }
        TextSearchChange::Owner(role) => {
            changed.owner = new_owner(ctx, role)?;
            if !access.is_superuser() && changed.owner != found.owner {
                access.of(changed.owner).require(Securable::Schema(found.schema), Privileges::CREATE)?;
            }
        }
        TextSearchChange::Options(options) => definition::change_options(&mut changed, options)?,
        TextSearchChange::Mapping(tokens, change) => {
            definition::change_mappings(ctx, &mut changed, tokens, change)?
        }
    }
    ctx.txn.edit(vec![CatalogEdit::PutTextSearch(ctx.session.database_id, Arc::new(changed))]).await?;
    tag("ALTER", kind)
}

/// Fails with 42710 if the object's new name is in use.
pub(super) fn refuse_taken_name(database: &Database, object: &TextSearchObject) -> Result<()> {
    if database.text_search.named(object.kind(), object.schema, &object.name).is_none() {
        return Ok(());
    }
    let schema = database.schemas.get(&object.schema).map_or("", |schema| &schema.name);
    let message =
        format!("{} \"{}\" already exists in schema \"{schema}\"", object.kind().noun(), object.name);
    Err(Error::new(SqlState::DUPLICATE_OBJECT, message))
}

/// DROP TEXT SEARCH CONFIGURATION or DICTIONARY.
pub(super) async fn drop_objects(
    ctx: &mut StatementContext<'_>,
    kind: TextSearchKind,
    names: &[ObjectName],
    if_exists: bool,
) -> Result<Outcome> {
    let mut oids = Vec::new();
    for name in names {
        match find(ctx, kind, name) {
            Ok(oid) => oids.push(oid),
            Err(error)
                if if_exists
                    && matches!(
                        error.state(),
                        SqlState::UNDEFINED_OBJECT | SqlState::INVALID_SCHEMA_NAME
                    ) =>
            {
                skipping(ctx, error.state(), format!("{}, skipping", error.message()));
            }
            Err(error) => return Err(error),
        }
    }
    let database = ctx.txn.database();
    for oid in oids {
        let refusal = |reason: &str| {
            let message = format!("cannot drop {} {} because {reason}", kind.noun(), shown(ctx, kind, oid));
            Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        };
        let object =
            database.text_search.get(oid).ok_or_else(|| refusal("it is required by the database system"))?;
        if let Some(extension) = &object.extension {
            return Err(refusal(&format!("extension {extension} requires it"))
                .with_hint(format!("You can drop extension {extension} instead.")));
        }
        drop_object(ctx, object).await?;
    }
    tag("DROP", kind)
}

pub(super) async fn drop_object(ctx: &mut StatementContext<'_>, object: &TextSearchObject) -> Result<()> {
    let mut edits = drop_comments(ctx, object.oid);
    edits.push(CatalogEdit::DropTextSearch(ctx.session.database_id, object.oid));
    ctx.txn.edit(edits).await
}

/// Drops the text search objects and the extensions in schemas that are about to be dropped; 2BP01 without CASCADE.
pub(super) async fn leave_schemas(
    ctx: &mut StatementContext<'_>,
    names: &[ObjectName],
    cascade: bool,
) -> Result<()> {
    for name in names.iter().map(super::names::last_part).filter(|name| name != "pg_catalog") {
        let database = ctx.txn.database();
        let Ok(going) = schema(&database, &name) else { continue };
        // The other extensions are dropped or moved with the schema itself.
        let extensions = database.extensions.iter().filter(|(extension, home)| {
            **home == going.id
                && quiver_pg_catalog::extension(extension).is_some()
                && quiver_pg_catalog::extension_views(extension).is_empty()
        });
        let extensions: Vec<&String> = extensions.map(|(extension, _)| extension).collect();
        let objects: Vec<_> = database.text_search.iter().filter(|it| it.schema == going.id).collect();
        let own = objects.iter().filter(|object| object.extension.is_none());
        let contents: Vec<String> = (extensions.iter().map(|extension| format!("extension {extension}")))
            .chain(own.map(|it| format!("{} {}", it.kind().noun(), shown(ctx, it.kind(), it.oid))))
            .collect();
        if !cascade && (!extensions.is_empty() || !objects.is_empty()) {
            let lines: Vec<String> =
                contents.iter().map(|it| format!("{it} depends on schema {name}")).collect();
            return Err(depends(&format!("schema {name}")).with_detail(lines.join("\n")));
        }
        if !contents.is_empty() {
            ctx.notices.push(super::constraint::foreign_key::cascades(contents));
        }
        for object in objects {
            drop_object(ctx, object).await?;
        }
        for extension in extensions {
            let name = ObjectName::from(vec![Ident::with_quote('"', extension)]);
            super::extension::drop_extension(ctx, &[name], true, true).await?;
        }
    }
    Ok(())
}
