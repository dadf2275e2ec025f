//! `x = ANY (list)` and `x <> ALL (list)`. A list that is the same for all rows is turned into a set once. Indexes, keys and
//! statistics use its values as they use those of IN.

mod last_list;
mod members;
mod set;

pub(crate) use members::{Members, distinct, widens_exactly};

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::ScalarValue;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Cast, InList, ScalarFunction};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::expressions::{CastExpr, Literal, lit};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use last_list::LastList;
use quiver_functions::Properties;
use std::sync::{Arc, LazyLock};

/// Lists shorter than this become IN lists, which the engine can optimise better.
const SHORT_MAX: usize = 20;

/// The function for `x = ANY (list)`, or for `x <> ALL (list)` if negated, with `x` and the list as its arguments. `each`
/// evaluates it if every row has its own list, and provides the function's name.
pub fn one_of(each: Arc<ScalarUDF>, negated: bool) -> Arc<ScalarUDF> {
    Arc::new(ScalarUDF::new_from_impl(OneOf { each, negated, last_list: None }))
}

/// See [`one_of`].
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct OneOf {
    pub(crate) each: Arc<ScalarUDF>,
    pub(crate) negated: bool,
    /// Set by the optimizer if the list comes from a subquery or a parameter. The analyser does not set it, because its statement
    /// would then hold a list after the execution has ended.
    last_list: Option<LastList>,
}

impl OneOf {
    /// The tested value and the list of a call in a logical plan. `None` if the call is negated.
    pub(crate) fn of_call(expr: &Expr) -> Option<(&Expr, &Expr)> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let own = call.func.inner().downcast_ref::<OneOf>()?;
        match call.args.as_slice() {
            [value, list] if !own.negated => Some((value, list)),
            _ => None,
        }
    }

    /// A call in a physical plan, with its list.
    pub(crate) fn of(expr: &Arc<dyn PhysicalExpr>) -> Option<(&ScalarFunctionExpr, &Arc<dyn PhysicalExpr>)> {
        let call =
            expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.fun().inner().is::<OneOf>())?;
        Some((call, call.args().get(1)?))
    }

    /// Drops the set that a call in a physical plan has made of its last list.
    pub(crate) fn forget_set(expr: &Arc<dyn PhysicalExpr>) {
        let own = Self::of(expr).and_then(|(call, _)| call.fun().inner().downcast_ref::<OneOf>());
        own.and_then(|own| own.last_list.as_ref()).into_iter().for_each(LastList::clear);
    }

    /// Rewrites a physical call whose list has become a literal as a set lookup. Returns `None` for other expressions, or if
    /// the values cannot form a set.
    pub(crate) fn with_set(
        expr: &Arc<dyn PhysicalExpr>,
        schema: &Schema,
    ) -> Result<Option<Arc<dyn PhysicalExpr>>> {
        let Some((call, list)) = Self::of(expr) else { return Ok(None) };
        let Some(own) = call.fun().inner().downcast_ref::<OneOf>() else { return Ok(None) };
        let Some(ScalarValue::List(list)) = list.downcast_ref::<Literal>().map(Literal::value) else {
            return Ok(None);
        };
        let value = &call.args()[0];
        if list.is_null(0) {
            return Ok(Some(lit(ScalarValue::Boolean(None))));
        }
        let Some(members) = Members::of(list, &value.data_type(schema)?)? else { return Ok(None) };
        let (value, members) = match uncast(value) {
            Some(inner) => match members.narrowed(&inner.data_type(schema)?)? {
                Some(members) => (inner, members),
                None => (value, members),
            },
            None => (value, members),
        };
        Ok(Some(Listed::new(members, own.negated).over(value.clone())))
    }
}

/// The operand of a cast.
fn uncast(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    expr.downcast_ref::<CastExpr>().map(CastExpr::expr)
}

impl ScalarUDFImpl for OneOf {
    fn name(&self) -> &str {
        self.each.name()
    }

    fn signature(&self) -> &Signature {
        self.each.signature()
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        self.each.return_type(args)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.each.return_field_from_args(args)
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let is_known_later = |part: &Expr| Ok(matches!(part, Expr::ScalarSubquery(_) | Expr::Placeholder(_)));
        if self.last_list.is_none() && args[1].exists(is_known_later)? {
            let own = OneOf {
                each: self.each.clone(),
                negated: self.negated,
                last_list: Some(LastList::default()),
            };
            return Ok(ExprSimplifyResult::Simplified(ScalarUDF::new_from_impl(own).call(args)));
        }
        let [value, Expr::Literal(ScalarValue::List(list), _)] = args.as_slice() else {
            return Ok(ExprSimplifyResult::Original(args));
        };
        Ok(match self.simplified(value, list, info)? {
            Some(simple) => ExprSimplifyResult::Simplified(simple),
            None => ExprSimplifyResult::Original(args),
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let ColumnarValue::Scalar(ScalarValue::List(list)) = &args.args[1] else {
            return self.each.invoke_with_args(args);
        };
        if list.is_null(0) {
            return Ok(ColumnarValue::Scalar(ScalarValue::Boolean(None)));
        }
        match self
            .last_list
            .as_ref()
            .unwrap_or(&LastList::default())
            .members(list, args.args[0].data_type())?
        {
            Some(members) => members.look_up(&args.args[0], self.negated),
            None => self.each.invoke_with_args(args),
        }
    }
}

impl OneOf {
    fn simplified(&self, value: &Expr, list: &ListArray, info: &SimplifyContext) -> Result<Option<Expr>> {
        if list.is_null(0) {
            return Ok(Some(Expr::Literal(ScalarValue::Boolean(None), None)));
        }
        let ty = info.get_data_type(value)?;
        let Some(members) = Members::of(list, &ty)? else { return Ok(None) };
        // An empty list decides the result even for a NULL value.
        if members.is_empty() && matches!(value, Expr::Column(_)) {
            return Ok(Some(Expr::Literal(ScalarValue::Boolean(Some(self.negated)), None)));
        }
        if let Some(list) = members.short(SHORT_MAX)?
            && info.nullable(value)?
        {
            let list = list.into_iter().map(|item| Expr::Literal(item, None)).collect();
            let expr = Box::new(value.clone());
            return Ok(Some(Expr::InList(InList { expr, list, negated: self.negated })));
        }
        let mut known = (value.clone(), members);
        if let Expr::Cast(Cast { expr: inner, .. }) = value
            && let Some(members) = known.1.narrowed(&info.get_data_type(inner)?)?
        {
            known = (inner.as_ref().clone(), members);
        }
        let (value, members) = known;
        let set = Arc::new(ScalarUDF::new_from_impl(Listed::new(members, self.negated)));
        Ok(Some(Expr::ScalarFunction(ScalarFunction::new_udf(set, vec![value]))))
    }
}

/// The function that tests whether its only argument is in a constant set, or is not if negated.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Listed {
    members: Members,
    negated: bool,
    name: String,
    signature: Signature,
}

impl Listed {
    fn new(members: Members, negated: bool) -> Listed {
        let word = if negated { "none" } else { "one" };
        let name = format!("{word} of {} values", members.len());
        Listed { members, negated, name, signature: Signature::any(1, Volatility::Immutable) }
    }

    /// The list's items, whether it was empty before values that no row can have were left out, and whether the test is negated.
    pub(crate) fn to_parts(&self) -> Result<(ArrayRef, bool, bool)> {
        Ok((self.members.items()?, self.members.is_empty(), self.negated))
    }

    /// Undoes [`Self::to_parts`].
    pub(crate) fn of_parts(items: &ArrayRef, is_empty: bool, negated: bool) -> Result<Listed> {
        Ok(Listed::new(Members::of_items(items.clone(), is_empty)?, negated))
    }

    /// A physical expression that calls this membership test on `value`.
    pub(crate) fn over(self, value: Arc<dyn PhysicalExpr>) -> Arc<dyn PhysicalExpr> {
        // The function never reads the options, and creating them for each run is slow.
        static CONFIG: LazyLock<Arc<ConfigOptions>> = LazyLock::new(Arc::default);
        let (name, field) = (self.name.clone(), Arc::new(Field::new(&self.name, DataType::Boolean, true)));
        let set = Arc::new(ScalarUDF::new_from_impl(self));
        Arc::new(ScalarFunctionExpr::new(&name, set, vec![value], field, CONFIG.clone()))
    }

    /// An expression that tests whether a value over `schema` is among `values`. `None` if they cannot form a set.
    pub(crate) fn of_values(
        value: &Arc<dyn PhysicalExpr>,
        values: &ArrayRef,
        schema: &Schema,
    ) -> Result<Option<Arc<dyn PhysicalExpr>>> {
        let members = Members::of_array(values, &value.data_type(schema)?)?;
        Ok(members.map(|members| Listed::new(members, false).over(value.clone())))
    }

    /// The list of a call in a physical plan, negated or not.
    pub(crate) fn list_of(expr: &Arc<dyn PhysicalExpr>) -> Option<&Members> {
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        call.fun().inner().downcast_ref::<Listed>().map(|own| &own.members)
    }

    /// The tested value and the members of a membership test in a logical plan, unless the test is negated.
    pub(crate) fn of_call(expr: &Expr) -> Option<(&Expr, &Members)> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let own = call.func.inner().downcast_ref::<Listed>().filter(|own| !own.negated)?;
        Some((call.args.first()?, &own.members))
    }

    /// The tested value and the members of a membership test in a physical plan, unless the test is negated.
    pub(crate) fn of(expr: &Arc<dyn PhysicalExpr>) -> Option<(&Arc<dyn PhysicalExpr>, &Members)> {
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        let own = call.fun().inner().downcast_ref::<Listed>().filter(|own| !own.negated)?;
        Some((call.args().first()?, &own.members))
    }
}

impl ScalarUDFImpl for Listed {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn aliases(&self) -> &[String] {
        static ALIASES: LazyLock<[String; 1]> = LazyLock::new(|| [Properties::LIST_TEST.to_owned()]);
        &*ALIASES
    }

    /// An empty list decides the result without its operand.
    fn is_strict(&self) -> bool {
        !self.members.is_empty()
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.members.look_up(&args.args[0], self.negated)
    }
}

/// The items of an array, flattened from any depth.
pub(crate) fn leaves(mut items: ArrayRef, ty: &DataType) -> ArrayRef {
    while !ty.is_nested()
        && let Some(lists) = items.as_list_opt::<i32>()
    {
        let (first, last) = (lists.value_offsets()[0], lists.value_offsets()[lists.len()]);
        items = lists.values().slice(first as usize, (last - first) as usize);
    }
    items
}

/// Whether both types are signed integers and `wide` is strictly wider.
pub(crate) fn widens(narrow: &DataType, wide: &DataType) -> bool {
    let bytes = |ty: &DataType| ty.is_signed_integer().then(|| ty.primitive_width()).flatten();
    bytes(narrow).zip(bytes(wide)).is_some_and(|(narrow, wide)| narrow < wide)
}
