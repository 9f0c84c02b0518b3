//! Tests suppressions and rule overrides against real processes.

use protocol::{
    Channel,
    client::Error,
    v1::{self, policy_client::PolicyClient, scan_client::ScanClient, triage_client::TriageClient},
};
use tonic::Code;

use crate::{
    cluster::{Cluster, TIMEOUT, key},
    forwarding::audit_records,
};

fn tenant() -> String {
    "default".to_owned()
}

fn suppression(target: v1::SuppressionTarget) -> v1::PutSuppressionRequest {
    v1::PutSuppressionRequest {
        tenant: tenant(),
        target: Some(target),
        reason: "vendor".to_owned(),
        expires_at_ms: None,
    }
}

/// Returns a request that disables `rules` in the ruleset `rules`.
pub(crate) fn disable(rules: &[&str], managed: bool) -> v1::SetOverridesRequest {
    let entry = |rule: &&str| v1::RuleOverride {
        rule: Some(v1::RuleRef { rule: (*rule).to_owned(), namespace: String::new() }),
        disabled: true,
        reason: "noisy".to_owned(),
        ..Default::default()
    };
    v1::SetOverridesRequest {
        key: Some(key("rules")),
        set: rules.iter().map(entry).collect(),
        clear: Vec::new(),
        managed,
    }
}

/// Sends `request` to the leader, and returns whether it changed anything.
pub(crate) async fn set_overrides(cluster: &Cluster, request: v1::SetOverridesRequest) -> Result<bool, Error> {
    let call = |channel| {
        let request = request.clone();
        async move { PolicyClient::new(channel).set_overrides(request).await }
    };
    Ok(cluster.client().call(TIMEOUT, call).await?.into_inner().changed)
}

pub(crate) async fn suppress_hash(cluster: &Cluster) -> Result<(), Error> {
    let call = |channel| async move {
        let target = v1::SuppressionTarget { sha256: vec![7; 32], ..Default::default() };
        PolicyClient::new(channel).put_suppression(suppression(target)).await.map(drop)
    };
    cluster.client().call(TIMEOUT, call).await
}

pub(crate) async fn assign(cluster: &Cluster) -> Result<(), Error> {
    let call = |channel| async move {
        let (findings, assignee) = (vec![0; 16], Some("bo".to_owned()));
        let request = v1::UpdateTriageRequest { tenant: tenant(), findings, assignee, ..Default::default() };
        TriageClient::new(channel).update_triage(request).await.map(drop)
    };
    cluster.client().call(TIMEOUT, call).await
}

/// Checks that the calls that need log format 12 are refused, and that those with a fallback work.
pub(crate) async fn check_beside_older_member(cluster: &Cluster) {
    let triage = |channel| async move {
        let request = v1::SetTriageRequest { tenant: tenant(), findings: vec![0; 16], state: 3, ..Default::default() };
        TriageClient::new(channel).set_triage(request).await
    };
    cluster.client().call(TIMEOUT, triage).await.unwrap();
    assert!(!set_overrides(cluster, disable(&[], true)).await.unwrap());

    let all_hashes = |channel| async move {
        let (key, url) = (Some(key("files")), "file:///files".to_owned());
        let request = v1::PutCorpusRequest { key, url, all_hashes: Some(true), ..Default::default() };
        ScanClient::new(channel).put_corpus(request).await.map(drop)
    };
    let results = [
        (cluster.client().call(TIMEOUT, all_hashes).await, "cannot store all hashes: member "),
        (suppress_hash(cluster).await, "member "),
        (set_overrides(cluster, disable(&["a"], false)).await.map(drop), "member "),
        (assign(cluster).await, "member "),
    ];
    for (result, start) in results {
        let Err(Error::Rejected(status)) = result else { panic!("{result:?}") };
        assert!(status.code() == Code::FailedPrecondition && status.message().starts_with(start), "{status}");
    }
}

async fn get(client: &mut PolicyClient<Channel>, known_digest: &str) -> v1::GetPolicyResponse {
    let request =
        v1::GetPolicyRequest { tenant: tenant(), known_digest: known_digest.to_owned(), ..Default::default() };
    client.get_policy(request).await.unwrap().into_inner()
}

#[tokio::test]
async fn one_suppression_is_read_without_the_rest_of_the_policy() {
    let cluster = Cluster::start(1).await;
    suppress_hash(&cluster).await.unwrap();
    set_overrides(&cluster, disable(&["a"], false)).await.unwrap();
    let client = client::Cluster::new(cluster.addresses(), types::Tenant::default());
    let target = types::SuppressionTarget::Hash(types::Digest::of(b"vendor file"));
    assert!(client.policy_with_only(target.id()).await.unwrap().matcher.policy().is_empty());

    let stored = client.put_suppression(&target, "signed", None).await.unwrap();
    let policy = client.policy_with_only(target.id()).await.unwrap();
    assert_eq!((policy.suppressions(), policy.overrides().len()), (vec![&stored], 0));
    assert!(policy.now >= stored.at);
}

#[tokio::test]
async fn policy_is_changed_once_audited_and_sent_only_when_it_differs() {
    let cluster = Cluster::start(1).await;
    let mut client = PolicyClient::new(cluster.dialer.channel(cluster.address(0)).unwrap());
    let empty = get(&mut client, "").await;
    assert_eq!((empty.unchanged, empty.suppressions.len(), empty.overrides.len()), (false, 0, 0));
    assert!(get(&mut client, &empty.digest).await.unchanged);

    let put =
        suppression(v1::SuppressionTarget { rule: "a".to_owned(), path: "vendor/*".to_owned(), ..Default::default() });
    let expired = v1::PutSuppressionRequest { expires_at_ms: Some(1), ..put.clone() };
    assert_eq!(client.put_suppression(expired).await.unwrap_err().code(), Code::InvalidArgument);
    let stored = client.put_suppression(put.clone()).await.unwrap().into_inner();
    assert_eq!((&stored.target, stored.user.as_str()), (&put.target, "anyone"));
    assert_eq!(client.put_suppression(put).await.unwrap().into_inner(), stored);
    let first = get(&mut client, &empty.digest).await;
    assert_eq!(first.suppressions, std::slice::from_ref(&stored));
    let again = get(&mut client, &first.digest).await;
    assert_eq!((again.unchanged, &again.digest, again.suppressions.len()), (true, &first.digest, 0));
    assert!(again.now_ms >= stored.at_ms);

    assert!(set_overrides(&cluster, disable(&["a"], true)).await.unwrap());
    assert!(!set_overrides(&cluster, disable(&["a"], true)).await.unwrap());
    assert_eq!(client.set_overrides(disable(&["a"], false)).await.unwrap_err().code(), Code::FailedPrecondition);
    let second = get(&mut client, &first.digest).await;
    let overrides: Vec<_> = second.overrides.iter().map(|it| (it.ruleset.as_str(), it.disabled, it.managed)).collect();
    assert_eq!(overrides, [("rules", true, true)]);

    assert!(set_overrides(&cluster, disable(&[], true)).await.unwrap());
    let delete = v1::DeleteSuppressionRequest { tenant: tenant(), id: stored.id.clone() };
    client.delete_suppression(delete.clone()).await.unwrap();
    assert_eq!(client.delete_suppression(delete).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(get(&mut client, &second.digest).await.digest, empty.digest);

    let records = audit_records(&cluster).await.into_iter().filter(|record| record.refused.is_empty());
    let records = records.filter_map(|it| {
        Some(format!("{} {}/{}: {}", it.call.strip_prefix("Policy/")?, it.tenant, it.about, it.change))
    });
    let id = stored.id;
    let expected = [
        format!(r#"PutSuppression default/{id}: suppressed rule a in vendor/*; reason "vendor"; expires never"#),
        r#"SetOverrides default/rules: managed; set [a (disabled, reason "noisy")]"#.to_owned(),
        "SetOverrides default/rules: managed; removed [a]".to_owned(),
        format!(
            r#"DeleteSuppression default/{id}: removed the suppression of rule a in vendor/*; reason was "vendor""#
        ),
    ];
    assert_eq!(records.collect::<Vec<_>>(), expected);
}
