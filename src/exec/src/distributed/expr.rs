//! Encodes physical expressions for datafusion-proto, and decodes them. Quiver's own expressions are extensions, and so are those whose SQL
//! type datafusion-proto would drop. An error while encoding means that an expression cannot leave the gateway.

use super::codec::{Codec, pack, unpack};
use super::ipc;
use crate::expressions::lists::{Listed, OneOf, one_of};
use crate::expressions::params::Param;
use crate::expressions::resolve::without_rows;
use crate::operators::cancel::Asking;
use crate::plan_nodes::Expression;
use crate::short_circuit::{InOrder, fence_function, inlined};
use arrow::datatypes::{Field, FieldRef, Schema};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{ScalarValue, internal_datafusion_err, not_impl_err};
use datafusion::error::Result;
use datafusion::logical_expr::ScalarUDF;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, IsNullExpr,
    LikeExpr, Literal, NegativeExpr, NotExpr, TryCastExpr, lit,
};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion_proto::physical_plan::to_proto::serialize_physical_expr_with_converter;
use datafusion_proto::physical_plan::{PhysicalPlanDecodeContext, PhysicalProtoConverterExtension};
use datafusion_proto::protobuf::physical_expr_node::ExprType;
use datafusion_proto::protobuf::{PhysicalExprNode, PhysicalExtensionExprNode};
use quiver_base::SqlType;
use quiver_functions::{PortableFunction, label};
use quiver_storage::Blob;
use serde::{Deserialize, Serialize};
use std::iter::successors;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Deeper expressions stay on the gateway, because they are encoded and evaluated recursively.
const DEPTH_MAX: usize = 100;

/// An expression without its operands. Each [`Blob`] is a field in the format of [`ipc`].
#[derive(Debug, Serialize, Deserialize)]
enum Extension {
    Literal(Blob),
    /// `has_field` says that the field has more information than its type.
    Cast {
        field: Blob,
        has_field: bool,
        may_fail: bool,
    },
    InOrder {
        either: bool,
        filters: bool,
    },
    /// A call that returns this field.
    Call(Callee, Blob),
    Listed {
        items: Blob,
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
    /// Keeps the conditions after it from the rows that a policy hides.
    Fence,
}

impl Codec {
    /// Encodes an expression with this run's parameters as constants.
    pub(super) fn encode_expr(&self, expr: &Expression) -> Result<PhysicalExprNode> {
        let encoded = match self.depth.fetch_add(1, Ordering::Relaxed) < DEPTH_MAX {
            true => self.encode_top(expr),
            false => not_impl_err!("an expression is too deep"),
        };
        self.depth.fetch_sub(1, Ordering::Relaxed);
        encoded
    }

    fn encode_top(&self, expr: &Expression) -> Result<PhysicalExprNode> {
        if let Some(same) = self.stand_in(expr)? {
            return self.encode_expr(&same);
        }
        if let Some(inner) = inlined(expr)? {
            let call = Extension::Call(Callee::Identity, ipc::encode(own_field(expr)?, None)?);
            return self.with_operands(&call, vec![&inner]);
        }
        if is_standard(expr)? {
            return serialize_physical_expr_with_converter(expr, self, self);
        }
        if let Some(extension) = self.extension(expr)? {
            return self.with_operands(&extension, expr.children());
        }
        // A call of constants, such as `current_user`, is worked out here.
        let varies = |part: &Expression| Ok(part.is::<Column>() || part.is::<ScalarSubqueryExpr>());
        if is_volatile(expr) || expr.exists(varies)? {
            return not_impl_err!("no other node can evaluate {expr}");
        }
        self.encode_expr(&typed_literal(without_rows(expr)?, &own_field(expr)?))
    }

    fn with_operands(&self, extension: &Extension, operands: Vec<&Expression>) -> Result<PhysicalExprNode> {
        let inputs = operands.into_iter().map(|operand| self.encode_expr(operand)).collect::<Result<_>>()?;
        let node = PhysicalExtensionExprNode { expr: pack(extension)?, inputs };
        Ok(PhysicalExprNode { expr_id: None, expr_type: Some(ExprType::Extension(node)) })
    }

    /// The replacement that another node evaluates for an expression that exists only on this node.
    fn stand_in(&self, expr: &Expression) -> Result<Option<Expression>> {
        Ok(if let Some(param) = Param::of(expr) {
            Some(param.literal()?)
        } else if expr.is::<ScalarSubqueryExpr>() {
            let field = own_field(expr)?;
            let value = if self.is_running { without_rows(expr)? } else { field.data_type().try_into()? };
            Some(typed_literal(value, &field))
        } else if expr.is::<DynamicFilterPhysicalExpr>() {
            // A dynamic filter is only an optimisation.
            Some(lit(true))
        } else {
            expr.downcast_ref::<Asking>().map(|asking| asking.0.clone())
        })
    }

    fn extension(&self, expr: &Expression) -> Result<Option<Extension>> {
        Ok(Some(if let Some(literal) = expr.downcast_ref::<Literal>() {
            Extension::Literal(ipc::encode(own_field(expr)?, Some(literal.value().to_array()?))?)
        } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
            if cast.cast_options() != CastExpr::new(lit(0), cast.cast_type().clone(), None).cast_options() {
                return Ok(None);
            }
            let has_field = cast.has_explicit_metadata() || cast.has_explicit_nullability();
            Extension::Cast {
                field: ipc::encode(cast.target_field().clone(), None)?,
                has_field,
                may_fail: true,
            }
        } else if let Some(cast) = expr.downcast_ref::<TryCastExpr>() {
            let field = ipc::encode(cast.target_field().clone(), None)?;
            Extension::Cast { field, has_field: cast.target_metadata().is_some(), may_fail: false }
        } else if let Some(InOrder { either, filters, .. }) = expr.downcast_ref() {
            Extension::InOrder { either: *either, filters: *filters }
        } else if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
            return self.call(call);
        } else {
            return Ok(None);
        }))
    }

    fn call(&self, call: &ScalarFunctionExpr) -> Result<Option<Extension>> {
        if let Some(listed) = call.fun().inner().downcast_ref::<Listed>() {
            let (items, is_empty, is_negated) = listed.to_parts()?;
            let items = ipc::encode(Arc::new(Field::new("", items.data_type().clone(), true)), Some(items))?;
            return Ok(Some(Extension::Listed { items, is_empty, is_negated }));
        }
        let field = call.return_field(&Schema::empty())?;
        // The types of columns are not known here, so the decoder checks again.
        let types = types_of(call.args(), &field, &Schema::empty());
        let portable = |function: &ScalarUDF| {
            PortableFunction::of(function, self.engine.functions()).filter(|it| !it.needs_catalog(&types))
        };
        let callee = match call.fun().inner().downcast_ref::<OneOf>() {
            Some(list) => portable(&list.each).map(|each| Callee::OneOf(each, list.negated)),
            None if *call.fun() == *fence_function() => Some(Callee::Fence),
            None => portable(call.fun()).map(Callee::Function),
        };
        callee.map(|callee| Ok(Extension::Call(callee, ipc::encode(field, None)?))).transpose()
    }

    /// Decodes an expression over `schema`.
    pub(super) fn decode_expr(
        &self,
        node: &PhysicalExprNode,
        schema: &Schema,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> Result<Expression> {
        let Some(ExprType::Extension(extension)) = &node.expr_type else {
            return self.default_proto_to_physical_expr(node, schema, context);
        };
        let args = extension.inputs.iter().map(|arg| self.decode_expr(arg, schema, context));
        let args = args.collect::<Result<Vec<_>>>()?;
        let arg = |at: usize| {
            args.get(at).cloned().ok_or_else(|| internal_datafusion_err!("an operand is missing"))
        };
        Ok(match unpack(&extension.expr)? {
            Extension::Literal(value) => {
                typed_literal(ScalarValue::try_from_array(&ipc::values(&value)?, 0)?, &ipc::field(&value)?)
            }
            Extension::Cast { field, has_field, may_fail } => {
                let field = ipc::field(&field)?;
                match (may_fail, has_field) {
                    (true, true) => Arc::new(CastExpr::new_with_target_field(arg(0)?, field, None)),
                    (true, false) => Arc::new(CastExpr::new(arg(0)?, field.data_type().clone(), None)),
                    (false, true) => Arc::new(TryCastExpr::new_with_target_field(arg(0)?, field)),
                    (false, false) => Arc::new(TryCastExpr::new(arg(0)?, field.data_type().clone())),
                }
            }
            Extension::InOrder { either, filters } => {
                Arc::new(InOrder { left: arg(0)?, right: arg(1)?, either, filters })
            }
            Extension::Listed { items, is_empty, is_negated } => {
                Listed::of_parts(&ipc::values(&items)?, is_empty, is_negated)?.over(arg(0)?)
            }
            Extension::Call(callee, field) => {
                let field = ipc::field(&field)?;
                let function = self.function(&callee, &types_of(&args, &field, schema))?;
                let (name, options) = (function.name().to_owned(), self.engine.functions().config_options());
                let call: Expression =
                    Arc::new(ScalarFunctionExpr::new(&name, function, args, field, options.clone()));
                OneOf::with_set(&call, schema)?.unwrap_or(call)
            }
        })
    }

    fn function(&self, callee: &Callee, types: &[SqlType]) -> Result<Arc<ScalarUDF>> {
        let make = |function: &PortableFunction| {
            let made = function.make(self.engine.functions()).filter(|_| !function.needs_catalog(types));
            made.ok_or_else(|| internal_datafusion_err!("no other node can make a function of the plan"))
        };
        match callee {
            Callee::Function(function) => make(function),
            Callee::OneOf(each, is_negated) => Ok(one_of(make(each)?, *is_negated)),
            Callee::Fence => Ok(fence_function()),
            // The call's field carries the type.
            Callee::Identity => Ok(label(&SqlType::Unknown)),
        }
    }
}

/// Whether datafusion-proto keeps all that the top of an expression says.
fn is_standard(expr: &Expression) -> Result<bool> {
    if let Some(literal) = expr.downcast_ref::<Literal>() {
        return Ok(own_field(expr)?.metadata().is_empty() && !literal.value().data_type().is_nested());
    }
    if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        // It flattens a chain of operators without asking the codec for each.
        let chain = successors(Some(binary), |it| it.left().downcast_ref::<BinaryExpr>());
        let is_plain =
            |it: &BinaryExpr| *it == BinaryExpr::new(it.left().clone(), *it.op(), it.right().clone());
        return Ok(chain.enumerate().all(|(depth, it)| depth < DEPTH_MAX && is_plain(it)));
    }
    Ok(expr.is::<Column>()
        || expr.is::<NotExpr>()
        || expr.is::<NegativeExpr>()
        || expr.is::<IsNullExpr>()
        || expr.is::<IsNotNullExpr>()
        || expr.is::<CaseExpr>()
        || expr.is::<InListExpr>()
        || expr.is::<LikeExpr>())
}

/// The field of an expression that knows it without its input: a call, or an expression without columns.
fn own_field(expr: &Expression) -> Result<FieldRef> {
    expr.return_field(&Schema::empty())
}

/// The SQL types of a call's result and of those arguments whose types `schema` tells.
fn types_of(args: &[Expression], result: &FieldRef, schema: &Schema) -> Vec<SqlType> {
    let fields = args.iter().filter_map(|arg| arg.return_field(schema).ok());
    fields.chain([result.clone()]).filter_map(|field| SqlType::of_field(&field)).collect()
}

fn typed_literal(value: ScalarValue, field: &FieldRef) -> Expression {
    let metadata = (!field.metadata().is_empty()).then(|| FieldMetadata::from(field.as_ref()));
    Arc::new(Literal::new_with_metadata(value, metadata))
}
