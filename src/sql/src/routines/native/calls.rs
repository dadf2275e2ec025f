//! Evaluates the most common built-in functions over native values. Unusual arguments, such as a negative length, take the general path.

use super::{Cell, Kind, Native, Scalar};

/// The names by which SQL calls the functions of this file, and the conditional expressions that look like functions.
pub(in crate::routines) const NATIVE_FUNCTIONS: &[&str] = &[
    "abs",
    "ascii",
    "btrim",
    "ceil",
    "char_length",
    "character_length",
    "coalesce",
    "floor",
    "greatest",
    "least",
    "left",
    "length",
    "lower",
    "md5",
    "mod",
    "sqrt",
    "strpos",
    "substr",
    "upper",
];

/// A function that reads its own arguments.
#[derive(Clone, Copy, Debug)]
pub(super) enum Call {
    Scalar(fn(&[Native], &[Cell]) -> Option<Scalar>),
    Text(fn(&[Native], &[Cell]) -> Option<String>),
}

impl Call {
    /// Finds a function by its name in a plan, where the names of user-defined functions have a prefix.
    pub(super) fn of(name: &str, arguments: &[Native]) -> Option<Call> {
        use Kind::{Float8, Int2, Int4, Int8, Text};
        let kind =
            |argument: &Native| if matches!(argument.kind, Int2 | Int4) { Int8 } else { argument.kind };
        Some(match (name, arguments.iter().map(kind).collect::<Vec<_>>().as_slice()) {
            ("abs", [Int8]) => {
                Call::Scalar(|args, cells| args[0].integer(cells)?.checked_abs().map(Scalar::Int))
            }
            ("mod", [Int8, Int8]) => Call::Scalar(|args, cells| of_integers(args, cells, i64::checked_rem)),
            ("least", [Int8, Int8]) => {
                Call::Scalar(|args, cells| of_integers(args, cells, |a, b| Some(a.min(b))))
            }
            ("greatest", [Int8, Int8]) => {
                Call::Scalar(|args, cells| of_integers(args, cells, |a, b| Some(a.max(b))))
            }
            ("abs", [Float8]) => Call::Scalar(|args, cells| of_float(args, cells, f64::abs)),
            ("sqrt", [Float8]) => Call::Scalar(|args, cells| of_float(args, cells, f64::sqrt)),
            ("floor", [Float8]) => Call::Scalar(|args, cells| of_float(args, cells, f64::floor)),
            ("ceil", [Float8]) => Call::Scalar(|args, cells| of_float(args, cells, f64::ceil)),
            ("length" | "char_length" | "character_length", [Text]) => {
                Call::Scalar(|args, cells| Some(Scalar::Int(args[0].text(cells)?.chars().count() as i64)))
            }
            ("ascii", [Text]) => Call::Scalar(|args, cells| {
                Some(Scalar::Int(u32::from(args[0].text(cells)?.chars().next()?).into()))
            }),
            ("strpos", [Text, Text]) => Call::Scalar(|args, cells| {
                let text = args[0].text(cells)?;
                let start = text.find(&*args[1].text(cells)?);
                Some(Scalar::Int(start.map_or(0, |start| text[..start].chars().count() as i64 + 1)))
            }),
            ("md5", [Text]) => {
                Call::Text(|args, cells| Some(quiver_functions::pgcrypto::md5_hex(&args[0].text(cells)?)))
            }
            ("upper", [Text]) => Call::Text(|args, cells| of_ascii(args, cells, str::to_ascii_uppercase)),
            ("lower", [Text]) => Call::Text(|args, cells| of_ascii(args, cells, str::to_ascii_lowercase)),
            ("btrim", [Text]) => {
                Call::Text(|args, cells| Some(args[0].text(cells)?.trim_matches(' ').to_owned()))
            }
            ("left", [Text, Int8]) => Call::Text(|args, cells| {
                Some(args[0].text(cells)?.chars().take(args[1].count(cells)?).collect())
            }),
            ("substr", [Text, Int8] | [Text, Int8, Int8]) => Call::Text(|args, cells| {
                let skipped = args[1].count(cells)?.checked_sub(1)?;
                let taken = args.get(2).map_or(Some(usize::MAX), |length| length.count(cells))?;
                Some(args[0].text(cells)?.chars().skip(skipped).take(taken).collect())
            }),
            _ => return None,
        })
    }
}

impl Native {
    pub(super) fn integer(&self, cells: &[Cell]) -> Option<i64> {
        if let Scalar::Int(value) = self.evaluate(cells)? { Some(value) } else { None }
    }

    fn count(&self, cells: &[Cell]) -> Option<usize> {
        self.integer(cells)?.try_into().ok()
    }
}

fn of_integers(args: &[Native], cells: &[Cell], compute: fn(i64, i64) -> Option<i64>) -> Option<Scalar> {
    compute(args[0].integer(cells)?, args[1].integer(cells)?).map(Scalar::Int)
}

fn of_float(args: &[Native], cells: &[Cell], compute: fn(f64) -> f64) -> Option<Scalar> {
    let Scalar::Float(value) = args[0].evaluate(cells)? else { return None };
    Some(compute(value)).filter(|result| result.is_finite()).map(Scalar::Float)
}

fn of_ascii(args: &[Native], cells: &[Cell], compute: fn(&str) -> String) -> Option<String> {
    args[0].text(cells).filter(|text| text.is_ascii()).map(|text| compute(&text))
}
