//! The collation of an expression, derived by PostgreSQL's rules, and the forms in which values are ordered under it.
//!
//! Plans do not carry collations. Where a linguistic collation decides an order, the operands are wrapped in a call that names
//! it. Indexes, segment bounds and partition bounds all use byte order, and none of them is applied to such a call.

use super::casts::literal;
use super::typing::Typing;
use crate::bind::context::Binder;
use crate::bind::functions::resolve;
use arrow::datatypes::Field;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{each_item, exact, quote_ident};
use quiver_parser::{at_name, folded, idents};
use quiver_pg_catalog::schema_objects::collation_named;
use quiver_types::catalog::Collation;
use quiver_types::{is_text, without_modifier};
use std::sync::Arc;

const KEY: &str = "collation_key";
const COMPARE: &str = "collation_compare";

/// The key in the metadata of a result column under which its collation stands.
const METADATA_KEY: &str = "quiver.collation";

/// The collation of an expression, and how it was derived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Derivation {
    /// The database's collation, or none because the type has none.
    #[default]
    Default,
    /// The collation of a column or a domain.
    Implicit(Collation),
    /// The collation of a COLLATE clause.
    Explicit(Collation),
    /// Two different implicit collations have met. This is an error only if the value is ordered.
    Conflict(Collation, Collation),
    /// A column of a query whose expression has a conflict.
    Unknown,
    /// A row, whose fields have collations of their own.
    Fields(Arc<[Derivation]>),
}

impl Derivation {
    /// The derivation for a column or a domain that stores this collation name.
    pub(in crate::bind) fn stored(name: Option<&str>) -> Derivation {
        name.and_then(Collation::stored).map_or(Derivation::Default, Derivation::Implicit)
    }

    /// The derivation for a column whose field was marked by [`Derivation::mark`].
    pub(in crate::bind) fn of_field(field: &Field) -> Derivation {
        Derivation::stored(collation_of_field(field))
    }

    /// The derivation for a row with these fields.
    pub(in crate::bind) fn of_row(fields: impl IntoIterator<Item = Derivation>) -> Derivation {
        let fields: Arc<[Derivation]> = fields.into_iter().collect();
        if fields.iter().all(Derivation::is_default) {
            Derivation::Default
        } else {
            Derivation::Fields(fields)
        }
    }

    pub(in crate::bind) fn is_default(&self) -> bool {
        matches!(self, Derivation::Default)
    }

    /// The derivation for one field of a row.
    pub(in crate::bind) fn field(&self, at: usize) -> &Derivation {
        match self {
            Derivation::Fields(fields) if at < fields.len() => &fields[at],
            _ => &Derivation::Default,
        }
    }

    /// The derivation for a query's column as an outer query sees it: an inner COLLATE no longer counts as explicit.
    pub(in crate::bind) fn seen_from_outside(&self) -> Derivation {
        match self {
            Derivation::Explicit(collation) if collation.is_default() => Derivation::Default,
            Derivation::Explicit(collation) => Derivation::Implicit(collation.clone()),
            Derivation::Conflict(..) => Derivation::Unknown,
            Derivation::Fields(fields) => {
                Derivation::of_row(fields.iter().map(Derivation::seen_from_outside))
            }
            other => other.clone(),
        }
    }

    /// Combines the collations of two operands. Raises 42P21 if they have different explicit collations. In a stored definition
    /// the first one wins, because released versions accepted any collations.
    pub(in crate::bind) fn merge(self, other: Derivation, is_stored: bool) -> Result<Derivation> {
        use Derivation::{Conflict, Default, Explicit, Fields, Implicit, Unknown};
        Ok(match (self, other) {
            (Default, one) | (one, Default) => one,
            (Fields(a), Fields(b)) => {
                let fields = a.iter().zip(b.iter()).map(|(a, b)| a.clone().merge(b.clone(), is_stored));
                Fields(fields.collect::<Result<_>>()?)
            }
            (Explicit(a), Explicit(b)) if a != b && !is_stored => return Err(mismatch("explicit", &a, &b)),
            (Implicit(a), Implicit(b)) if a != b && !is_stored => Conflict(a, b),
            (one @ Explicit(_), _) | (_, one @ Explicit(_)) => one,
            (one @ Conflict(..), _) | (_, one @ Conflict(..)) => one,
            (one @ Implicit(_), _) | (_, one @ Implicit(_)) => one,
            (Unknown, _) | (_, Unknown) => Unknown,
        })
    }

    /// Raises 42P21 for a conflict. It is used where PostgreSQL refuses one even if no value is ever compared.
    pub(in crate::bind) fn check_conflict(&self) -> Result<()> {
        let Derivation::Conflict(a, b) = self else { return Ok(()) };
        Err(mismatch("implicit", a, b).with_hint(
            "You can choose the collation by applying the COLLATE clause to one or both expressions.",
        ))
    }

    /// The field of a result column, with the collation that a table or a relation made from it is to have.
    pub(in crate::bind) fn mark(&self, mut field: Field) -> Field {
        if let Derivation::Implicit(collation) = self.seen_from_outside() {
            field.metadata_mut().insert(METADATA_KEY.to_owned(), collation.stored_form());
        }
        field
    }

    pub(in crate::bind) fn is_nondeterministic(&self) -> bool {
        matches!(self, Derivation::Explicit(collation) if !collation.is_deterministic())
    }

    /// The stored form of the collation, unless it compares bytes; 42P22 if it is not determined.
    fn language(&self) -> Result<Option<String>> {
        match self {
            Derivation::Implicit(collation) | Derivation::Explicit(collation) => {
                Ok(collation.language_tag().map(|_| collation.stored_form()))
            }
            Derivation::Conflict(..) | Derivation::Unknown => {
                let message = "could not determine which collation to use for string comparison";
                Err(Error::new(SqlState::INDETERMINATE_COLLATION, message)
                    .with_hint("Use the COLLATE clause to set the collation explicitly."))
            }
            Derivation::Default | Derivation::Fields(_) => Ok(None),
        }
    }

    /// An expression whose bytes sort as a value does under this collation. It is the value itself if no language is involved.
    pub(in crate::bind) fn key(&self, value: Expr) -> Result<Expr> {
        let languages = match self {
            Derivation::Fields(fields) => fields.iter().map(Derivation::language).collect::<Result<_>>()?,
            own => vec![own.language()?],
        };
        if languages.iter().all(Option::is_none) {
            return Ok(value);
        }
        let names = languages.into_iter().map(|language| text(Some(language.as_deref().unwrap_or("C"))));
        own_call(KEY, std::iter::once(value).chain(names).collect())
    }
}

fn mismatch(strength: &str, a: &Collation, b: &Collation) -> Error {
    let message =
        format!("collation mismatch between {strength} collations \"{}\" and \"{}\"", a.name(), b.name());
    Error::new(SqlState::COLLATION_MISMATCH, message)
}

fn text(value: Option<&str>) -> Expr {
    literal(ScalarValue::Utf8(value.map(str::to_owned)), &SqlType::Text)
}

fn own_call(name: &str, args: Vec<Expr>) -> Result<Expr> {
    exact(name)
        .map(|function| function.call(args))
        .ok_or_else(|| Error::internal(format!("{name} is missing")))
}

/// Whether values of a type have a collation. An untyped literal has one, since it may become text.
pub(in crate::bind) fn is_collatable(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(item) | SqlType::MultiArray(item) => is_collatable(item),
        ty => *ty == SqlType::Unknown || is_text(ty) && *ty != SqlType::Char,
    }
}

impl Binder {
    /// The collation that a COLLATE clause names for a value of a type; 42804 if the type has none, and 42704 if there is no such
    /// collation. A nondeterministic one is refused, because groups, keys and the bodies of functions would compare such a value
    /// by its bytes.
    pub fn collation(&self, name: &ObjectName, ty: &SqlType) -> Result<Collation> {
        if !is_collatable(ty) {
            let message = format!("collations are not supported by type {}", without_modifier(ty));
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        if let Ok(name) = crate::bind::names::relations::relation_name(name, &self.database.name) {
            self.use_schema_of(&name)?;
        }
        let error = match collation_named(&self.database, &self.search_path, name) {
            Some(found) if found.is_deterministic() => return Ok(found),
            Some(_) => Error::unsupported("a nondeterministic collation outside of a comparison or ORDER BY")
                .with_hint("Use the type citext for a column that ignores case."),
            None => {
                let name = idents(name).iter().map(folded).collect::<Vec<_>>().join(".");
                Error::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("collation \"{name}\" for encoding \"UTF8\" does not exist"),
                )
            }
        };
        Err(at_name(error, name))
    }
}

/// The name of the collation of a query's result column, unless it is the default.
pub fn collation_of_field(field: &Field) -> Option<&str> {
    field.metadata().get(METADATA_KEY).map(String::as_str)
}

/// Whether the value of an expression depends on the order of a language.
pub fn orders_by_language(expr: &Expr) -> bool {
    let is_collated =
        |part: &Expr| matches!(part, Expr::ScalarFunction(call) if [KEY, COMPARE].contains(&call.name()));
    crate::bind::build::contains(expr, is_collated)
}

/// The value of which an expression is the key, or else the expression itself.
pub(in crate::bind) fn without_key(expr: &Expr) -> &Expr {
    match expr {
        Expr::ScalarFunction(call) if call.name() == KEY => call.args.first().unwrap_or(expr),
        other => other,
    }
}

/// The key of a value under the collation of another key. If `other` is no key, it is the value itself.
pub(in crate::bind) fn keyed_like(other: &Expr, value: Expr) -> Expr {
    match other {
        Expr::ScalarFunction(call) if call.name() == KEY => {
            call.func.call(std::iter::once(value).chain(call.args.iter().skip(1).cloned()).collect())
        }
        _ => value,
    }
}

impl Typing<'_> {
    /// Returns the same typing rules under another collation.
    pub(in crate::bind) fn collating<'c>(&'c self, collation: &'c Derivation) -> Typing<'c> {
        Typing { collation, ..*self }
    }

    /// Whether an operator compares values of a type in the order of a language.
    pub(in crate::bind) fn is_collated(&self, operator: &str, ty: &SqlType) -> Result<bool> {
        Ok(match (self.collation, ty) {
            _ if !matches!(operator, "<" | "<=" | ">" | ">=") => self.collation.is_nondeterministic(),
            (Derivation::Fields(_), SqlType::Record(_)) => true,
            (collation, ty) => is_collatable(ty) && collation.language()?.is_some(),
        })
    }

    /// Two operands that compare as two texts do under the collation.
    pub(in crate::bind) fn collated_texts(&self, left: Expr, right: Expr) -> Result<(Expr, Expr)> {
        // Keys can be hashed, so a join by equality stays fast.
        if self.collation.is_nondeterministic() {
            return Ok((self.collation.key(left)?, self.collation.key(right)?));
        }
        let name = text(self.collation.language()?.as_deref());
        Ok((own_call(COMPARE, vec![left, right, name])?, lit(0_i32)))
    }

    /// Chooses among texts of a type in the order of the collation, given a way to choose among their keys by bytes.
    pub(in crate::bind) fn chosen_by_keys(
        &self,
        values: Vec<Expr>,
        ty: &SqlType,
        choose: impl FnOnce(Vec<Expr>, &Typing<'_>) -> Result<Expr>,
    ) -> Result<Expr> {
        if !is_text(ty) {
            return Err(Error::unsupported(format!("choosing among values of type {ty} by a collation")));
        }
        let keys = values.into_iter().map(|value| self.collation.key(value)).collect::<Result<_>>()?;
        let chosen = own_call("collation_value", vec![choose(keys, &self.collating(&Derivation::Default))?])?;
        // The cast restores the padding.
        if matches!(ty, SqlType::Bpchar(_)) { self.cast(chosen, ty) } else { Ok(chosen) }
    }
}

/// The calls whose result depends on the collation of their arguments. Returns `None` if the usual function gives the same.
pub(in crate::bind) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    match (name, typing.collation, args) {
        ("pg_collation_for", Derivation::Default, [value]) if typing.of(value)? == SqlType::Unknown => {
            Ok(Some(text(None)))
        }
        (_, Derivation::Default | Derivation::Fields(_), _) => Ok(None),
        ("pg_collation_for", Derivation::Implicit(collation) | Derivation::Explicit(collation), [_]) => {
            let defined = typing.binder.database.objects.get(&collation.oid());
            Ok(Some(text(Some(&quote_ident(defined.map_or(collation.name(), |it| &it.name))))))
        }
        ("pg_collation_for", _, [_]) => Ok(Some(text(None))),
        ("width_bucket", _, [value, thresholds]) => {
            let (ty, array) = (typing.of(value)?, typing.of(thresholds)?);
            let ty = if ty == SqlType::Unknown { array.leaf() } else { &ty };
            if !is_text(ty) || !typing.is_collated("<", ty)? {
                return Ok(None);
            }
            let args = resolve::arguments(name, args.to_vec(), typing)?.args;
            let value = typing.cast(args[0].clone(), &SqlType::Text)?;
            let thresholds = typing.cast(args[1].clone(), &SqlType::Array(Box::new(SqlType::Text)))?;
            let field = Arc::new(SqlType::Text.field("item", true));
            let item = Expr::Placeholder(Placeholder::new_with_field(field.name().clone(), Some(field)));
            let keys = each_item(typing.collation.key(item)?, "item", &SqlType::Text, SqlType::Text)?;
            let args = vec![typing.collation.key(value)?, keys.udf().call(vec![thresholds])];
            own_call("width_bucket_array", args).map(Some)
        }
        ("greatest" | "least", _, [_, ..]) => {
            let args = typing.unify(args.to_vec(), &name.to_uppercase())?;
            let ty = typing.of(&args[0])?;
            if !typing.is_collated("<", &ty)? {
                return Ok(None);
            }
            let chosen = typing.chosen_by_keys(args, &ty, |keys, typing| typing.call(name, keys))?;
            let is_text = matches!(ty, SqlType::Text | SqlType::Bpchar(_));
            if is_text { Ok(Some(chosen)) } else { typing.cast(chosen, &without_modifier(&ty)).map(Some) }
        }
        _ => Ok(None),
    }
}
