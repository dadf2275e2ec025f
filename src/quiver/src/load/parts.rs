//! Finds the files of a load, and decides which of them hold columns of the same rows.

use super::{Load, invalid};
use quiver_base::{Error, Result};
use quiver_files::{Format, Input, Location, NPY_COLUMN, Scratch};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileTypeExt;

/// A file, and the NumPy files that hold further columns of its rows.
#[derive(Clone)]
pub(super) struct Part {
    pub(super) file: Input,
    /// The name of the file's only column, if it is one of a directory with a NumPy file for each column.
    pub(super) column: Option<String>,
    /// The NumPy files with further columns, each with the name of its column.
    pub(super) beside: Vec<(Input, String)>,
}

impl Part {
    fn alone(file: Input) -> Part {
        Part { file, column: None, beside: Vec::new() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.file.bytes() + self.beside.iter().map(|(file, _)| file.bytes()).sum::<u64>()
    }
}

pub(super) fn of(load: &Load) -> Result<Vec<Part>> {
    let mut parts = Vec::new();
    for name in &load.files {
        let files = inputs(name)?;
        let is_directory = !name.contains('*') && files.len() > 1;
        match is_directory {
            true => parts.extend(of_directory(files)),
            false => parts.extend(files.into_iter().map(Part::alone)),
        }
    }
    let Some(vectors) = load.vectors.as_deref().map(inputs).transpose()? else { return Ok(parts) };
    if vectors.len() != parts.len() {
        return Err(invalid(format!(
            "there are {} files of rows, but {} of vectors",
            parts.len(),
            vectors.len()
        ))
        .with_hint("Put a pattern for --vectors in quotes, so that the shell does not expand it."));
    }
    let rows: Vec<&str> = parts.iter().map(|part| part.file.name()).collect();
    let order = pairing(&rows, &vectors.iter().map(Input::name).collect::<Vec<_>>())?;
    for (part, at) in parts.iter_mut().zip(order) {
        part.beside.push((vectors[at].clone(), NPY_COLUMN.to_owned()));
    }
    Ok(parts)
}

fn inputs(name: &str) -> Result<Vec<Input>> {
    let scratch = Scratch::default();
    if name == "-" {
        return Ok(vec![Input::spool("STDIN", std::io::stdin(), &scratch)?]);
    }
    if std::fs::metadata(name).is_ok_and(|it| it.file_type().is_fifo()) {
        let pipe = std::fs::File::open(name).map_err(|cause| Error::io(name, cause))?;
        return Ok(vec![Input::spool(name, pipe, &scratch)?]);
    }
    Location::parse(name)?.find()
}

/// Milvus writes a directory with one NumPy file for each field. Files whose names differ only in numbers are shards of one
/// column instead.
fn of_directory(files: Vec<Input>) -> Vec<Part> {
    let mut directories: BTreeMap<String, Vec<(Input, String)>> = BTreeMap::new();
    for file in files {
        let (directory, name) = file.name().rsplit_once('/').unwrap_or(("", file.name()));
        let (directory, column) =
            (directory.to_owned(), name.split(".npy").next().unwrap_or(name).to_owned());
        directories.entry(directory).or_default().push((file, column));
    }
    let mut parts = Vec::new();
    for mut files in directories.into_values() {
        let stems: BTreeSet<String> =
            files.iter().map(|(_, name)| name.replace(char::is_numeric, "")).collect();
        if stems.len() > 1 && files.iter().all(|(file, _)| Format::of_path(file.name()) == Some(Format::Npy))
        {
            let (file, column) = files.remove(0);
            parts.push(Part { file, column: Some(column), beside: files });
        } else {
            parts.extend(files.into_iter().map(|(file, _)| Part::alone(file)));
        }
    }
    parts
}

/// A run of digits without its leading zeros, or a run of letters. Numbers sort by their values.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Token {
    Number(usize, String),
    Word(String),
}

/// The tokens that distinguish each name from the others, without the prefix and the suffix that all names share.
fn distinguishing(names: &[&str]) -> Vec<Vec<Token>> {
    let tokens = |name: &&str| -> Vec<Token> {
        let characters: Vec<char> = name.chars().collect();
        let kind = |c: &char| (c.is_ascii_digit(), c.is_alphabetic());
        let runs = characters.chunk_by(|one, next| kind(one) == kind(next));
        let token = |run: &[char]| match kind(&run[0]) {
            (true, _) => {
                let digits: String = run.iter().skip_while(|digit| **digit == '0').collect();
                Some(Token::Number(digits.len(), digits))
            }
            (_, is_word) => is_word.then(|| Token::Word(run.iter().collect())),
        };
        runs.filter_map(token).collect()
    };
    let mut all: Vec<Vec<Token>> = names.iter().map(tokens).collect();
    // Each pass removes the common suffix and reverses the lists, so the second pass removes the common prefix.
    for _ in 0..2 {
        while all.iter().all(|tokens| !tokens.is_empty() && tokens.last() == all[0].last()) {
            all.iter_mut().for_each(|tokens| drop(tokens.pop()));
        }
        all.iter_mut().for_each(|tokens| tokens.reverse());
    }
    all
}

/// For each file of rows, the position of its file of vectors. Both lists have the same length, which is not zero.
fn pairing(rows: &[&str], vectors: &[&str]) -> Result<Vec<usize>> {
    let (of_rows, of_vectors) = (distinguishing(rows), distinguishing(vectors));
    let positions: BTreeMap<&Vec<Token>, usize> = of_vectors.iter().zip(0..).collect();
    let matched: Vec<usize> = of_rows.iter().filter_map(|key| positions.get(key).copied()).collect();
    if matched.iter().collect::<BTreeSet<_>>().len() == rows.len() {
        return Ok(matched);
    }
    // Names that have nothing in common are paired in order, if every way of sorting them gives that order.
    if matched.is_empty()
        && rows.is_sorted()
        && vectors.is_sorted()
        && of_rows.is_sorted()
        && of_vectors.is_sorted()
    {
        rows.iter()
            .zip(vectors)
            .for_each(|(rows, vectors)| eprintln!("{rows}: the vectors are in {vectors}"));
        return Ok((0..rows.len()).collect());
    }
    let unmatched = of_rows.iter().position(|key| !positions.contains_key(key)).unwrap_or(0);
    Err(invalid(format!("the names do not tell which file of vectors belongs to \"{}\"", rows[unmatched]))
        .with_hint("Give both files of a pair the same number, or load one pair at a time."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_paired_by_what_tells_their_names_apart() {
        let pairs = |rows: &[&str], vectors: &[&str]| pairing(rows, vectors).ok();
        assert_eq!(pairs(&["a.csv"], &["b.npy"]), Some(vec![0]));
        assert_eq!(pairs(&["r_2.csv", "r_10.csv"], &["v2/e010.npy", "v2/e002.npy"]), Some(vec![1, 0]));
        assert_eq!(pairs(&["train/x.csv", "test/x.csv"], &["test.npy", "train.npy"]), Some(vec![1, 0]));
        assert_eq!(pairs(&["a.csv", "b.csv"], &["0.npy", "1.npy"]), Some(vec![0, 1]));
        assert_eq!(pairs(&["a.csv", "b.csv"], &["10.npy", "9.npy"]), None);
        assert_eq!(pairs(&["1.csv", "2.csv"], &["0.npy", "1.npy"]), None);
    }
}
