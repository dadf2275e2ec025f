//! Prints calls of functions, and the functions that have a syntax of their own, such as EXTRACT and TRIM.

use super::{Printed, Printer, resolved, simple, typed};
use crate::context::names::quote_ident;
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, TrimWhereField,
};
use quiver_base::SqlType;
use quiver_catalog::ParameterMode;
use quiver_parser::{folded, idents, text_of};
use quiver_types::catalog::{Signature, choose_function, chosen_function, chosen_operator};

/// The types of a function's parameters and of its result, as far as they are known.
type Types = (Vec<Option<SqlType>>, Option<SqlType>);

/// The functions that are commonly given a whole row. In others, such as ROW, `t.*` can stand for the columns of `t`.
const ROW_FUNCTIONS: [&str; 5] = ["json_agg", "jsonb_agg", "row_to_json", "to_json", "to_jsonb"];

fn keyword_type(keyword: &str) -> Option<SqlType> {
    match keyword {
        "CURRENT_USER" | "SESSION_USER" | "USER" => Some(SqlType::Name),
        "CURRENT_DATE" => Some(SqlType::Date),
        "CURRENT_TIMESTAMP" => Some(SqlType::Timestamptz(None)),
        "LOCALTIMESTAMP" => Some(SqlType::Timestamp(None)),
        _ => None,
    }
}

impl Printer<'_> {
    pub(super) fn call(&self, call: &Function) -> Printed {
        let word = call.name.to_string().to_lowercase();
        let list = match (&call.args, self.scope) {
            (FunctionArguments::List(list), _) => list,
            // CURRENT_DATE and similar keywords.
            (FunctionArguments::None, scope) => {
                let keyword = call.to_string().to_uppercase();
                let ty = scope.and(keyword_type(&keyword));
                return simple(keyword, ty);
            }
            (FunctionArguments::Subquery(query), Some(scope)) if word == "array" => {
                return simple(format!("ARRAY{}", scope.subquery(query).text), None);
            }
            (FunctionArguments::Subquery(_), _) => return simple(text_of(call), None),
        };
        let is_row = |name: &Ident| {
            ROW_FUNCTIONS.contains(&word.as_str()) && self.scope.is_some_and(|it| it.is_row(&folded(name)))
        };
        let argument = |arg: &FunctionArg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(name))) if is_row(name) => {
                simple(format!("{}.*", quote_ident(&folded(name))), None)
            }
            other => self.argument(other),
        };
        // The keys of WITHIN GROUP are the last arguments of an ordered-set aggregate.
        let keys = call.within_group.iter().map(|it| self.print(&it.expr));
        let args: Vec<Printed> = list.args.iter().map(argument).chain(keys).collect();
        let (name, (parameters, ty)) = self.callee(&call.name, &args);
        let ty = ty.or((word == "count").then_some(SqlType::Int8));
        // The parser turns `TRIM(BOTH FROM x)` into this call, and a printed text should print the same after it is loaded.
        if let ("btrim", [only], Some(_)) = (word.as_str(), args.as_slice(), self.scope) {
            return simple(format!("TRIM(BOTH FROM {})", self.labelled(only, parameters[0].as_ref())), ty);
        }
        let texts = self.arguments(&args[..list.args.len()], parameters);
        simple(name + &self.call_clauses(call, list, &args, &texts), ty)
    }

    /// A call without the clauses of an aggregate.
    pub(super) fn plain_call(&self, name: &ObjectName, args: &[Printed]) -> Printed {
        let (name, (parameters, ty)) = self.callee(name, args);
        simple(format!("{name}({})", self.arguments(args, parameters).join(", ")), ty)
    }

    pub(super) fn argument(&self, arg: &FunctionArg) -> Printed {
        match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => self.print(expr),
            other => simple(text_of(other), None),
        }
    }

    fn arguments(&self, args: &[Printed], parameters: Vec<Option<SqlType>>) -> Vec<String> {
        let argument = |(arg, parameter): (&Printed, Option<SqlType>)| match (&arg.ty, parameter) {
            (_, parameter) if self.scope.is_some() => self.converted(arg, parameter.as_ref()),
            (Some(SqlType::Unknown), parameter) => typed(arg, parameter.as_ref(), self.pretty),
            (Some(SqlType::Varchar(_)), Some(SqlType::Text)) if !arg.constant => self.cast_text(arg, "text"),
            _ => arg.text.clone(),
        };
        args.iter().zip(parameters).map(argument).collect()
    }

    /// The printed name of the function that takes these arguments, and its types.
    fn callee(&self, path: &ObjectName, args: &[Printed]) -> (String, Types) {
        let name = path.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default();
        match (name.as_str(), idents(path).as_slice()) {
            (_, [.., schema, _])
                if self.scope.is_some() || !matches!(folded(schema).as_str(), "public" | "pg_catalog") =>
            {
                let types = resolved(args, |oids| Some(choose_function(&[self.defined(path, oids)?], oids)));
                (format!("{}.{}", quote_ident(&folded(schema)), quote_ident(&name)), types)
            }
            // These are syntax rather than functions, so PostgreSQL would not accept them in quotes.
            ("nullif", _) if self.scope.is_some() => {
                let (parameters, _) = resolved(args, |oids| chosen_operator("=", oids));
                let ty = parameters.first().cloned().flatten();
                (name.to_uppercase(), (parameters, ty))
            }
            ("coalesce" | "greatest" | "least" | "nullif", _) => {
                let ty = self.common_type(args);
                (name.to_uppercase(), (vec![ty.clone(); args.len()], ty))
            }
            (
                "row" | "grouping" | "normalize" | "localtime" | "localtimestamp" | "current_time"
                | "current_timestamp" | "json_object" | "json_array" | "json_arrayagg" | "json_objectagg",
                [word],
            ) if word.quote_style.is_none() => (name.to_uppercase(), resolved(args, |_| None)),
            _ => {
                // The body of a routine names a user's overload of a built-in function without its schema.
                let is_defined = self.scope.is_some_and(|it| it.has_routine(&name));
                let types = resolved(args, |oids| {
                    chosen_function(&name, oids)
                        .filter(|_| !is_defined)
                        .or_else(|| Some(choose_function(&[self.defined(path, oids)?], oids)))
                });
                (quote_ident(&name), types)
            }
        }
    }

    /// The signature of a user-defined function without overloads, for a call with these arguments.
    fn defined(&self, name: &ObjectName, args: &[u32]) -> Option<Signature> {
        let routine = self.scope?.routine(name)?;
        if routine.inputs().any(|it| it.mode == ParameterMode::Variadic) {
            return None;
        }
        let args = routine.input_types().get(..args.len())?.to_vec();
        Some(Signature { args, result: routine.result, strict: routine.is_strict })
    }

    /// A function that the parser does not keep as a call.
    pub(super) fn call_form(&self, expr: &Expr) -> Option<Printed> {
        let named = |name: &str, args: &[&Expr]| {
            let args: Vec<Printed> = args.iter().map(|it| self.print(it)).collect();
            self.plain_call(&ObjectName::from(vec![Ident::new(name)]), &args)
        };
        Some(match expr {
            Expr::Substring { expr, substring_from: Some(from), substring_for, shorthand, .. } => {
                let args: Vec<&Expr> =
                    [&**expr, &**from].into_iter().chain(substring_for.as_deref()).collect();
                if *shorthand {
                    return Some(named("substr", &args));
                }
                let (args, ty) = self.operands("substring", &args);
                let length = args.get(2).map(|it| format!(" FOR {it}")).unwrap_or_default();
                simple(format!("SUBSTRING({} FROM {}{length})", args[0], args[1]), ty)
            }
            Expr::Position { expr, r#in } => {
                let (args, ty) = self.operands("position", &[&**r#in, &**expr]);
                simple(format!("POSITION(({}) IN ({}))", args[1], args[0]), ty)
            }
            Expr::Trim { trim_where, trim_what, expr, trim_characters: None } => {
                let (name, side) = match trim_where {
                    Some(TrimWhereField::Leading) => ("ltrim", "LEADING"),
                    Some(TrimWhereField::Trailing) => ("rtrim", "TRAILING"),
                    Some(TrimWhereField::Both) | None => ("btrim", "BOTH"),
                };
                let args: Vec<&Expr> = std::iter::once(&**expr).chain(trim_what.as_deref()).collect();
                if args.len() == 1 && name != "btrim" {
                    return Some(named(name, &args));
                }
                let (args, ty) = self.operands(name, &args);
                let characters = args.get(1).map(|it| format!(" {it}")).unwrap_or_default();
                simple(format!("TRIM({side}{characters} FROM {})", args[0]), ty)
            }
            Expr::Extract { field, expr, .. } => {
                let field = field.to_string().trim_matches('\'').to_lowercase();
                if !field.bytes().all(|it| it.is_ascii_lowercase() || it == b'_') {
                    return None;
                }
                simple(
                    format!("EXTRACT({field} FROM {})", self.print(expr).text),
                    Some(SqlType::Numeric(None)),
                )
            }
            Expr::AtTimeZone { timestamp, time_zone } => {
                let args = [self.print(time_zone), self.print(timestamp)];
                let (parameters, ty) = resolved(&args, |oids| chosen_function("timezone", oids));
                let side = |at: usize| match args[at].constant {
                    true => self.labelled(&args[at], parameters[at].as_ref()),
                    false => self.operand(&args[at]),
                };
                simple(format!("({} AT TIME ZONE {})", side(1), side(0)), ty)
            }
            _ => return None,
        })
    }

    /// The printed operands of a syntax that calls the built-in function `name`, and the type of its result.
    fn operands(&self, name: &str, args: &[&Expr]) -> (Vec<String>, Option<SqlType>) {
        let args: Vec<Printed> = args.iter().map(|it| self.print(it)).collect();
        let (parameters, ty) = resolved(&args, |oids| chosen_function(name, oids));
        (args.iter().zip(parameters).map(|(arg, ty)| self.labelled(arg, ty.as_ref())).collect(), ty)
    }
}
