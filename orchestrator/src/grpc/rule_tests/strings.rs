//! Answers `Search/CountStrings`, which samples corpora as a rule test does.

use protocol::{similar, v1};
use scheduling::AuditAction;
use tonic::Status;
use types::Tenant;

use super::{select, time_limit};
use crate::{
    auth::Caller,
    grpc::{gate, rules::parse_name},
    node::Node,
    rule_test,
};

pub(in crate::grpc) async fn count_strings(
    node: &Node,
    caller: &Caller,
    request: v1::CountStringsRequest,
) -> Result<v1::CountStringsResponse, Status> {
    let v1::CountStringsRequest { tenant, strings, corpora, known_good, time_limit_seconds } = request;
    let (_, state) = gate::read_snapshot(node, &tenant).await?;
    let tenant = Tenant(parse_name(&tenant)?);
    let seconds = time_limit(time_limit_seconds)?;
    gate::check_scan(&state, &tenant)?;
    similar::counting_rule(&strings).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let corpora = if known_good.is_empty() { corpora } else { vec![known_good.clone()] };
    let selection = select(&state, &tenant, corpora, &known_good)?;
    let (samples, suspended) = selection.sample(&state, seconds, rule_test::STRINGS_SEED);
    drop(state); // the sample may take a minute

    let action = caller.audit_action("Search/CountStrings").about_cluster(selection.describe());
    let action = AuditAction { tenant: Some(tenant.clone()), ..action.with_digest(similar::digest(&strings)) };
    node.read_audit.record_inspection(action).await?;

    let counted = rule_test::count_strings(&node.on_demand, &node.storage.store, &tenant, strings, samples, seconds);
    let mut samples = Box::pin(counted).await?;
    samples.extend(suspended);
    samples.sort_by(|a, b| a.corpus.cmp(&b.corpus));
    Ok(v1::CountStringsResponse { samples })
}
