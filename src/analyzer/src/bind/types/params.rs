//! Types of `$n`: declared by the client, or found where the parameter is first used.

use parking_lot::Mutex;
use quiver_base::{Error, Result, SqlState, SqlType};

/// The parameters of one statement while it is analysed.
#[derive(Debug, Default)]
pub struct Params {
    types: Mutex<Vec<Option<SqlType>>>,
    /// Those that were used without a type where any type would do.
    deferred: Mutex<Vec<String>>,
}

impl Params {
    /// With the types that a client gave.
    pub fn new(declared: &[Option<SqlType>]) -> Params {
        Params { types: Mutex::new(declared.to_vec()), deferred: Mutex::default() }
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
        self.types.lock().get(index).cloned().flatten()
    }

    /// Types `$n` unless it has a type; returns what it has.
    pub fn infer(&self, id: &str, ty: &SqlType) -> SqlType {
        let Some(index) = index(id) else { return ty.clone() };
        let mut types = self.types.lock();
        if types.len() <= index {
            types.resize(index + 1, None);
        }
        types[index].get_or_insert_with(|| ty.clone()).clone()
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

    /// Makes text of the deferred parameters that no later use has typed. True if there were any: the plan lacks their uses then.
    pub fn settle_deferred(&self) -> bool {
        let deferred = std::mem::take(&mut *self.deferred.lock());
        for id in &deferred {
            self.infer(id, &SqlType::Text);
        }
        !deferred.is_empty()
    }

    /// All types; 42P18 if one is unknown.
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
