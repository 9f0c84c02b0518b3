//! Finds the corpus or ruleset that a request identifies by name or by ID.
//!
//! A name takes precedence, because IDs change when a tenant moves to another cell. Another tenant's corpora and
//! rulesets are reported as not found, so that their existence does not leak.

use scheduling::State;
use tonic::Status;
use types::{CorpusId, CorpusKey, Name, RulesetId, RulesetKey, Tenant};

use super::gate::is_listed;

pub(super) fn corpus(state: &State, tenant: &str, name: &str, id: u32) -> Result<Option<CorpusId>, Status> {
    let id = match parse_key(tenant, name)? {
        Some((tenant, name)) => state.corpus_id(&CorpusKey { tenant, name }),
        None => Some(CorpusId(id)),
    };
    Ok(id.filter(|id| state.corpus(*id).is_some_and(|corpus| is_listed(state, tenant, &corpus.key.tenant))))
}

pub(super) fn ruleset(state: &State, tenant: &str, name: &str, id: u32) -> Result<Option<RulesetId>, Status> {
    let id = match parse_key(tenant, name)? {
        Some((tenant, name)) => state.ruleset_id(&RulesetKey { tenant, name }),
        None => Some(RulesetId(id)),
    };
    Ok(id.filter(|id| state.ruleset(*id).is_some_and(|ruleset| is_listed(state, tenant, &ruleset.key.tenant))))
}

fn parse_key(tenant: &str, name: &str) -> Result<Option<(Tenant, Name)>, Status> {
    if name.is_empty() {
        return Ok(None);
    }
    if tenant.is_empty() {
        return Err(Status::invalid_argument("a request that names a corpus or ruleset must also name its tenant"));
    }
    let parse = |text| Name::new(text).map_err(|error| Status::invalid_argument(error.to_string()));
    Ok(Some((Tenant(parse(tenant)?), parse(name)?)))
}
