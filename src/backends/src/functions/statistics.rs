//! pg_stat_reset and pg_stat_reset_single_table_counters. They run on the leader, which has the counters that the views show.

use super::FunctionContext;
use arrow::array::StringArray;
use datafusion::logical_expr::Volatility;
use quiver_base::SqlType;
use quiver_functions::Function;
use std::sync::Arc;

const RESET: (u32, &str) = (2_274, "pg_stat_reset");
const RESET_RELATION: (u32, &str) = (3_776, "pg_stat_reset_single_table_counters");

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    let (of_all, of_one) = (context.clone(), context.clone());
    let all = Function::new(RESET.1, Volatility::Volatile, SqlType::Void, move |args| {
        of_all.require_grant(RESET.0, RESET.1)?;
        // A cached plan may be older than some tables.
        let access = of_all.access();
        let (database, usage) = (access.database(), of_all.cluster().usage());
        for table in database.tables.values() {
            usage.reset(database.id, table.id.0);
            table.indexes.iter().for_each(|index| usage.reset(database.id, index.id.0));
        }
        of_all.session.backends.upgrade().inspect(|backends| backends.counts(database.id).reset());
        Ok(Arc::new(StringArray::from(vec![""; args.rows()])))
    });
    let one = Function::new(RESET_RELATION.1, Volatility::Volatile, SqlType::Void, move |args| {
        of_one.require_grant(RESET_RELATION.0, RESET_RELATION.1)?;
        let reset = |oid: i64| {
            u32::try_from(oid)
                .into_iter()
                .for_each(|oid| of_one.cluster().usage().reset(of_one.database.id, oid));
            ""
        };
        Ok(Arc::new(args.int8(0)?.iter().map(|oid| oid.map(reset)).collect::<StringArray>()))
    });
    vec![all, one]
}
