//! Collations, statistics objects, operators and casts in the system catalogs, and the functions that print them.

use crate::context::CatalogContext;
use crate::context::call::{self, Arguments, Body, Returns, Value};
use crate::context::fixed_rows::rows_with;
use crate::context::names::{quote_ident, type_text};
use crate::context::rows::Rows;
use crate::deparse::index_text::expression_text;
use crate::deparse::{column_name, qualified};
use datafusion::sql::sqlparser::ast::{Expr, ObjectName};
use quiver_base::Result;
use quiver_catalog::{CastUse, Database, ExtendedStatistics, SchemaObject, SchemaObjectKind, Table};
use quiver_parser::{folded, idents, parse_expression};
use quiver_types::catalog::{Collation, fixed};

/// The number of UTF8 among PostgreSQL's encodings.
const UTF8: i32 = 6;

pub(crate) const FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("pg_collation_is_visible", Returns::Bool, |context, args| {
        visibility(context, args, "pg_collation", "collnamespace")
    }),
    ("pg_operator_is_visible", Returns::Bool, |context, args| {
        visibility(context, args, "pg_operator", "oprnamespace")
    }),
    ("pg_statistics_obj_is_visible", Returns::Bool, |context, args| {
        visibility(context, args, "pg_statistic_ext", "stxnamespace")
    }),
    ("pg_get_statisticsobjdef", Returns::Text, |context, args| {
        Ok(Statistics::named(context, args).map_or(Value::Null, |it| Value::Text(it.statement())))
    }),
    ("pg_get_statisticsobjdef_columns", Returns::Text, |context, args| {
        Ok(Statistics::named(context, args).map_or(Value::Null, |it| Value::Text(it.keys())))
    }),
    ("pg_get_statisticsobjdef_expressions", Returns::Texts, |context, args| {
        let texts = Statistics::named(context, args).map(|it| it.expressions(false));
        Ok(texts.filter(|it| !it.is_empty()).map_or(Value::Null, Value::Texts))
    }),
];

/// A value of the first built-in row of a system catalog that has some other values.
pub fn fixed_value(relation: &str, known: &[(&str, &str)], column: &str) -> Option<&'static str> {
    let (table, (key, value)) = (fixed().tables.get(relation)?, known.first()?);
    let row = rows_with(relation, key, value)
        .find(|row| known.iter().all(|(key, value)| table.value(row, key) == Some(value)))?;
    table.value(row, column)
}

/// The oid of the built-in operator with a symbol and exactly these operands.
pub fn built_in_operator(symbol: &str, operands: [u32; 2]) -> Option<u32> {
    let [left, right] = operands.map(|it| it.to_string());
    fixed_value("pg_operator", &[("oprname", symbol), ("oprleft", &left), ("oprright", &right)], "oid")?
        .parse()
        .ok()
}

/// The names of the types of the operands that an operator has.
pub fn operand_names(context: &CatalogContext, operands: [u32; 2]) -> Vec<String> {
    operands.into_iter().filter(|ty| *ty != 0).map(|ty| type_text(context, ty, None)).collect()
}

/// The collation that a name means along a search path.
pub fn collation_named(database: &Database, path: &[String], name: &ObjectName) -> Option<Collation> {
    let parts: Vec<String> = idents(name).iter().map(folded).collect();
    let (own, schema) = parts.split_last().map(|(own, others)| (own, others.last()))?;
    Collation::named(own).filter(|_| schema.is_none_or(|it| it == "pg_catalog")).or_else(|| {
        collation_of(database.find_object(
            schema.map_or(path, std::slice::from_ref),
            (SchemaObjectKind::Collation, own, None),
        )?)
    })
}

/// A collation of the catalog as expressions use it.
pub fn collation_of(object: &SchemaObject) -> Option<Collation> {
    let rules = object.collation()?;
    Some(Collation::defined(object.oid, &object.name, rules.language_tag.as_deref(), rules.is_deterministic))
}

/// The schema and the name of the collation that a column or a domain has stored.
pub(crate) fn collation_name(context: &CatalogContext, stored: &str) -> (String, String) {
    match context.database.objects.get(&Collation::oid_of(Some(stored))) {
        Some(object) => (context.schema_name(object.schema), object.name.clone()),
        None => ("pg_catalog".to_owned(), stored.to_owned()),
    }
}

fn is_visible(context: &CatalogContext, object: &SchemaObject) -> bool {
    let is_built_in =
        object.operator().is_some_and(|it| built_in_operator(&object.name, it.operands).is_some())
            || object.collation().is_some() && Collation::named(&object.name).is_some();
    !is_built_in
        && context
            .database
            .find_object(&context.settings.search_path(), object.key())
            .is_some_and(|it| it.oid == object.oid)
}

fn visibility(
    context: &CatalogContext,
    args: Arguments<'_>,
    catalog: &str,
    schema_column: &str,
) -> Result<Value> {
    match call::oid(args, 0).and_then(|oid| context.database.objects.get(&oid)) {
        Some(object) => Ok(Value::Bool(is_visible(context, object))),
        None => call::is_visible(args, catalog, schema_column),
    }
}

/// The words that follow `cast` in a message.
pub fn cast_name(context: &CatalogContext, types: [u32; 2]) -> String {
    format!("from {}", operand_names(context, types).join(" to "))
}

/// An object's name, with its schema unless the search path finds it, and with the operands of an operator.
pub fn shown_name(context: &CatalogContext, object: &SchemaObject) -> String {
    if let Some(it) = object.cast() {
        return cast_name(context, it.types);
    }
    let name = match object.operator() {
        Some(it) => format!("{}({})", object.name, operand_names(context, it.operands).join(",")),
        None => quote_ident(&object.name),
    };
    if is_visible(context, object) {
        name
    } else {
        format!("{}.{name}", quote_ident(&context.schema_name(object.schema)))
    }
}

pub(crate) fn pg_collation(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (object, it) in context.database.objects.values().filter_map(|it| Some((it, it.collation()?))) {
        let libc = |at: usize| it.libc.as_ref().map(|names| names[at].as_str());
        rows.push([
            ("oid", object.oid.into()),
            ("collname", object.name.as_str().into()),
            ("collnamespace", object.schema.into()),
            ("collowner", object.owner.into()),
            ("collprovider", if it.libc.is_some() { "c" } else { "i" }.into()),
            ("collisdeterministic", it.is_deterministic.into()),
            ("collencoding", if it.libc.is_some() { UTF8 } else { -1 }.into()),
            ("collcollate", libc(0).into()),
            ("collctype", libc(1).into()),
            ("colliculocale", it.language_tag.as_deref().filter(|_| it.libc.is_none()).into()),
        ]);
    }
}

pub(crate) fn pg_cast(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (oid, it) in context.database.casts() {
        let letter = match it.context {
            CastUse::Implicit => "i",
            CastUse::Assignment => "a",
            CastUse::Explicit => "e",
        };
        rows.push([
            ("oid", oid.into()),
            ("castsource", it.types[0].into()),
            ("casttarget", it.types[1].into()),
            ("castfunc", it.function.unwrap_or(0).into()),
            ("castcontext", letter.into()),
            ("castmethod", if it.function.is_some() { "f" } else { "i" }.into()),
        ]);
    }
}

pub(crate) fn pg_operator(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (object, it) in context.database.objects.values().filter_map(|it| Some((it, it.operator()?))) {
        let [left, right] = it.operands;
        let related = |symbol: Option<&str>, operands| {
            let own = context
                .database
                .object_in(object.schema, (SchemaObjectKind::Operator, symbol?, Some(operands)));
            own.map(|it| it.oid).or_else(|| built_in_operator(symbol?, operands))
        };
        rows.push([
            ("oid", object.oid.into()),
            ("oprname", object.name.as_str().into()),
            ("oprnamespace", object.schema.into()),
            ("oprowner", object.owner.into()),
            ("oprkind", "b".into()),
            ("oprcanmerge", it.merges.into()),
            ("oprcanhash", it.hashes.into()),
            ("oprleft", left.into()),
            ("oprright", right.into()),
            ("oprresult", it.result.into()),
            ("oprcom", related(it.commutator.as_deref(), [right, left]).unwrap_or(0).into()),
            ("oprnegate", related(it.negator.as_deref(), [left, right]).unwrap_or(0).into()),
            ("oprcode", it.function.into()),
            ("oprrest", it.estimators[0].into()),
            ("oprjoin", it.estimators[1].into()),
        ]);
    }
}

pub(crate) fn pg_statistic_ext(context: &CatalogContext, rows: &mut Rows<'_>) {
    for it in context.database.objects.values().filter_map(|it| Statistics::of(context, it)) {
        let (object, own, has_expressions) = (it.object, it.own, !it.own.expressions.is_empty());
        let kinds = own.kinds.chars().chain(has_expressions.then_some('e'));
        rows.push([
            ("oid", object.oid.into()),
            ("stxrelid", own.table.0.into()),
            ("stxname", object.name.as_str().into()),
            ("stxnamespace", object.schema.into()),
            ("stxowner", object.owner.into()),
            ("stxstattarget", own.target.into()),
            ("stxkeys", own.columns.iter().map(|id| i64::from(id.0)).collect::<Vec<_>>().into()),
            ("stxkind", kinds.map(String::from).collect::<Vec<_>>().into()),
            rows.if_wanted("stxexprs", || has_expressions.then(|| it.expressions(false).join(", "))),
        ]);
    }
}

/// A statistics object that is being printed.
struct Statistics<'a> {
    context: &'a CatalogContext,
    object: &'a SchemaObject,
    own: &'a ExtendedStatistics,
    table: &'a Table,
}

impl<'a> Statistics<'a> {
    fn of(context: &'a CatalogContext, object: &'a SchemaObject) -> Option<Self> {
        let own = object.statistics()?;
        Some(Statistics { context, object, own, table: context.database.tables.get(&own.table)? })
    }

    fn named(context: &'a CatalogContext, args: Arguments<'_>) -> Option<Self> {
        Statistics::of(context, context.database.objects.get(&call::oid(args, 0)?)?)
    }

    fn expressions(&self, pretty: bool) -> Vec<String> {
        let usual = |sql: &str| expression_text(self.table, sql, pretty);
        self.own
            .expressions
            .iter()
            .map(|sql| qualified::text_or(self.context, Some(self.table), sql, usual))
            .collect()
    }

    /// The list after ON.
    fn keys(&self) -> String {
        let columns = self.own.columns.iter().map(|id| quote_ident(column_name(self.table, *id)));
        let enclosed = |text: String| match parse_expression(&text) {
            Ok(Expr::Function(_) | Expr::Nested(_)) if text.ends_with(')') => text,
            _ => format!("({text})"),
        };
        columns.chain(self.expressions(true).into_iter().map(enclosed)).collect::<Vec<_>>().join(", ")
    }

    fn statement(&self) -> String {
        let Statistics { context, object, own, table } = self;
        let kinds: Vec<&str> =
            ExtendedStatistics::KINDS.iter().filter(|it| own.kinds.contains(it.1)).map(|it| it.0).collect();
        let is_default = kinds.is_empty() || kinds.len() == ExtendedStatistics::KINDS.len();
        let kinds = if is_default { String::new() } else { format!(" ({})", kinds.join(", ")) };
        let (schema, name) = (quote_ident(&context.schema_name(object.schema)), quote_ident(&object.name));
        format!(
            "CREATE STATISTICS {schema}.{name}{kinds} ON {} FROM {}",
            self.keys(),
            context.shown_relation(table.schema, &table.name)
        )
    }
}
