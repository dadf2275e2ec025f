//! `pg_notify`, `pg_listening_channels` and `pg_notification_queue_usage`.

use super::FunctionContext;
use arrow::array::{Float64Array, ListBuilder, StringArray, StringBuilder};
use datafusion::logical_expr::Volatility::Volatile;
use quiver_base::SqlType;
use quiver_functions::Function;
use std::sync::Arc;

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    let (sender, listener, backends) =
        (context.clone(), context.session.clone(), context.session.backends.clone());
    vec![
        Function::new("pg_notify", Volatile, SqlType::Void, move |args| {
            sender.cluster().leadership().require_leader()?;
            for (channel, payload) in args.text(0)?.iter().zip(&args.text(1)?) {
                sender.session.mailbox.notify(channel.unwrap_or_default(), payload.unwrap_or_default())?;
            }
            Ok(Arc::new(StringArray::from(vec![""; args.rows()])))
        }),
        Function::new(
            "pg_listening_channels_list",
            Volatile,
            SqlType::Array(Box::new(SqlType::Text)),
            move |args| {
                let (channels, mut out) =
                    (listener.mailbox.channels(), ListBuilder::new(StringBuilder::new()));
                (0..args.rows()).for_each(|_| out.append_value(channels.iter().map(Some)));
                Ok(Arc::new(out.finish()))
            },
        ),
        Function::new("pg_notification_queue_usage", Volatile, SqlType::Float8, move |args| {
            let sessions = backends.upgrade().map(|backends| backends.list()).unwrap_or_default();
            let fullest = sessions.iter().map(|session| session.mailbox.usage()).fold(0.0, f64::max);
            Ok(Arc::new(Float64Array::from(vec![fullest; args.rows()])))
        }),
    ]
}
