//! Prints the expressions that need the scope of a query: its columns, subqueries, aggregates, windows and the lines of CASE.

use super::queries::{Scope, listed, sort_key};
use super::{Printed, Printer, Shape, array_of, quoted, resolved, simple};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CaseWhen, DataType, Expr, Function, FunctionArgumentClause, FunctionArgumentList,
    Interval, OrderByExpr, Value, WindowFrameBound, WindowSpec, WindowType,
};
use quiver_base::SqlType;
use quiver_parser::{FRAME_EXCLUDES, folded, is_call_syntax, sql_type, text_of};
use quiver_types::catalog::chosen_operator;
use quiver_types::decode::{InputStyle, value_from_text};
use quiver_types::encode::scalar::put_interval;

/// An interval constant in its output form. One with a sign stays as it was written, because IntervalStyle decides its meaning.
fn interval(text: &str) -> Printed {
    let ty = SqlType::Interval(None);
    let mut output = Vec::new();
    if let Ok(ScalarValue::IntervalMonthDayNano(Some(it))) =
        value_from_text(&ty, text, &InputStyle::default())
    {
        put_interval(it.months, it.days, it.nanoseconds / 1_000, &mut output);
    }
    let output = String::from_utf8(output)
        .ok()
        .filter(|it| !it.is_empty() && !it.contains('-') && !text.contains('-'));
    let text = format!("{}::interval", quoted(output.as_deref().unwrap_or(text)));
    Printed { text, ty: Some(ty), shape: Shape::Simple, constant: true }
}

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
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. }
                if let Expr::Subquery(query) = &**right =>
            {
                test(false, format!("{} IN {}", self.operand(&self.print(left)), scope.subquery(query).text))
            }
            Expr::AnyOp { compare_op: BinaryOperator::Eq, right, .. } if array_of(right).is_some() => {
                return None;
            }
            Expr::AnyOp { left, compare_op, right, .. } => {
                self.quantified(scope, left, compare_op, "ANY", right)?
            }
            Expr::AllOp { left, compare_op, right } => {
                self.quantified(scope, left, compare_op, "ALL", right)?
            }
            Expr::InList { expr, list, negated } if let [only @ Expr::Value(_)] = list.as_slice() => {
                self.operator(expr, if *negated { "<>" } else { "=" }, only)
            }
            Expr::IsNotDistinctFrom(left, right) => {
                self.boolean(format!("NOT {}", self.operator(left, "IS DISTINCT FROM", right).text))
            }
            Expr::IsUnknown(inner) => self.test(inner, "IS UNKNOWN"),
            Expr::IsNotUnknown(inner) => self.test(inner, "IS NOT UNKNOWN"),
            Expr::Case { operand, conditions, else_result, .. } => {
                self.case(scope, operand.as_deref(), conditions, else_result.as_deref())
            }
            // After `char` and `bit`, a string keeps its length, which a cast to the same name would cut.
            Expr::TypedString(it)
                if matches!(it.value.value, Value::SingleQuotedString(_))
                    && sql_type(&it.data_type)
                        .is_ok_and(|ty| !matches!(ty, SqlType::Bpchar(_) | SqlType::Bit(_))) =>
            {
                self.cast(&Expr::Value(it.value.clone()), &it.data_type)
            }
            Expr::Interval(Interval { value, leading_field: None, leading_precision: None, .. })
                if let Expr::Value(value) = &**value
                    && let Value::SingleQuotedString(text) = &value.value =>
            {
                interval(text)
            }
            Expr::Cast { expr, data_type: DataType::Interval { fields: None, precision: None }, .. }
                if let Expr::Value(value) = &**expr
                    && let Value::SingleQuotedString(text) = &value.value =>
            {
                interval(text)
            }
            other => self.call_form(other)?,
        })
    }

    /// A comparison with ANY or ALL, unless the operator is needed to tell the type of its array and is not known.
    fn quantified(
        &self,
        scope: &Scope<'_>,
        left: &Expr,
        op: &BinaryOperator,
        word: &str,
        right: &Expr,
    ) -> Option<Printed> {
        let (left, op) = (self.print(left), op.to_string());
        let array = match right {
            Expr::Subquery(query) => {
                let text = format!("({} {op} {word} {})", self.operand(&left), scope.subquery(query).text);
                return Some(simple(text, Some(SqlType::Bool)));
            }
            // Without its parentheses, a subquery would be read as a set of rows.
            Expr::Nested(_) => return None,
            array => self.print(array),
        };
        let item = match &array.ty {
            Some(ty @ SqlType::Array(_)) => Some(ty.leaf().clone()),
            ty => ty.clone().filter(|ty| *ty == SqlType::Unknown),
        };
        let operands = [left, simple(String::new(), item)];
        let (parameters, result) = resolved(&operands, |oids| chosen_operator(&op, oids));
        if result.is_none() && matches!(right, Expr::Array(_)) {
            return None;
        }
        let left = match operands[0].constant {
            true => self.converted(&operands[0], parameters[0].as_ref()),
            false => self
                .implicit_cast(&operands[0], parameters[0].as_ref())
                .unwrap_or_else(|| self.operand(&operands[0])),
        };
        let array_type =
            parameters[1].clone().filter(|ty| !ty.is_array()).map(|ty| SqlType::Array(Box::new(ty)));
        let array = self.labelled(&array, array_type.as_ref());
        Some(self.wrapped(format!("{left} {op} {word} ({array})"), Some(SqlType::Bool), Shape::Any))
    }

    fn case(
        &self,
        scope: &Scope<'_>,
        operand: Option<&Expr>,
        branches: &[CaseWhen],
        otherwise: Option<&Expr>,
    ) -> Printed {
        // The result of ELSE comes first in the choice of the type.
        let otherwise = otherwise.map_or_else(|| simple("NULL".to_owned(), None), |it| self.print(it));
        let results: Vec<Printed> =
            std::iter::once(otherwise).chain(branches.iter().map(|it| self.print(&it.result))).collect();
        let (ty, operand) = (self.common_type(&results), operand.map(|it| self.print(it)));
        let mut text = format!("{}CASE", scope.line(8));
        text.extend(operand.iter().map(|it| format!(" {}", it.text)));
        let compared = operand.and_then(|it| it.ty).map(|ty| match ty {
            SqlType::Varchar(_) => SqlType::Text,
            ty => ty,
        });
        for (branch, result) in branches.iter().zip(&results[1..]) {
            let condition = self.labelled(&self.print(&branch.condition), compared.as_ref());
            text +=
                &format!("{}WHEN {condition} THEN {}", scope.line(12), self.converted(result, ty.as_ref()));
        }
        let otherwise = self.converted(&results[0], ty.as_ref());
        simple(format!("{text}{}ELSE {otherwise}{}END", scope.line(12), scope.line(8)), ty)
    }

    /// A key of a sort, a grouping or a partitioning, in parentheses unless it is a column or a constant.
    pub(super) fn key(&self, expr: &Expr) -> String {
        if let Expr::Nested(inner) = expr {
            return self.key(inner);
        }
        let printed = self.print(expr);
        let is_enclosed = match expr {
            Expr::Function(call) => self.pretty || !is_call_syntax(&call.name),
            Expr::AtTimeZone { .. }
            | Expr::Extract { .. }
            | Expr::Position { .. }
            | Expr::Substring { .. }
            | Expr::Trim { .. } => true,
            Expr::Cast { .. } | Expr::Case { .. } => self.pretty && !printed.constant,
            _ => false,
        };
        if is_enclosed { format!("({})", printed.text) } else { self.operand(&printed) }
    }

    fn order_by(&self, keys: &[OrderByExpr]) -> String {
        format!("ORDER BY {}", listed(keys, |it| sort_key(&self.key(&it.expr), it)))
    }

    /// The parentheses of a call around its arguments, with the clauses of an aggregate or a window function. `texts` are the
    /// arguments with their implicit casts.
    pub(super) fn call_clauses(
        &self,
        call: &Function,
        list: &FunctionArgumentList,
        args: &[Printed],
        texts: &[String],
    ) -> String {
        // With DISTINCT, each sort key must be one of the arguments, so it gets the same cast.
        let key = |expr: &Expr| {
            let own = self.print(expr).text;
            match args.iter().zip(texts).find(|(arg, text)| arg.text == own && **text != own) {
                Some((_, cast)) if self.pretty => format!("({cast})"),
                Some((_, cast)) => cast.clone(),
                None => self.key(expr),
            }
        };
        let distinct = list.duplicate_treatment.map(|it| format!("{it} ")).unwrap_or_default();
        let inner = list.clauses.iter().map(|clause| match clause {
            FunctionArgumentClause::OrderBy(keys) => {
                format!(" ORDER BY {}", listed(keys, |it| sort_key(&key(&it.expr), it)))
            }
            other => format!(" {}", text_of(other)),
        });
        let mut text = format!("({distinct}{}{})", texts.join(", "), inner.collect::<String>());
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
        let (partition, excluded) = match window.partition_by.split_last() {
            Some((Expr::Identifier(last), keys))
                if let Some(rows) = last.value.strip_prefix(FRAME_EXCLUDES) =>
            {
                (keys, Some(rows.to_uppercase()))
            }
            _ => (window.partition_by.as_slice(), None),
        };
        let parts = [
            window.window_name.as_ref().map(ToString::to_string),
            (!partition.is_empty()).then(|| format!("PARTITION BY {}", listed(partition, |it| self.key(it)))),
            (!window.order_by.is_empty()).then(|| self.order_by(&window.order_by)),
            window.window_frame.as_ref().map(|frame| match &frame.end_bound {
                Some(end) => {
                    format!("{} BETWEEN {} AND {}", frame.units, bound(&frame.start_bound), bound(end))
                }
                None => format!("{} {}", frame.units, bound(&frame.start_bound)),
            }),
            excluded.map(|rows| format!("EXCLUDE {rows}")),
        ];
        format!("({})", parts.into_iter().flatten().collect::<Vec<_>>().join(" "))
    }
}
