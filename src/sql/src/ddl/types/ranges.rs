//! CREATE TYPE … AS RANGE, which also creates the type of the multiranges.

use super::{check_free, spelled};
use crate::ddl::done;
use crate::ddl::names::{creation_schema, cut, split, type_names};
use crate::outcome::Outcome;
use quiver_analyzer::bind::{Binder, RelationName};
use quiver_analyzer::context::StatementContext;
use quiver_base::ranges::DefinedRange;
use quiver_base::{EnumType, Error, Result, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, Privileges, RangeOptions, RoutineVolatility, Securable, UserType};
use quiver_parser::ddl::CreateRange;
use quiver_types::catalog::fixed;
use quiver_types::oids::type_oid;
use quiver_types::{is_text, without_modifier};
use std::sync::Arc;

pub(in crate::ddl) async fn create(ctx: &mut StatementContext<'_>, create: &CreateRange) -> Result<Outcome> {
    let (name, types) = (split(ctx, &create.name)?, type_names(ctx));
    let multirange = match &create.multirange {
        Some(written) => split(ctx, written)?,
        None => RelationName { name: multirange_name(&name.name), ..name.clone() },
    };
    let subtype = without_modifier(&types.sql_type(&create.subtype)?).with_precision(None);
    // The oids of range types wrap around sooner than others.
    let oids = loop {
        let oids = (DefinedRange::new_oid(ctx.txn.new_oid(), &subtype).and_then(DefinedRange::pair))
            .filter(|_| types.domain(&create.subtype).is_none())
            .ok_or_else(|| Error::unsupported(format!("a range type over {}", create.subtype)))?;
        if !ctx.txn.database().types.contains_key(&oids[0]) {
            break oids;
        }
    };
    let mut options = RangeOptions::default();
    if let Some(written) = &create.collation {
        if !is_text(&subtype) {
            let message = "range collation specified but subtype does not support collation";
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let collation = Binder::new(ctx, &[]).collation(written, &subtype)?;
        if collation.language_tag().is_some() || !collation.is_built_in() {
            return Err(Error::unsupported("a range type with a linguistic or user-defined collation"));
        }
        options.collation = (!collation.is_default()).then(|| collation.name().to_owned());
    }
    if let Some(written) = &create.difference {
        options.difference = Some(difference(ctx, &split(ctx, written)?, &subtype)?);
    }
    let is_temporary = |name| creation_schema(ctx, name).map(|it| it.id == quiver_catalog::TEMPORARY_SCHEMA);
    if is_temporary(&name)? != is_temporary(&multirange)? {
        return Err(Error::unsupported("a permanent object that depends on a temporary one"));
    }
    for (oid, name) in oids.into_iter().zip([name, multirange]) {
        let schema = creation_schema(ctx, &name)?;
        check_free(&ctx.txn.database(), schema.id, &name.name)?;
        let ty = EnumType::new(oid, spelled(&schema.name, &name.name), []);
        let range = Some(std::mem::take(&mut options));
        let made = UserType { schema: schema.id, name: name.name, owner: ctx.current_role(), ty, range };
        ctx.txn.edit(vec![CatalogEdit::PutType(ctx.session.database_id, Arc::new(made))]).await?;
    }
    done("CREATE TYPE")
}

fn multirange_name(range: &str) -> String {
    /// Leaves room for the suffix in a name.
    const STEM_BYTES_MAX: usize = 52;
    match range.contains("range") {
        true => cut(&range.replacen("range", "multirange", 1)),
        false => format!("{}_multirange", &range[..range.floor_char_boundary(STEM_BYTES_MAX)]),
    }
}

/// The oid of the function in `subtype_diff`. PostgreSQL calls it only to balance indexes and for estimates, so it is just kept for dumps.
fn difference(ctx: &StatementContext<'_>, name: &RelationName, subtype: &SqlType) -> Result<u32> {
    let (database, bound) = (ctx.txn.database(), type_oid(subtype));
    let built_in = || {
        let table = fixed()
            .tables
            .get("pg_proc")
            .filter(|_| name.schema.as_ref().is_none_or(|it| it == "pg_catalog"))?;
        let mut named = table.rows.iter().filter(|row| table.value(row, "proname") == Some(&name.name));
        let row = named.find(|row| table.value(row, "proargtypes") == Some(&format!("{bound} {bound}")))?;
        let number = |column| table.value(row, column)?.parse::<u32>().ok();
        Some((number("oid")?, number("prorettype")?, table.value(row, "provolatile") == Some("i")))
    };
    let defined = || {
        let path = name.schema.clone().map_or_else(|| ctx.settings.search_path(), |it| vec![it]);
        let schemas = path.iter().filter_map(|it| Some(database.schema_named(it)?.id));
        let schemas: Vec<u32> = schemas.filter(|id| *id != quiver_catalog::TEMPORARY_SCHEMA).collect();
        let found = database
            .routines
            .along(&schemas, &name.name)
            .into_iter()
            .find(|it| it.input_types() == [bound; 2])?;
        Some((found.oid, found.result, found.volatility == RoutineVolatility::Immutable))
    };
    let function = format!("function {name}({subtype}, {subtype})");
    let demand = match built_in().or_else(defined) {
        None => return Err(Error::new(SqlState::UNDEFINED_FUNCTION, format!("{function} does not exist"))),
        Some((_, result, _)) if result != type_oid(&SqlType::Float8) => "return type double precision",
        Some((_, _, false)) => "be immutable",
        Some((oid, ..)) => {
            if let Some(routine) = database.routines.get(oid) {
                let access = crate::privileges::access(ctx);
                access.require(Securable::Schema(routine.schema), Privileges::USAGE)?;
                access.require(Securable::Function(oid), Privileges::EXECUTE)?;
            }
            return Ok(oid);
        }
    };
    Err(Error::new(
        SqlState::INVALID_OBJECT_DEFINITION,
        format!("range subtype diff {function} must {demand}"),
    ))
}
