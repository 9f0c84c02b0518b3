//! Lists the objects that the operator created for a tenant, by the authors that the cluster has recorded.

use std::collections::BTreeSet;

use auth::managed::is_operator;
use crd::UndeclaredKind as Kind;
use protocol::v1;
use tonic::Code;

use super::{Error, TenantClient};

/// The operator's objects in one tenant, except tokens and suppressions.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// The kind and name of each object. A retired ruleset does not count.
    pub(crate) objects: BTreeSet<(Kind, String)>,
    /// The rulesets that are not retired or have a feed, including those of users.
    pub(crate) live_rulesets: BTreeSet<String>,
}

impl Inventory {
    fn add(&mut self, kind: Kind, name: &str) {
        self.objects.insert((kind, name.to_owned()));
    }
}

impl TenantClient {
    /// Returns the objects that the operator created for `tenant`, and that no user has replaced since.
    pub(crate) async fn inventory(&self, tenant: &str) -> Result<Inventory, Error> {
        let mut inventory = Inventory::default();
        // The approval of a corpus's location is the record of its author.
        for approval in Box::pin(self.approvals_of(tenant)).await? {
            if !approval.corpus.is_empty() && is_operator(&approval.approved_by) {
                inventory.add(Kind::Corpus, &approval.corpus);
            }
        }
        for ruleset in Box::pin(self.rulesets_of(tenant)).await? {
            if ruleset.state() != v1::RulesetState::Retired {
                inventory.live_rulesets.insert(name(ruleset.key.as_ref()).to_owned());
                if ruleset.is_from_operator() {
                    inventory.add(Kind::Ruleset, name(ruleset.key.as_ref()));
                }
            }
        }
        for feed in Box::pin(self.feeds_of(tenant)).await? {
            inventory.live_rulesets.insert(name(feed.key.as_ref()).to_owned());
            if feed.from_operator {
                inventory.add(Kind::Feed, name(feed.key.as_ref()));
            }
        }
        for destination in Box::pin(self.destinations_of(tenant)).await? {
            if destination.from_operator {
                inventory.add(Kind::Destination, name(destination.key.as_ref()));
            }
        }
        let (policy, _) = Box::pin(self.policy(tenant)).await?;
        let overrides = policy.overrides.iter().filter(|stored| stored.managed).map(|stored| &stored.ruleset);
        let severities = policy.default_severities.iter().filter(|stored| stored.managed).map(|stored| &stored.ruleset);
        for ruleset in overrides.chain(severities) {
            inventory.add(Kind::Overrides, ruleset);
        }
        Ok(inventory)
    }

    async fn approvals_of(&self, tenant: &str) -> Result<Vec<v1::Approval>, Error> {
        let request = v1::ListApprovalsRequest { tenant: tenant.to_owned() };
        Ok(or_empty(self.send(self.timeout(), request).await)?.approvals)
    }

    async fn rulesets_of(&self, tenant: &str) -> Result<Vec<v1::Ruleset>, Error> {
        let request = v1::ListRulesetsRequest { tenant: tenant.to_owned(), ..Default::default() };
        Ok(self.send(self.timeout(), request).await?.rulesets)
    }

    async fn feeds_of(&self, tenant: &str) -> Result<Vec<v1::Feed>, Error> {
        let request = v1::ListFeedsRequest { tenant: tenant.to_owned() };
        Ok(or_empty(self.send(self.timeout(), request).await)?.feeds)
    }

    async fn destinations_of(&self, tenant: &str) -> Result<Vec<v1::Destination>, Error> {
        let request = v1::ListDestinationsRequest { tenant: tenant.to_owned(), knows_s3_tags: true };
        Ok(or_empty(self.send(self.timeout(), request).await)?.destinations)
    }
}

fn name(key: Option<&v1::Key>) -> &str {
    key.map_or("", |key| &key.name)
}

/// Returns an empty response for a release that is too old to have such objects.
fn or_empty<T: Default>(response: Result<T, Error>) -> Result<T, Error> {
    response.or_else(|error| if error.has_code(Code::Unimplemented) { Ok(T::default()) } else { Err(error) })
}
