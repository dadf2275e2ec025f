//! Decides whether a statement with parameters in place of its constants means what the original does.

use super::Analyzed;
use crate::plan_cache::{Constant, Lifted};
use quiver_base::SqlType;
use quiver_types::oids::shows_name;

impl Lifted<'_> {
    /// What the statements that share a plan have in common.
    pub(crate) fn key(&self) -> (String, Vec<u64>) {
        (self.text.clone(), self.constants.iter().map(|it| it.kind()).collect())
    }

    /// The types with which the parameters of `text` are declared.
    pub(crate) fn declared(&self) -> Vec<Option<SqlType>> {
        self.constants.iter().map(|it| it.declared()).collect()
    }

    /// The same for `apart`, if that has to be analysed too. A constant that stands at two places may be of two types.
    pub(crate) fn declared_apart(&self) -> Option<Vec<Option<SqlType>>> {
        (self.places.len() > self.constants.len())
            .then(|| self.places.iter().map(|place| self.constants[*place].declared()).collect())
    }

    /// Whether each place in the analysed `apart` requires the type that its constant has in the analysed `text`.
    pub(crate) fn has_one_type_each(&self, analyzed: &Analyzed, apart: &Analyzed) -> bool {
        apart.params.iter().zip(&self.places).all(|(ty, place)| analyzed.params.get(*place) == Some(ty))
    }

    /// Whether the analysed `text` can stand for the original statement, and be kept.
    pub(crate) fn is_served_by(&self, analyzed: &Analyzed) -> bool {
        let has_stored_text = self.constants.iter().any(|it| matches!(it, Constant::Value(_)));
        if has_stored_text && analyzed.writes_interval_fields()
            || self.is_tentative && analyzed.calls_strict_set_function()
        {
            return false;
        }
        let mut places = analyzed.params.iter().zip(&self.constants);
        // The name in `'t'::regclass` is looked up for each execution.
        places.all(|(ty, constant)| constant.is_like(ty) || shows_name(ty)) && analyzed.is_cacheable()
    }
}
