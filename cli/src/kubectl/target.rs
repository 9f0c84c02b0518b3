//! Finds the Orchestrator or Site that the users of a namespace connect to.
//!
//! A tenant's users may lack permission to read a Site in another namespace. This module therefore looks for references
//! to the Site among the resources in the users' own namespace.

use std::{fmt, fs};

use anyhow::{Result, bail, ensure};
use serde_json::Value;
use types::Name;

use super::Kubectl;

/// The file from which kubectl takes its namespace when it runs in a pod.
const POD_NAMESPACE_FILE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

#[derive(Debug)]
pub enum Target {
    /// An Orchestrator, as returned by the API server.
    Orchestrator(Value),
    Site(Site),
}

/// A Site, together with the namespace of the user who connects to it. Displayed as the Site's `NAMESPACE/NAME`.
#[derive(Debug)]
pub struct Site {
    pub(super) namespace: String,
    pub(super) name: String,
    /// The user's namespace.
    pub(super) tenant: String,
    /// UID of the Kubernetes resource through which the Site was found. It is part of the certificate cache key, so
    /// that Kubernetes clusters with the same name do not share certificates.
    pub(super) origin: String,
}

impl Target {
    /// Returns the named Orchestrator or Site.
    ///
    /// If no name is given, looks for a single Site in the namespace, and then for a single Orchestrator. If there is
    /// neither, uses the Site that resources in the namespace refer to.
    pub fn find(kubectl: &Kubectl, orchestrator: Option<&str>, site: Option<&str>) -> Result<Self> {
        if let Some(site) = site {
            ensure!(orchestrator.is_none(), "pass either --orchestrator or --site, not both");
            return Site::named(kubectl, site).map(Self::Site);
        }
        if orchestrator.is_none()
            && let Some(site) = only(own_sites(kubectl))?
        {
            return Ok(Self::Site(site));
        }
        let list = kubectl.run_json(&["get", "orchestrators.dragnet.dev", "--output=json"])?;
        if orchestrator.is_none()
            && list["items"][0].is_null()
            && let Some(site) = only(referenced_sites(&tenant_resources(kubectl)))?
        {
            return Ok(Self::Site(site));
        }
        select_orchestrator(list, orchestrator).map(Self::Orchestrator)
    }
}

impl Site {
    /// Finds a Site by name. Looks in kubectl's current namespace first. Then follows references from that namespace's
    /// resources to other Sites.
    pub(super) fn known_as(kubectl: &Kubectl, name: &str) -> Option<Self> {
        let find = |sites: Vec<Self>| sites.into_iter().find(|site| site.name == name);
        find(own_sites(kubectl)).or_else(|| find(referenced_sites(&tenant_resources(kubectl))))
    }

    /// Parses the value of `--site`.
    fn named(kubectl: &Kubectl, value: &str) -> Result<Self> {
        let tenant = current_namespace(kubectl);
        let (namespace, name) = value.split_once('/').unwrap_or((&tenant, value));
        let is_valid = Name::new(namespace).is_ok() && Name::new(name).is_ok();
        ensure!(is_valid, "--site must be NAMESPACE/NAME or NAME, not {value:?}");
        Ok(Self { namespace: namespace.to_owned(), name: name.to_owned(), tenant, origin: String::new() })
    }

    /// Creates a `Site` from `name`, which was read from the Kubernetes object `resource`. If `namespace` is `None`,
    /// uses the namespace of `resource`.
    fn found_in(resource: &Value, namespace: Option<&str>, name: &Value) -> Option<Self> {
        let tenant = resource["metadata"]["namespace"].as_str()?;
        Some(Self {
            namespace: namespace.unwrap_or(tenant).to_owned(),
            name: name.as_str()?.to_owned(),
            tenant: tenant.to_owned(),
            origin: resource["metadata"]["uid"].to_string(),
        })
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// Lists Kubernetes resources with kubectl. Returns an empty list on failure. Failures are expected, because the user
/// may lack permission and older releases have no Site resource.
fn list(kubectl: &Kubectl, resources: &str) -> Vec<Value> {
    let mut list = kubectl.run_json_with_input(&["get", resources, "--output=json"], "").unwrap_or_default();
    list["items"].as_array_mut().map(std::mem::take).unwrap_or_default()
}

fn own_sites(kubectl: &Kubectl) -> Vec<Site> {
    let sites = list(kubectl, "sites.dragnet.dev");
    sites.iter().filter_map(|site| Site::found_in(site, None, &site["metadata"]["name"])).collect()
}

fn tenant_resources(kubectl: &Kubectl) -> Vec<Value> {
    list(kubectl, "corpora.dragnet.dev,yararulesets.dragnet.dev")
}

/// Returns the distinct Sites that `resources` refer to.
fn referenced_sites(resources: &[Value]) -> Vec<Site> {
    let referenced = resources.iter().filter_map(|resource| {
        let reference = &resource["spec"]["siteRef"];
        Site::found_in(resource, reference["namespace"].as_str(), &reference["name"])
    });
    let mut sites: Vec<_> = referenced.collect();
    sites.sort_by_key(Site::to_string);
    sites.dedup_by_key(|site| site.to_string());
    sites
}

fn only(mut sites: Vec<Site>) -> Result<Option<Site>> {
    if sites.len() > 1 {
        let names: Vec<_> = sites.iter().map(Site::to_string).collect();
        bail!("there are several Sites; pass --site with one of {}", names.join(", "));
    }
    Ok(sites.pop())
}

/// Returns the namespace that kubectl uses. kubectl has no command that prints it.
fn current_namespace(kubectl: &Kubectl) -> String {
    let option = kubectl.options.windows(2).rfind(|pair| pair[0] == "-n" || pair[0] == "--namespace");
    if let Some(pair) = option {
        return pair[1].to_string_lossy().into_owned();
    }
    let namespace = match kubectl.run_json_with_input(&["config", "view", "--minify", "--output=json"], "") {
        Ok(config) => config["contexts"][0]["context"]["namespace"].as_str().map(str::to_owned),
        Err(_no_configuration) => fs::read_to_string(POD_NAMESPACE_FILE).ok().map(|name| name.trim().to_owned()),
    };
    namespace.unwrap_or_else(|| "default".to_owned())
}

fn select_orchestrator(mut list: Value, wanted: Option<&str>) -> Result<Value> {
    let all = list["items"].as_array_mut().map(std::mem::take).unwrap_or_default();
    let names: Vec<String> =
        all.iter().map(|item| item["metadata"]["name"].as_str().unwrap_or_default().to_owned()).collect();
    let item = match wanted {
        Some(wanted) => all.into_iter().find(|item| item["metadata"]["name"] == wanted),
        None if all.len() > 1 => {
            bail!("there are several Orchestrators; pass --orchestrator with one of {}", names.join(", "))
        }
        None => all.into_iter().next(),
    };
    match (item, wanted) {
        (Some(item), _) => Ok(item),
        (None, Some(wanted)) if !names.is_empty() => {
            bail!("there is no Orchestrator {wanted} in this namespace; found {}", names.join(", "))
        }
        (None, _) => bail!(
            "there is no Orchestrator in this namespace; select another namespace with --namespace, or a Site with \
             --site NAMESPACE/NAME"
        ),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn selects_the_only_or_the_named_orchestrator() {
        let all = |names: &[&str]| {
            let items = names.iter().map(|name| json!({ "metadata": { "name": name, "namespace": "team" } }));
            json!({ "items": items.collect::<Vec<_>>() })
        };
        let select = |names: &[&str], wanted| {
            select_orchestrator(all(names), wanted).map(|item| item["metadata"]["name"].clone())
        };
        assert_eq!(select(&["main"], None).unwrap(), "main");
        assert_eq!(select(&["a", "b"], Some("b")).unwrap(), "b");
        assert!(select(&["a", "b"], None).unwrap_err().to_string().contains("one of a, b"));
        assert!(select(&["a", "b"], Some("c")).unwrap_err().to_string().contains("found a, b"));
        assert!(select(&[], None).unwrap_err().to_string().contains("--namespace"));
    }

    #[test]
    fn member_namespace_follows_its_site_references() {
        let resource = |site: Value| json!({ "metadata": { "namespace": "red" }, "spec": { "siteRef": site } });
        let shared = resource(json!({ "namespace": "shared", "name": "main" }));
        let site = only(referenced_sites(&[resource(Value::Null), shared.clone(), shared.clone()])).unwrap().unwrap();
        assert_eq!((site.to_string().as_str(), site.tenant.as_str()), ("shared/main", "red"));
        assert!(only(referenced_sites(&[resource(Value::Null)])).unwrap().is_none());
        let error = only(referenced_sites(&[shared, resource(json!({ "name": "own" }))])).unwrap_err();
        assert!(error.to_string().contains("--site with one of red/own, shared/main"), "{error}");
    }

    #[test]
    fn named_site_defaults_to_the_selected_namespace() {
        let kubectl = Kubectl { options: ["--context", "far", "-n", "red"].map(Into::into).to_vec() };
        let named = |name| Site::named(&kubectl, name).map(|site| format!("{site} {}", site.tenant));
        assert_eq!(named("shared/main").unwrap(), "shared/main red");
        assert_eq!(named("main").unwrap(), "red/main red");
        for invalid in ["", "shared/", "a/b/c", "Shared/main"] {
            assert!(named(invalid).unwrap_err().to_string().contains("NAMESPACE/NAME"), "{invalid}");
        }
    }
}
