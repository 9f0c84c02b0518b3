//! Selects audit records by the parameters of a request.

use protocol::v1;

use super::{types::AuditQuery, user_of};

#[derive(Default)]
pub(super) struct Filter {
    user: Option<String>,
    call: Option<String>,
    /// Lowercase search text. At least one text field of an audit record must contain it.
    text: Option<String>,
    refused: Option<bool>,
}

impl Filter {
    pub(super) fn new(AuditQuery { user, call, q, refused, .. }: AuditQuery) -> Self {
        Self { user, call, text: q.map(|text| text.to_ascii_lowercase()), refused }
    }

    /// Returns whether an audit record passes the filter. A record that reports a gap in the log always passes, because
    /// the missing records might have matched.
    pub(super) fn matches(&self, record: &v1::AuditRecord) -> bool {
        let fields = [&record.caller, &record.call, &record.about, &record.change, &record.refused];
        let has_text = |text: &String| fields.iter().any(|field| field.to_ascii_lowercase().contains(text));
        let is_refused = !record.refused.is_empty();
        record.gap.is_some()
            || (self.call.as_ref().is_none_or(|call| *call == record.call)
                && self.refused.is_none_or(|refused| refused == is_refused)
                && self.user.as_ref().is_none_or(|user| *user == user_of(&record.caller).0)
                && self.text.as_ref().is_none_or(has_text))
    }
}
