//! Describes physical expressions to another node, and rebuilds them there. An error of [`Encoder`] means that an expression cannot leave the
//! gateway.

use super::ipc::Constants;
use crate::expressions::lists::{Listed, OneOf, one_of};
use crate::expressions::params::Param;
use crate::expressions::resolve::{Unknowns, without_rows};
use crate::operators::cancel::Asking;
use crate::short_circuit::{InOrder, inlined};
use arrow::datatypes::{FieldRef, Schema};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{ScalarValue, internal_datafusion_err, internal_err, not_impl_err};
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Operator, ScalarUDF};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, IsNullExpr,
    LikeExpr, Literal, NegativeExpr, NotExpr, TryCastExpr, lit,
};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use quiver_base::SqlType;
use quiver_functions::{PortableFunction, label};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

type Physical = Arc<dyn PhysicalExpr>;

/// Deeper expressions stay on the gateway: messages are read recursively.
const DEPTH_MAX: usize = 100;

/// An expression. Numbers of fields and arrays refer to a fragment's [`Constants`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Expr(Kind, Vec<Expr>);

#[derive(Debug, Serialize, Deserialize)]
enum Kind {
    Column(String, usize),
    /// An array of one value, and a field if that has metadata.
    Literal(usize, Option<usize>),
    /// A position in [`OPERATORS`].
    Binary(usize),
    Not,
    Negative,
    IsNull,
    IsNotNull,
    /// `has_field`: the field says more than its type.
    Cast {
        field: usize,
        has_field: bool,
        may_fail: bool,
    },
    Case {
        has_operand: bool,
        has_else: bool,
    },
    InList {
        is_negated: bool,
    },
    Like {
        is_negated: bool,
        ignores_case: bool,
    },
    InOrder {
        either: bool,
        filters: bool,
    },
    /// A call that returns this field.
    Call(Callee, usize),
    Listed {
        items: usize,
        is_empty: bool,
        is_negated: bool,
    },
}

#[derive(Debug, Serialize, Deserialize)]
enum Callee {
    Function(PortableFunction),
    OneOf(PortableFunction, bool),
    /// Returns its argument.
    Identity,
}

const OPERATORS: [Operator; 29] = {
    use Operator::*;
    [
        Eq,
        NotEq,
        Lt,
        LtEq,
        Gt,
        GtEq,
        Plus,
        Minus,
        Multiply,
        Divide,
        Modulo,
        And,
        Or,
        IsDistinctFrom,
        IsNotDistinctFrom,
        RegexMatch,
        RegexIMatch,
        RegexNotMatch,
        RegexNotIMatch,
        LikeMatch,
        ILikeMatch,
        NotLikeMatch,
        NotILikeMatch,
        BitwiseAnd,
        BitwiseOr,
        BitwiseXor,
        BitwiseShiftRight,
        BitwiseShiftLeft,
        StringConcat,
    ]
};

/// Describes the expressions of one fragment.
pub(super) struct Encoder<'a> {
    pub(super) engine: &'a SessionState,
    pub(super) constants: Constants,
    /// Whether scalar subqueries have run. Until then they count as NULL.
    pub(super) is_running: bool,
}

impl Encoder<'_> {
    /// Describes an expression over `schema`, with this run's parameters as constants.
    pub(super) fn expr(&mut self, expr: &Physical, schema: &Schema) -> Result<Expr> {
        self.below(expr, schema, 0)
    }

    /// Describes a condition over `schema`, simplified with this run's parameters so that statistics and indexes can serve it.
    pub(super) fn condition(&mut self, expr: &Physical, schema: &Schema) -> Result<Expr> {
        match Unknowns::of(expr)? {
            unknowns if unknowns.any() && self.is_running => {
                self.expr(&unknowns.resolve(expr, schema)?, schema)
            }
            _ => self.expr(expr, schema),
        }
    }

    fn below(&mut self, expr: &Physical, schema: &Schema, depth: usize) -> Result<Expr> {
        if depth > DEPTH_MAX {
            return not_impl_err!("an expression is too deep");
        }
        if let Some(same) = self.stand_in(expr, schema)? {
            return self.below(&same, schema, depth + 1);
        }
        if let Some(inner) = inlined(expr)? {
            let field = self.constants.add_field(expr.return_field(schema)?);
            return Ok(Expr(
                Kind::Call(Callee::Identity, field),
                vec![self.below(&inner, schema, depth + 1)?],
            ));
        }
        let Some(kind) = self.kind(expr, schema)? else {
            // A call of constants, such as `current_user`, is worked out here.
            let varies = |part: &Physical| Ok(part.is::<Column>() || part.is::<ScalarSubqueryExpr>());
            if is_volatile(expr) || expr.exists(varies)? {
                return not_impl_err!("no other node can evaluate {expr}");
            }
            return self.below(
                &typed_literal(without_rows(expr)?, &expr.return_field(schema)?),
                schema,
                depth,
            );
        };
        let args = expr.children().into_iter().map(|arg| self.below(arg, schema, depth + 1));
        Ok(Expr(kind, args.collect::<Result<_>>()?))
    }

    /// What another node evaluates in the place of something that only this one has.
    fn stand_in(&self, expr: &Physical, schema: &Schema) -> Result<Option<Physical>> {
        Ok(if let Some(param) = Param::of(expr) {
            Some(param.literal()?)
        } else if expr.is::<ScalarSubqueryExpr>() {
            let field = expr.return_field(schema)?;
            let value = if self.is_running { without_rows(expr)? } else { field.data_type().try_into()? };
            Some(typed_literal(value, &field))
        } else if expr.is::<DynamicFilterPhysicalExpr>() {
            // It only spares work.
            Some(lit(true))
        } else {
            expr.downcast_ref::<Asking>().map(|asking| asking.0.clone())
        })
    }

    fn kind(&mut self, expr: &Physical, schema: &Schema) -> Result<Option<Kind>> {
        Ok(Some(if let Some(column) = expr.downcast_ref::<Column>() {
            Kind::Column(column.name().to_owned(), column.index())
        } else if let Some(literal) = expr.downcast_ref::<Literal>() {
            let field = Some(expr.return_field(schema)?).filter(|field| !field.metadata().is_empty());
            let field = field.map(|field| self.constants.add_field(field));
            Kind::Literal(self.constants.add_array(literal.value().to_array()?), field)
        } else if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
            let is_plain =
                *binary == BinaryExpr::new(binary.left().clone(), *binary.op(), binary.right().clone());
            return Ok(OPERATORS
                .iter()
                .position(|it| it == binary.op())
                .filter(|_| is_plain)
                .map(Kind::Binary));
        } else if expr.is::<NotExpr>() {
            Kind::Not
        } else if expr.is::<NegativeExpr>() {
            Kind::Negative
        } else if expr.is::<IsNullExpr>() {
            Kind::IsNull
        } else if expr.is::<IsNotNullExpr>() {
            Kind::IsNotNull
        } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
            if cast.cast_options() != CastExpr::new(lit(0), cast.cast_type().clone(), None).cast_options() {
                return Ok(None);
            }
            let has_field = cast.has_explicit_metadata() || cast.has_explicit_nullability();
            Kind::Cast {
                field: self.constants.add_field(cast.target_field().clone()),
                has_field,
                may_fail: true,
            }
        } else if let Some(cast) = expr.downcast_ref::<TryCastExpr>() {
            let field = self.constants.add_field(cast.target_field().clone());
            Kind::Cast { field, has_field: cast.target_metadata().is_some(), may_fail: false }
        } else if let Some(case) = expr.downcast_ref::<CaseExpr>() {
            Kind::Case { has_operand: case.expr().is_some(), has_else: case.else_expr().is_some() }
        } else if let Some(list) = expr.downcast_ref::<InListExpr>() {
            Kind::InList { is_negated: list.negated() }
        } else if let Some(like) = expr.downcast_ref::<LikeExpr>() {
            Kind::Like { is_negated: like.negated(), ignores_case: like.case_insensitive() }
        } else if let Some(InOrder { either, filters, .. }) = expr.downcast_ref() {
            Kind::InOrder { either: *either, filters: *filters }
        } else if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
            return self.call(call, schema);
        } else {
            return Ok(None);
        }))
    }

    fn call(&mut self, call: &ScalarFunctionExpr, schema: &Schema) -> Result<Option<Kind>> {
        if let Some(listed) = call.fun().inner().downcast_ref::<Listed>() {
            let (items, is_empty, is_negated) = listed.to_parts()?;
            return Ok(Some(Kind::Listed { items: self.constants.add_array(items), is_empty, is_negated }));
        }
        let field = call.return_field(schema)?;
        let fields = call.args().iter().map(|arg| arg.return_field(schema)).collect::<Result<Vec<_>>>()?;
        let types: Vec<SqlType> =
            fields.iter().chain([&field]).filter_map(|it| SqlType::of_field(it)).collect();
        let portable = |function: &ScalarUDF| PortableFunction::of(function, &types, self.engine);
        let callee = match call.fun().inner().downcast_ref::<OneOf>() {
            Some(list) => portable(&list.each).map(|each| Callee::OneOf(each, list.negated)),
            None => portable(call.fun()).map(Callee::Function),
        };
        Ok(callee.map(|callee| Kind::Call(callee, self.constants.add_field(field))))
    }
}

fn typed_literal(value: ScalarValue, field: &FieldRef) -> Physical {
    let metadata = (!field.metadata().is_empty()).then(|| FieldMetadata::from(field.as_ref()));
    Arc::new(Literal::new_with_metadata(value, metadata))
}

/// Rebuilds the expressions of one fragment.
pub(super) struct Decoder<'a> {
    pub(super) engine: &'a SessionState,
    pub(super) constants: &'a Constants,
}

impl Decoder<'_> {
    /// Rebuilds an expression over `schema`.
    pub(super) fn expr(&self, Expr(kind, args): &Expr, schema: &Schema) -> Result<Physical> {
        let args = args.iter().map(|arg| self.expr(arg, schema)).collect::<Result<Vec<_>>>()?;
        let arg = |at: usize| {
            args.get(at).cloned().ok_or_else(|| internal_datafusion_err!("an operand is missing"))
        };
        Ok(match *kind {
            Kind::Column(ref name, index) => Arc::new(Column::new(name, index)),
            Kind::Literal(value, field) => {
                let value = ScalarValue::try_from_array(&self.constants.array(value)?, 0)?;
                match field {
                    Some(field) => typed_literal(value, &self.constants.field(field)?),
                    None => lit(value),
                }
            }
            Kind::Binary(operator) => {
                let Some(operator) = OPERATORS.get(operator) else {
                    return internal_err!("an unknown operator");
                };
                Arc::new(BinaryExpr::new(arg(0)?, *operator, arg(1)?))
            }
            Kind::Not => Arc::new(NotExpr::new(arg(0)?)),
            Kind::Negative => Arc::new(NegativeExpr::new(arg(0)?)),
            Kind::IsNull => Arc::new(IsNullExpr::new(arg(0)?)),
            Kind::IsNotNull => Arc::new(IsNotNullExpr::new(arg(0)?)),
            Kind::Cast { field, has_field, may_fail } => {
                let field = self.constants.field(field)?;
                match (may_fail, has_field) {
                    (true, true) => Arc::new(CastExpr::new_with_target_field(arg(0)?, field, None)),
                    (true, false) => Arc::new(CastExpr::new(arg(0)?, field.data_type().clone(), None)),
                    (false, true) => Arc::new(TryCastExpr::new_with_target_field(arg(0)?, field)),
                    (false, false) => Arc::new(TryCastExpr::new(arg(0)?, field.data_type().clone())),
                }
            }
            Kind::Case { has_operand, has_else } => {
                let operand = has_operand.then(|| arg(0)).transpose()?;
                let (branches, rest) = args[usize::from(has_operand)..].as_chunks();
                let branches = branches.iter().map(|[when, then]| (when.clone(), then.clone())).collect();
                Arc::new(CaseExpr::try_new(operand, branches, rest.first().filter(|_| has_else).cloned())?)
            }
            Kind::InList { is_negated } => {
                Arc::new(InListExpr::try_new(arg(0)?, args[1..].to_vec(), is_negated, schema)?)
            }
            Kind::Like { is_negated, ignores_case } => {
                Arc::new(LikeExpr::new(is_negated, ignores_case, arg(0)?, arg(1)?))
            }
            Kind::InOrder { either, filters } => {
                Arc::new(InOrder { left: arg(0)?, right: arg(1)?, either, filters })
            }
            Kind::Listed { items, is_empty, is_negated } => {
                Listed::of_parts(&self.constants.array(items)?, is_empty, is_negated)?.over(arg(0)?)
            }
            Kind::Call(ref callee, field) => {
                let (function, field) = (self.function(callee)?, self.constants.field(field)?);
                let (name, options) = (function.name().to_owned(), self.engine.config_options().clone());
                let call: Physical = Arc::new(ScalarFunctionExpr::new(&name, function, args, field, options));
                OneOf::with_set(&call, schema)?.unwrap_or(call)
            }
        })
    }

    fn function(&self, callee: &Callee) -> Result<Arc<ScalarUDF>> {
        let make = |function: &PortableFunction| {
            function
                .make(self.engine)
                .ok_or_else(|| internal_datafusion_err!("cannot make a function of a plan fragment"))
        };
        match callee {
            Callee::Function(function) => make(function),
            Callee::OneOf(each, is_negated) => Ok(one_of(make(each)?, *is_negated)),
            // The call's field says the type.
            Callee::Identity => Ok(label(&SqlType::Unknown)),
        }
    }
}
