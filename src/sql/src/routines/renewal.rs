//! Carries the analysed statements of a routine over a change of the catalog. Each of them checks its own dependencies before it runs.
//! The rest of a compiled routine has no such check, and is made anew: the types of its variables, the checks of their domains, and its
//! native expressions.

use super::frame::Compiled;

impl Compiled {
    /// Takes the statements of an earlier compilation of the same program.
    pub(super) fn inherit_plans(&mut self, earlier: Compiled) {
        for (at, statement) in earlier.statements.into_iter().enumerate() {
            // Only the analysis of an expression gives it its native form.
            self.statements[at] = statement.filter(|it| earlier.natives[at].is_none() && it.append.is_none());
        }
        self.executed = earlier.executed;
        for statement in self.statements.iter().flatten().chain(self.executed.all()) {
            self.record_checks.note(&statement.row_type, statement.analyzed.column_domains());
        }
    }
}
