//! The message loop of an authenticated connection, which runs until the client or the server ends it.

use super::bypass::Note;
use super::guard::{ends_session, shut_down, stopped};
use super::transaction::Block;
use super::{Flow, Session};
use crate::notifications::write_arrived;
use quiver_base::{Error, Result, SqlState, Turns, take_turns};
use quiver_wire::connection::Connection;
use quiver_wire::frontend::{CARRIED, Message, Target};
use quiver_wire::{backend, frontend};
use std::time::Instant;

/// The number of spin-loop pauses between two polls of a socket: about a microsecond.
const POLL_PAUSES: usize = 30;

/// Chooses long scheduling turns for COPY, whose batches take longer than other sessions' searches.
fn turns(message: &Message) -> Turns {
    let is_copy =
        |query: &str| query.trim_ascii_start().get(..4).is_some_and(|word| word.eq_ignore_ascii_case("copy"));
    match message {
        Message::Query(query) if is_copy(query) => Turns::Long,
        _ => Turns::Usual,
    }
}

impl Session {
    /// Serves the connection to its end. A transaction that is open then is rolled back.
    pub(crate) async fn serve(mut self, conn: &mut Connection) {
        self.info.interrupt.set_socket(Some(conn.comes_by));
        let ended = self.serve_messages(conn).await;
        self.rollback().await;
        if let Err(error) = ended {
            if error.state() != SqlState::CONNECTION_FAILURE {
                self.tell_error(conn, &error, true);
                // The client may be gone already.
                let _ = conn.output.flush().await;
            }
            tracing::debug!(pid = self.info.pid, %error, "connection ended");
        }
    }

    async fn serve_messages(&mut self, conn: &mut Connection) -> Flow {
        self.tell(conn);
        if conn.is_passed && conn.input.is_forwarded {
            Note::greeting().write(&mut conn.output.buffer);
        }
        self.ready(conn).await?;
        while let Some(message) = self.next_message(conn).await? {
            take_turns(turns(&message));
            self.executing = None;
            self.follow_quotas()?;
            let told = (conn.output.flushes, conn.output.buffer.len());
            let handled = match message {
                Message::Terminate => return Ok(()),
                // It is not skipped after an error, because its parcel has to be released.
                Message::Bypass(note) => {
                    let taken = Box::pin(self.take_note(conn, &note)).await;
                    self.extended(conn, taken).await
                }
                message if self.skip_until_sync && !matches!(message, Message::Sync) => Ok(()),
                message if self.belongs_to_leader(&message) => Box::pin(self.forward_new(conn)).await,
                Message::Sync => self.sync(conn).await,
                Message::Bind(bind) => {
                    let bound = match self.waits_to_bind(&bind.statement) {
                        true => Box::pin(self.make_bindable(conn, &bind.statement)).await,
                        false => Ok(()),
                    };
                    let bound = bound.and_then(|()| self.bind(conn, bind));
                    self.extended(conn, bound).await
                }
                Message::Describe(target) => {
                    let described = match &target {
                        Target::Statement(name) if self.statements.is_announced(name) => {
                            Box::pin(self.prepare_announced(conn, name)).await
                        }
                        _ => Ok(()),
                    };
                    let described = described.and_then(|()| self.describe(conn, &target));
                    self.extended(conn, described).await
                }
                Message::Execute { portal, rows_max } => {
                    let executed = self.execute_portal(conn, &portal, rows_max).await;
                    self.extended(conn, executed).await
                }
                // Boxed, so that the common messages do not pay for the size of this future.
                message => Box::pin(self.handle(conn, message)).await,
            };
            let handled = match handled {
                Err(error) if self.may_forward(conn, &error, told) => {
                    self.skip_until_sync = false;
                    Box::pin(self.forward(conn)).await
                }
                handled => handled,
            };
            if let Err(error) = handled {
                if ends_session(&error) {
                    return Err(error);
                }
                self.fail().await;
                self.tell_error(conn, &error, false);
                conn.output.flush().await?;
            }
        }
        Ok(())
    }

    /// Waits for the client's next message, until the server shuts down or an idle timeout expires.
    async fn next_message(&mut self, conn: &mut Connection) -> Result<Option<Message>> {
        if let Some(message) = conn.input.message_at_hand()? {
            // The message may have been read ahead during the previous one, and a strong read must see all writes acknowledged
            // before it arrived.
            if std::mem::take(&mut conn.input.has_read) {
                self.since = Instant::now();
            }
            return Ok(Some(message));
        }
        self.info.interrupt.finish();
        if self.poll_socket(conn)
            && let Some(message) = conn.input.message_at_hand()?
        {
            conn.input.has_read = false;
            self.hear(false);
            return Ok(Some(message));
        }
        let idle_limit = match self.transaction.block {
            // The client may be active on the node that it is connected to.
            Block::None if conn.input.is_forwarded => None,
            Block::Explicit => self.settings.timeout("idle_in_transaction_session_timeout").map(|limit| {
                let message = "terminating connection due to idle-in-transaction timeout";
                (limit, Error::new(SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, message))
            }),
            _ => self.settings.timeout("idle_session_timeout").map(|limit| {
                let message = "terminating connection due to idle-session timeout";
                (limit, Error::new(SqlState::IDLE_SESSION_TIMEOUT, message))
            }),
        };
        let too_long = async {
            match idle_limit {
                Some((limit, error)) => {
                    tokio::time::sleep(limit).await;
                    error
                }
                None => std::future::pending().await,
            }
        };
        let mut too_long = std::pin::pin!(too_long);
        let mailbox = &self.info.mailbox;
        let takes_notifications = self.transaction.block == Block::None && mailbox.is_listening();
        let message = loop {
            tokio::select! {
                biased;
                message = conn.input.message() => break message,
                () = self.shared.shutdown.cancelled() => break Err(shut_down()),
                stop = self.info.interrupt.terminated() => break Err(stopped(stop)),
                error = &mut too_long => break Err(error),
                () = mailbox.arrival(), if takes_notifications => {}
            }
            write_arrived(mailbox, &mut conn.output).await?;
            conn.output.flush().await?;
        };
        conn.input.has_read = false;
        self.hear(true);
        message
    }

    /// Busy-polls the socket briefly, if a message is likely to arrive and no other session is active.
    fn poll_socket(&mut self, conn: &mut Connection) -> bool {
        let (limit, begun) = (self.settings.busy_poll(), Instant::now());
        // Only the runtime can read from an encrypted socket.
        if limit.is_zero() || conn.encryption.is_some() || !self.busy_poll.wants(begun) {
            return false;
        }
        let mut found = conn.input.take_arrived();
        while !found && self.shared.talker.is(self.info.pid) && begun.elapsed() < limit {
            (0..POLL_PAUSES).for_each(|_| std::hint::spin_loop());
            found = conn.input.take_arrived();
        }
        self.busy_poll.polled(found);
        self.shared.metrics.count_busy_poll(found);
        found
    }

    /// Records the arrival of a message, after a wait or a poll.
    pub(super) fn hear(&mut self, waited: bool) {
        self.since = Instant::now();
        self.busy_poll.heard(&self.shared.talker, self.info.pid, self.since, waited);
    }

    /// Finishes an extended-protocol message. After an error, further messages are skipped until Sync.
    async fn extended(&mut self, conn: &mut Connection, handled: Flow) -> Flow {
        self.skip_until_sync |= handled.is_err();
        handled?;
        conn.output.flush_if_full().await
    }

    /// Handles the less common messages, which `serve_messages` does not handle itself.
    async fn handle(&mut self, conn: &mut Connection, message: Message) -> Flow {
        let extended = !matches!(
            message,
            Message::Query(_) | Message::FunctionCall | Message::Malformed { ty: b'Q' | b'F', .. }
        );
        let handled = match message {
            Message::Query(query) => return self.simple_query(conn, query).await,
            Message::Parse { name, query, types } => self.parse_of_client(conn, name, query, &types).await,
            Message::Close(target) => {
                self.close(conn, &target);
                Ok(())
            }
            Message::Flush => conn.output.flush().await,
            // Left over from a failed COPY, sent before the client saw the error.
            Message::CopyData(_) | Message::CopyDone | Message::CopyFail(_) => return Ok(()),
            Message::TakeOver(carried) => {
                let taken = self.take_over(conn, &carried).await;
                // End the session, because the client would mistake an error for the response to another message.
                return taken
                    .map_err(|error| Error::new(SqlState::ADMIN_SHUTDOWN, error.message().to_owned()));
            }
            Message::FunctionCall => Err(Error::unsupported("the function call protocol")),
            Message::Password(_) => Err(frontend::violation("unexpected password message")),
            Message::Malformed { error, .. } => Err(error),
            Message::Bind(_)
            | Message::Bypass(_)
            | Message::Describe(_)
            | Message::Execute { .. }
            | Message::Sync
            | Message::Terminate => Err(Error::internal("a message that is handled elsewhere")),
        };
        match handled {
            Err(error) if !extended => {
                self.fail().await;
                self.tell_error(conn, &error, false);
                self.ready(conn).await
            }
            handled => self.extended(conn, handled).await,
        }
    }

    /// Handles Sync, which ends the implicit transaction of a pipeline.
    async fn sync(&mut self, conn: &mut Connection) -> Flow {
        self.skip_until_sync = false;
        if self.transaction.block == Block::Implicit
            && let Err(error) = self.commit(conn).await
        {
            self.tell_error(conn, &error, false);
        }
        self.ready(conn).await
    }

    /// Sends ReadyForQuery and flushes the output.
    pub(super) async fn ready(&mut self, conn: &mut Connection) -> Flow {
        self.info.interrupt.finish();
        self.tell(conn);
        let status = self.transaction.status();
        if self.transaction.block == Block::None {
            write_arrived(&self.info.mailbox, &mut conn.output).await?;
        }
        if conn.input.is_forwarded
            && let Some(carried) = self.give_back(conn)?
        {
            backend::message(&mut conn.output.buffer, CARRIED, |out| out.extend_from_slice(&carried));
        }
        backend::ready(&mut conn.output.buffer, status);
        self.info.set_state(match status {
            b'T' => "idle in transaction",
            b'E' => "idle in transaction (aborted)",
            _ => "idle",
        });
        conn.output.flush().await
    }
}
