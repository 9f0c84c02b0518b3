//! Reaches the web server of an Orchestrator or Site: waits for it, forwards a port to it, and gets a login link.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use auth::identity::Role;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use types::{Name, Tenant};
use url::{Host, Url};

use super::{
    Kubectl,
    health::{self, Health},
    port_forward::Forward,
    target::Target,
};
use crate::{
    render::{elapsed, one_line},
    report::notify,
};

/// The port of a web server's Service.
const WEB_PORT: u16 = 7680;
/// Interval between checks of the resource's conditions, and of the port forward.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The web server of an Orchestrator or Site.
#[derive(Debug)]
pub struct WebServer {
    /// Runs in the owner's namespace.
    kubectl: Kubectl,
    namespace: String,
    /// The owning resource, as `TYPE/NAME`.
    owner: String,
    /// The owner's conditions that must be true before a user can log in.
    conditions: &'static [&'static str],
    health: Health,
    /// The name of the Service and the Deployment.
    name: String,
    /// The user's namespace.
    pub user_namespace: String,
}

impl WebServer {
    pub fn new(mut kubectl: Kubectl, target: &Target) -> Self {
        let (namespace, user_namespace, owner, name, conditions) = match target {
            Target::Orchestrator(resource) => {
                let metadata = |field: &str| resource["metadata"][field].as_str().unwrap_or_default();
                let (namespace, name) = (metadata("namespace"), metadata("name"));
                let owner = format!("orchestrators.dragnet.dev/{name}");
                (namespace, namespace, owner, format!("{name}-web"), &["Ready", "WebReady"][..])
            }
            Target::Site(site) => {
                let (owner, name) = (format!("sites.dragnet.dev/{}", site.name), format!("{}-site-web", site.name));
                (site.namespace.as_str(), site.tenant.as_str(), owner, name, &["WebReady"][..])
            }
        };
        let health = Health::new(kubectl.clone(), target);
        // kubectl uses the last `--namespace` option, so this overrides one that the user passed.
        kubectl.options.push(format!("--namespace={namespace}").into());
        Self {
            kubectl,
            namespace: namespace.to_owned(),
            owner,
            conditions,
            health,
            name,
            user_namespace: user_namespace.to_owned(),
        }
    }

    /// Waits until users can log in, and prints the reason for waiting whenever it changes. Returns whether the server
    /// has a URL that works without a port forward.
    pub async fn wait_until_ready(&self, timeout: Duration) -> Result<bool> {
        let Self { namespace, owner, .. } = self;
        let (started, mut last_reason) = (Instant::now(), String::new());
        loop {
            let resource = self.kubectl.run_json(&["get", owner, "--output=json"])?;
            let web = &resource["spec"]["web"];
            if web.is_null() {
                let patch = r#"'{"spec":{"web":{}}}'"#;
                bail!(
                    "{owner} has no web server; to add one: kubectl patch {owner} -n {namespace} --type=merge \
                     -p {patch}"
                );
            }
            let Some(reason) = reason_to_wait(&resource, self.conditions) else {
                self.health.print_problems();
                return Ok(is_public(web));
            };
            if started.elapsed() >= timeout {
                let hint = format!("see `kubectl describe {owner} -n {namespace}`");
                bail!("{owner} was not ready within {}: {reason}; {hint}", elapsed(timeout));
            }
            if reason != last_reason {
                notify(format!("waiting for {owner}: {reason}"));
                last_reason = reason;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Forwards `port` of 127.0.0.1, or else a free port, to the server.
    pub async fn forward(&self, port: Option<u16>) -> Result<WebForward<'_>> {
        let service = format!("service/{}", self.name);
        let failed = || format!("kubectl cannot forward a port to {service}");
        let mut forward = Forward::spawn(&self.kubectl, &service, port, WEB_PORT).with_context(failed)?;
        let port = forward.listening().await.with_context(failed)?;
        Ok(WebForward { server: self, forward, port })
    }

    /// Returns a single-use login link, which covers all tenants if `tenant` is `None`. The link points to `forward`,
    /// or else to the server's public URL.
    pub fn login_link(
        &self,
        user: &Name,
        role: Role,
        tenant: Option<&Tenant>,
        forward: Option<&WebForward<'_>>,
    ) -> Result<Url> {
        let deployment = format!("deployment/{}", self.name);
        let mut options = vec![format!("--user={user}"), format!("--role={role}")];
        options.extend(tenant.map(|tenant| format!("--tenant={tenant}")));
        options.extend(forward.map(|forward| format!("--public-url=http://127.0.0.1:{}", forward.port)));
        let mut args = vec!["exec", deployment.as_str(), "--container=web", "--", "/dragnet", "web", "login"];
        args.extend(options.iter().map(String::as_str));
        let output = self.kubectl.run_with_input(&args, "").map_err(|error| self.explain_exec_error(error))?;
        let link = Url::parse(String::from_utf8_lossy(&output).trim()).ok();
        link.filter(|link| matches!(link.scheme(), "http" | "https"))
            .with_context(|| format!("`dragnet web login` in {deployment} printed no login link"))
    }

    fn explain_exec_error(&self, error: anyhow::Error) -> anyhow::Error {
        if !error.to_string().to_lowercase().contains("forbidden") {
            return error.context(format!("failed to get a login link from deployment/{}", self.name));
        }
        error.context(format!(
            "a login link needs the permission `create` on `pods/exec` in namespace {}, which grants every role; other \
             users log in with OpenID Connect (spec.web.oidc)",
            self.namespace
        ))
    }
}

/// A port forward to a web server. It ends when this value is dropped.
#[derive(Debug)]
pub struct WebForward<'a> {
    server: &'a WebServer,
    forward: Forward,
    /// The port on 127.0.0.1.
    pub port: u16,
}

impl WebForward<'_> {
    /// Forwards the same port again whenever kubectl exits, as it does when the pod is replaced. Never returns.
    pub async fn keep_open(mut self) {
        let mut last_error: Option<String> = None;
        loop {
            sleep(POLL_INTERVAL).await;
            if self.forward.is_running() {
                continue;
            }
            match self.server.forward(Some(self.port)).await {
                Ok(restarted) => {
                    notify(format!("note: the port forward ended; forwarding port {} again", self.port));
                    self.forward = restarted.forward;
                    last_error = None;
                }
                Err(error) => {
                    let error = one_line(&format!("{error:#}"));
                    if last_error.as_ref() != Some(&error) {
                        notify(format!("warning: {error}; retrying"));
                    }
                    last_error = Some(error);
                }
            }
        }
    }
}

/// Describes the first of the `required` conditions that is not true, or returns `None` if all are.
fn reason_to_wait(resource: &Value, required: &[&str]) -> Option<String> {
    required.iter().find_map(|name| {
        let Some(condition) = health::condition(resource, name) else {
            return Some(format!("the operator has not reported {name} yet"));
        };
        // Logging in needs a leader but no object storage. A new cluster gets a leader only once its storage works.
        let blames_storage = condition["reason"] == "StorageRefused" || condition["reason"] == "StorageUnreachable";
        if condition["status"] == "True" || (blames_storage && health::has_quorum(resource)) {
            return None;
        }
        Some(format!("not {name}: {}", health::message(condition)))
    })
}

/// Returns whether `spec.web` gives the server a URL that works without a port forward.
fn is_public(web: &Value) -> bool {
    let url = web["publicUrl"].as_str().and_then(|url| Url::parse(url).ok());
    let is_remote = |host: Host<&str>| match host {
        Host::Domain(name) => name != "localhost",
        Host::Ipv4(address) => !address.is_loopback(),
        Host::Ipv6(address) => !address.is_loopback(),
    };
    !web["ingress"].is_null() || url.as_ref().and_then(Url::host).is_some_and(is_remote)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_ingress_or_a_remote_url_is_public() {
        for (web, expected) in [
            (json!({}), false),
            (json!({ "publicUrl": "http://localhost:8080" }), false),
            (json!({ "publicUrl": "http://127.0.0.1:8080/" }), false),
            (json!({ "publicUrl": "https://dragnet.example" }), true),
            (json!({ "ingress": { "host": "dragnet.example" } }), true),
        ] {
            assert_eq!(is_public(&web), expected, "{web}");
        }
    }

    #[test]
    fn first_condition_that_is_not_true_is_the_reason_to_wait() {
        let resource = json!({ "status": { "conditions": [
            { "type": "WebReady", "status": "False", "message": "no\npods" },
            { "type": "Ready", "status": "True", "message": "" },
        ] } });
        assert_eq!(reason_to_wait(&resource, &["Ready"]), None);
        assert_eq!(reason_to_wait(&resource, &["Ready", "WebReady"]).unwrap(), r"not WebReady: no\npods");
        assert_eq!(reason_to_wait(&json!({}), &["Ready"]).unwrap(), "the operator has not reported Ready yet");
    }
}
