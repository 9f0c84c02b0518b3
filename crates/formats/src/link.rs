//! Builds links to the pages of the web UI.

use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::Subject;

/// The characters to percent-encode in a URL component: all except the unreserved characters of RFC 3986.
pub(crate) const COMPONENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Characters that are invalid in a URL and could end a link in markup.
const INVALID: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'\\').add(b'`').add(b'|');

/// Returns the URL of the page that shows `subject`.
pub(crate) fn to(subject: &Subject, web_url: &str, tenant: &str, destination: &str) -> String {
    let encode = |text: &str| utf8_percent_encode(text, COMPONENT).to_string();
    let (page, query) = match subject {
        Subject::Finding { finding, .. } => ("findings".to_owned(), format!("&finding={}", finding.id())),
        Subject::Triage(change) => ("findings".to_owned(), format!("&finding={}", change.finding_id)),
        Subject::Unscanned { file, .. } => (
            format!("hunts/{}/{}", encode(&file.ruleset), encode(&file.corpus)),
            format!("&outcome={}", file.exception),
        ),
        Subject::Verdict(file) => ("findings".to_owned(), format!("&corpus={}", encode(&file.corpus))),
        Subject::CapNotice(notice) => {
            ("findings".to_owned(), format!("&ruleset={}&rule={}", encode(&notice.ruleset), encode(&notice.rule)))
        }
        Subject::RetrohuntSummary(hunt) => {
            ("findings".to_owned(), format!("&ruleset={}&corpus={}", encode(&hunt.ruleset), encode(&hunt.corpus)))
        }
        Subject::Test => (format!("alerts/{}", encode(destination)), String::new()),
    };
    let base = utf8_percent_encode(web_url.trim_end_matches('/'), INVALID);
    format!("{base}/{page}?tenant={}{query}", encode(tenant))
}
