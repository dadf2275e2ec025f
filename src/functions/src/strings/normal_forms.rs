//! `normalize` and `is_normalized`, for the normal forms of Unicode.

use crate::{Args, Function};
use arrow::array::{BooleanArray, StringArray};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;
use unicode_normalization::UnicodeNormalization;

pub(crate) fn functions() -> Vec<Function> {
    vec![
        Function::new("normalize", Volatility::Immutable, SqlType::Text, |args| {
            Ok(Arc::new(StringArray::from(each(args, |_, normal| normal)?)))
        }),
        Function::new("is_normalized", Volatility::Immutable, SqlType::Bool, |args| {
            Ok(Arc::new(BooleanArray::from(each(args, |text, normal| text == normal)?)))
        }),
    ]
}

/// Calls `result` with each text and its normal form, which is NFC unless a second argument names another.
fn each<T>(args: &Args<'_>, result: impl Fn(&str, String) -> T) -> Result<Vec<Option<T>>> {
    let (texts, forms) = (args.text(0)?, (args.count() > 1).then(|| args.text(1)).transpose()?);
    let forms = forms.iter().flatten().chain(std::iter::repeat(Some("NFC")));
    let one = |(text, form): (Option<&str>, Option<&str>)| {
        let Some((text, form)) = text.zip(form) else { return Ok(None) };
        let normal = match form.to_ascii_uppercase().as_str() {
            "NFC" => text.nfc().collect(),
            "NFD" => text.nfd().collect(),
            "NFKC" => text.nfkc().collect(),
            "NFKD" => text.nfkd().collect(),
            _ => {
                return Err(Error::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("invalid normalization form: {form}"),
                ));
            }
        };
        Ok(Some(result(text, normal)))
    };
    texts.iter().zip(forms).map(one).collect()
}
