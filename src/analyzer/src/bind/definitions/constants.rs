//! Finds the types of a definition's string constants, and gives new texts to those whose meaning would otherwise change.
//!
//! The analyser knows which texts it has read as values of which type, but not their positions, and the same text may be a date
//! in one place and a plain string in another. The constants in question therefore get numbered marks, and the definition is
//! analysed again.

use super::Resolved;
use crate::bind::context::Binder;
use crate::bind::expressions::literals::string;
use crate::bind::names::types::TypeNames;
use arrow::array::{ArrayRef, StringArray};
use datafusion::sql::sqlparser::ast::{
    CastKind, Expr, Value, ValueWithSpan, VisitMut, VisitorMut, visit_expressions_mut,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use quiver_base::SqlType;
use quiver_catalog::Database;
use quiver_functions::quote_ident;
use quiver_parser::{parse_expression, sql_type};
use quiver_pg_catalog::dependencies::{Object, Site};
use quiver_types::calendar::{DAY_US, Zone};
use quiver_types::decode::{DateOrder, InputStyle};
use quiver_types::oids::contains_names;
use quiver_types::{CastStyle, from_text, is_oid, to_text_array};
use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;
use std::sync::Arc;

/// Stands between a constant's text and its number. No SQL text can contain it.
pub(super) const MARK: char = '\0';

/// New texts for the constants at some positions.
pub(super) type Texts = HashMap<Span, String>;

/// Whether the value that a text stands for may change with the catalog or with the session.
pub(super) fn may_change(ty: &SqlType) -> bool {
    matches!(ty.leaf(), SqlType::Enum(_) | SqlType::Record(_)) || quiver_functions::is_time(ty)
}

/// The constants whose enum labels have other names in the database `now`. `binder` has resolved the definition.
pub(super) fn with_renamed_labels(binder: &Binder, site: &Site, old: &Resolved, now: &Database) -> Texts {
    found(binder, (site, old, true), |text, ty| {
        let (renewed, style) = (now.renewed_type(ty)?, CastStyle::utc());
        let texts: ArrayRef = Arc::new(StringArray::from(vec![text]));
        from_text(&texts, &renewed, &style).err()?;
        let value = from_text(&texts, ty, &style)
            .ok()
            .filter(|it| it.data_type().equals_datatype(&renewed.arrow_type()))?;
        Some(to_text_array(&value, &renewed, &style).ok()?.value(0).to_owned())
    })
}

/// The constants of a new definition that depend on the session's time zone, clock, DateStyle or IntervalStyle, as texts that do
/// not. An array or a row with names gets the oids of its objects, so that it follows them without depending on them, as in
/// PostgreSQL.
pub(super) fn without_session(binder: &Binder, site: &Site, written: &Resolved) -> Texts {
    let elsewhere = |time_zone, now_us, date_order, spreads_sign| CastStyle {
        input: InputStyle { time_zone, now_us, date_order, spreads_sign },
        ..CastStyle::clone(&binder.style)
    };
    let others = [
        elsewhere(Zone::UTC, 0, DateOrder::Dmy, false),
        elsewhere(Zone::Fixed(60), 3 * DAY_US / 2, DateOrder::Mdy, false),
        elsewhere(Zone::UTC, 0, DateOrder::Ymd, true),
    ];
    found(binder, (site, written, false), |text, ty| {
        let texts: ArrayRef = Arc::new(StringArray::from(vec![text]));
        let value = may_change(ty).then(|| from_text(&texts, ty, &binder.style).ok())??;
        if contains_names(ty) {
            return Some(to_text_array(&value, ty, &CastStyle::utc().portable()).ok()?.value(0).to_owned());
        }
        let is_same = |style: &CastStyle| from_text(&texts, ty, style).is_ok_and(|it| *it == *value);
        (!others.iter().all(is_same))
            .then(|| Some(to_text_array(&value, ty, &binder.style.portable()).ok()?.value(0).to_owned()))?
    })
}

/// The tree of a definition, with a cast on each constant that is read as a value of `ty` without having one.
pub(super) fn with_casts(
    binder: &Binder,
    definition: (&Site, &Resolved, bool),
    ty: &SqlType,
) -> Option<Expr> {
    let mut places = found(binder, definition, |_, own| (own == ty).then_some(()));
    if places.is_empty() {
        return None;
    }
    let name = match ty {
        SqlType::Bpchar(_) => "bpchar".to_owned(),
        SqlType::Bit(_) => "varbit".to_owned(),
        ty if let SqlType::Record(row) = ty.leaf() => {
            let (schema, name) = Object::of_type(&binder.database, row.oid?)?.name(&binder.database)?;
            format!("{}.{}{}", quote_ident(schema), quote_ident(name), if ty.is_array() { "[]" } else { "" })
        }
        ty => TypeNames::stable_name(ty),
    };
    let Ok(Expr::Cast { data_type, .. }) = parse_expression(&format!("NULL::{name}")) else { return None };
    let mut tree = definition.1.tree.clone();
    let _ = visit_expressions_mut(&mut tree, |expr| {
        // As in PostgreSQL, an array of names has a cast to its built-in type below one to a domain.
        if let Expr::Cast { expr, data_type: written, .. } = expr
            && (!is_oid(ty.leaf()) || !contains_names(ty) || sql_type(written).is_ok())
            && let Expr::Value(value) = crate::bind::expressions::bare(expr)
        {
            places.remove(&value.span);
        }
        ControlFlow::<()>::Continue(())
    });
    let mut has_casts = false;
    let _ = visit_expressions_mut(&mut tree, |expr| {
        if matches!(expr, Expr::Value(value) if places.contains_key(&value.span)) {
            has_casts = true;
            let (operand, data_type) = (Box::new(expr.clone()), data_type.clone());
            *expr = Expr::Cast {
                kind: CastKind::DoubleColon,
                expr: operand,
                data_type,
                array: false,
                format: None,
            };
        }
        ControlFlow::<()>::Continue(())
    });
    has_casts.then_some(tree)
}

/// The results of `answer` for each constant, given its text and its type.
fn found<T>(
    binder: &Binder,
    (site, definition, is_stored): (&Site, &Resolved, bool),
    answer: impl Fn(&str, &SqlType) -> Option<T>,
) -> HashMap<Span, T> {
    let wanted = definition.notes.constants.iter().filter(|(text, ty)| answer(text, ty).is_some());
    let wanted: HashSet<&str> = wanted.map(|(text, _)| text.as_str()).collect();
    if wanted.is_empty() {
        return HashMap::new();
    }
    let mut candidates = Vec::new();
    visit_values(&mut definition.tree.clone(), |value| {
        let text = string(&value.value).filter(|text| wanted.contains(text));
        candidates.extend(text.map(|text| (value.span, format!("{text}{MARK}{}", candidates.len()))));
    });
    let analyze = |marked: &[(Span, String)]| {
        let mut tree = definition.tree.clone();
        replace(&mut tree, &marked.iter().cloned().collect());
        let (notes, result) = binder.noting(site, &tree, &definition.extensions, is_stored);
        (notes.constants, result.is_ok())
    };
    let typed = match analyze(&candidates) {
        (typed, true) => typed,
        // A function that inspects its argument has met a mark, and the analysis has not reached the later constants.
        (_, false) => candidates.chunks(1).flat_map(|one| analyze(one).0).collect(),
    };
    let answered = |(marked, ty): (String, SqlType)| {
        let (text, number) = marked.split_once(MARK)?;
        Some((candidates.get(number.parse::<usize>().ok()?)?.0, answer(text, &ty)?))
    };
    typed.into_iter().filter_map(answered).collect()
}

pub(super) fn replace(tree: &mut Expr, texts: &Texts) {
    visit_values(tree, |value| {
        if let Some(text) = texts.get(&value.span) {
            value.value = Value::SingleQuotedString(text.clone());
        }
    });
}

fn visit_values(tree: &mut Expr, visit: impl FnMut(&mut ValueWithSpan)) {
    struct Values<F>(F);
    impl<F: FnMut(&mut ValueWithSpan)> VisitorMut for Values<F> {
        type Break = ();

        fn pre_visit_value(&mut self, value: &mut ValueWithSpan) -> ControlFlow<()> {
            self.0(value);
            ControlFlow::Continue(())
        }
    }
    let _ = tree.visit(&mut Values(visit));
}
