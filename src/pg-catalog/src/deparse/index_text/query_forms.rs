//! Prints the expressions that need the scope of a query: its columns, subqueries, aggregates, windows and the lines of CASE.

use super::queries::{Scope, listed, sort_key};
use super::{Printed, Printer, Shape, only_type, simple, typed};
use datafusion::sql::sqlparser::ast::{
    CaseWhen, Expr, Function, FunctionArgumentClause, FunctionArgumentList, OrderByExpr, WindowFrameBound,
    WindowSpec, WindowType,
};
use quiver_base::SqlType;
use quiver_parser::{folded, text_of};

impl Printer<'_> {
    pub(super) fn query_form(&self, expr: &Expr) -> Option<Printed> {
        let scope = self.scope?;
        let test = |negated: bool, text: String| match negated {
            true => self.boolean(format!("NOT ({text})")),
            false => simple(format!("({text})"), Some(SqlType::Bool)),
        };
        Some(match expr {
            Expr::Identifier(name) => scope.column(&[folded(name)]),
            Expr::CompoundIdentifier(path) => scope.column(&path.iter().map(folded).collect::<Vec<_>>()),
            Expr::Subquery(query) => scope.subquery(query),
            Expr::Exists { subquery, negated } => {
                test(*negated, format!("EXISTS {}", scope.subquery(subquery).text))
            }
            Expr::InSubquery { expr, subquery, negated } => test(
                *negated,
                format!("{} IN {}", self.operand(&self.print(expr)), scope.subquery(subquery).text),
            ),
            Expr::Case { operand: None, conditions, else_result, .. } => {
                self.case(scope, conditions, else_result.as_deref())
            }
            _ => return None,
        })
    }

    fn case(&self, scope: &Scope<'_>, branches: &[CaseWhen], otherwise: Option<&Expr>) -> Printed {
        let results: Vec<Printed> =
            branches.iter().map(|it| &it.result).chain(otherwise).map(|it| self.print(it)).collect();
        let (ty, mut text) = (only_type(&results), format!("{}CASE", scope.line(8)));
        for (at, result) in results.iter().enumerate() {
            let start = branches.get(at).map_or_else(
                || "ELSE".to_owned(),
                |it| format!("WHEN {} THEN", self.print(&it.condition).text),
            );
            text += &format!("{}{start} {}", scope.line(12), typed(result, ty.as_ref(), self.pretty));
        }
        simple(format!("{text}{}END", scope.line(8)), ty)
    }

    /// A key of a sort, a grouping or a partitioning, in parentheses unless it is a column or a constant.
    pub(super) fn key(&self, expr: &Expr) -> String {
        let printed = self.print(expr);
        match expr {
            Expr::Function(_) => format!("({})", printed.text),
            _ if printed.shape == Shape::Simple => printed.text,
            _ => self.operand(&printed),
        }
    }

    fn order_by(&self, keys: &[OrderByExpr]) -> String {
        format!("ORDER BY {}", listed(keys, |it| sort_key(&self.key(&it.expr), it)))
    }

    /// The parentheses of a call around its printed arguments, with the clauses of an aggregate or a window function.
    pub(super) fn call_clauses(&self, call: &Function, list: &FunctionArgumentList, args: &str) -> String {
        let distinct = list.duplicate_treatment.map(|it| format!("{it} ")).unwrap_or_default();
        let inner = list.clauses.iter().map(|clause| match clause {
            FunctionArgumentClause::OrderBy(keys) => format!(" {}", self.order_by(keys)),
            other => format!(" {}", text_of(other)),
        });
        let mut text = format!("({distinct}{args}{})", inner.collect::<String>());
        if !call.within_group.is_empty() {
            text += &format!(" WITHIN GROUP ({})", self.order_by(&call.within_group));
        }
        text.extend(call.filter.iter().map(|it| format!(" FILTER (WHERE {})", self.print(it).text)));
        text.extend(call.null_treatment.map(|it| format!(" {it}")));
        text.extend(call.over.iter().map(|over| match over {
            WindowType::WindowSpec(window) => format!(" OVER {}", self.window(window)),
            WindowType::NamedWindow(name) => format!(" OVER {name}"),
        }));
        text
    }

    pub(super) fn window(&self, window: &WindowSpec) -> String {
        let bound = |bound: &WindowFrameBound| match bound {
            WindowFrameBound::Preceding(Some(offset)) => format!("{} PRECEDING", self.print(offset).text),
            WindowFrameBound::Following(Some(offset)) => format!("{} FOLLOWING", self.print(offset).text),
            other => other.to_string(),
        };
        let parts = [
            window.window_name.as_ref().map(ToString::to_string),
            (!window.partition_by.is_empty())
                .then(|| format!("PARTITION BY {}", listed(&window.partition_by, |it| self.key(it)))),
            (!window.order_by.is_empty()).then(|| self.order_by(&window.order_by)),
            window.window_frame.as_ref().map(|frame| match &frame.end_bound {
                Some(end) => {
                    format!("{} BETWEEN {} AND {}", frame.units, bound(&frame.start_bound), bound(end))
                }
                None => format!("{} {}", frame.units, bound(&frame.start_bound)),
            }),
        ];
        format!("({})", parts.into_iter().flatten().collect::<Vec<_>>().join(" "))
    }
}
