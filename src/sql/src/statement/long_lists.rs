//! Abbreviates long lists in plan text, such as a hundred columns or the elements of a vector, to their first items.

/// Longer lists are cut.
const ITEMS_MAX: usize = 6;
/// The number of items shown of a list that is cut.
const ITEMS_SHOWN: usize = 3;

/// A list whose opening bracket has been read.
struct Open {
    bracket: char,
    items: usize,
    /// The offset at which the shown items end.
    shown: usize,
}

/// Replaces long bracketed lists with `[a, b, …, 92 more]`. Text with unmatched brackets is left unchanged.
pub(super) fn without_long_lists(text: &str) -> String {
    let mut short = String::with_capacity(text.len());
    let mut open: Vec<Open> = Vec::new();
    for letter in text.chars() {
        match letter {
            '[' | '(' => {
                short.push(letter);
                open.push(Open { bracket: letter, items: 1, shown: 0 });
                continue;
            }
            ',' => {
                if let Some(list) = open.last_mut() {
                    if list.items == ITEMS_SHOWN {
                        list.shown = short.len();
                    }
                    list.items += 1;
                }
            }
            ']' | ')' => {
                let Some(list) = open.pop() else { return text.to_owned() };
                if (list.bracket == '[') != (letter == ']') {
                    return text.to_owned();
                }
                if letter == ']' && list.items > ITEMS_MAX {
                    short.truncate(list.shown);
                    short.push_str(&format!(", … {} more", list.items - ITEMS_SHOWN));
                }
            }
            _ => {}
        }
        short.push(letter);
    }
    if open.is_empty() { short } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_cut_and_others_stay() {
        let numbers = |count: usize| (0..count).map(|it| it.to_string()).collect::<Vec<_>>().join(", ");
        let list = format!("columns=[{}], filter=f(a, b) = 3", numbers(100));
        let short = "columns=[0, 1, 2, … 97 more], filter=f(a, b) = 3";
        assert_eq!(without_long_lists(&list), short);
        let within = format!("expr=[f(v, [{}]) as d, id as id]", numbers(16));
        assert_eq!(without_long_lists(&within), "expr=[f(v, [0, 1, 2, … 13 more]) as d, id as id]");
        for same in [format!("[{}]", numbers(6)), format!("f({})", numbers(50)), "a = [, 1]) [".to_owned()] {
            assert_eq!(without_long_lists(&same), same);
        }
    }
}
