//! Finds the string constants of a definition that hold a renamed enum label.
//!
//! The analyser knows which texts it has read as labels, but not their positions, and the same text may be a label in one place and a
//! plain string in another. Each constant with such a text is therefore replaced by a marker once, to see which type the marker gets.

use super::{Resolved, Site};
use crate::bind::context::Binder;
use crate::bind::expressions::literals::string;
use arrow::array::{ArrayRef, StringArray};
use datafusion::sql::sqlparser::ast::{Expr, Value, ValueWithSpan, VisitMut, VisitorMut};
use datafusion::sql::sqlparser::tokenizer::Span;
use quiver_base::SqlType;
use quiver_catalog::Database;
use quiver_types::{CastStyle, from_text, to_text_array};
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

/// No SQL text can contain this string.
const MARKER: &str = "\0";

/// New texts for the constants at some positions.
pub(super) type Labels = HashMap<Span, String>;

pub(super) fn may_hold_labels(ty: &SqlType) -> bool {
    matches!(ty.leaf(), SqlType::Enum(_) | SqlType::Record(_))
}

/// The constants that need another text in the database `now`. `binder` has resolved the definition.
pub(super) fn renamed(binder: &Binder, site: &Site, old: &Resolved, now: &Database) -> Labels {
    let outdated = old.notes.constants.iter().filter(|(text, ty)| converted(text, ty, now).is_some());
    let outdated: Vec<&str> = outdated.map(|(text, _)| text.as_str()).collect();
    let mut candidates = Vec::new();
    visit_values(&mut old.tree.clone(), |value| {
        let text = string(&value.value).filter(|text| outdated.contains(text));
        candidates.extend(text.map(|text| (value.span, text.to_owned())));
    });
    let renamed = |(place, text): (Span, String)| {
        let mut marked = old.tree.clone();
        replace(&mut marked, &Labels::from([(place, MARKER.to_owned())]));
        let (notes, _) = binder.noting(site, &marked, &old.extensions, true);
        let (_, ty) = notes.constants.iter().find(|(text, _)| text == MARKER)?;
        Some((place, converted(&text, ty, now)?))
    };
    candidates.into_iter().filter_map(renamed).collect()
}

/// The text that a value has in the current version of its type, if its old text is no longer valid.
fn converted(text: &str, ty: &SqlType, now: &Database) -> Option<String> {
    let (renewed, style) = (now.renewed_type(ty)?, CastStyle::utc());
    let texts: ArrayRef = Arc::new(StringArray::from(vec![text]));
    from_text(&texts, &renewed, &style).err()?;
    let value = from_text(&texts, ty, &style)
        .ok()
        .filter(|it| it.data_type().equals_datatype(&renewed.arrow_type()))?;
    let written: StringArray = to_text_array(&value, &renewed, &style).ok()?;
    Some(written.value(0).to_owned())
}

pub(super) fn replace(tree: &mut Expr, labels: &Labels) {
    visit_values(tree, |value| {
        if let Some(text) = labels.get(&value.span) {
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
