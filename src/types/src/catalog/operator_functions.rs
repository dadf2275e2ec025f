//! The functions behind operators, which may be called by their own names: `jsonb_exists(a, b)` is `a ? b`.

use super::fixed::{FixedTable, fixed};
use std::collections::HashMap;
use std::sync::OnceLock;

/// An operator that a function is behind.
#[derive(Debug)]
pub struct OperatorFunction {
    /// The operator's symbol.
    pub symbol: &'static str,
    /// The type of either operand, where every operator of that function's name has the same.
    pub operands: [Option<u32>; 2],
}

/// The operator that a function of two arguments is behind.
pub fn operator_function(name: &str) -> Option<&'static OperatorFunction> {
    static ALL: OnceLock<HashMap<&'static str, OperatorFunction>> = OnceLock::new();
    ALL.get_or_init(|| {
        let (operators, functions) = (fixed().tables.get("pg_operator"), fixed().tables.get("pg_proc"));
        operators
            .zip(functions)
            .map_or_else(HashMap::new, |(operators, functions)| read(operators, functions))
    })
    .get(name)
}

/// The function behind an operator of two operands of these types.
pub fn function_behind(symbol: &str, operands: &[u32]) -> Option<&'static str> {
    type Behind = HashMap<(&'static str, [u32; 2]), &'static str>;
    static ALL: OnceLock<Behind> = OnceLock::new();
    let operands: [u32; 2] = operands.try_into().ok()?;
    let all = ALL.get_or_init(|| {
        let (operators, functions) = (fixed().tables.get("pg_operator"), fixed().tables.get("pg_proc"));
        let Some((operators, functions)) = operators.zip(functions) else { return HashMap::new() };
        let names = names(functions);
        let behind = |row: &'static Vec<Option<String>>| {
            let side = |column| operators.value(row, column)?.parse().ok();
            let key = (operators.value(row, "oprname")?, [side("oprleft")?, side("oprright")?]);
            Some((key, *names.get(operators.value(row, "oprcode")?)?))
        };
        operators.rows.iter().filter_map(behind).collect()
    });
    all.get(&(symbol, operands)).copied()
}

/// Names of functions by their oids.
fn names(functions: &'static FixedTable) -> HashMap<&'static str, &'static str> {
    let named = |row: &'static Vec<Option<String>>| {
        Some((functions.value(row, "oid")?, functions.value(row, "proname")?))
    };
    functions.rows.iter().filter_map(named).collect()
}

fn read(
    operators: &'static FixedTable,
    functions: &'static FixedTable,
) -> HashMap<&'static str, OperatorFunction> {
    let names = names(functions);
    let mut all: HashMap<&'static str, OperatorFunction> = HashMap::new();
    for row in &operators.rows {
        let value = |column| operators.value(row, column).unwrap_or_default();
        let (Some(name), Some(symbol)) = (names.get(value("oprcode")), operators.value(row, "oprname"))
        else {
            continue;
        };
        let operands = ["oprleft", "oprright"].map(|side| value(side).parse::<u32>().ok());
        // Skip prefix operators, whose functions have other uses.
        if operands.contains(&Some(0)) {
            continue;
        }
        all.entry(name)
            .and_modify(|known| {
                for (known, other) in known.operands.iter_mut().zip(operands) {
                    *known = known.filter(|_| *known == other);
                }
            })
            .or_insert(OperatorFunction { symbol, operands });
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_are_found_by_their_functions() {
        let found = |name| operator_function(name).map(|found| (found.symbol, found.operands));
        assert_eq!(found("jsonb_exists"), Some(("?", [Some(3802), Some(25)])));
        assert_eq!(found("jsonb_delete"), Some(("-", [Some(3802), None])));
        assert_eq!(found("upper"), None);
        const VARBIT: u32 = 1562;
        assert_eq!(function_behind("||", &[VARBIT, VARBIT]), Some("bitcat"));
        assert_eq!(function_behind("||", &[VARBIT]), None);
    }
}
