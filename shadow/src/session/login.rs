//! Keeps replies matched to requests when the `--current` server does not answer a failed login.
//!
//! Redis 7.2 and later send no `WRONGPASS` error while other output for the connection is pending. Each later reply
//! would then be attributed to the request before it, and the answer to a permitted read would release the candidate's
//! value of a forbidden key. The proxy therefore sends a marker after such a login. If the marker's reply comes first,
//! the login has failed.

use resp::{Request, write_request};

use super::{Expected, Session};
use crate::command::Change;

/// A nonexistent command. The server's error names it, whether or not the client is authenticated.
pub(super) const LOGIN_MARKER: &str = "dragnet.shadow.after-login";

/// The reply that the server has omitted.
pub(super) const WRONGPASS: &[u8] = b"-WRONGPASS invalid username-password pair or user is disabled.\r\n";

impl Session<'_> {
    /// Routes `AUTH`, or `HELLO` with that option and its `change`. Returns whether the caller must forward `request`.
    pub(super) fn route_login(&mut self, request: &Request, change: Option<Change>) -> bool {
        if self.may_be_in_transaction {
            // The reply to `EXEC` may lack an element, and a marker would abort the transaction.
            self.state.unpair();
        }
        let may_go_unanswered = !self.expected.is_empty() || self.renewal.is_some() || self.state.may_receive_pushes();
        match change {
            Some(change) => _ = self.route_change(change),
            None => self.expect(Expected::Plain(1)),
        }
        if !may_go_unanswered || !self.state.is_paired() {
            return true;
        }
        write_request(request.iter(), self.to_server.tail());
        write_request([LOGIN_MARKER.as_bytes()].into_iter(), self.to_server.tail());
        let memory = self.reserve_entry();
        self.expect(Expected::LoginMarker { _memory: memory });
        false
    }

    /// Returns whether the next reply is that of a login that a marker follows.
    pub(super) fn awaits_marked_login(&self) -> bool {
        matches!(self.expected.front(), Some(Expected::Plain(1) | Expected::Change { .. }))
            && matches!(self.expected.get(1), Some(Expected::LoginMarker { .. }))
    }
}
