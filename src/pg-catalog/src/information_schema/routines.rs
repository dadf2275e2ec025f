//! information_schema's views of functions, their parameters, and checks.

use super::elements::Place;
use crate::context::CatalogContext;
use crate::context::names;
use crate::context::rows::Rows;
use crate::definitions::user_routines::{language_name, mode_names};
use crate::extension_functions;
use crate::privileges::{Visibility, protected};
use quiver_catalog::{Access, ConstraintKind, Language, Privileges, Routine, RoutineVolatility, Securable};
use quiver_types::catalog::{PG_CATALOG, fixed};
use std::collections::HashSet;

/// information_schema.routines: the built-in functions, and those of users and extensions that the role may execute.
pub(crate) fn routines(context: &CatalogContext, rows: &mut Rows<'_>) {
    let database = context.database.name.as_str();
    let access = context.access();
    for function in functions().chain(of_database(context)) {
        let (data_type, udt_schema, udt_name) = type_names(context, function.returns);
        let has_result = !function.routine.is_some_and(|it| it.is_procedure);
        let is_aggregate = function.routine.is_some_and(|it| it.aggregate.is_some());
        let kind = function.routine.map_or("function", Routine::noun);
        rows.push([
            ("specific_catalog", database.into()),
            ("specific_schema", function.schema.into()),
            ("specific_name", function.specific_name().into()),
            ("routine_catalog", database.into()),
            ("routine_schema", function.schema.into()),
            ("routine_name", function.name.into()),
            ("routine_type", (!is_aggregate).then(|| kind.to_uppercase()).into()),
            ("data_type", has_result.then_some(data_type).into()),
            ("type_udt_catalog", has_result.then_some(database).into()),
            ("type_udt_schema", has_result.then_some(udt_schema).into()),
            ("type_udt_name", has_result.then_some(udt_name).into()),
            ("dtd_identifier", has_result.then_some("0").into()),
            ("routine_body", if function.language == "14" { "SQL" } else { "EXTERNAL" }.into()),
            ("routine_definition", function.is_owned(&access).then_some(function.source).into()),
            ("external_name", (function.language == "13").then_some(function.source).into()),
            (
                "external_language",
                function
                    .routine
                    .map_or(if function.language == "13" { "c" } else { "internal" }, language_name)
                    .to_uppercase()
                    .into(),
            ),
            ("parameter_style", "GENERAL".into()),
            ("is_deterministic", if function.volatility == "i" { "YES" } else { "NO" }.into()),
            ("sql_data_access", "MODIFIES".into()),
            ("is_null_call", has_result.then_some(if function.strict { "YES" } else { "NO" }).into()),
            ("schema_level_routine", "YES".into()),
            ("max_dynamic_result_sets", 0.into()),
            (
                "security_type",
                if function.routine.is_some_and(|it| it.is_definer) { "DEFINER" } else { "INVOKER" }.into(),
            ),
            ("as_locator", "NO".into()),
            ("is_udt_dependent", "NO".into()),
        ]);
    }
}

/// information_schema.parameters. For built-in functions it lists only the input parameters.
pub(crate) fn parameters(context: &CatalogContext, rows: &mut Rows<'_>) {
    let database = context.database.name.as_str();
    let access = context.access();
    for function in functions().chain(of_database(context)) {
        let is_owned = function.is_owned(&access);
        for (position, ty) in function.arguments.iter().enumerate() {
            let (data_type, udt_schema, udt_name) = type_names(context, *ty);
            let name = function.names.get(position).filter(|name| !name.is_empty() && **name != "\"\"");
            rows.push([
                ("specific_catalog", database.into()),
                ("specific_schema", function.schema.into()),
                ("specific_name", function.specific_name().into()),
                ("ordinal_position", (position + 1).into()),
                (
                    "parameter_mode",
                    function
                        .routine
                        .map(|it| it.parameters[position].mode)
                        .filter(|mode| mode.is_output())
                        .map_or("IN", |mode| mode_names(mode).1)
                        .into(),
                ),
                ("is_result", "NO".into()),
                ("as_locator", "NO".into()),
                ("parameter_name", name.copied().into()),
                ("data_type", data_type.into()),
                ("udt_catalog", database.into()),
                ("udt_schema", udt_schema.into()),
                ("udt_name", udt_name.into()),
                ("dtd_identifier", (position + 1).to_string().into()),
                rows.if_wanted("parameter_default", || {
                    let sql = function.routine.filter(|_| is_owned)?.parameters[position].default.as_ref()?;
                    Some(crate::deparse::qualified::text_or(context, None, sql, str::to_owned))
                }),
            ]);
        }
    }
}

/// The rows that results and parameters have in `element_types`.
pub(super) fn element_types(context: &CatalogContext, rows: &mut Rows<'_>) {
    for function in functions().chain(of_database(context)) {
        for (ty, position) in std::iter::once(&function.returns).chain(&function.arguments).zip(0..) {
            let (data_type, udt_schema, udt_name) = match names::made_type(context, *ty) {
                Some((schema, name, true)) => {
                    ("USER-DEFINED".to_owned(), context.schema(schema).map_or("", |it| &it.name), name)
                }
                _ if let Some(item) = names::types().get(ty).and_then(|it| it.item) => {
                    type_names(context, item)
                }
                _ => continue,
            };
            let place = Place {
                schema: function.schema,
                name: &function.specific_name(),
                kind: "ROUTINE",
                position,
                collation: None,
            };
            place.push(context, rows, [&data_type, udt_schema, &udt_name]);
        }
    }
}

struct Function<'a> {
    oid: u32,
    name: &'a str,
    schema: &'a str,
    returns: u32,
    arguments: Vec<u32>,
    names: Vec<&'a str>,
    language: &'a str,
    source: &'a str,
    volatility: &'a str,
    strict: bool,
    routine: Option<&'a Routine>,
}

impl Function<'_> {
    fn specific_name(&self) -> String {
        format!("{}_{}", self.name, self.oid)
    }

    /// Whether the role counts as the owner, who alone sees the body and the defaults.
    fn is_owned(&self, access: &Access) -> bool {
        self.routine.map_or(access.is_superuser(), |it| access.has_privileges_of(it.owner))
    }
}

fn of_database(context: &CatalogContext) -> impl Iterator<Item = Function<'_>> {
    let access = context.access();
    let database = &context.database;
    let of_extensions =
        extension_functions::listed(database).map(|(member, it)| (&member.routine, it.schema));
    let all = of_extensions.chain(database.routines.iter().map(|it| (&**it, it.schema)));
    let visible = all.filter(move |(it, _)| {
        protected(database, Securable::Function(it.oid))
            .is_some_and(|it| access.privileges(&it).contains(Privileges::EXECUTE))
    });
    visible.map(|(it, schema)| Function {
        oid: it.oid,
        name: &it.name,
        schema: context.schema(schema).map_or("", |schema| &schema.name),
        returns: it.result,
        arguments: it.parameters.iter().map(|it| it.ty).collect(),
        names: it.parameters.iter().map(|it| it.name.as_str()).collect(),
        language: if it.language == Language::Sql { "14" } else { "" },
        source: &it.body,
        volatility: if it.volatility == RoutineVolatility::Immutable { "i" } else { "" },
        strict: it.is_strict,
        routine: Some(it),
    })
}

fn functions<'a>() -> impl Iterator<Item = Function<'a>> {
    let table = fixed().tables.get("pg_proc");
    table.into_iter().flat_map(|table| {
        let information_schema = quiver_base::INFORMATION_SCHEMA.to_string();
        table.rows.iter().filter(|row| matches!(table.value(row, "prokind"), Some("f"))).map(move |row| {
            let value = |column| table.value(row, column).unwrap_or_default();
            let schema = match value("pronamespace") {
                "11" => "pg_catalog",
                other if other == information_schema => "information_schema",
                _ => "public",
            };
            let number = |text: &str| text.parse().unwrap_or(0);
            Function {
                oid: number(value("oid")),
                routine: None,
                name: value("proname"),
                schema,
                returns: number(value("prorettype")),
                arguments: value("proargtypes").split_ascii_whitespace().map(number).collect(),
                names: value("proargnames").trim_matches(['{', '}']).split(',').collect(),
                language: value("prolang"),
                source: value("prosrc"),
                volatility: value("provolatile"),
                strict: value("proisstrict") == "t",
            }
        })
    })
}

/// data_type, udt_schema and udt_name of a type.
fn type_names(context: &CatalogContext, oid: u32) -> (String, &str, String) {
    if let Some((schema, name, is_array)) = names::made_type(context, oid) {
        let (kind, name) = if is_array { ("ARRAY", format!("_{name}")) } else { ("USER-DEFINED", name) };
        return (kind.to_owned(), context.schema(schema).map_or("", |it| &it.name), name);
    }
    let Some(found) = names::types().get(&oid) else { return (String::new(), "pg_catalog", String::new()) };
    let schema = if found.schema == PG_CATALOG { "pg_catalog" } else { "public" };
    let data_type = match (found.item, schema) {
        (Some(_), _) => "ARRAY".to_owned(),
        (None, "public") => "USER-DEFINED".to_owned(),
        _ => names::format_type(oid, None),
    };
    (data_type, schema, found.name.clone())
}

/// information_schema.check_constraints: checks, and the NOT NULLs that the standard takes for checks.
pub(crate) fn check_constraints(context: &CatalogContext, rows: &mut Rows<'_>) {
    super::types::domain_checks(context, rows);
    // The view names no table, so equal checks of one schema, such as those of partitions, share a row.
    let mut listed = HashSet::new();
    for table in Visibility::of(context).owned_tables(context, rows.selection()) {
        let schema = context.schema_name(table.schema);
        let mut push = |name: String, clause: String| {
            rows.push([
                ("constraint_catalog", context.database.name.as_str().into()),
                ("constraint_schema", schema.as_str().into()),
                ("constraint_name", name.into()),
                ("check_clause", clause.into()),
            ]);
        };
        for constraint in &table.constraints {
            if let ConstraintKind::Check { sql, not_valid, no_inherit, .. } = &constraint.kind {
                let condition = crate::deparse::index_text::expression_text(table, sql, false);
                let inheritance = if *no_inherit { " NO INHERIT" } else { "" };
                let validity = if *not_valid { " NOT VALID" } else { "" };
                let clause = format!("({condition}){inheritance}{validity}");
                if listed.insert((table.schema, constraint.name.clone(), clause.clone())) {
                    push(constraint.name.clone(), clause);
                }
            }
        }
        for column in table.columns.iter().filter(|column| column.not_null && !column.dropped) {
            let name = format!("{}_{}_{}_not_null", table.schema, table.id.0, column.id.0);
            push(name, format!("{} IS NOT NULL", column.name));
        }
    }
}

/// information_schema.information_schema_catalog_name.
pub(crate) fn catalog_name(context: &CatalogContext, rows: &mut Rows<'_>) {
    rows.push([("catalog_name", context.database.name.as_str().into())]);
}

/// information_schema.collations.
pub(crate) fn collations(context: &CatalogContext, rows: &mut Rows<'_>) {
    let built_in = fixed().tables.get("pg_collation").into_iter().flat_map(|table| {
        table.rows.iter().filter_map(|row| Some(("pg_catalog".to_owned(), table.value(row, "collname")?)))
    });
    let defined = context.database.objects.values().filter(|it| it.collation().is_some());
    for (schema, name) in built_in.chain(defined.map(|it| (context.schema_name(it.schema), it.name.as_str())))
    {
        rows.push([
            ("collation_catalog", context.database.name.as_str().into()),
            ("collation_schema", schema.into()),
            ("collation_name", name.into()),
            ("pad_attribute", "NO PAD".into()),
        ]);
    }
}

/// information_schema.character_sets.
pub(crate) fn character_sets(context: &CatalogContext, rows: &mut Rows<'_>) {
    rows.push([
        ("character_set_name", "UTF8".into()),
        ("character_repertoire", "UCS".into()),
        ("form_of_use", "UTF8".into()),
        ("default_collate_catalog", context.database.name.as_str().into()),
        ("default_collate_schema", "pg_catalog".into()),
        ("default_collate_name", "default".into()),
    ]);
}
