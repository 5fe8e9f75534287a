//! While the cluster lacks disk space, a leader does not propose commands that make the state larger. They would be refused
//! when they are applied, but by then they would be on every disk.

use super::{Node, question::Question, ticket::Ticket};
use crate::{
    command::LogCommand,
    mark::{self, CodePath},
};
use quorate_proto::v1 as pb;

impl Node {
    /// The question to answer instead of proposing this command, if the cluster lacks disk space as far as this node knows. It
    /// is answered after this node has confirmed that it leads: another leader may know that there is enough space again.
    pub(super) fn lacks_space(&self, request: Option<Ticket>, command: &LogCommand) -> Option<Question> {
        let short = command.grows() && self.state.out_of_space().is_some();
        short.then_some(Question::Space(request))
    }

    /// Answers a [`Question::Space`] once this node has confirmed that it leads. A retried request gets its first answer. A
    /// refusal is not recorded, so that the same request can be tried again later.
    pub(super) fn answer_on_space(&self, request: Option<Ticket>) -> Result<pb::ClientReply, pb::Refusal> {
        request.map_or(Ok(()), |ticket| self.state.check_retry(&ticket.id, self.digest_of(ticket)))?;

        let request = request.as_ref().map(|ticket| &ticket.id);
        if let Some(answer) = request.and_then(|request| self.state.answer_to(request)) {
            mark::reach(CodePath::RoomAnswered);
            return Ok(answer);
        }

        let refusal = self.state.out_of_space();
        mark::reach_if(refusal.is_some(), CodePath::RoomRefused);
        mark::reach_if(refusal.is_none(), CodePath::RoomAgain);
        Err(refusal.unwrap_or_else(|| self.unavailable("there was no room until just now; ask again")))
    }
}
