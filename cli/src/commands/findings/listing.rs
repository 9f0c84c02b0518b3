//! Lists findings objects that agree with the triage.
//!
//! One commit adds a version of a finding and moves triage to it. A reader that sees only one of the two changes would
//! hide the item or show it twice.

use client::{
    Cluster,
    findings::{Filter, list_objects},
    triage::TriageChanges,
};
use protocol::v1;

use super::Printer;

const MAX_LISTINGS: usize = 3;

/// Lists the objects, and updates the triage of `printer`, which must have been read before.
pub(super) async fn list(
    cluster: &Cluster,
    filter: &Filter,
    printer: &mut Printer,
) -> client::Result<Vec<v1::FindingsObject>> {
    if !printer.selects_by_triage() {
        return list_objects(cluster, filter).await;
    }
    let mut listings = 0;
    loop {
        let objects = list_objects(cluster, filter).await?;
        listings += 1;
        let mut changes = cluster.triage_changes(printer.triage_cursor()).await?;
        let is_accepted = accept(&mut changes, listings);
        printer.apply(changes);
        if is_accepted {
            return Ok(objects);
        }
    }
}

/// Returns whether to use a listing during which triage had these changes.
///
/// After the last attempt, drops the new chains, which could hide a listed version in favour of an unlisted one.
fn accept(changes: &mut TriageChanges, listings: usize) -> bool {
    if listings >= MAX_LISTINGS {
        changes.chains.clear();
    }
    changes.chains.is_empty()
}

#[cfg(test)]
mod tests {
    use findings::{FindingId, Presence};
    use findings_index::Triage;
    use types::lifecycle::{Chain, Link, Transition};

    use super::*;

    #[test]
    fn commit_during_a_listing_repeats_it_and_never_hides_the_item() {
        assert!(accept(&mut TriageChanges::default(), 1));
        let links = [1, 2].map(|finding| Link { finding, alert: None, transition: Transition::Continued, at: None });
        let chains = vec![Chain { links: links.to_vec(), is_trimmed: false }];
        let mut changes = TriageChanges { chains, ..TriageChanges::default() };
        assert!(!accept(&mut changes, 1));
        assert!(accept(&mut changes, MAX_LISTINGS));

        let (mut triage, listed) = (Triage::default(), FindingId::from(1_u128));
        triage.apply(changes);
        assert!(triage.in_inbox(listed, listed, Presence::Gone));
    }
}
