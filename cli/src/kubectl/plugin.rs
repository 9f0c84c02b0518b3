//! `kubectl dragnet`: the kubectl plugin mode, used when this program is named `kubectl-dragnet`.
//!
//! Users need only their own Kubernetes permissions, and no address. The plugin uses kubectl to find the Orchestrator
//! or Site, forward a port to it, and get a client certificate if required. The namespace selects the tenant. Commands
//! that need no cluster run as usual.

use std::{ffi::OsString, path::Path, sync::Arc};

use anyhow::{Context as _, Result, anyhow};
use clap::Parser as _;
use protocol::dialer::Tunnel;
use serde_json::Value;

use super::{
    Kubectl,
    health::Health,
    login::{self, ClientCertificate},
    port_forward::PortForwards,
    target::{Site, Target},
};
use crate::args::{Args, Command};

const NAME: &str = "kubectl-dragnet";
/// Options that are passed on to kubectl. Each takes a value.
const KUBECTL_OPTIONS: [&str; 4] = ["-n", "--namespace", "--context", "--kubeconfig"];

/// A command that was started as a kubectl plugin.
#[derive(Debug)]
pub struct Invocation {
    /// The command line as `dragnet` reads it.
    pub args: Vec<OsString>,
    /// The tunnel to the members, or `None` if the command needs no cluster.
    pub tunnel: Option<Arc<dyn Tunnel>>,
    /// The resource whose status may explain a failure, or `None` if the command needs no cluster.
    pub health: Option<Health>,
}

/// Prepares a plugin invocation. Returns `None` if the program was not started as `kubectl-dragnet`.
///
/// Fails if kubectl is missing or fails, or if the Orchestrator or Site is ambiguous.
pub fn detect() -> Option<Result<Invocation>> {
    is_active().then(|| prepare(&std::env::args_os().skip(1).collect::<Vec<_>>()))
}

/// Returns whether the program was started as `kubectl-dragnet`.
pub fn is_active() -> bool {
    std::env::args_os().next().is_some_and(|program| Path::new(&program).file_stem().is_some_and(|stem| stem == NAME))
}

/// The command line, split into three parts: kubectl's options, the name of the Orchestrator or Site, and the arguments
/// for `dragnet`.
#[derive(Debug, Default, PartialEq, Eq)]
struct SplitArgs {
    kubectl: Vec<OsString>,
    orchestrator: Option<String>,
    site: Option<String>,
    rest: Vec<OsString>,
}

/// Separates the plugin's options, such as `-n`, from the arguments for `dragnet`.
///
/// They may follow the subcommand only if it needs a cluster or runs kubectl. This leaves `dragnet yara` its own `-n`
/// option.
fn parse_args(args: &[OsString]) -> Result<SplitArgs> {
    let leading = split(args, false)?;
    if needs_cluster(&leading.rest) {
        return Ok(leading);
    }
    let takes_options = |anywhere: &SplitArgs| needs_cluster(&anywhere.rest) || runs_kubectl(&anywhere.rest);
    Ok(split(args, true).ok().filter(takes_options).unwrap_or(leading))
}

fn split(args: &[OsString], anywhere: bool) -> Result<SplitArgs> {
    let mut parsed = SplitArgs::default();
    let mut args = args.iter().cloned();
    while let Some(argument) = args.next() {
        let text = argument.to_str().unwrap_or_default();
        let name = text.split('=').next().unwrap_or_default();
        if !matches!(name, "--orchestrator" | "--site") && !KUBECTL_OPTIONS.contains(&name) {
            let is_last = !anywhere || text == "--";
            parsed.rest.push(argument);
            if is_last {
                break;
            }
            continue;
        }
        let value = match text.split_once('=') {
            Some((_, value)) => OsString::from(value),
            None => args.next().with_context(|| format!("{name} needs a value"))?,
        };
        match name {
            "--orchestrator" => parsed.orchestrator = Some(value.to_string_lossy().into_owned()),
            "--site" => parsed.site = Some(value.to_string_lossy().into_owned()),
            _ => parsed.kubectl.extend([name.into(), value]),
        }
    }
    parsed.rest.extend(args);
    Ok(parsed)
}

/// Returns whether the command needs a cluster. Invalid command lines and help requests do not.
fn needs_cluster(rest: &[OsString]) -> bool {
    command(rest).is_some_and(|command| command.needs_cluster())
}

/// Returns whether the command runs kubectl itself, and therefore accepts the plugin's options.
fn runs_kubectl(rest: &[OsString]) -> bool {
    rest.first().is_some_and(|first| first == "login" || first == "ui")
        || matches!(command(rest), Some(Command::Login(_) | Command::Ui(_)))
}

fn command(rest: &[OsString]) -> Option<Command> {
    let argv = std::iter::once(OsString::from(NAME)).chain(rest.iter().cloned());
    Args::try_parse_from(argv).ok().map(|args| args.command)
}

fn prepare(args: &[OsString]) -> Result<Invocation> {
    let SplitArgs { kubectl, orchestrator, site, rest } = parse_args(args)?;
    let mut args = vec![OsString::from(NAME)];
    if runs_kubectl(&rest) {
        args.extend(rest);
        args.extend(kubectl);
        args.extend(orchestrator.map(|name| format!("--orchestrator={name}").into()));
        args.extend(site.map(|name| format!("--site={name}").into()));
        return Ok(Invocation { args, tunnel: None, health: None });
    }
    if !needs_cluster(&rest) {
        args.extend(rest);
        return Ok(Invocation { args, tunnel: None, health: None });
    }
    let kubectl = Kubectl { options: kubectl };
    let target = Target::find(&kubectl, orchestrator.as_deref(), site.as_deref())?;
    let has_flag = |name: &str| rest.iter().any(|argument| argument.to_string_lossy().split('=').next() == Some(name));
    let health = Health::new(kubectl.clone(), &target);
    let route = match &target {
        Target::Orchestrator(resource) => route_to_members(&kubectl, resource),
        Target::Site(site) => route_to_routers(&kubectl, site),
    };
    let route = route.inspect_err(|_| health.print_problems())?;
    if !has_flag("--identity")
        && std::env::var_os("DRAGNET_IDENTITY").is_none()
        && let Some(certificate) = certificate(&kubectl, &target, route.transitional_pod.as_deref())?
    {
        let mut identity = OsString::from("--identity=");
        identity.push(certificate.dir);
        args.push(identity);
    }
    if !has_flag("--tenant") {
        args.push(format!("--tenant={}", route.tenant).into());
    }
    if !has_flag("--cluster") {
        args.push(format!("--cluster={}", route.addresses.join(",")).into());
    }
    args.extend(rest);
    Ok(Invocation { args, tunnel: Some(Arc::new(route.forwards)), health: Some(health) })
}

/// The port forwards and addresses that reach an Orchestrator or Site. The first forward is already running.
struct Route {
    forwards: PortForwards,
    addresses: Vec<String>,
    tenant: String,
    /// The pod behind `addresses[0]`, if its access mode must be checked before connecting. Set while the
    /// Orchestrator's mode is `both` (certificates optional), because a pod may still run in the previous mode.
    transitional_pod: Option<String>,
}

fn route_to_members(kubectl: &Kubectl, orchestrator: &Value) -> Result<Route> {
    let metadata = |field: &str| orchestrator["metadata"][field].as_str().unwrap_or_default();
    let forwards = PortForwards::new(kubectl.clone(), metadata("namespace"), metadata("name"));
    let mut pods = pods(orchestrator);
    let reached = forward_first_reachable(&forwards, &pods)?;
    pods.rotate_left(reached);
    let addresses = pods.iter().map(|pod| forwards.address_of(pod)).collect();
    let transitional_pod = pods.into_iter().next().filter(|_| orchestrator["status"]["access"]["members"] == "both");
    Ok(Route { forwards, addresses, tenant: metadata("namespace").to_owned(), transitional_pod })
}

fn route_to_routers(kubectl: &Kubectl, site: &Site) -> Result<Route> {
    let (forwards, address) = PortForwards::to_routers(kubectl.clone(), site).map_err(|error| {
        let remedy = match error.to_string().to_lowercase().contains("forbidden") {
            true => "ask an administrator to grant you the chart's site-connect role in the Site's namespace",
            false => "check the Site's name and status conditions",
        };
        anyhow!(error).context(format!("failed to reach Site {site}; {remedy}"))
    })?;
    Ok(Route { forwards, addresses: vec![address], tenant: site.tenant.clone(), transitional_pod: None })
}

/// Starts a port forward to the first reachable pod, and returns that pod's index in `pods`.
fn forward_first_reachable(forwards: &PortForwards, pods: &[String]) -> Result<usize> {
    let mut first_error = None;
    for (index, pod) in pods.iter().enumerate() {
        match forwards.start(pod) {
            Ok(()) => return Ok(index),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    let no_members = || anyhow!("the Orchestrator has no members yet; see `kubectl describe orchestrator`");
    Err(first_error.map_or_else(no_members, Into::into))
}

/// Returns the client certificate to use for the first connection.
///
/// Returns `None` if the server does not accept certificates, or if they are optional and none could be obtained.
fn certificate(
    kubectl: &Kubectl,
    target: &Target,
    transitional_pod: Option<&str>,
) -> Result<Option<ClientCertificate>> {
    let Some(pod) = transitional_pod else { return login::certificate(kubectl, target) };
    // During a rolling update, this pod may still run in the previous access mode, so check the pod itself. A
    // certificate is required only if the pod's mode is `strict`.
    let pod = kubectl.run_json(&["get", "pod", pod, "--output=json"])?;
    match pod["metadata"]["annotations"]["dragnet.dev/access"].as_str() {
        None | Some("open") => Ok(None),
        Some("strict") => login::certificate(kubectl, target),
        Some(_both) => Ok(login::certificate(kubectl, target).unwrap_or_default()),
    }
}

/// Returns the members' pods in order of preference: the last leader known to the operator, then the ready pods, then
/// the rest.
fn pods(orchestrator: &Value) -> Vec<String> {
    let status = &orchestrator["status"];
    let leader = status["leader"].as_str().filter(|leader| !leader.is_empty());
    let mut members: Vec<_> = status["members"].as_array().into_iter().flatten().collect();
    members.sort_by_key(|member| member["ready"] != true);
    let others = members.into_iter().filter_map(|member| member["name"].as_str()).filter(|pod| Some(*pod) != leader);
    leader.into_iter().chain(others).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(argv: &[&str]) -> SplitArgs {
        parse_args(&argv.iter().map(OsString::from).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn options_before_the_command_go_to_kubectl() {
        let expected = SplitArgs {
            kubectl: ["-n", "team", "--context", "far"].map(OsString::from).to_vec(),
            orchestrator: Some("main".to_owned()),
            site: None,
            rest: ["findings", "--limit", "5"].map(OsString::from).to_vec(),
        };
        let argv = ["-n", "team", "--context=far", "--orchestrator", "main", "findings", "--limit", "5"];
        assert_eq!(parse(&argv), expected);
        assert_eq!(parse(&["status"]).rest, ["status"]);
    }

    #[test]
    fn kubectl_options_may_follow_only_cluster_commands() {
        let after = parse(&["findings", "-n", "team", "--limit", "5", "--context=far"]);
        assert_eq!(after.kubectl, ["-n", "team", "--context", "far"]);
        assert_eq!(after.rest, ["findings", "--limit", "5"]);
        for argv in [&["yara", "-n", "rules.yar", "file"][..], &["scan", "--on-cluster", "--", "-n", "file"]] {
            assert_eq!(parse(argv).rest, argv);
        }
    }

    #[test]
    fn namespace_of_a_rule_is_not_confused_with_that_of_kubectl() {
        let parsed = parse(&["rules", "enable", "web", "php/shells:eval", "--namespace", "team"]);
        assert_eq!(parsed.kubectl, ["--namespace", "team"]);
        assert_eq!(parsed.rest, ["rules", "enable", "web", "php/shells:eval"]);
    }

    #[test]
    fn site_option_is_left_to_commands_that_need_no_cluster() {
        let parsed = parse(&["tenant", "list", "--site", "shared/main"]);
        assert_eq!((parsed.site.as_deref(), parsed.rest.len()), (Some("shared/main"), 2));
        let router = ["router", "--site", "site.yaml"];
        assert_eq!(parse(&router).rest, router);
    }

    #[test]
    fn only_cluster_commands_need_a_cluster() {
        let needs = |line: &str| needs_cluster(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        for line in ["status", "--tenant team findings", "--json audit", "sql tables", "scan --on-cluster /bin/ls"] {
            assert!(needs(line), "{line}");
        }
        let hash = "ab".repeat(16);
        for line in ["suppression list", "rules find php", &format!("lookup {hash}"), &format!("file show {hash}")] {
            assert!(needs(line), "{line}");
        }
        for line in ["scan /bin/ls", "rules check x.yar", "status --help", "--version", "lint x.yaml", "nonsense"] {
            assert!(!needs(line), "{line}");
        }
    }

    #[test]
    fn pods_are_ordered_by_leader_then_readiness() {
        let members = json!([{ "name": "a" }, { "name": "b", "ready": true }, { "name": "c", "ready": true }]);
        assert_eq!(pods(&json!({ "status": { "leader": "c", "members": members } })), ["c", "b", "a"]);
        assert_eq!(pods(&json!({ "status": { "members": members } })), ["b", "c", "a"]);
        assert!(pods(&json!({})).is_empty());
    }

    #[test]
    fn commands_that_run_kubectl_get_its_options_from_any_position() {
        for (line, expected) in [
            ("-n team login", "login -n team"),
            ("--json -n team login", "--json login -n team"),
            ("--site shared/main --tenant red ui --context far", "--tenant red ui --context far --site=shared/main"),
        ] {
            let Invocation { args, tunnel, .. } =
                prepare(&line.split(' ').map(OsString::from).collect::<Vec<_>>()).unwrap();
            assert_eq!(args[1..], expected.split(' ').map(OsString::from).collect::<Vec<_>>());
            assert!(tunnel.is_none() && command(&args[1..]).is_some(), "{line}");
        }
    }
}
