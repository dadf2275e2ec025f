//! Sends requests about sessions from one replica to all others, to list their activity or to stop a session. This crate does not
//! interpret the text of the requests.

use super::SessionRouter;
use crate::nodes::ask::{Answer, NodeRequest, ask};
use futures::future::join_all;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// How long another replica may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Answers other replicas' requests about this node's sessions.
pub trait SessionService: Send + Sync + fmt::Debug {
    /// Returns the response to a request. It must be smaller than a megabyte.
    fn answer(&self, request: &str) -> String;
}

impl SessionRouter {
    /// Installs the service that answers requests. Only the first call has an effect.
    pub fn set_session_service(&self, service: Arc<dyn SessionService>) {
        let _ = self.session_service.set(service);
    }

    /// Sends a request to the other replicas that have reported recently, and returns the responses that arrive in time.
    pub async fn ask_about_sessions(&self, request: &str) -> Vec<String> {
        let Some(nodes) = &self.replica.nodes else { return Vec::new() };
        let (members, request) =
            (self.replica.meta.view().members, &NodeRequest::Sessions(request.to_owned()));
        let others = members.present().filter(|(node, _)| *node != nodes.node);
        let asked = others.filter_map(|(node, _)| nodes.reported_address(node)).map(|address| async move {
            match tokio::time::timeout(ANSWER_MAX, ask(&nodes.endpoint, &address, request)).await {
                Ok(Ok(Answer::Sessions(answer))) => Some(answer),
                _ => None,
            }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Answers another replica's request.
    pub(crate) fn answer_about_sessions(&self, request: &str) -> Answer {
        self.session_service.get().map_or(Answer::Done, |service| Answer::Sessions(service.answer(request)))
    }
}
