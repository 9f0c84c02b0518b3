//! The first section of `dragnet status`: the tenant's problems that need a person.

use client::{
    Cluster,
    attention::{Attention, AttentionItem, AttentionKind},
    datasets::{CheckDelay, DatasetCheck},
    jobs::BackgroundJob,
    names::key_name,
    text::error_chain,
};
use protocol::v1;

use super::TENANT_TIMEOUT;
use crate::render::{awaited_datasets, one_line};

/// Returns the tenant's problems. A failure or a timeout is listed as an error, so that it does not look as if all
/// were well. `jobs` replace those of the tenant's leader, because they also cover followers and other cells.
pub(super) async fn read(cluster: &Cluster, jobs: &[BackgroundJob]) -> Attention {
    match tokio::time::timeout(TENANT_TIMEOUT, cluster.attention_with(Some(jobs))).await {
        Ok(Ok(attention)) => attention,
        Ok(Err(error)) => Attention::of_jobs(jobs, error_chain(&error)),
        Err(_) => Attention::of_jobs(jobs, format!("the leader did not respond within {} s", TENANT_TIMEOUT.as_secs())),
    }
}

/// Returns the tenant's hunts, or `None` if the request fails. [`read`] makes the same request and reports its failure.
pub(super) async fn hunts(cluster: &Cluster) -> Option<Vec<v1::Hunt>> {
    let listed = tokio::time::timeout(TENANT_TIMEOUT, cluster.hunts(false)).await;
    listed.ok().and_then(Result::ok)
}

/// Formats the section, with a blank line at its end. It is empty if all is well.
pub(super) fn lines(attention: &Attention, hunts: &[v1::Hunt]) -> Vec<String> {
    let items = attention.items.iter().map(|item| format!("  {} (see `dragnet {}`)", item.message, command(item)));
    // The item of a dataset's outage also covers the waits of its corpora.
    let outages = attention.items.iter().filter(|item| item.kind == AttentionKind::UnavailableDataset);
    let covered: Vec<_> = outages.flat_map(|item| &item.affects).filter_map(|item| item.corpus.as_deref()).collect();
    let hunts: Vec<_> =
        hunts.iter().filter(|hunt| !covered.contains(&key_name(hunt.corpus.as_ref()))).cloned().collect();
    let has_item = |hunt: &v1::Hunt| DatasetCheck::from_hunt(hunt).delay.is_some_and(CheckDelay::needs_attention);
    let checks = awaited_datasets::delayed_checks(hunts.iter().filter(|hunt| !has_item(hunt)));
    let waits = awaited_datasets::lines(&hunts).into_iter().chain(checks).map(|line| format!("  {line}"));
    let errors = attention.errors.iter().map(|error| format!("  failed to check for problems: {error}"));
    let mut lines: Vec<_> = items.chain(waits).chain(errors).map(|line| one_line(&line)).collect();
    if !lines.is_empty() {
        lines.insert(0, "needs attention".to_owned());
        lines.push(String::new());
    }
    lines
}

/// Returns the command that shows the details of a problem.
fn command(AttentionItem { kind, name, corpus, version, affects, .. }: &AttentionItem) -> String {
    match kind {
        AttentionKind::HeldTenant => "cluster confirm --help".to_owned(),
        AttentionKind::LowDiskSpace => "cluster gc --help".to_owned(),
        AttentionKind::ExpiringCertificate => "identity --help".to_owned(),
        AttentionKind::FailingJob | AttentionKind::FailingStorage => "status --jobs".to_owned(),
        AttentionKind::LostMember => "cluster --help".to_owned(),
        AttentionKind::NoWorkers => "scan-worker --help".to_owned(),
        AttentionKind::FailingLocation | AttentionKind::UnavailableDataset => {
            match affects.iter().find_map(|item| item.corpus.as_ref()) {
                Some(corpus) => format!("corpus show {corpus}"),
                None => "corpus list".to_owned(),
            }
        }
        AttentionKind::FailingDestination | AttentionKind::DestinationApproval | AttentionKind::DestinationWarning => {
            format!("alerts show {name}")
        }
        AttentionKind::HeldFeed
        | AttentionKind::FailingFeed
        | AttentionKind::BrokenRules
        | AttentionKind::FeedApproval => {
            format!("feeds show {name}")
        }
        AttentionKind::LostFindings => {
            let version = version.map_or(String::new(), |version| format!(" --version {version}"));
            format!("rules show {name}{version}")
        }
        AttentionKind::StalledWork | AttentionKind::ShortLivedWorkers => format!("corpus show {name}"),
        AttentionKind::HeldRules => format!("rules estimate {name}"),
        AttentionKind::GateHolding
        | AttentionKind::MissingDataset
        | AttentionKind::DatasetKeyLoss
        | AttentionKind::UnreadablePaths
        | AttentionKind::FailedListing => {
            format!("corpus show {name}")
        }
        AttentionKind::UnscannedFiles => {
            let corpus = corpus.as_ref().map_or(String::new(), |corpus| format!(" --corpus {corpus}"));
            format!("receipt {name}{corpus} --exceptions")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_name_a_command_and_stay_on_one_line() {
        assert_eq!(lines(&Attention::default(), &[]), [""; 0]);
        let mut item = AttentionItem::new(AttentionKind::UnscannedFiles, "web", "a\nb".to_owned());
        item.corpus = Some("mail".to_owned());
        let corpus = Some(v1::Key { tenant: "default".to_owned(), name: "mail".to_owned() });
        let hunt = v1::Hunt { corpus, awaited_datasets: vec!["known".to_owned()], ..v1::Hunt::default() };
        let expected = [
            "needs attention",
            "  a\\nb (see `dragnet receipt web --corpus mail --exceptions`)",
            "  corpus mail is waiting for dataset known, which is not served yet; see `dragnet corpus show mail`",
            "  failed to check for problems: busy",
            "",
        ];
        assert_eq!(lines(&Attention { items: vec![item], errors: vec!["busy".to_owned()] }, &[hunt]), expected);
    }
}
