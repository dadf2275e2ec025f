//! Casts and array constructors. Casting a constructor casts its items, which gives the untyped ones a type.

use super::{bare, literals, rows};
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{boxed, untyped};
use crate::bind::functions::current_time;
use crate::bind::legacy::{as_released_decimal, of_released_decimal};
use crate::bind::types::casts::labelled;
use crate::bind::types::collations::Derivation;
use crate::bind::types::domains::{checked, table_of};
use crate::bind::types::intervals::Fields;
use datafusion::logical_expr::{Expr, TryCast};
use datafusion::sql::sqlparser::ast::{self, ArrayElemTypeDef, DataType};
use quiver_base::numeric::Fixed;
use quiver_base::{Result, SqlType};
use quiver_catalog::CastUse;
use quiver_parser::{folded, idents};
use quiver_types::{is_float, is_text, is_vector_like};

/// The type in which the catalogs show `aclitem`, `pg_node_tree` or `anyarray`.
fn catalog_stand_in(written: &DataType) -> Option<SqlType> {
    match written {
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => {
            catalog_stand_in(item).map(|it| SqlType::Array(Box::new(it)))
        }
        _ => matches!(built_in_name(written)?.as_str(), "aclitem" | "pg_node_tree" | "anyarray")
            .then_some(SqlType::Text),
    }
}

/// The name of a type that is written without a modifier, and without a schema other than `pg_catalog`.
fn built_in_name(written: &DataType) -> Option<String> {
    let DataType::Custom(name, modifiers) = written else { return None };
    let mut path: Vec<String> = idents(name).iter().map(folded).collect();
    path.pop().filter(|_| modifiers.is_empty() && path.iter().all(|it| it == "pg_catalog"))
}

impl Analyzer<'_> {
    pub(super) fn cast(&mut self, operand: &ast::Expr, written: &DataType) -> Result<Expr> {
        if let DataType::Interval { fields: Some(fields), precision } = written {
            let operand = self.expr(operand)?;
            return Fields::of_type(fields, *precision).cast(operand, &self.typing());
        }
        let types = self.binder.type_names();
        let to = match types.sql_type(written) {
            Ok(to) => to,
            Err(error) => return self.cast_to_catalog_type(operand, written)?.ok_or(error),
        };
        // The row type of a table changes with the table.
        if quiver_catalog::row_within(&to)
            .is_some_and(|oid| !self.binder.database.composites.contains_key(&oid))
        {
            self.binder.reads.note_all();
        }
        // An array type does not keep the fields of its intervals, so each item of a constructor is cast as the type is written.
        if let (DataType::Array(ArrayElemTypeDef::SquareBracket(item_type, _)), ast::Expr::Array(array)) =
            (written, bare(operand))
            && matches!(**item_type, DataType::Interval { fields: Some(_), .. })
            && !array.elem.is_empty()
        {
            let item = |item: &ast::Expr| {
                self.cast(item, if matches!(item, ast::Expr::Array(_)) { written } else { item_type })
            };
            let items = array.elem.iter().map(item).collect::<Result<_>>()?;
            return self.typing().call("make_array", items);
        }
        let value = self.cast_to(operand, &to)?;
        if self.binder.database.domains.is_empty() || self.binder.is_resolving() {
            return Ok(value);
        }
        if let Some(collation) = types.collation(written) {
            self.scope.collation = Derivation::stored(Some(&collation));
        }
        // Any other row of a table's type may be a stored one, which is not checked again.
        let is_constructed = matches!(bare(operand), ast::Expr::Value(_) | ast::Expr::Array(_))
            || rows::row_values(bare(operand)).is_some();
        if !is_constructed && table_of(self.binder, &to).is_some() {
            return Ok(value);
        }
        // A cast to an array type keeps the dimensions of its operand.
        let ty = if let DataType::Array(_) = written { self.typing().of(&value)? } else { to };
        checked(self.binder, value, &ty, types.declared_domain(written))
    }

    /// A cast to a type that the catalogs show as text. Introspection queries write it around NULL and around columns that have
    /// the type in PostgreSQL. Returns `None` for other operands, because Quiver cannot check their text.
    fn cast_to_catalog_type(&mut self, operand: &ast::Expr, written: &DataType) -> Result<Option<Expr>> {
        let Some(shown_as) = catalog_stand_in(written) else { return self.cast_to_record(operand, written) };
        Ok(match bare(operand) {
            ast::Expr::Value(it) if it.value == ast::Value::Null => Some(self.cast_to(operand, &shown_as)?),
            ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) => {
                let column = self.expr(operand)?;
                (self.typing().of(&column)? == shown_as).then_some(column)
            }
            _ => None,
        })
    }

    /// A cast of a row to the pseudo-type `record`, which changes nothing. Returns `None` for any other cast.
    fn cast_to_record(&mut self, operand: &ast::Expr, written: &DataType) -> Result<Option<Expr>> {
        if built_in_name(written).as_deref() != Some("record") {
            return Ok(None);
        }
        let row = self.expr(operand)?;
        Ok(matches!(self.typing().of(&row)?, SqlType::Record(_)).then_some(row))
    }

    /// TRY_CAST, which gives NULL for what Arrow cannot convert. PostgreSQL has none; released versions had it.
    pub(super) fn try_cast(&mut self, operand: &ast::Expr, written: &DataType) -> Result<Expr> {
        let (value, to) = (self.expr(operand)?, self.binder.type_names().sql_type(written)?);
        let typing = self.typing();
        let value = typing.adapt(value, &SqlType::Text)?;
        let value = match typing.of(&value)? {
            SqlType::Numeric(_) if is_text(&to) => typing.cast(value, &SqlType::Text)?,
            _ => as_released_decimal(value, &typing)?,
        };
        if to.is_variable_numeric() {
            let decimal = Expr::TryCast(TryCast::new(boxed(value), Fixed::RELEASED.arrow_type()));
            return typing.cast(of_released_decimal(decimal, &typing)?, &to);
        }
        Ok(labelled(Expr::TryCast(TryCast::new(boxed(value), to.arrow_type())), &to))
    }

    pub(super) fn cast_to(&mut self, operand: &ast::Expr, to: &SqlType) -> Result<Expr> {
        let value = match bare(operand) {
            ast::Expr::Array(array) if matches!(to, SqlType::Array(_)) => {
                return self.array(&array.elem, Some(to));
            }
            ast::Expr::Array(array) if let SqlType::MultiArray(item) = to => {
                self.array(&array.elem, Some(&SqlType::Array(item.clone())))?
            }
            row if let SqlType::Record(record) = to
                && let Some(items) = rows::row_values(row)
                && items.len() == record.fields.len() =>
            {
                self.binder.note_row_cast(&items, record);
                let values = items.into_iter().zip(&record.fields).map(|(item, (_, ty))| {
                    let value = self.with_collation(|this| this.cast_to(item, ty))?.0;
                    if let SqlType::Array(_) = ty { self.typing().one_dimensional(value) } else { Ok(value) }
                });
                return Ok(quiver_functions::make_row((**record).clone(), false)
                    .call(values.collect::<Result<_>>()?));
            }
            // Parsed as a numeric first, the number might have too many digits.
            number
                if is_float(to)
                    && let Some(text) = literals::number_text(number) =>
            {
                untyped(text.strip_prefix('-').filter(|digits| digits.parse() == Ok(0.0)).unwrap_or(&text))
            }
            _ => self.expr(operand)?,
        };
        let typing = self.typing();
        let value = typing.with_defined_cast(value, to, CastUse::Explicit)?;
        typing.cast_keeping_dimensions(current_time::cast_operand(value, to, &typing)?, to)
    }

    /// An item of `ARRAY[…]`, which is cast to the array type `to`. An item that is an array itself becomes a sub-array.
    fn array_item(&mut self, item: &ast::Expr, to: &SqlType) -> Result<Expr> {
        match bare(item) {
            _ if matches!(item, ast::Expr::Array(_)) => self.cast_to(item, to),
            _ if literals::number_text(bare(item)).is_some() || is_vector_like(to.leaf()) => {
                self.cast_to(item, to.leaf())
            }
            row if rows::row_values(row).is_some() => self.cast_to(item, to.leaf()),
            _ => {
                let (value, typing) = (self.expr(item)?, self.typing());
                let to = if typing.of(&value)?.is_array() { to } else { to.leaf() };
                typing.cast_keeping_dimensions(typing.with_defined_cast(value, to, CastUse::Explicit)?, to)
            }
        }
    }

    /// `ARRAY[…]`, with the array type that it is cast to.
    pub(super) fn array(&mut self, items: &[ast::Expr], to: Option<&SqlType>) -> Result<Expr> {
        let Some(to) = to else {
            if items.is_empty() {
                // PostgreSQL refuses an empty array without a type. Released versions did not, and stored defaults may contain
                // one.
                return Ok(untyped("{}"));
            }
            let items = self.exprs(items)?;
            return self.typing().call("make_array", items);
        };
        if items.is_empty() {
            return self.typing().cast(untyped("{}"), to);
        }
        let is_row = |item: &ast::Expr| matches!(item, ast::Expr::Array(_));
        let values = items.iter().map(|item| self.array_item(item, to)).collect::<Result<_>>()?;
        let typing = self.typing();
        let array = typing.call("make_array", values)?;
        // A multidimensional array has the same SQL type as a one-dimensional array, but one more level in Arrow.
        if items.iter().all(is_row) { Ok(array) } else { typing.cast_keeping_dimensions(array, to) }
    }
}
