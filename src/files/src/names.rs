//! Matches the columns of a file with those of a table by name.

use quiver_base::{Error, Result, SqlState};

/// PostgreSQL truncates longer names.
const NAME_BYTES_MAX: usize = 63;

/// For each column of a file, the position of the table's column. Letter case counts only where it tells two columns apart.
pub fn match_names(of_file: &[&str], of_table: &[&str]) -> Result<Vec<Option<usize>>> {
    let mut found = Vec::new();
    for whole in of_file {
        let name = &whole[..whole.floor_char_boundary(NAME_BYTES_MAX)];
        let folded = name.trim().to_lowercase();
        let targets: Vec<usize> = match of_table.iter().position(|it| *it == name) {
            Some(exact) => vec![exact],
            None => (0..of_table.len())
                .filter(|at| of_table[*at].to_lowercase() == folded && !of_file.contains(&of_table[*at]))
                .collect(),
        };
        let target = targets.first().copied();
        if targets.len() > 1 || (target.is_some() && found.contains(&target)) {
            return Err(Error::new(
                SqlState::AMBIGUOUS_COLUMN,
                format!("more than one column is named \"{whole}\""),
            ));
        }
        found.push(target);
    }
    Ok(found)
}
