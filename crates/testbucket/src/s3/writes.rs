//! Conditional writes.

use testkit::server::{After, Reply, Request};

use super::Bucket;

/// The server's treatment of `If-Match` in a write.
#[derive(Clone, Copy, Debug, Default)]
pub enum IfMatch {
    #[default]
    Quoted,
    Unquoted,
    Ignored,
    /// Quoted ETags never match, and unquoted ones always do.
    IgnoredIfUnquoted,
    Rejected,
}

/// A fault of one write.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    None,
    /// Responds with a status and a code, and writes nothing.
    Refuse(u16, &'static str),
    /// Resets the connection, and writes nothing.
    Reset,
    WriteAndReset,
    WriteAndClose,
    WriteAndFail,
    /// Like `WriteAndFail`, and then another client replaces the object.
    WriteAndFailAndReplace,
    /// Another client first replaces the object with this content.
    Replace(&'static str),
}

impl Bucket {
    fn write(&mut self, key: &str, content: impl Into<Vec<u8>>) {
        self.written.push(key.to_owned());
        self.objects.insert(key.to_owned(), content.into());
    }

    pub(super) fn put(&mut self, key: &str, request: &Request) -> Reply {
        let fault = self.faults.pop_front().unwrap_or(Fault::None);
        match fault {
            Fault::Refuse(status, code) => return Reply::error(status, code),
            Fault::Reset => return Reply::none(After::Reset),
            Fault::Replace(other) => self.write(key, other),
            _ => {}
        }
        let etag = self.objects.get(key).map(|_| self.etag(key));
        let matches = request.headers.get("if-match").is_none_or(|wanted| match self.if_match {
            IfMatch::Quoted => etag.as_ref() == Some(wanted),
            IfMatch::Unquoted => etag.as_ref().is_some_and(|etag| wanted == etag.trim_matches('"')),
            IfMatch::Ignored => true,
            IfMatch::IgnoredIfUnquoted => !wanted.starts_with('"'),
            IfMatch::Rejected => false,
        });
        if !matches || (request.headers.contains_key("if-none-match") && etag.is_some() && !self.ignores_if_none_match)
        {
            return Reply::error(412, "PreconditionFailed");
        }
        self.write(key, request.body.clone());
        match fault {
            Fault::WriteAndReset => Reply::none(After::Reset),
            Fault::WriteAndClose => Reply::none(After::Close),
            Fault::WriteAndFail => Reply::error(500, "InternalError"),
            Fault::WriteAndFailAndReplace => {
                self.write(key, "other");
                Reply::error(500, "InternalError")
            }
            _ => Reply::new(200, "").with("etag", self.etag(key)),
        }
    }
}
