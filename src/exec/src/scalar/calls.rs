//! Evaluates the most common built-in functions over native values. Unusual arguments, such as a negative length, take the general path.

use super::{Inputs, Kind, Native, Scalar};

/// The names by which SQL calls the functions of this file, those over arrays that have native forms, and the conditional expressions that look like functions.
pub const NATIVE_FUNCTIONS: &[&str] = &[
    "abs",
    "array_append",
    "array_length",
    "array_upper",
    "ascii",
    "btrim",
    "cardinality",
    "ceil",
    "ceiling",
    "char_length",
    "character_length",
    "chr",
    "coalesce",
    "floor",
    "greatest",
    "least",
    "left",
    "length",
    "lower",
    "md5",
    "mod",
    "random",
    "right",
    "round",
    "sqrt",
    "strpos",
    "substr",
    "substring",
    "trunc",
    "upper",
];

/// A function that reads its own arguments.
#[derive(Clone, Copy, Debug)]
pub(super) enum Call {
    Scalar(fn(&[Native], &dyn Inputs) -> Option<Scalar>),
    Text(fn(&[Native], &dyn Inputs) -> Option<String>),
}

impl Call {
    /// Finds a function by its name in a plan, where the names of user-defined functions have a prefix.
    pub(super) fn of(name: &str, arguments: &[Native]) -> Option<Call> {
        use Kind::{Float8, Int2, Int4, Int8, Text};
        let kind =
            |argument: &Native| if matches!(argument.kind, Int2 | Int4) { Int8 } else { argument.kind };
        Some(match (name, arguments.iter().map(kind).collect::<Vec<_>>().as_slice()) {
            ("abs", [Int8]) => {
                Call::Scalar(|args, inputs| args[0].integer(inputs)?.checked_abs().map(Scalar::Int))
            }
            ("mod", [Int8, Int8]) => Call::Scalar(|args, inputs| of_integers(args, inputs, i64::checked_rem)),
            ("least", [Int8, Int8]) => {
                Call::Scalar(|args, inputs| of_integers(args, inputs, |a, b| Some(a.min(b))))
            }
            ("greatest", [Int8, Int8]) => {
                Call::Scalar(|args, inputs| of_integers(args, inputs, |a, b| Some(a.max(b))))
            }
            ("abs", [Float8]) => Call::Scalar(|args, inputs| of_float(args, inputs, f64::abs)),
            ("sqrt", [Float8]) => Call::Scalar(|args, inputs| of_float(args, inputs, f64::sqrt)),
            ("floor", [Float8]) => Call::Scalar(|args, inputs| of_float(args, inputs, f64::floor)),
            ("ceil" | "ceiling", [Float8]) => Call::Scalar(|args, inputs| of_float(args, inputs, f64::ceil)),
            ("round", [Float8]) => Call::Scalar(|args, inputs| of_float(args, inputs, f64::round_ties_even)),
            ("trunc", [Float8]) => Call::Scalar(|args, inputs| of_float(args, inputs, f64::trunc)),
            ("random", []) => Call::Scalar(|_, inputs| inputs.random().map(Scalar::Float)),
            ("length" | "char_length" | "character_length", [Text]) => {
                Call::Scalar(|args, inputs| Some(Scalar::Int(args[0].text(inputs)?.chars().count() as i64)))
            }
            ("ascii", [Text]) => Call::Scalar(|args, inputs| {
                Some(Scalar::Int(u32::from(args[0].text(inputs)?.chars().next()?).into()))
            }),
            ("strpos", [Text, Text]) => Call::Scalar(|args, inputs| {
                let text = args[0].text(inputs)?;
                let start = text.find(&*args[1].text(inputs)?);
                Some(Scalar::Int(start.map_or(0, |start| text[..start].chars().count() as i64 + 1)))
            }),
            ("md5", [Text]) => {
                Call::Text(|args, inputs| Some(quiver_functions::pgcrypto::md5_hex(&args[0].text(inputs)?)))
            }
            ("upper", [Text]) => Call::Text(|args, inputs| of_ascii(args, inputs, str::to_ascii_uppercase)),
            ("lower", [Text]) => Call::Text(|args, inputs| of_ascii(args, inputs, str::to_ascii_lowercase)),
            ("btrim", [Text]) => {
                Call::Text(|args, inputs| Some(args[0].text(inputs)?.trim_matches(' ').to_owned()))
            }
            ("left", [Text, Int8]) => Call::Text(|args, inputs| {
                Some(args[0].text(inputs)?.chars().take(args[1].count(inputs)?).collect())
            }),
            ("right", [Text, Int8]) => Call::Text(|args, inputs| {
                let text = args[0].text(inputs)?;
                let skipped = text.chars().count().saturating_sub(args[1].count(inputs)?);
                Some(text.chars().skip(skipped).collect())
            }),
            ("chr", [Int8]) => Call::Text(|args, inputs| {
                let code = u32::try_from(args[0].integer(inputs)?).ok().filter(|code| *code != 0)?;
                char::from_u32(code).map(String::from)
            }),
            ("substr" | "substring", [Text, Int8] | [Text, Int8, Int8]) => Call::Text(|args, inputs| {
                let text = args[0].text(inputs)?;
                let skipped = args[1].count(inputs)?.checked_sub(1)?;
                let taken = args.get(2).map_or(Some(usize::MAX), |length| length.count(inputs))?;
                Some(text.chars().skip(skipped).take(taken).collect())
            }),
            _ => return None,
        })
    }
}

impl Native {
    pub(super) fn integer(&self, inputs: &dyn Inputs) -> Option<i64> {
        if let Scalar::Int(value) = self.evaluate(inputs)? { Some(value) } else { None }
    }

    fn count(&self, inputs: &dyn Inputs) -> Option<usize> {
        self.integer(inputs)?.try_into().ok()
    }
}

fn of_integers(args: &[Native], inputs: &dyn Inputs, compute: fn(i64, i64) -> Option<i64>) -> Option<Scalar> {
    compute(args[0].integer(inputs)?, args[1].integer(inputs)?).map(Scalar::Int)
}

fn of_float(args: &[Native], inputs: &dyn Inputs, compute: fn(f64) -> f64) -> Option<Scalar> {
    let Scalar::Float(value) = args[0].evaluate(inputs)? else { return None };
    Some(compute(value)).filter(|result| result.is_finite()).map(Scalar::Float)
}

fn of_ascii(args: &[Native], inputs: &dyn Inputs, compute: fn(&str) -> String) -> Option<String> {
    args[0].text(inputs).filter(|text| text.is_ascii()).map(|text| compute(&text))
}
