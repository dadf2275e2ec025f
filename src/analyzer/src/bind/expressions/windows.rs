//! Analyses calls of window functions: named windows, keys and frames. DataFusion computes ROWS and GROUPS frames with constant
//! offsets. Quiver's own window function computes RANGE frames with offsets, and offsets that are parameters or expressions.

use super::calls::Call;
use super::literals::number_text;
use crate::bind::analyzer::Analyzer;
use crate::bind::clause::Clause;
use crate::bind::functions::windows::{self, OwnFrame};
use crate::bind::types::keys;
use datafusion::logical_expr::expr::{Sort, WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::{Expr, WindowFrame, WindowFunctionDefinition};
use datafusion::sql::sqlparser::ast::{
    self, Ident, NamedWindowDefinition, NamedWindowExpr, WindowFrameBound, WindowFrameUnits, WindowSpec,
    WindowType,
};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{Edge, Exclusion};
use quiver_parser::{FRAME_EXCLUDES, at_span, folded};
use quiver_types::from_datafusion;

fn windowing_error(message: impl Into<String>) -> Error {
    Error::new(SqlState::WINDOWING_ERROR, message)
}

/// The EXCLUDE clause that a partition key stands for.
fn exclusion(key: &ast::Expr) -> Option<Exclusion> {
    let ast::Expr::Identifier(name) = key else { return None };
    match name.value.strip_prefix(FRAME_EXCLUDES)? {
        "current row" => Some(Exclusion::CurrentRow),
        "group" => Some(Exclusion::Group),
        "ties" => Some(Exclusion::Ties),
        _ => None,
    }
}

impl Analyzer<'_> {
    /// Records the windows of a WINDOW clause. Each is analysed where it is used, and also here to report its errors.
    pub(in crate::bind) fn define_windows(&mut self, definitions: &[NamedWindowDefinition]) -> Result<()> {
        for NamedWindowDefinition(ident, window) in definitions {
            let name = folded(ident);
            if self.scope.windows.iter().any(|(known, _)| *known == name) {
                return Err(at_span(
                    windowing_error(format!("window \"{name}\" is already defined")),
                    ident.span,
                ));
            }
            let NamedWindowExpr::WindowSpec(spec) = window else {
                return Err(Error::new(
                    SqlState::SYNTAX_ERROR,
                    format!("syntax error at or near \"{window}\""),
                ));
            };
            let spec = self.inherited(spec, true)?;
            self.in_clause(Clause::Window, |this| this.window_keys(&spec))?;
            self.scope.windows.push((name, spec));
        }
        Ok(())
    }

    fn window_named(&self, ident: &Ident) -> Result<&WindowSpec> {
        let name = folded(ident);
        let found = self.scope.windows.iter().find(|(known, _)| *known == name).map(|(_, spec)| spec);
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("window \"{name}\" does not exist"));
        found.ok_or_else(|| at_span(missing(), ident.span))
    }

    /// Completes a window with the clauses that it inherits from the window that it names.
    fn inherited(&self, spec: &WindowSpec, is_named: bool) -> Result<WindowSpec> {
        let Some(ident) = &spec.window_name else { return Ok(spec.clone()) };
        let (base, name) = (self.window_named(ident)?, folded(ident));
        let error = if spec.partition_by.iter().any(|key| exclusion(key).is_none()) {
            windowing_error(format!("cannot override PARTITION BY clause of window \"{name}\""))
        } else if !spec.order_by.is_empty() && !base.order_by.is_empty() {
            windowing_error(format!("cannot override ORDER BY clause of window \"{name}\""))
        } else if base.window_frame.is_some() {
            let error =
                windowing_error(format!("cannot copy window \"{name}\" because it has a frame clause"));
            let adds = is_named || !spec.order_by.is_empty() || spec.window_frame.is_some();
            if adds { error } else { error.with_hint("Omit the parentheses in this OVER clause.") }
        } else {
            let order_by = if spec.order_by.is_empty() { &base.order_by } else { &spec.order_by }.clone();
            let partition_by = [base.partition_by.as_slice(), &spec.partition_by].concat();
            return Ok(WindowSpec {
                order_by,
                partition_by,
                window_frame: spec.window_frame.clone(),
                ..base.clone()
            });
        };
        Err(at_span(error, ident.span))
    }

    pub(in crate::bind) fn window_function(&self, name: &str) -> Option<WindowFunctionDefinition> {
        match self.binder.engine.functions().window_functions().get(name) {
            Some(function) => Some(WindowFunctionDefinition::WindowUDF(function.clone())),
            None => self.aggregate_named(name).map(WindowFunctionDefinition::AggregateUDF),
        }
    }

    pub(in crate::bind) fn window_call(
        &mut self,
        call: &Call<'_>,
        fun: WindowFunctionDefinition,
    ) -> Result<Expr> {
        let refused = |message: String| Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        if !call.node.within_group.is_empty() {
            return refused(format!("OVER is not supported for ordered-set aggregate {}", call.name));
        }
        if !call.order_by.is_empty() {
            return refused("aggregate ORDER BY is not implemented for window functions".to_owned());
        }
        if call.node.filter.is_some() && matches!(fun, WindowFunctionDefinition::WindowUDF(_)) {
            return refused("FILTER is not implemented for non-aggregate window functions".to_owned());
        }
        let own = self.in_clause(Clause::WindowArgument, |this| this.aggregate_params(call))?;
        self.scope.clause.allow_window()?;
        self.scope.has.windows = true;
        let spec = match &call.node.over {
            Some(WindowType::NamedWindow(name)) => self.window_named(name)?.clone(),
            Some(WindowType::WindowSpec(spec)) => self.inherited(spec, false)?,
            None => return Err(Error::internal("a window function has a window")),
        };
        let (partition_by, mut order_by) = self.in_clause(Clause::Window, |this| this.window_keys(&spec))?;
        let mut window_frame = WindowFrame::new((!order_by.is_empty()).then_some(false));
        let mut own_frame = None;
        if let Some(frame) = &spec.window_frame {
            check_frame(frame, &order_by)?;
            let excluded = spec.partition_by.iter().find_map(exclusion);
            own_frame = self.in_clause(Clause::Window, |this| this.own_frame(frame, &order_by, excluded))?;
            if own_frame.is_none() {
                window_frame = frame.clone().try_into().map_err(from_datafusion)?;
                window_frame.regularize_order_bys(&mut order_by).map_err(from_datafusion)?;
            } else if call.distinct {
                return refused("DISTINCT is not implemented for window functions".to_owned());
            }
        }
        let (args, filter, null_treatment, distinct) =
            (own.args, own.filter, own.null_treatment, own.distinct);
        let params = WindowFunctionParams {
            args,
            partition_by,
            order_by,
            window_frame,
            filter,
            null_treatment,
            distinct,
        };
        let Some(ty) = self.collated_extreme(&call.name, &params.args)? else {
            return windows::typed(WindowFunction { fun, params }, own_frame, &self.typing());
        };
        self.typing().chosen_by_keys(params.args.clone(), &ty, |args, typing| {
            windows::typed(
                WindowFunction { fun, params: WindowFunctionParams { args, ..params } },
                own_frame,
                typing,
            )
        })
    }

    fn window_keys(&mut self, spec: &WindowSpec) -> Result<(Vec<Expr>, Vec<Sort>)> {
        let order_by = self.sort_keys(&spec.order_by)?;
        let mut partition_by = Vec::with_capacity(spec.partition_by.len());
        for key in spec.partition_by.iter().filter(|key| exclusion(key).is_none()) {
            let (key, _) = self.collated(key)?;
            let key = self.typing().adapt(key, &SqlType::Text)?;
            keys::check_equality(&self.typing().of(&key)?)?;
            // A constant key does not partition the rows.
            partition_by
                .extend(Some(key).filter(|key| !matches!(key, Expr::Literal(..) | Expr::Placeholder(_))));
        }
        Ok((partition_by, order_by))
    }

    /// The frame with its offsets, unless the engine computes it.
    fn own_frame(
        &mut self,
        frame: &ast::WindowFrame,
        order_by: &[Sort],
        excluded: Option<Exclusion>,
    ) -> Result<Option<OwnFrame>> {
        let bounds = [&frame.start_bound, frame.end_bound.as_ref().unwrap_or(&WindowFrameBound::CurrentRow)];
        let edges = bounds.map(|bound| match bound {
            WindowFrameBound::CurrentRow => (Edge::Current, None),
            WindowFrameBound::Preceding(Some(offset)) => (Edge::Before, Some(&**offset)),
            WindowFrameBound::Following(Some(offset)) => (Edge::After, Some(&**offset)),
            _ => (Edge::Unbounded, None),
        });
        let offsets = || edges.iter().filter_map(|(_, offset)| *offset);
        let is_count =
            |offset| number_text(offset).is_some_and(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        // The engine refuses a frame that is always empty.
        let counts =
            edges.map(|(_, offset)| offset.and_then(number_text).and_then(|it| it.parse::<u64>().ok()));
        let is_empty = match (edges[0].0, edges[1].0) {
            (Edge::Before, Edge::Before) => counts[0] < counts[1],
            (Edge::After, Edge::After) => counts[0] > counts[1],
            _ => false,
        };
        if excluded.is_none()
            && !is_empty
            && offsets().all(|offset| frame.units != WindowFrameUnits::Range && is_count(offset))
        {
            return Ok(None);
        }
        let key = match (frame.units, order_by) {
            (WindowFrameUnits::Rows | WindowFrameUnits::Groups, _) => None,
            _ if offsets().next().is_none() => None,
            (WindowFrameUnits::Range, [key]) => Some(key),
            (WindowFrameUnits::Range, _) => {
                return Err(windowing_error(
                    "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column",
                ));
            }
        };
        let offsets = self.exprs(offsets())?;
        let own = OwnFrame::new(edges[0].0, edges[1].0, key, offsets, &self.typing())?;
        Ok(Some(own.with_peers(key.is_none() && frame.units != WindowFrameUnits::Rows, excluded)))
    }
}

/// Raises 42P20 for a frame that ends before it begins, or for GROUPS without ORDER BY.
fn check_frame(frame: &ast::WindowFrame, order_by: &[Sort]) -> Result<()> {
    use WindowFrameBound::{CurrentRow, Following, Preceding};
    Err(windowing_error(match (&frame.start_bound, &frame.end_bound) {
        (Following(None), _) => "frame start cannot be UNBOUNDED FOLLOWING",
        (_, Some(Preceding(None))) => "frame end cannot be UNBOUNDED PRECEDING",
        (CurrentRow, Some(Preceding(_))) => "frame starting from current row cannot have preceding rows",
        (Following(_), Some(Preceding(_) | CurrentRow)) => {
            "frame starting from following row cannot have preceding rows"
        }
        (Following(_), None) => "frame starting from following row cannot end with current row",
        _ if frame.units == WindowFrameUnits::Groups && order_by.is_empty() => {
            "GROUPS mode requires an ORDER BY clause"
        }
        _ => return Ok(()),
    }))
}
