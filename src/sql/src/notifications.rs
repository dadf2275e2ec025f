//! Runs LISTEN, UNLISTEN and NOTIFY, and sends notifications to a client.

use crate::outcome::Outcome;
use quiver_analyzer::context::StatementContext;
use quiver_backends::Mailbox;
use quiver_base::Result;
use quiver_parser::ChannelCommand;
use quiver_wire::backend;
use quiver_wire::connection::Output;

pub(crate) fn execute(ctx: &StatementContext<'_>, command: &ChannelCommand) -> Result<Outcome> {
    ctx.cluster.leadership().require_leader()?;
    let mailbox = &ctx.session.mailbox;
    let (added, tag) = match command {
        ChannelCommand::Listen(channel) => (mailbox.listen(channel), "LISTEN"),
        ChannelCommand::Unlisten(channel) => (mailbox.unlisten(channel.as_deref()), "UNLISTEN"),
        ChannelCommand::Notify(channel, payload) => (mailbox.notify(channel, payload), "NOTIFY"),
    };
    added.map(|()| Outcome::Done(tag.to_owned()))
}

/// Writes the notifications that have arrived. The session must be outside of a transaction.
pub(crate) async fn write_arrived(mailbox: &Mailbox, output: &mut Output) -> Result<()> {
    for notification in mailbox.take()? {
        backend::notification(
            &mut output.buffer,
            notification.sender,
            &notification.channel,
            &notification.payload,
        );
        output.flush_if_full().await?;
    }
    Ok(())
}
