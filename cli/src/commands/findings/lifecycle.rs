//! Adds a finding's other versions, and what became of its file, to the output of `dragnet findings`.

use std::borrow::Cow;

use findings::{Chains, Finding, Presence};
use types::lifecycle::{EndReason, Transition};

/// Sets the life cycle of the rows that have a chain, unless the reader has set it.
pub(super) fn attach<'r>(rows: &'r [Finding], chains: &Chains) -> Cow<'r, [Finding]> {
    let mut attached = Cow::Borrowed(rows);
    for (index, row) in rows.iter().enumerate().filter(|(_, row)| row.lifecycle.is_none()) {
        let id = row.id();
        if chains.get(id).is_some() {
            attached.to_mut()[index].lifecycle = Some(chains.lifecycle(id));
        }
    }
    attached
}

/// Returns the remarks that follow a finding in text output.
pub(super) fn remarks(finding: &Finding, presence: Presence) -> impl Iterator<Item = String> + use<> {
    let reopened = finding.lifecycle.filter(|it| it.transition == Transition::Reopened);
    let reopened = reopened.map(|it| format!("reopened with alert {}", it.alert_id));
    let file = match presence {
        Presence::Current => None,
        Presence::Gone | Presence::Carried => {
            Some(format!("the file has since been {}", describe_gone(finding.gone_reason)))
        }
        Presence::Kept => Some("no longer in the scan results; kept until it is closed".to_owned()),
    };
    let newer = finding.lifecycle.filter(|it| it.latest_id != finding.id());
    [reopened, file, newer.map(|it| format!("the latest version is {}", it.latest_id))].into_iter().flatten()
}

/// Describes what became of a gone file.
pub(in crate::commands) fn describe_gone(reason: Option<EndReason>) -> &'static str {
    match reason {
        Some(EndReason::Touched) => "touched, with no change of content",
        Some(EndReason::Replaced) => "replaced",
        Some(EndReason::Deleted) => "deleted",
        Some(EndReason::Excluded) => "excluded from the corpus",
        None => "excluded, deleted or changed",
    }
}

#[cfg(test)]
mod tests {
    use types::lifecycle::{Chain, Link};

    use super::*;
    use crate::render::findings::tests::finding;

    #[test]
    fn remarks_name_the_reason_the_latest_version_and_a_reopening() {
        let old = Finding { gone_reason: Some(EndReason::Replaced), ..finding() };
        let new = Finding { sha256: types::Digest::of(b"new"), ..finding() };
        let excluded = Finding { rule: "other".to_owned(), gone_reason: Some(EndReason::Excluded), ..finding() };
        let links = [(old.id(), Transition::Opened), (new.id(), Transition::Reopened)].map(|(id, transition)| Link {
            finding: id.into(),
            alert: Some(id.into()),
            transition,
            at: None,
        });
        let mut chains = Chains::default();
        chains.apply(true, vec![Chain { links: links.to_vec(), is_trimmed: false }]);

        let (latest, rows) = (new.id(), [old, new, excluded]);
        let rows = attach(&rows, &chains);
        let text = |index: usize, presence| remarks(&rows[index], presence).collect::<Vec<_>>().join("; ");
        let replaced = format!("the file has since been replaced; the latest version is {latest}");
        assert_eq!(text(0, Presence::Carried), replaced);
        assert_eq!(text(1, Presence::Current), format!("reopened with alert {latest}"));
        assert_eq!(text(2, Presence::Gone), "the file has since been excluded from the corpus");
    }
}
