//! Types of `$n`: declared by the client, or found where the parameter is first used.

use parking_lot::Mutex;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::atomic::{AtomicBool, Ordering};

/// The parameters of one statement while it is analysed.
#[derive(Debug, Default)]
pub struct Params {
    types: Mutex<Vec<Option<SqlType>>>,
    /// The parameters that were used without a type in a place where any type would do.
    deferred: Mutex<Vec<String>>,
    /// The declared types, if the parameters stand for constants of the statement.
    constants: Option<Vec<Option<SqlType>>>,
    /// A parameter stands where a constant would have another meaning.
    differs_from_constant: AtomicBool,
    /// The names of the computed columns that have no alias, at any level of the statement.
    implicit_names: Mutex<Vec<String>>,
}

impl Params {
    /// Starts with the types that the client declared.
    pub fn new(declared: &[Option<SqlType>]) -> Params {
        Params { types: Mutex::new(declared.to_vec()), ..Params::default() }
    }

    /// Parameters that stand for constants, and so are never NULL. Like a string literal, one without a declared type gets its
    /// type anew at each use.
    pub fn for_constants(declared: &[Option<SqlType>]) -> Params {
        Params { constants: Some(declared.to_vec()), ..Params::new(declared) }
    }

    pub(crate) fn are_constants(&self) -> bool {
        self.constants.is_some()
    }

    /// Notes that a constant would have another meaning in the place of the parameter that is being analysed.
    pub(crate) fn note_difference(&self) {
        self.differs_from_constant.store(true, Ordering::Relaxed);
    }

    /// Whether the analysed statement may mean something else than it would with constants for its parameters.
    pub fn differ_from_constants(&self) -> bool {
        self.differs_from_constant.load(Ordering::Relaxed)
    }

    pub(crate) fn note_implicit_name(&self, name: &str) {
        self.implicit_names.lock().push(name.to_owned());
    }

    /// The names that columns have got from their expressions. A parameter in place of `ARRAY[…]` changes one.
    pub fn implicit_names(&self) -> Vec<String> {
        self.implicit_names.lock().clone()
    }

    /// The types that are known so far.
    pub fn known(&self) -> Vec<Option<SqlType>> {
        self.types.lock().clone()
    }

    /// Forgets all types but these.
    pub fn reset(&self, known: Vec<Option<SqlType>>) {
        *self.types.lock() = known;
        self.deferred.lock().clear();
    }

    /// The type of `$n` (`id` with its dollar), if it is known.
    pub fn get(&self, id: &str) -> Option<SqlType> {
        let index = index(id)?;
        match &self.constants {
            Some(declared) => declared.get(index)?.clone(),
            None => self.types.lock().get(index)?.clone(),
        }
    }

    /// Gives `$n` a type unless it already has one, and returns its type.
    pub fn infer(&self, id: &str, ty: &SqlType) -> SqlType {
        let Some(index) = index(id) else { return ty.clone() };
        let mut types = self.types.lock();
        if types.len() <= index {
            types.resize(index + 1, None);
        }
        let inferred = types[index].get_or_insert_with(|| ty.clone());
        let is_string = self.constants.as_ref().is_some_and(|all| all.get(index) == Some(&None));
        if is_string && inferred != ty {
            self.note_difference();
        }
        inferred.clone()
    }

    /// Notes that `$n` is used.
    pub fn seen(&self, id: &str) {
        let Some(index) = index(id) else { return };
        let mut types = self.types.lock();
        if types.len() <= index {
            types.resize(index + 1, None);
        }
    }

    /// Notes a use of `$n` that needs a type and does not give one.
    pub(crate) fn defer(&self, id: &str) {
        self.deferred.lock().push(id.to_owned());
    }

    /// Gives the type text to deferred parameters that no later use has typed. Returns true if any were deferred, in which case
    /// the plan lacks their uses.
    pub fn settle_deferred(&self) -> bool {
        let deferred = std::mem::take(&mut *self.deferred.lock());
        for id in &deferred {
            self.infer(id, &SqlType::Text);
        }
        !deferred.is_empty()
    }

    /// Returns all parameter types. Raises 42P18 if one is unknown.
    pub fn finish(&self) -> Result<Vec<SqlType>> {
        let types = self.types.lock();
        types
            .iter()
            .enumerate()
            .map(|(index, ty)| {
                ty.clone().ok_or_else(|| {
                    Error::new(
                        SqlState::INDETERMINATE_DATATYPE,
                        format!("could not determine data type of parameter ${}", index + 1),
                    )
                })
            })
            .collect()
    }
}

/// The 0-based position of `$n`.
pub fn index(id: &str) -> Option<usize> {
    id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}
