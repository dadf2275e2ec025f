//! The functions that run a query of their own: `ts_stat`, and `ts_rewrite` with two arguments.

use super::rows::{self, Argument, Lists, set_of, too_large};
use crate::{Args, Function};
use arrow::array::{ArrayBuilder, ArrayRef, AsArray, BinaryArray, Int32Builder, RecordBatch, StringBuilder};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::logical_expr::Volatility::Volatile;
use quiver_base::{Error, Result, SqlState, SqlType, check_interrupts};
use quiver_text::{Entry, Query, Vector, Weight};
use quiver_types::from_datafusion;
use std::collections::HashMap;
use std::sync::Arc;

/// Runs queries inside a statement, with its snapshot and the privileges of its role.
pub trait Queries: Send + Sync {
    /// Passes the rows of a query to `each`. Returns false, without running the query, if its columns do not have these types.
    fn run(
        &self,
        sql: &str,
        types: &[SqlType],
        each: &mut dyn FnMut(&RecordBatch) -> Result<()>,
    ) -> Result<bool>;
    /// An empty reservation of the statement's memory.
    fn memory(&self) -> MemoryReservation;
}

/// `ts_stat_list` or `ts_rewrite`.
pub fn over_query(name: &str, queries: Arc<dyn Queries>) -> Function {
    if name == "ts_rewrite" {
        return Function::new(name, Volatile, SqlType::Tsquery, move |args| rewrite(args, &*queries));
    }
    let ty = set_of(&[("word", SqlType::Text), ("ndoc", SqlType::Int4), ("nentry", SqlType::Int4)]);
    Function::new(name, Volatile, ty, move |args| statistics(args, &*queries))
}

fn carriers(batch: &RecordBatch, column: usize) -> Result<BinaryArray> {
    Ok(cast(batch.column(column), &DataType::Binary)?.as_binary().clone())
}

fn rewrite(args: &Args<'_>, queries: &dyn Queries) -> Result<ArrayRef> {
    let (originals, statements) = (Argument::carriers(args, 0)?, Argument::texts(args, 1)?);
    rows::queries(args, |row| {
        let mut query = originals.query(row)?;
        if query.is_empty() {
            return Ok(query);
        }
        let mut rules = Vec::new();
        let memory = queries.memory();
        let has_rules =
            queries.run(statements.text(row), &[SqlType::Tsquery, SqlType::Tsquery], &mut |batch| {
                memory.try_grow(batch.get_array_memory_size()).map_err(from_datafusion)?;
                rules.push((carriers(batch, 0)?, carriers(batch, 1)?));
                Ok(())
            })?;
        if !has_rules {
            let message = "ts_rewrite query must return two tsquery columns";
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        // Even without a rule, the result has its operands in the order that rewriting gives them.
        query = query.sorted();
        for rule in rules.iter().flat_map(|(targets, substitutes)| targets.iter().zip(substitutes)) {
            check_interrupts()?;
            if let (Some(target), Some(substitute)) = rule {
                query = query.rewrite(&Query::decode(target)?, &Query::decode(substitute)?)?;
            }
        }
        Ok(query)
    })
}

/// The memory that a word takes beside its bytes.
const WORD_BYTES: usize = 96;

/// The number of documents with each word, and the number of its occurrences.
type Counts = HashMap<String, (i32, i32)>;

fn statistics(args: &Args<'_>, queries: &dyn Queries) -> Result<ArrayRef> {
    let statements = Argument::texts(args, 0)?;
    let letters = (args.count() > 1).then(|| Argument::texts(args, 1)).transpose()?;
    let (mut words, mut documents, mut entries) =
        (StringBuilder::new(), Int32Builder::new(), Int32Builder::new());
    let memory = queries.memory();
    let lists = Lists::new(args, |row| {
        let letters = letters.as_ref().map_or("", |all| all.text(row));
        let weights: Vec<Weight> = letters.bytes().filter_map(Weight::from_letter).collect();
        let mut counts = Counts::new();
        let has_vectors = queries.run(statements.text(row), &[SqlType::Tsvector], &mut |batch| {
            memory.try_grow(count(&carriers(batch, 0)?, &weights, &mut counts)).map_err(from_datafusion)
        })?;
        if !has_vectors {
            let message = "ts_stat query must return one tsvector column";
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        i32::try_from(memory.size()).map_err(|_| too_large())?;
        // PostgreSQL returns the words in descending order.
        let mut counts: Vec<_> = counts.into_iter().collect();
        counts.sort_unstable_by(|a, b| b.0.cmp(&a.0));
        for (word, (in_documents, occurrences)) in counts {
            words.append_value(word);
            documents.append_value(in_documents);
            entries.append_value(occurrences);
        }
        Ok(words.len())
    })?;
    lists.of_records(vec![Arc::new(words.finish()), Arc::new(documents.finish()), Arc::new(entries.finish())])
}

/// Adds the words of documents to the counts, and returns the memory that the new words take.
fn count(vectors: &BinaryArray, weights: &[Weight], counts: &mut Counts) -> usize {
    let occurrences = |entry: Entry<'_>| match weights {
        [] => entry.positions().len().max(1),
        _ => entry.positions().filter(|position| weights.contains(&position.weight())).count(),
    };
    let mut bytes = 0;
    for entry in vectors.iter().flatten().flat_map(|carrier| Vector::new(carrier).entries()) {
        match (occurrences(entry) as i32, counts.get_mut(entry.lexeme())) {
            (0, _) => {}
            (more, Some(known)) => *known = (known.0.saturating_add(1), known.1.saturating_add(more)),
            (first, None) => {
                bytes += entry.bytes().len() + WORD_BYTES;
                counts.insert(entry.lexeme().to_owned(), (1, first));
            }
        }
    }
    bytes
}
