//! Prints a function in FROM, with an alias that lists all its columns.

use super::Printed;
use super::queries::{Columns, Scope, listed, nameable};
use crate::context::fixed_rows::rows_with;
use crate::context::names::quote_ident;
use crate::dependencies::type_of_routine;
use crate::extensions::members::{self, Operand};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    TableFactor, visit_expressions,
};
use quiver_base::SqlType;
use quiver_catalog::Routine;
use quiver_parser::{ROWS_FROM, folded, idents};
use quiver_types::catalog::{fixed, is_function};
use quiver_types::oids::type_of_oid;
use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

/// One function of an item of FROM.
struct Call {
    text: String,
    name: String,
    /// The columns, if they are known. A scalar result has an empty name, because it may be named after the alias.
    columns: Option<Columns>,
}

pub(super) fn are_distinct(names: &[String]) -> bool {
    names.iter().collect::<HashSet<_>>().len() == names.len()
}

/// The columns of a built-in function whose result has the type `result`, if all its overloads agree on them.
fn built_in_columns(name: &str, result: Option<SqlType>) -> Option<Columns> {
    let is_scalar = |ty: &SqlType| !matches!(ty, SqlType::Record(_) | SqlType::Unknown);
    let result = result.filter(is_scalar);
    if name == "unnest" {
        return Some(vec![(String::new(), Some(result?))]);
    }
    let table = fixed().tables.get("pg_proc")?;
    let columns = |row: &'static Vec<Option<String>>| -> Option<Columns> {
        let list =
            |column: &str| table.value(row, column).unwrap_or_default().trim_matches(['{', '}']).split(',');
        let outputs: Columns = list("proargmodes")
            .zip(list("proargnames").zip(list("proallargtypes")))
            .filter(|(mode, _)| matches!(*mode, "o" | "b" | "t"))
            .map(|(_, (name, ty))| (name.to_owned(), ty.parse::<u32>().ok().and_then(type_of_oid)))
            .collect();
        if !outputs.is_empty() {
            return outputs.iter().all(|it| !it.0.is_empty() && !it.0.contains('"')).then_some(outputs);
        }
        let declared = table.value(row, "prorettype")?.parse::<u32>().ok().and_then(type_of_oid);
        (declared.as_ref().is_some_and(is_scalar) || result.is_some())
            .then(|| vec![(String::new(), result.clone())])
    };
    let mut overloads = rows_with("pg_proc", "proname", name).map(columns);
    let first = overloads.next()??;
    overloads.all(|it| it.as_ref() == Some(&first)).then_some(first)
}

impl Scope<'_> {
    /// Whether the search path has a user-defined function of this name.
    pub(super) fn has_routine(&self, name: &str) -> bool {
        !self.context.database.routines.along(&self.context.search_path(), name).is_empty()
    }

    /// The user-defined function of this name, unless the name can also mean another function.
    pub(super) fn routine(&self, name: &ObjectName) -> Option<Arc<Routine>> {
        let path: Vec<String> = idents(name).iter().map(folded).collect();
        let database = &self.context.database;
        let (schemas, name) = match path.as_slice() {
            [name] if !is_function(name) => (self.context.search_path(), name),
            [schema, name] => (vec![database.schema_named(schema)?.id], name),
            _ => return None,
        };
        let found = database.routines.along(&schemas, name);
        let is_certain = found.len() == 1 && members::of_function(name, Operand::Other).is_none();
        is_certain.then(|| Arc::clone(found[0]))
    }

    /// The text of a function in FROM, the name of its relation and its columns. `None` if it must stay as it was written.
    pub(super) fn table_function(&self, factor: &TableFactor) -> Option<(String, String, Columns)> {
        let unnest = ObjectName::from(vec![Ident::new("unnest")]);
        let (is_lateral, name, args, has_ordinality, alias) = match factor {
            TableFactor::Table { name, args: Some(args), with_ordinality, alias, sample: None, .. } => {
                (false, name, args.args.clone(), *with_ordinality, alias)
            }
            TableFactor::Function { lateral, name, args, with_ordinality, alias } => {
                (*lateral, name, args.clone(), *with_ordinality, alias)
            }
            TableFactor::UNNEST { array_exprs, with_offset: false, with_ordinality, alias, .. } => {
                let args =
                    array_exprs.iter().map(|it| FunctionArg::Unnamed(FunctionArgExpr::Expr(it.clone())));
                (false, &unnest, args.collect::<Vec<_>>(), *with_ordinality, alias)
            }
            _ => return None,
        };
        let scope = Scope { qualifies: true, ..self.clone() };
        let (mut text, calls) = if name.to_string().eq_ignore_ascii_case(ROWS_FROM) {
            let calls: Vec<Call> = args.iter().map(|it| scope.listed_call(it)).collect::<Option<_>>()?;
            (format!("ROWS FROM({})", listed(&calls, |it| it.text.clone())), calls)
        } else {
            let call = scope.table_call(name, &args)?;
            (call.text.clone(), vec![call])
        };
        if is_lateral || self.reads_own_relations(&args) {
            text = format!("LATERAL {text}");
        }
        if has_ordinality {
            text += " WITH ORDINALITY";
        }
        let first = &calls.first()?.name;
        let name = alias.as_ref().map_or_else(|| first.clone(), |it| folded(&it.name));
        let given = alias.as_ref().map(|it| it.columns.as_slice()).unwrap_or_default();
        if given.iter().any(|it| it.data_type.is_some()) {
            let definitions = given.iter().map(|it| Some((&it.name, it.data_type.as_ref()?)));
            let (list, columns) = self.column_definitions(definitions)?;
            return Some((format!("{text} {}({list})", quote_ident(&name)), name, columns));
        }
        let mut columns = all_columns(&calls, &name, has_ordinality).unwrap_or_default();
        let mut names: Vec<String> = given.iter().map(|it| folded(&it.name)).collect();
        for (column, name) in columns.iter_mut().zip(&names) {
            column.0.clone_from(name);
        }
        names.extend(columns.iter().skip(given.len()).map(|it| it.0.clone()));
        if !are_distinct(&names) {
            names.truncate(given.len());
        }
        if !names.is_empty() {
            text += &format!(" {}({})", quote_ident(&name), listed(&names, |it| quote_ident(it)));
        } else if alias.is_some() {
            text += &format!(" {}", quote_ident(&name));
        }
        Some((text, name, columns))
    }

    /// Whether the arguments of a function read a column of an earlier item of FROM.
    fn reads_own_relations(&self, args: &[FunctionArg]) -> bool {
        let own = &self.relations[self.own..];
        let is_own = |expr: &Expr| match expr {
            Expr::CompoundIdentifier(path) => {
                path.first().is_some_and(|first| own.iter().any(|it| it.0 == folded(first)))
            }
            Expr::Identifier(name) => own.iter().flat_map(|it| &it.1).any(|it| it.0 == folded(name)),
            _ => false,
        };
        let stop =
            |expr: &Expr| if is_own(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
        args.iter().any(|arg| visit_expressions(arg, stop).is_break())
    }

    /// A function of ROWS FROM, which may have column definitions.
    fn listed_call(&self, item: &FunctionArg) -> Option<Call> {
        let FunctionArg::Unnamed(FunctionArgExpr::Expr(item)) = item else { return None };
        let (call, definitions): (&Expr, &[Expr]) = match item {
            Expr::BinaryOp { left, op: BinaryOperator::Custom(word), right } if word == "AS" => {
                match &**right {
                    Expr::Tuple(all) => (&**left, all.as_slice()),
                    Expr::Nested(only) => (&**left, std::slice::from_ref(&**only)),
                    _ => return None,
                }
            }
            call => (call, &[][..]),
        };
        let Expr::Function(function) = call else { return None };
        let FunctionArguments::List(list) = &function.args else { return None };
        let call = self.table_call(&function.name, &list.args)?;
        if definitions.is_empty() {
            return Some(call);
        }
        let (list, columns) = self.column_definitions(definitions.iter().map(|it| match it {
            Expr::Cast { expr, data_type, .. } if let Expr::Identifier(name) = &**expr => {
                Some((name, data_type))
            }
            _ => None,
        }))?;
        Some(Call { text: format!("{} AS ({list})", call.text), name: call.name, columns: Some(columns) })
    }

    fn column_definitions<'d>(
        &self,
        definitions: impl Iterator<Item = Option<(&'d Ident, &'d DataType)>>,
    ) -> Option<(String, Columns)> {
        let (mut list, mut columns) = (Vec::new(), Columns::new());
        for definition in definitions {
            let (name, data_type) = definition?;
            let (type_name, ty) = self.printer().type_name(data_type);
            list.push(format!("{} {type_name}", quote_ident(&folded(name))));
            columns.push((folded(name), ty));
        }
        Some((list.join(", "), columns))
    }

    fn table_call(&self, path: &ObjectName, args: &[FunctionArg]) -> Option<Call> {
        let (printer, parts) = (self.printer(), idents(path));
        let (name, is_bare) = (folded(parts.last()?), parts.len() == 1);
        let args: Vec<Printed> = args.iter().map(|it| printer.argument(it)).collect();
        if is_bare && name == "unnest" && args.len() > 1 {
            let column = |array: &Printed| match &array.ty {
                Some(ty @ SqlType::Array(_)) if !matches!(ty.leaf(), SqlType::Record(_)) => {
                    Some((name.clone(), Some(ty.leaf().clone())))
                }
                _ => None,
            };
            let columns: Option<Columns> = args.iter().map(column).collect();
            return Some(Call {
                text: format!("UNNEST({})", listed(&args, |it| it.text.clone())),
                name,
                columns,
            });
        }
        let Printed { text, ty, .. } = printer.plain_call(path, &args);
        let columns = match self.routine(path) {
            Some(routine) => self.routine_columns(&routine),
            None if is_bare && !self.has_routine(&name) => built_in_columns(&name, ty),
            None => None,
        };
        Some(Call { text, name, columns })
    }

    fn routine_columns(&self, routine: &Routine) -> Option<Columns> {
        let context = self.context;
        let column = |name: &str, oid: u32| {
            (name.to_owned(), type_of_routine(&context.database, oid).and_then(|ty| nameable(context, &ty)))
        };
        if routine.outputs().count() > 1 {
            return routine
                .outputs()
                .map(|it| (!it.name.is_empty()).then(|| column(&it.name, it.ty)))
                .collect();
        }
        Some(match type_of_routine(&context.database, routine.result)? {
            SqlType::Record(record) => {
                record.fields.iter().map(|(name, ty)| (name.clone(), nameable(context, ty))).collect()
            }
            _ => vec![column(routine.outputs().next().map_or("", |it| it.name.as_str()), routine.result)],
        })
    }
}

/// The columns of the functions of one item of FROM, whose relation is named `relation`.
fn all_columns(calls: &[Call], relation: &str, has_ordinality: bool) -> Option<Columns> {
    let mut all = Columns::new();
    for call in calls {
        let scalar = if calls.len() == 1 { relation } else { call.name.as_str() };
        for (name, ty) in call.columns.clone()? {
            all.push((if name.is_empty() { scalar.to_owned() } else { name }, ty));
        }
    }
    all.extend(has_ordinality.then(|| ("ordinality".to_owned(), Some(SqlType::Int8))));
    Some(all)
}
