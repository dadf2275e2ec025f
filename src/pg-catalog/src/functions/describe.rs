//! Functions that describe objects or the operations that they support: `pg_describe_object`, `pg_get_functiondef`, index
//! properties, statistics counters and role names.

use crate::context::CatalogContext;
use crate::context::call::{Arguments, Body, Returns, Value, int, oid, text, user_table};
use crate::context::names;
use crate::context::oids::{PG_ATTRDEF, PG_CLASS, PG_CONSTRAINT};
use crate::definitions::relations::{default_oid, file_node};
use crate::dependencies::Object;
use crate::dependency_views::pg_depend::{PG_POLICY, PG_REWRITE, PG_TRIGGER};
use datafusion::common::ScalarValue;
use quiver_base::{Error, IndexId, Result, SqlState, TableId, TextSearchKind};
use quiver_catalog::TriggerEvent;
use quiver_types::catalog::{FixedTable, fixed};

/// The rest of the catalog's functions.
pub(crate) const FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("pg_describe_object", Returns::Text, describe_object),
    ("pg_get_functiondef", Returns::Text, function_definition),
    ("pg_get_function_sqlbody", Returns::Text, |_, args| Ok(function_text(oid(args, 0), Some(0)))),
    ("pg_get_function_arg_default", Returns::Text, |_, args| {
        Ok(function_text(oid(args, 0), int(args, 1).filter(|argument| *argument > 0)))
    }),
    ("getdatabaseencoding", Returns::Name, |_, _| Ok(Value::Text("UTF8".to_owned()))),
    ("pg_client_encoding", Returns::Name, |context, _| {
        Ok(Value::Text(context.settings.show("client_encoding").unwrap_or_default()))
    }),
    ("pg_relation_filenode", Returns::Oid, |context, args| {
        // A view has no storage.
        let is_view = |oid: u32| {
            let classes = fixed().tables.get("pg_class");
            (context.database.views.values().any(|view| view.id.0 == oid)
                && user_table(context, oid).is_none())
                || classes.and_then(|table| table.value(row_of(table, oid)?, "relkind")) == Some("v")
        };
        let found = oid(args, 0).filter(|oid| names::relation(context, *oid).is_some() && !is_view(*oid));
        let found = found.and_then(|oid| user_table(context, oid).map_or(Some(oid), |it| file_node(it)));
        Ok(found.map_or(Value::Null, |oid| Value::Int(oid.into())))
    }),
    ("pg_column_is_updatable", Returns::Bool, |context, args| {
        let (Some(relation), Some(column)) = (oid(args, 0), int(args, 1)) else { return Ok(Value::Null) };
        let view = context.database.views.get(&TableId(relation));
        let of_view = view.map(|it| {
            (1..)
                .zip(crate::definitions::simple_views::updatable_columns(&context.database, it))
                .any(|(at, is)| is && at == column)
        });
        Ok(Value::Bool(
            user_table(context, relation)
                .map_or(of_view == Some(true), |it| column > 0 && !it.is_materialized()),
        ))
    }),
    ("pg_relation_is_updatable", Returns::Int8, |context, args| {
        let (Some(relation), Some(ScalarValue::Boolean(Some(with_triggers)))) = (oid(args, 0), args.get(1))
        else {
            return Ok(Value::Null);
        };
        let events = crate::definitions::simple_views::writable_events(
            &context.database,
            TableId(relation),
            *with_triggers,
        );
        let bit = |event| match event {
            TriggerEvent::Update => 4,
            TriggerEvent::Insert => 8,
            TriggerEvent::Delete | TriggerEvent::Truncate => 16,
        };
        Ok(Value::Int(events.into_iter().map(bit).sum()))
    }),
    ("pg_my_temp_schema", Returns::Oid, |context, _| {
        Ok(Value::Int(context.schema(quiver_catalog::TEMPORARY_SCHEMA).map_or(0, |it| it.id.into())))
    }),
    ("pg_is_other_temp_schema", Returns::Bool, |_, _| Ok(Value::Bool(false))),
    ("row_security_active", Returns::Bool, crate::definitions::policies::row_security_active),
    ("pg_indexam_has_property", Returns::Bool, method_has_property),
];

/// `pg_indexam_has_property(method, property)`, with the answers of PostgreSQL's access methods.
fn method_has_property(_: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let name = |(table, oid): (&'static FixedTable, u32)| table.value(row_of(table, oid)?, "amname");
    let method = fixed().tables.get("pg_am").zip(oid(args, 0)).and_then(name).filter(|name| *name != "heap");
    let (Some(method), Some(property)) = (method, text(args, 1)) else { return Ok(Value::Null) };
    let methods: &[&str] = match property.to_ascii_lowercase().as_str() {
        "can_order" | "can_unique" => &["btree"],
        "can_multi_col" => &["btree", "gist", "gin", "brin"],
        "can_exclude" => &["btree", "hash", "gist", "spgist", "hnsw", "ivfflat"],
        "can_include" => &["btree", "gist", "spgist"],
        _ => return Ok(Value::Null),
    };
    Ok(Value::Bool(methods.contains(&method)))
}

/// The default of an argument of a built-in function, or its SQL body for argument 0.
fn function_text(function: Option<u32>, argument: Option<i64>) -> Value {
    let find = || {
        let (table, function, argument) = (fixed().tables.get("function_texts")?, function?, argument?);
        let row = table.rows.iter().find(|row| {
            number(table, row, "oid") == Some(function)
                && number(table, row, "argument").map(i64::from) == Some(argument)
        })?;
        Some(Value::Text(table.value(row, "text")?.to_owned()))
    };
    find().unwrap_or(Value::Null)
}

fn row_of(table: &'static FixedTable, oid: u32) -> Option<&'static [Option<String>]> {
    let oid = oid.to_string();
    let row = table.rows.iter().find(|row| table.value(row, "oid") == Some(&oid))?;
    Some(row)
}

fn number(table: &FixedTable, row: &[Option<String>], column: &str) -> Option<u32> {
    table.value(row, column)?.parse().ok()
}

fn types(list: &str) -> Vec<String> {
    let name = |oid: &str| names::format_type(oid.parse().unwrap_or(0), None);
    list.split_ascii_whitespace().map(name).collect()
}

/// An object of a fixed relation, in pg_describe_object's words.
fn describe_fixed(class: &str, object: u32) -> Option<String> {
    let table = fixed().tables.get(class)?;
    let row = row_of(table, object)?;
    let value = |column| table.value(row, column);
    let ty = |column| number(table, row, column).map(|oid| names::format_type(oid, None));
    let method = |column| {
        let methods = fixed().tables.get("pg_am")?;
        let row = row_of(methods, number(table, row, column)?)?;
        Some(methods.value(row, "amname")?.to_owned())
    };
    Some(match class {
        "pg_proc" => {
            let arguments = types(value("proargtypes").unwrap_or_default()).join(",");
            format!("function {}({arguments})", names::quote_ident(value("proname")?))
        }
        "pg_operator" => {
            let none = || "NONE".to_owned();
            let left = if value("oprleft") == Some("0") { none() } else { ty("oprleft")? };
            let right = if value("oprright") == Some("0") { none() } else { ty("oprright")? };
            format!("operator {}({left},{right})", value("oprname")?)
        }
        "pg_cast" => format!("cast from {} to {}", ty("castsource")?, ty("casttarget")?),
        "pg_am" => format!("access method {}", value("amname")?),
        "pg_opclass" => {
            format!("operator class {} for access method {}", value("opcname")?, method("opcmethod")?)
        }
        "pg_opfamily" => {
            format!("operator family {} for access method {}", value("opfname")?, method("opfmethod")?)
        }
        "pg_collation" => format!("collation {}", value("collname")?),
        "pg_language" => format!("language {}", value("lanname")?),
        "pg_extension" => format!("extension {}", value("extname")?),
        "pg_authid" => format!("role {}", value("rolname")?),
        _ => return None,
    })
}

/// `pg_describe_object(class, object, subobject)`.
fn describe_object(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let (Some(class), Some(object)) = (oid(args, 0), oid(args, 1)) else { return Ok(Value::Null) };
    let column = int(args, 2).unwrap_or(0);
    let described = match class {
        PG_CLASS => describe_relation(context, object, column),
        _ if let Some(it) = context.database.objects.get(&object).filter(|it| it.kind().class() == class) => {
            Some(format!(
                "{} {}",
                it.kind().noun(),
                crate::definitions::schema_objects::shown_name(context, it)
            ))
        }
        PG_CONSTRAINT | PG_ATTRDEF | PG_POLICY | PG_REWRITE | PG_TRIGGER => {
            describe_part(context, class, object)
        }
        quiver_catalog::Routine::CLASS
            if let Some(it) = crate::definitions::user_routines::listed(context, object) =>
        {
            Some(format!("function {}", crate::routine_signature(context, &it)))
        }
        _ => match names::relation(context, class) {
            Some((_, name)) if name == "pg_namespace" => {
                context.schema(object).map(|schema| format!("schema {}", names::quote_ident(&schema.name)))
            }
            Some((_, name)) if name == "pg_type" => {
                Some(format!("type {}", names::type_text(context, object, None)))
            }
            Some((_, name)) if name == "pg_ts_config" || name == "pg_ts_dict" => {
                let is_dictionary = class == TextSearchKind::Dictionary.class();
                let kind =
                    if is_dictionary { TextSearchKind::Dictionary } else { TextSearchKind::Configuration };
                crate::definitions::text_search::name(context, kind, object)
                    .map(|name| format!("{} {name}", kind.noun()))
            }
            Some((_, name)) => describe_fixed(&name, object),
            None => {
                return Err(Error::new(
                    SqlState::INTERNAL_ERROR,
                    format!("unsupported object class {class}"),
                ));
            }
        },
    };
    Ok(described.map_or(Value::Null, Value::Text))
}

/// A constraint, a default, a policy, a trigger or the rule of a view.
fn describe_part(context: &CatalogContext, class: u32, oid: u32) -> Option<String> {
    let database = &context.database;
    let on = |kind: &str, name: &str, relation: TableId| {
        Some(format!("{kind} {name} on {}", describe_relation(context, relation.0, 0)?))
    };
    let trigger = |id, all: &[std::sync::Arc<quiver_catalog::Trigger>]| {
        on("trigger", &all.iter().find(|it| it.oid == oid)?.name, id)
    };
    let of_table = context.tables().find_map(|table| match class {
        PG_CONSTRAINT => on("constraint", &table.constraints.iter().find(|it| it.id == oid)?.name, table.id),
        PG_POLICY => {
            on("policy", &table.row_security.policies.iter().find(|it| it.id == oid)?.name, table.id)
        }
        PG_TRIGGER => trigger(table.id, &table.triggers),
        PG_ATTRDEF => {
            let column =
                table.columns.iter().find(|it| default_oid(table.id.0, it.id.0) == i64::from(oid))?;
            Some(format!("default value for {}", describe_relation(context, table.id.0, column.id.0.into())?))
        }
        _ => None,
    });
    of_table.or_else(|| match class {
        PG_REWRITE => on("rule", "_RETURN", database.views.get(&TableId(oid))?.id),
        PG_TRIGGER => database.views.values().find_map(|view| trigger(view.id, &view.triggers)),
        PG_CONSTRAINT => {
            let check = database.domains.values().flat_map(|it| &it.checks).find(|it| it.id == oid)?;
            Some(format!("constraint {}", check.name))
        }
        _ => None,
    })
}

fn describe_relation(context: &CatalogContext, object: u32, column: i64) -> Option<String> {
    let (database, id) = (&context.database, TableId(object));
    let kind = match (database.tables.contains_key(&id), database.views.contains_key(&id)) {
        (true, true) => "materialized view",
        (false, true) => "view",
        _ if database.index(IndexId(object)).is_some() => "index",
        _ if database.sequences.contains_key(&id) => "sequence",
        _ if database.composites.values().any(|it| it.relation == object) => "composite type",
        _ => names::relation(context, object).map(|_| "table")?,
    };
    let relation = format!("{kind} {}", names::regclass_name(context, object));
    let column = u16::try_from(column)
        .ok()
        .and_then(|at| Object::Column(id, quiver_base::ColumnId(at)).name(database));
    Some(column.map_or_else(|| relation.clone(), |(_, name)| format!("column {name} of {relation}")))
}

/// `pg_get_functiondef`: the statement that would create a C function or an internal function.
fn function_definition(_: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let (Some(table), Some(oid)) = (fixed().tables.get("pg_proc"), oid(args, 0)) else {
        return Ok(Value::Null);
    };
    let Some(row) = row_of(table, oid) else { return Ok(Value::Null) };
    let value = |column| table.value(row, column).unwrap_or_default();
    if value("prokind") == "a" {
        let message = format!("\"{}\" is an aggregate function", value("proname"));
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let schema = if value("pronamespace") == "11" { "pg_catalog" } else { "public" };
    let name = names::quote_ident(value("proname"));
    let returns = match super::function_result(oid) {
        Some(returns) => returns,
        None => return Ok(Value::Null),
    };
    let arguments = super::function_arguments(oid).unwrap_or_default();
    let language = match value("prolang") {
        "12" => "internal",
        "13" => "c",
        _ => "sql",
    };
    let traits = function_traits(table, row);
    let traits = if traits.is_empty() { String::new() } else { format!(" {traits}\n") };
    let library = match value("probin") {
        "" => String::new(),
        library => format!("'{library}', "),
    };
    Ok(Value::Text(format!(
        "CREATE OR REPLACE FUNCTION {schema}.{name}({arguments})\n RETURNS {returns}\n LANGUAGE {language}\n\
         {traits}AS {library}$function${}$function$\n",
        value("prosrc")
    )))
}

fn function_traits(table: &FixedTable, row: &[Option<String>]) -> String {
    let value = |column| table.value(row, column).unwrap_or_default();
    let mut traits = Vec::new();
    match value("provolatile") {
        "i" => traits.push("IMMUTABLE".to_owned()),
        "s" => traits.push("STABLE".to_owned()),
        _ => {}
    }
    match value("proparallel") {
        "s" => traits.push("PARALLEL SAFE".to_owned()),
        "r" => traits.push("PARALLEL RESTRICTED".to_owned()),
        _ => {}
    }
    if value("proisstrict") == "t" {
        traits.push("STRICT".to_owned());
    }
    if value("proleakproof") == "t" {
        traits.push("LEAKPROOF".to_owned());
    }
    if value("procost") != "1" {
        traits.push(format!("COST {}", value("procost")));
    }
    if value("proretset") == "t" && value("prorows") != "1000" {
        traits.push(format!("ROWS {}", value("prorows")));
    }
    traits.join(" ")
}
