//! Finds which WITH queries read which. Under WITH RECURSIVE, a query may read one that is written after it.

use crate::names::folded;
use datafusion::sql::sqlparser::ast::{Cte, Query, TableFactor, Visit, Visitor, With};
use std::collections::HashSet;
use std::ops::ControlFlow;

/// The unqualified name in each reference to a relation, unless a WITH within the tree has a query of that name.
pub fn relations_read(tree: &impl Visit) -> Vec<String> {
    #[derive(Default)]
    struct Names {
        read: Vec<String>,
        defined: Vec<HashSet<String>>,
    }
    impl Visitor for Names {
        type Break = ();

        fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
            self.defined.push(
                query.with.iter().flat_map(|it| &it.cte_tables).map(|it| folded(&it.alias.name)).collect(),
            );
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.defined.pop();
            ControlFlow::Continue(())
        }

        fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
            if let TableFactor::Table { name, args: None, .. } = factor
                && let [only] = name.0.as_slice()
            {
                let name = only.as_ident().map(folded);
                self.read.extend(name.filter(|name| !self.defined.iter().any(|it| it.contains(name))));
            }
            ControlFlow::Continue(())
        }
    }
    let mut names = Names::default();
    let _ = tree.visit(&mut names);
    names.read
}

/// The queries of a WITH, each after those that it reads. `None` if they read each other in a cycle.
pub fn in_dependency_order(with: &With) -> Option<Vec<&Cte>> {
    if !with.recursive || with.cte_tables.len() == 1 {
        return Some(with.cte_tables.iter().collect());
    }
    let mut waiting: Vec<_> = with
        .cte_tables
        .iter()
        .map(|cte| (cte, folded(&cte.alias.name), relations_read(&cte.query)))
        .collect();
    let mut names: HashSet<String> = waiting.iter().map(|(_, name, _)| name.clone()).collect();
    let mut ordered = Vec::with_capacity(waiting.len());
    while !waiting.is_empty() {
        let ready = waiting
            .iter()
            .position(|(_, own, read)| read.iter().all(|it| it == own || !names.contains(it)))?;
        let (cte, name, _) = waiting.remove(ready);
        names.remove(&name);
        ordered.push(cte);
    }
    Some(ordered)
}
