//! Overload resolution: chooses among the functions of pg_proc and the operators of pg_operator by the types of the arguments,
//! following PostgreSQL's rules.

use super::coercions::{
    Reach, UNKNOWN, can_coerce, category, is_polymorphic, is_preferred, is_undetermined, real_types,
};
use super::fixed::fixed;
use crate::oids::{CITEXT, HSTORE, type_oid};
use quiver_base::SqlType;
use std::collections::HashMap;
use std::sync::OnceLock;

/// The result of resolving a name for given argument types.
#[derive(Debug, PartialEq, Eq)]
pub enum Choice {
    /// Exactly one candidate matches best.
    One(Signature),
    /// No candidate matches (42883).
    None,
    /// Several candidates match equally well (42725).
    Ambiguous,
    /// One candidate matches, but its polymorphic types depend on untyped arguments (42804).
    Undetermined(Signature),
}

/// A function or an operator, with the types it has for these arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    /// The types to which the arguments are coerced, or `any` for an argument that accepts every type.
    pub args: Vec<u32>,
    /// The result type.
    pub result: u32,
    /// Whether the result is NULL if any argument is NULL.
    pub strict: bool,
}

/// A function as it may be called.
#[derive(Debug)]
struct Callable {
    result: u32,
    strict: bool,
    args: Vec<u32>,
    /// How many of the last arguments may be left out.
    defaults: usize,
    /// The type of the variadic arguments, or 0 if the function is not variadic.
    variadic: u32,
}

/// Whether PostgreSQL has a function of that name.
pub fn is_function(name: &str) -> bool {
    all_functions().contains_key(name)
}

/// The choice among the functions of a name; `None` if PostgreSQL has none of that name.
pub fn function(name: &str, args: &[u32]) -> Option<Choice> {
    let callables = all_functions().get(name)?;
    let lists: Vec<Signature> = callables.iter().filter_map(|it| called_with(it, args.len())).collect();
    Some(choose(&lists, args))
}

/// Whether a function of that name declares exactly these types, as opposed to taking them through polymorphic parameters.
pub fn is_declared(name: &str, args: &[u32]) -> bool {
    let has_args = |it: &Callable| args_of(it, args.len()).is_some_and(|own| own == args);
    all_functions().get(name).is_some_and(|callables| callables.iter().any(has_args))
}

/// Whether every function with this name returns NULL for a NULL argument. False if there is no such function.
pub fn is_strict(name: &str) -> bool {
    all_functions().get(name).is_some_and(|callables| callables.iter().all(|it| it.strict))
}

fn all_functions() -> &'static HashMap<String, Vec<Callable>> {
    static ALL: OnceLock<HashMap<String, Vec<Callable>>> = OnceLock::new();
    ALL.get_or_init(functions)
}

/// The choice among the operators of a name, of one operand or two; `None` if there is no such name.
pub fn operator(symbol: &str, args: &[u32]) -> Option<Choice> {
    static ALL: OnceLock<HashMap<(String, usize), Vec<Signature>>> = OnceLock::new();
    let candidates = ALL.get_or_init(operators).get(&(symbol.to_owned(), args.len()))?;
    Some(choose_operator(candidates, args))
}

/// The choice among some operators of one name.
pub fn choose_operator(candidates: &[Signature], args: &[u32]) -> Choice {
    // An untyped operand is taken for the other's type if there is an operator of that type twice.
    if let [a, b] = args
        && (*a == UNKNOWN) != (*b == UNKNOWN)
    {
        let known = if *a == UNKNOWN { *b } else { *a };
        if let Some(twice) = candidates.iter().find(|it| it.args.as_slice() == [known, known]) {
            return Choice::One(twice.clone());
        }
    }
    choose(candidates, args)
}

fn functions() -> HashMap<String, Vec<Callable>> {
    let mut all: HashMap<String, Vec<Callable>> = HashMap::new();
    let Some(table) = fixed().tables.get("pg_proc") else { return all };
    for row in &table.rows {
        let value = |column| table.value(row, column).unwrap_or_default();
        let args = value("proargtypes").split_ascii_whitespace().filter_map(|oid| oid.parse().ok());
        let callable = Callable {
            args: args.collect(),
            result: value("prorettype").parse().unwrap_or(0),
            strict: value("proisstrict") == "t",
            defaults: value("pronargdefaults").parse().unwrap_or(0),
            variadic: value("provariadic").parse().unwrap_or(0),
        };
        all.entry(value("proname").to_owned()).or_default().push(callable);
    }
    all
}

fn operators() -> HashMap<(String, usize), Vec<Signature>> {
    let mut all: HashMap<(String, usize), Vec<Signature>> = HashMap::new();
    let Some(table) = fixed().tables.get("pg_operator") else { return all };
    for row in &table.rows {
        let number = |column| table.value(row, column).and_then(|text| text.parse::<u32>().ok()).unwrap_or(0);
        let operands = [number("oprleft"), number("oprright")];
        let operands: Vec<u32> = operands.into_iter().filter(|oid| *oid != 0).collect();
        let name = table.value(row, "oprname").unwrap_or_default().to_owned();
        let signature = Signature { args: operands, result: number("oprresult"), strict: false };
        all.entry((name, signature.args.len())).or_default().push(signature);
    }
    let of_citext = ["=", "<>", "<", "<=", ">", ">="].map(|symbol| (symbol, CITEXT));
    for (symbol, ty) in of_citext.into_iter().chain([("=", HSTORE), ("<>", HSTORE)]) {
        let signature = Signature { args: vec![ty; 2], result: type_oid(&SqlType::Bool), strict: false };
        all.entry((symbol.to_owned(), 2)).or_default().push(signature);
    }
    all
}

/// The signature of a function when it is called with `count` arguments.
fn called_with(callable: &Callable, count: usize) -> Option<Signature> {
    Some(Signature { args: args_of(callable, count)?, result: callable.result, strict: callable.strict })
}

fn args_of(callable: &Callable, count: usize) -> Option<Vec<u32>> {
    let declared = &callable.args;
    if callable.variadic != 0 {
        let fixed = declared.len().checked_sub(1)?;
        if count <= fixed {
            return None;
        }
        let repeated = std::iter::repeat_n(callable.variadic, count - fixed);
        return Some(declared[..fixed].iter().copied().chain(repeated).collect());
    }
    let least = declared.len().saturating_sub(callable.defaults);
    (least..=declared.len()).contains(&count).then(|| declared[..count].to_vec())
}

/// The choice among some functions of one name, as in func_get_detail and func_select_candidate.
pub fn choose(candidates: &[Signature], args: &[u32]) -> Choice {
    if let Some(exact) = candidates.iter().find(|candidate| candidate.args.as_slice() == args) {
        return Choice::One(exact.clone());
    }
    match best_candidates(candidates, args).as_slice() {
        [] => Choice::None,
        [one] => match instantiated(one, args) {
            Some(signature) if is_undetermined(&one.args, args) => Choice::Undetermined(signature),
            signature => signature.map_or(Choice::None, Choice::One),
        },
        _ => Choice::Ambiguous,
    }
}

/// The candidates that suit the types of some arguments best. A call is ambiguous if there are several.
pub fn best_candidates<'a>(candidates: &'a [Signature], args: &[u32]) -> Vec<&'a Signature> {
    let fits = |candidate: &&Signature| {
        candidate.args.len() == args.len()
            && args.iter().zip(&candidate.args).all(|(arg, to)| can_coerce(*arg, *to, Reach::Implicit))
            && instantiated(candidate, args).is_some()
    };
    let mut left: Vec<&Signature> = candidates.iter().filter(fits).collect();
    narrow(&mut left, args);
    left
}

fn narrow(left: &mut Vec<&Signature>, args: &[u32]) {
    let known = |arg: u32| arg != UNKNOWN;
    let exact = |arg: u32, to: u32| known(arg) && arg == to;
    keep_best(left, args, exact);
    keep_best(left, args, |arg, to| {
        known(arg) && (arg == to || category(arg) == category(to) && is_preferred(to))
    });
    if left.len() > 1 && args.contains(&UNKNOWN) {
        by_category(left, args);
        by_the_known(left, args);
    }
}

fn keep_best(left: &mut Vec<&Signature>, args: &[u32], counts: impl Fn(u32, u32) -> bool) {
    if left.len() < 2 {
        return;
    }
    let score = |it: &Signature| args.iter().zip(&it.args).filter(|(arg, to)| counts(**arg, **to)).count();
    let best = left.iter().map(|it| score(it)).max();
    left.retain(|it| Some(score(it)) == best);
}

/// Untyped arguments are taken for strings where a candidate takes one, else for the category that all candidates agree on.
fn by_category(left: &mut Vec<&Signature>, args: &[u32]) {
    let mut slots = Vec::new();
    for at in (0..args.len()).filter(|at| args[*at] == UNKNOWN) {
        let categories: Vec<char> = left.iter().map(|it| category(it.args[at])).collect();
        let chosen = match categories.contains(&'S') {
            true => 'S',
            false if categories.windows(2).all(|two| two[0] == two[1]) => categories[0],
            false => return,
        };
        let preferred = left.iter().any(|it| category(it.args[at]) == chosen && is_preferred(it.args[at]));
        slots.push((at, chosen, preferred));
    }
    let keeps = |it: &Signature| {
        slots.iter().all(|(at, chosen, preferred)| {
            category(it.args[*at]) == *chosen && (!preferred || is_preferred(it.args[*at]))
        })
    };
    if left.iter().any(|it| keeps(it)) {
        left.retain(|it| keeps(it));
    }
}

/// Assumes that untyped arguments have the type of the typed ones, if those all have the same type.
fn by_the_known(left: &mut Vec<&Signature>, args: &[u32]) {
    let mut known = args.iter().copied().filter(|arg| *arg != UNKNOWN);
    let Some(first) = known.next() else { return };
    if left.len() < 2 || known.any(|arg| arg != first) {
        return;
    }
    let same = vec![first; args.len()];
    let takes = |it: &Signature| {
        it.args.iter().all(|to| can_coerce(first, *to, Reach::Implicit)) && instantiated(it, &same).is_some()
    };
    let fitting: Vec<&Signature> = left.iter().copied().filter(|it| takes(it)).collect();
    if fitting.len() == 1 {
        *left = fitting;
    }
}

/// The candidate with polymorphic types made real.
pub fn instantiated(candidate: &Signature, args: &[u32]) -> Option<Signature> {
    let declared: Vec<u32> = candidate.args.iter().copied().chain([candidate.result]).collect();
    // The result type is inferred from the arguments alone.
    let known: Vec<u32> = args.iter().copied().chain([UNKNOWN]).collect();
    let mut args = real_types(&declared, &known)?;
    let result = args.pop()?;
    Some(Signature { args, result, strict: candidate.strict })
}

/// Whether a chosen argument type is unknown or polymorphic, and so gives no type to coerce the argument to.
pub fn is_open(ty: u32) -> bool {
    ty == UNKNOWN || is_polymorphic(ty)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INT4: u32 = 23;
    const FLOAT8: u32 = 701;
    const TEXT: u32 = 25;
    const NUMERIC: u32 = 1700;
    const BOOL: u32 = 16;

    fn one(args: &[u32], result: u32) -> Option<Choice> {
        Some(Choice::One(Signature { args: args.to_vec(), result, strict: true }))
    }

    #[test]
    fn functions_are_chosen_by_their_arguments() {
        assert_eq!(function("sqrt", &[INT4]), one(&[FLOAT8], FLOAT8));
        assert_eq!(function("round", &[NUMERIC, INT4]), one(&[NUMERIC, INT4], NUMERIC));
        assert_eq!(function("round", &[FLOAT8, INT4]), Some(Choice::None));
        assert_eq!(function("upper", &[UNKNOWN]), one(&[TEXT], TEXT));
        assert_eq!(function("no such name", &[]), None);
    }

    fn by(args: &[u32], result: u32) -> Option<Choice> {
        Some(Choice::One(Signature { args: args.to_vec(), result, strict: false }))
    }

    #[test]
    fn operators_are_chosen_by_their_operands() {
        const DATE: u32 = 1082;
        const INTERVAL: u32 = 1186;
        const TIMESTAMP: u32 = 1114;
        assert_eq!(operator("+", &[UNKNOWN, UNKNOWN]), Some(Choice::Ambiguous));
        assert_eq!(operator("+", &[INT4, UNKNOWN]), by(&[INT4, INT4], INT4));
        assert_eq!(operator("||", &[INT4, TEXT]), by(&[INT4, TEXT], TEXT));
        assert_eq!(operator("+", &[DATE, UNKNOWN]), Some(Choice::Ambiguous));
        assert_eq!(operator("+", &[DATE, INTERVAL]), by(&[DATE, INTERVAL], TIMESTAMP));
        assert_eq!(operator("+", &[TEXT, TEXT]), Some(Choice::None));
    }

    #[test]
    fn polymorphic_results_follow_their_arguments() {
        const INT4_ARRAY: u32 = 1007;
        assert_eq!(function("array_append", &[INT4_ARRAY, INT4]), by(&[INT4_ARRAY, INT4], INT4_ARRAY));
        assert_eq!(operator("||", &[INT4_ARRAY, UNKNOWN]), by(&[INT4_ARRAY, INT4_ARRAY], INT4_ARRAY));
        assert_eq!(operator("<", &[INT4_ARRAY, INT4_ARRAY]), by(&[INT4_ARRAY, INT4_ARRAY], BOOL));
        assert_eq!(operator("@>", &[INT4_ARRAY, UNKNOWN]), by(&[INT4_ARRAY, INT4_ARRAY], BOOL));
    }

    #[test]
    fn untyped_arguments_say_nothing_of_polymorphic_types() {
        assert!(matches!(function("array_ndims", &[UNKNOWN]), Some(Choice::Undetermined(_))));
        assert!(matches!(function("to_json", &[UNKNOWN]), Some(Choice::Undetermined(_))));
        assert!(matches!(function("array_append", &[UNKNOWN, UNKNOWN]), Some(Choice::One(_))));
        assert!(is_strict("array_ndims") && !is_strict("concat"));
    }
}
