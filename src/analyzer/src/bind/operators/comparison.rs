//! Brings the two operands of a comparison to forms that the engine compares as PostgreSQL does.

use super::{date_bounds, numeric_comparison, records};
use crate::bind::functions::vectors::alike;
use crate::bind::legacy::with_varchar_arrays;
use crate::bind::types::casts::without_text_label;
use crate::bind::types::dimensions::common_dimensions;
use crate::bind::types::keys;
use crate::bind::types::typing::{Typing, comparable, no_operator, operand_type, wider};
use datafusion::logical_expr::Expr;
use quiver_base::{Error, Result, SqlType};
use quiver_types::{is_float, is_number, is_oid, is_text, is_vector_like};

impl Typing<'_> {
    /// Makes two operands of a comparison comparable: an untyped one takes the other's type.
    pub(crate) fn pair(
        &self,
        left: Expr,
        right: Expr,
        operator: &str,
    ) -> Result<(Expr, Expr, SqlType, SqlType)> {
        let (left, right) = (keys::bare(self.settle(left)), keys::bare(self.settle(right)));
        let (left, right) = with_varchar_arrays(left, right, self)?;
        let (a, b) = (self.of(&left)?, self.of(&right)?);
        let (left, right) = match (&a, &b) {
            _ if (a.is_array() || b.is_array())
                && let Some(multi) = common_dimensions([&left, &right], &[a.clone(), b.clone()]) =>
            {
                (self.with_any_dimensions(left, &multi)?, self.with_any_dimensions(right, &multi)?)
            }
            (SqlType::Unknown, SqlType::Unknown) => {
                (self.adapt(left, &SqlType::Text)?, self.adapt(right, &SqlType::Text)?)
            }
            (SqlType::Unknown, _) => (self.adapt(left, &operand_type(&b))?, right),
            (_, SqlType::Unknown) => {
                let right = self.adapt(right, &operand_type(&a))?;
                (left, right)
            }
            _ => (left, right),
        };
        let (a, b) = (self.of(&left)?, self.of(&right)?);
        if !comparable(operator, &a, &b) {
            let [left, right] = self
                .converted_operands(operator, &left, &right)?
                .ok_or_else(|| no_operator(operator, &a, &b))?;
            return self.pair(left, right, operator);
        }
        // The operators of figures compare their measures, which the stored bytes do not tell.
        if matches!(a.leaf(), SqlType::Geometry(_)) {
            return Err(no_operator(operator, &a, &b));
        }
        records::check_alike(&a, &b)?;
        if let SqlType::Record(_) = a {
            keys::check_comparable(&a, "a comparison function")?;
        }
        if a != b && [&a, &b].contains(&&SqlType::Citext) {
            return self.pair(self.cast(left, &SqlType::Text)?, self.cast(right, &SqlType::Text)?, operator);
        }
        // Against a `char(n)`, trailing blanks are significant in a text but not in a varchar.
        let (left, right) = match [&a, &b].iter().any(|ty| matches!(ty, SqlType::Bpchar(_))) {
            true => (left, right),
            false => (without_text_label(left), without_text_label(right)),
        };
        if a != b && is_vector_like(&a) && is_vector_like(&b) {
            let mut both = alike(vec![left, right], self)?.into_iter();
            let (Some(left), Some(right)) = (both.next(), both.next()) else {
                return Err(Error::internal("two operands are two"));
            };
            let (a, b) = (self.of(&left)?, self.of(&right)?);
            return Ok((left, right, a, b));
        }
        // A negative integer stands for the oid that has the same bits.
        let is_short = |ty: &SqlType| matches!(ty, SqlType::Int2 | SqlType::Int4);
        if is_oid(&a) && is_short(&b) {
            return Ok((left, self.cast(right, &SqlType::Oid)?, a, SqlType::Oid));
        } else if is_short(&a) && is_oid(&b) {
            return Ok((self.cast(left, &SqlType::Oid)?, right, SqlType::Oid, b));
        }
        if a != b && is_number(&a) && is_number(&b) && (is_float(&a) || is_float(&b)) {
            // The engine compares a float with a numeric as numerics, and a real with an integer as reals.
            let (left, right) = (self.cast(left, &SqlType::Float8)?, self.cast(right, &SqlType::Float8)?);
            return Ok((left, right, SqlType::Float8, SqlType::Float8));
        }
        if numeric_comparison::applies(&a, &b)
            && let Some(neighbours) = numeric_comparison::neighbours(operator)
        {
            let (left, right) = numeric_comparison::compared((left, &a), neighbours, (right, &b))?;
            return Ok((left, right, a, b));
        }
        if let (SqlType::Time(_), SqlType::Interval(_)) | (SqlType::Interval(_), SqlType::Time(_)) = (&a, &b)
        {
            let both = SqlType::Interval(None);
            return self.pair(self.cast(left, &both)?, self.cast(right, &both)?, operator);
        }
        if let (SqlType::Time(_), SqlType::Timetz(_)) | (SqlType::Timetz(_), SqlType::Time(_)) = (&a, &b) {
            let both = SqlType::Timetz(None);
            return self.pair(self.cast(left, &both)?, self.cast(right, &both)?, operator);
        }
        if a != b && is_moment(&a) && is_moment(&b) {
            // DataFusion would convert both to nanoseconds, whose range ends in 2262.
            let both = wider(a, b);
            let (left, right) =
                (date_bounds::as_bound(left, &both, self)?, date_bounds::as_bound(right, &both, self)?);
            return Ok((left, right, both.clone(), both));
        }
        let is_collated = self.is_collated(operator, &a)?;
        if is_collated && !is_text(&a) {
            return Ok((self.collation.key(left)?, self.collation.key(right)?, a, b));
        }
        if let Some((left, right)) = keys::both(&left, &right, operator, (&a, &b)) {
            return Ok((left, right, a, b));
        }
        // Against a `char(n)`, a varchar is treated as `char(n)`, but a text is not.
        let padded = |ty: &SqlType| matches!(ty, SqlType::Bpchar(_));
        let like = |expr: Expr, ty: SqlType, other: bool| match ty {
            SqlType::Varchar(_) if other => {
                Ok((self.cast(expr, &SqlType::Bpchar(None))?, SqlType::Bpchar(None)))
            }
            ty => Ok::<_, Error>((expr, ty)),
        };
        let (a_padded, b_padded) = (padded(&a), padded(&b));
        let ((left, a), (right, b)) = (like(left, a, b_padded)?, like(right, b, a_padded)?);
        let (left, a) = self.without_padding(left, a)?;
        let (right, b) = self.without_padding(right, b)?;
        let (left, right) = if is_collated { self.collated_texts(left, right)? } else { (left, right) };
        Ok((left, right, a, b))
    }
}

/// Whether a type is date, timestamp or timestamptz.
pub(in crate::bind) fn is_moment(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Date | SqlType::Timestamp(_) | SqlType::Timestamptz(_))
}
