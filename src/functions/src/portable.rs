//! Describes functions, aggregates and window functions to a node that has no session and no catalog, so that it can make the same ones.

use super::{Function, PgCast, Quantifier, SessionContext, extension_function, fixed};
use crate::cast::Label;
use crate::recipe::{Recipe, Style, Type};
use datafusion::execution::session_state::SessionState;
use datafusion::functions::all_default_functions;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, Volatility, WindowUDF};
use quiver_base::SqlType;
use quiver_types::{CastContext, is_oid};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A scalar function that another node can make, too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PortableFunction {
    name: String,
    recipe: Recipe,
}

impl PortableFunction {
    /// Describes a function. Returns `None` if it is volatile, or has no recipe.
    pub fn of(function: &ScalarUDF, engine: &SessionState) -> Option<PortableFunction> {
        if function.signature().volatility == Volatility::Volatile {
            return None;
        }
        let (name, inner) = (function.name(), function.inner());
        let is = |known: Option<&Arc<ScalarUDF>>| known.is_some_and(|it| Arc::ptr_eq(it.inner(), inner));
        let recipe = if is(fixed().get(name)) {
            Recipe::Fixed
        } else if is(extension_function(name).as_ref()) {
            Recipe::Extension
        } else if let Some(own) = inner.downcast_ref::<Function>() {
            own.recipe.clone()?
        } else if let Some(cast) = inner.downcast_ref::<PgCast>() {
            cast.recipe()
        } else if let Some(label) = inner.downcast_ref::<Label>() {
            Recipe::Label(Type::of(&label.ty))
        } else if engine.scalar_functions().get(name).is_some_and(|known| **known == *function) {
            Recipe::Engine
        } else {
            all_default_functions().iter().find(|known| ***known == *function).map(|_| Recipe::DataFusion)?
        };
        Some(PortableFunction { name: name.to_owned(), recipe })
    }

    /// Whether a call with arguments or a result of these types needs the catalog, which other nodes lack.
    pub fn needs_catalog(&self, types: &[SqlType]) -> bool {
        match &self.recipe {
            Recipe::Cast(from, to, ..) => has_names(&from.get()) || has_names(&to.get()),
            Recipe::Session(..) => types.iter().any(has_names),
            Recipe::TextSearch(_) => true,
            _ => false,
        }
    }

    /// Makes the function. Returns `None` if this release has none of that description.
    pub fn make(&self, engine: &SessionState) -> Option<Arc<ScalarUDF>> {
        let name = self.name.as_str();
        let function = match &self.recipe {
            Recipe::Fixed => return fixed().get(name).cloned(),
            Recipe::Extension => return extension_function(name),
            Recipe::Engine => return engine.scalar_functions().get(name).cloned(),
            Recipe::DataFusion => return all_default_functions().into_iter().find(|it| it.name() == name),
            Recipe::Cast(from, to, is_explicit, style) => {
                let context = if *is_explicit { CastContext::Explicit } else { CastContext::Assignment };
                return Some(PgCast::udf(&from.get(), &to.get(), context, &style.0));
            }
            Recipe::Label(ty) => return Some(crate::label(&ty.get())),
            Recipe::Session(Style(style), started_us) => {
                let (style, session) = (style.clone(), style.session.clone()?);
                let context = Arc::new(SessionContext { style, session, started_us: *started_us });
                crate::session_function(&context, name)?
            }
            Recipe::FirstInstant(ty, style) => crate::first_instant(&ty.get(), &style.0),
            Recipe::TypedAs(ty) => crate::typed_as(&ty.get()),
            Recipe::IntMath(operator, ty) => crate::int_math(operator.0, &ty.get()),
            Recipe::DateMath(operator, left, right) => {
                crate::date_math(operator.0, &left.get(), &right.get())?
            }
            Recipe::IntervalMath(operator, ty, zone) => crate::interval_math(operator.0, &ty.get(), zone.0),
            Recipe::Numeric => return crate::numeric_function(name),
            Recipe::Neighbour(neighbour, ty) => crate::numeric_neighbour(*neighbour, &ty.get()),
            Recipe::Extract(field, zone) => crate::extract(field, zone.0),
            Recipe::Regex(operator) => crate::regex_operator(operator.0),
            Recipe::Json(operator) => crate::json_operator(operator).ok()?,
            Recipe::CompareArray(operator, is_any) => {
                crate::compare_array(operator.0, if *is_any { Quantifier::Any } else { Quantifier::All })
            }
            Recipe::Extreme(is_greatest, ty) => crate::extreme(*is_greatest, &ty.get()),
            Recipe::Key(ty) => crate::ordering::key_function(&ty.get())?,
            Recipe::TrimmedJsonb => crate::ordering::trimmed_jsonb(),
            Recipe::OneZero => crate::ordering::unsigned_zero(),
            Recipe::KeyDigits => crate::ordering::key_digits(),
            Recipe::TextSearch(_) => return None,
        };
        Some(function.udf())
    }
}

/// Whether the text form of a type may need the catalog.
fn has_names(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(item) => has_names(item),
        ty => is_oid(ty) || matches!(ty, SqlType::Enum(_) | SqlType::Record(_)),
    }
}

/// An aggregate that another node can make, too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PortableAggregate(AggregateRecipe);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum AggregateRecipe {
    Named(String),
    Engine(String),
    DataFusion(String),
    Bits(String),
    Numeric(String),
    GroupValue,
    IntervalExtreme(bool),
    RealSum,
    Bytes,
    Labelled(Box<PortableAggregate>, Type),
    Windowed(Box<PortableAggregate>, Option<Type>),
}

impl PortableAggregate {
    /// Describes an aggregate; `None` if no recipe makes an equal one.
    pub fn of(function: &AggregateUDF, engine: &SessionState) -> Option<PortableAggregate> {
        if let Some((inner, ty)) = crate::aggregates::labelled::label_of(function) {
            let inner = Box::new(PortableAggregate::of(inner, engine)?);
            return Some(PortableAggregate(AggregateRecipe::Labelled(inner, Type::of(ty))));
        }
        if let Some((inner, ty)) = crate::windows::sliding::parts_of(function) {
            let inner = Box::new(PortableAggregate::of(inner, engine)?);
            return Some(PortableAggregate(AggregateRecipe::Windowed(inner, ty.map(Type::of))));
        }
        let name = || crate::called(function.name()).to_owned();
        let recipes = [
            AggregateRecipe::Named(name()),
            AggregateRecipe::Engine(name()),
            AggregateRecipe::DataFusion(name()),
            AggregateRecipe::Bits(name()),
            AggregateRecipe::Numeric(name()),
            AggregateRecipe::GroupValue,
            AggregateRecipe::IntervalExtreme(true),
            AggregateRecipe::IntervalExtreme(false),
            AggregateRecipe::RealSum,
            AggregateRecipe::Bytes,
        ];
        recipes
            .into_iter()
            .map(PortableAggregate)
            .find(|it| it.make(engine).is_some_and(|made| *made == *function))
    }

    /// Makes the aggregate. Returns `None` if this release has none of that description.
    pub fn make(&self, engine: &SessionState) -> Option<Arc<AggregateUDF>> {
        match &self.0 {
            AggregateRecipe::Named(name) => crate::aggregate(name, engine),
            AggregateRecipe::Engine(name) => engine.aggregate_functions().get(name).cloned(),
            AggregateRecipe::DataFusion(name) => {
                let all = datafusion::functions_aggregate::all_default_aggregate_functions();
                all.into_iter().find(|it| it.name() == name)
            }
            AggregateRecipe::Bits(name) => crate::bit_aggregate(name),
            AggregateRecipe::IntervalExtreme(is_greatest) => {
                Some(crate::interval_extreme_aggregate(*is_greatest))
            }
            AggregateRecipe::Numeric(name) => crate::numeric_aggregate(name),
            AggregateRecipe::GroupValue => Some(crate::group_value()),
            AggregateRecipe::RealSum => Some(crate::real_sum()),
            AggregateRecipe::Bytes => Some(crate::bytes_collected()),
            AggregateRecipe::Labelled(inner, ty) => {
                Some(crate::labelled_aggregate(inner.make(engine)?, ty.get()))
            }
            AggregateRecipe::Windowed(inner, ty) => {
                Some(crate::windowed(inner.make(engine)?, ty.as_ref().map(Type::get)))
            }
        }
    }
}

/// A window function that another node can make, too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PortableWindow {
    name: String,
    has_row_arguments: bool,
}

impl PortableWindow {
    /// Describes a window function; `None` if no equal one can be made by its name.
    pub fn of(function: &WindowUDF, engine: &SessionState) -> Option<PortableWindow> {
        [false, true]
            .map(|has_row_arguments| PortableWindow { name: function.name().to_owned(), has_row_arguments })
            .into_iter()
            .find(|it| it.make(engine).is_some_and(|made| *made == *function))
    }

    /// Makes the function. Returns `None` if this release has none of that description.
    pub fn make(&self, engine: &SessionState) -> Option<Arc<WindowUDF>> {
        match self.has_row_arguments {
            true => crate::with_row_arguments(&self.name),
            false => engine.window_functions().get(&self.name).cloned(),
        }
    }
}
