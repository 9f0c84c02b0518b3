//! Creates NetworkPolicies that restrict incoming traffic to managed pods. Egress is not restricted, because only the
//! user knows where object storage is.
//!
//! Policies are created only for new resources, so that the clients of existing resources keep working. The operator
//! updates a policy but does not recreate it, so a user can opt out by deleting the policy.

use std::{collections::BTreeMap, fmt::Debug, sync::Mutex};

use crd::Kind;
use k8s_openapi::{
    api::networking::v1::{
        IPBlock, NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};
use kube::{Api, ResourceExt as _, api::ObjectMeta};
use serde::Deserialize;
use types::Lock as _;

use super::{
    Context, Error, Key, apply,
    labels::{self, Component},
    metadata::Owner,
};

/// Port of the HBONE tunnel, which carries all traffic between pods in Istio's ambient mode.
const TUNNEL_PORT: i32 = 15008;
/// Source addresses of the kubelet's probes in Istio's ambient mode.
const PROBE_SOURCES: [&str; 2] = ["169.254.7.127/32", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"];

/// Allowed peers, as configured in the chart.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Peers {
    /// The operator's pods.
    pub operator: Vec<NetworkPolicyPeer>,
    /// Clients of Orchestrators and datasets.
    pub clients: Vec<NetworkPolicyPeer>,
    /// Metrics scrapers.
    pub metrics: Vec<NetworkPolicyPeer>,
    /// Whether to allow the tunnel and the probes of Istio's ambient mode.
    #[serde(default)]
    pub ambient: bool,
}

/// The desired policies that have already been reconciled, by namespace and name.
pub(super) type PolicyCache = Mutex<BTreeMap<(String, String), NetworkPolicy>>;

/// Creates the NetworkPolicy for the pods of a new `owner`, or updates an existing policy. A missing policy is not
/// created later, so users can opt out by deleting it.
pub(crate) async fn ensure<K>(ctx: &Context, owner: &K, component: Component, is_new: bool) -> Result<(), Error>
where
    K: Owner + Debug,
{
    ensure_with_clients(ctx, owner, component, is_new, &[]).await
}

/// Like [`ensure`], but allows `more_clients` in addition to the chart's clients.
pub(crate) async fn ensure_with_clients<K>(
    ctx: &Context,
    owner: &K,
    component: Component,
    is_new: bool,
    more_clients: &[NetworkPolicyPeer],
) -> Result<(), Error>
where
    K: Owner + Debug,
{
    let Some(peers) = &ctx.settings.network_peers else { return Ok(()) };
    let peers = Peers { clients: [&peers.clients, more_clients].concat(), ..peers.clone() };
    let policy = policy(&peers, owner, component);
    let key = (policy.namespace().unwrap_or_default(), policy.name_any());
    if !is_new && ctx.network_policies.locked().get(&key) == Some(&policy) {
        return Ok(());
    }
    // NetworkPolicies are not watched, so check before each update that the user has not deleted this one.
    if is_new || exists(ctx, &key).await? {
        apply::apply(ctx, &policy).await?;
    }
    ctx.network_policies.locked().insert(key, policy);
    Ok(())
}

async fn exists(ctx: &Context, (namespace, name): &Key) -> Result<bool, Error> {
    ctx.metrics.request("get");
    let found = Api::<NetworkPolicy>::namespaced(ctx.client.clone(), namespace).get_opt(name).await;
    Ok(found.map_err(Error::api(format!("read NetworkPolicy {name}")))?.is_some())
}

/// Deletes the policy of a component that `owner` no longer has.
pub(crate) async fn remove<K>(ctx: &Context, owner: &K, component: Component) -> Result<(), Error>
where
    K: Owner,
{
    let policy = policy(&Peers::default(), owner, component);
    let key = (policy.namespace().unwrap_or_default(), policy.name_any());
    ctx.network_policies.locked().remove(&key);
    apply::delete_owned::<NetworkPolicy>(ctx, &policy.metadata).await
}

/// Removes a deleted resource's NetworkPolicies from the cache. The operator does not watch NetworkPolicies, so no
/// watch event would remove the entries.
pub(super) fn evict(ctx: &Context, kind: Kind, (namespace, instance): &Key) {
    for component in Component::ALL.into_iter().filter(|component| component.kind() == kind) {
        let (namespace, name) = (namespace.clone(), name(instance, component));
        ctx.network_policies.locked().remove(&(namespace.clone(), name.clone()));
        let meta = ObjectMeta { namespace: Some(namespace), name: Some(name), ..ObjectMeta::default() };
        ctx.applied.observe::<NetworkPolicy>(&meta, true);
    }
}

fn name(instance: &str, component: Component) -> String {
    format!("{instance}-{}", component.as_str())
}

fn policy<K: Owner>(peers: &Peers, owner: &K, component: Component) -> NetworkPolicy {
    let instance = owner.name_any();
    NetworkPolicy {
        metadata: apply::meta(owner, name(&instance, component), labels::labels(component, &instance)),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(LabelSelector {
                match_labels: Some(labels::selector(component, &instance)),
                ..LabelSelector::default()
            }),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(ingress(peers, component)),
            egress: None,
        }),
    }
}

fn ingress(peers: &Peers, component: Component) -> Vec<NetworkPolicyIngressRule> {
    let managed_pods = NetworkPolicyPeer {
        pod_selector: Some(LabelSelector {
            match_labels: Some(
                [(labels::MANAGED_BY, labels::MANAGER), (labels::PART_OF, "dragnet")]
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .into(),
            ),
            ..LabelSelector::default()
        }),
        ..NetworkPolicyPeer::default()
    };
    let Peers { operator, clients, metrics, ambient } = peers;
    let managed_pods = std::slice::from_ref(&managed_pods);
    let mut ports = match component {
        Component::Orchestrator => vec![(7601, [managed_pods, operator, clients].concat()), (7690, metrics.clone())],
        Component::ScanWorker => vec![(7691, metrics.clone())],
        Component::KvServer => {
            vec![(6379, [managed_pods, clients].concat()), (9121, [&operator[..], metrics].concat())]
        }
        Component::Router => vec![(7601, [&operator[..], clients].concat()), (7692, metrics.clone())],
        Component::SiteController => vec![(7692, metrics.clone())],
        Component::Web | Component::SiteWeb => vec![(7680, clients.clone()), (7693, metrics.clone())],
        Component::DatasetBuild => Vec::new(),
    };
    if *ambient {
        // The tunnel leads to every port of a pod, so scrapers may use it only if the pod serves no data.
        let from = match component {
            Component::Orchestrator | Component::KvServer => [managed_pods, operator, clients].concat(),
            Component::Router => [&operator[..], clients].concat(),
            Component::Web | Component::SiteWeb => clients.clone(),
            Component::ScanWorker | Component::SiteController => metrics.clone(),
            Component::DatasetBuild => Vec::new(),
        };
        ports.push((TUNNEL_PORT, from));
    }
    // A rule without peers would allow all traffic.
    let ports = ports.into_iter().filter(|(_, from)| !from.is_empty());
    let rule = |(port, from): (i32, Vec<NetworkPolicyPeer>)| NetworkPolicyIngressRule {
        ports: Some(vec![NetworkPolicyPort {
            port: Some(IntOrString::Int(port)),
            protocol: Some("TCP".to_owned()),
            end_port: None,
        }]),
        from: Some(from),
    };
    ports.map(rule).chain(ambient.then(ambient_probes)).collect()
}

/// Returns a rule that lets the kubelet reach every port, as it can outside the mesh.
fn ambient_probes() -> NetworkPolicyIngressRule {
    let from = PROBE_SOURCES.map(|cidr| NetworkPolicyPeer {
        ip_block: Some(IPBlock { cidr: cidr.to_owned(), except: None }),
        ..NetworkPolicyPeer::default()
    });
    NetworkPolicyIngressRule { from: Some(from.into()), ports: None }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn render(component: Component, peers: Value) -> Value {
        let spec = json!({ "storage": { "url": "s3://bucket/x" } });
        let mut owner = crd::Orchestrator::new("x", serde_json::from_value(spec).unwrap());
        owner.metadata.namespace = Some("n".to_owned());
        serde_json::to_value(policy(&serde_json::from_value(peers).unwrap(), &owner, component)).unwrap()
    }

    #[test]
    fn ports_are_open_only_to_required_and_configured_peers() {
        let friend = json!({ "podSelector": { "matchLabels": { "friend": "yes" } } });
        let peers = json!({ "operator": [{ "namespaceSelector": {} }], "clients": [friend], "metrics": [] });
        let policy = render(Component::Orchestrator, peers);
        let ingress = policy["spec"]["ingress"].as_array().unwrap();
        assert_eq!(ingress.len(), 1, "metrics have no peers: {policy}");
        assert_eq!(ingress[0]["ports"], json!([{ "port": 7601, "protocol": "TCP" }]));
        assert_eq!(ingress[0]["from"].as_array().unwrap().len(), 3);
        assert_eq!(ingress[0]["from"][2], friend);
        assert_eq!(policy["spec"]["podSelector"]["matchLabels"]["app.kubernetes.io/instance"], "x");
        assert_eq!(policy["spec"]["policyTypes"], json!(["Ingress"]));
    }

    #[test]
    fn port_without_peers_is_closed() {
        let policy = render(Component::ScanWorker, json!({ "operator": [], "clients": [], "metrics": [] }));
        assert_eq!(policy["spec"]["ingress"], json!([]), "an empty list allows no traffic");
    }

    #[test]
    fn ambient_tunnel_does_not_expose_data_to_scrapers() {
        let peer = |name: &str| json!([{ "podSelector": { "matchLabels": { "peer": name } } }]);
        let peers = json!({
            "operator": peer("operator"), "clients": peer("client"), "metrics": peer("scraper"), "ambient": true,
        });
        for (component, expected) in [
            (Component::Orchestrator, "managed operator client"),
            (Component::KvServer, "managed operator client"),
            (Component::Router, "operator client"),
            (Component::Web, "client"),
            (Component::SiteWeb, "client"),
            (Component::ScanWorker, "scraper"),
            (Component::SiteController, "scraper"),
        ] {
            let policy = render(component, peers.clone());
            let rules = policy["spec"]["ingress"].as_array().unwrap();
            let names: Vec<&str> = rules
                .iter()
                .filter(|rule| rule["ports"][0]["port"] == 15008)
                .flat_map(|rule| rule["from"].as_array().unwrap())
                .map(|from| from["podSelector"]["matchLabels"]["peer"].as_str().unwrap_or("managed"))
                .collect();
            assert_eq!(names.join(" "), expected, "{}", component.as_str());
        }
    }

    #[test]
    fn ambient_mode_without_peers_allows_only_probes() {
        let policy = render(Component::Web, json!({ "operator": [], "clients": [], "metrics": [], "ambient": true }));
        let from = json!([
            { "ipBlock": { "cidr": "169.254.7.127/32" } },
            { "ipBlock": { "cidr": "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128" } },
        ]);
        assert_eq!(policy["spec"]["ingress"], json!([{ "from": from }]));
    }
}
