//! Command-line arguments and the validated configuration of the operator.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, time::Duration};

use clap::{Parser, Subcommand, ValueEnum};
use crd::{Access, CommonMetadata};
use service::MetricsAuthArgs;

use crate::{fail_point, pki::CaLocation, runtime::network_policies::Peers, webhook};

/// Kubernetes operator for Orchestrators, ScanWorkers, BatchDatasets, Sites, Corpora, YaraRulesets,
/// AlertDestinations, Credentials and SuppressionLists.
///
/// Several replicas may run: the leader reconciles, and the others stand by. The chart passes all settings as
/// environment variables.
#[derive(Debug, Parser)]
#[command(name = "operator", version = telemetry::build_info(), args_conflicts_with_subcommands = true)]
#[command(
    after_help = "Signals: SIGTERM and SIGINT finish running reconciles, release leadership, and exit with 0.\nExit codes: 0 \
     stopped by a signal, 1 runtime failure (including lost leadership, so that two replicas never act at once),\n64 \
     usage error, 70 a fail point was reached."
)]
pub struct Args {
    #[command(subcommand)]
    pub task: Option<Task>,

    /// Default container image of the pods that the operator creates
    #[arg(long, env = "DRAGNET_IMAGE", value_name = "IMAGE")]
    pub image: Option<String>,

    /// Image pull policy of the pods that the operator creates [default: the Kubernetes default]
    #[arg(long, env = "DRAGNET_IMAGE_PULL_POLICY", value_name = "POLICY")]
    pub image_pull_policy: Option<String>,

    /// Image pull Secrets, in the namespace of each resource
    #[arg(long, env = "DRAGNET_IMAGE_PULL_SECRETS", value_name = "NAME", value_delimiter = ',')]
    pub image_pull_secrets: Vec<String>,

    /// Architectures that the image supports, such as `amd64`; pods run only on nodes with one of these architectures
    /// [default: the operator's own architecture, for new resources]
    #[arg(long, env = "DRAGNET_ARCHITECTURES", value_name = "NAME", value_delimiter = ',')]
    pub architectures: Vec<String>,

    /// Let the cluster assign the user and group IDs of pods, as OpenShift requires
    #[arg(long, env = "DRAGNET_ASSIGNED_USERS")]
    pub assigned_users: bool,

    /// Labels for every object that the operator creates, as JSON: {"team": "security"}
    #[arg(long, env = "DRAGNET_COMMON_LABELS", value_name = "JSON", value_parser = parse_metadata)]
    pub common_labels: Option<BTreeMap<String, String>>,

    /// Annotations for every object that the operator creates, as JSON
    #[arg(long, env = "DRAGNET_COMMON_ANNOTATIONS", value_name = "JSON", value_parser = parse_metadata)]
    pub common_annotations: Option<BTreeMap<String, String>>,

    /// Namespaces to watch [default: all]
    #[arg(long, env = "DRAGNET_WATCH_NAMESPACES", value_name = "NAMESPACE", value_delimiter = ',')]
    pub watch_namespaces: Vec<String>,

    /// Name of this replica
    #[arg(long, env = "POD_NAME", default_value = "operator")]
    pub pod_name: String,

    /// Namespace of this replica
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub pod_namespace: String,

    /// IP addresses of this pod; managed pods listen on the same address families
    #[arg(long, env = "POD_IPS", value_name = "IP", value_delimiter = ',', hide = true)]
    pub pod_ips: Vec<String>,

    /// Name of the Lease for leader election
    #[arg(long, env = "DRAGNET_LEASE", default_value = "dragnet-operator")]
    pub lease: String,

    /// Listen address for /metrics, /healthz and /readyz
    #[arg(long, env = "DRAGNET_HTTP_LISTEN", value_name = "IP:PORT", default_value = "[::]:8080")]
    pub http_listen: SocketAddr,

    /// Authentication mode of new clusters that do not set spec.access: open, both or strict
    #[arg(long, env = "DRAGNET_DEFAULT_ACCESS", value_name = "MODE", default_value_t = Access::Strict)]
    pub default_access: Access,

    /// NetworkPolicy peers for the pods of new resources, as JSON: {"operator": [..], "clients": [..], "metrics": [..]}
    /// [default: no NetworkPolicy]
    #[arg(long, env = "DRAGNET_NETWORK_PEERS", value_name = "JSON")]
    pub network_peers: Option<String>,

    /// Secret that holds the CA for member, worker and user certificates
    #[arg(long, env = "DRAGNET_AUTHORITY_SECRET", value_name = "NAME", default_value = "dragnet-operator-authority")]
    #[arg(alias = "authority-secret")]
    pub ca_secret: String,

    /// Secret with a CA managed by cert-manager, to use instead of the operator's own CA [default: the operator creates
    /// its own CA]
    #[arg(long, alias = "issued-authority-secret", env = "DRAGNET_ISSUED_AUTHORITY_SECRET", value_name = "NAME")]
    pub issued_ca_secret: Option<String>,

    /// Number of clusters that are updated at once after an operator upgrade
    #[arg(long, env = "DRAGNET_UPGRADES_AT_A_TIME", value_name = "N", default_value_t = 1)]
    #[arg(alias = "upgrades-at-a-time")]
    pub max_concurrent_upgrades: u32,

    /// Mode of the admission webhook that validates specs and rules
    #[arg(long, env = "DRAGNET_WEBHOOK", value_enum, default_value = "off")]
    pub webhook: WebhookMode,

    /// Listen address of the webhook
    #[arg(long, env = "DRAGNET_WEBHOOK_LISTEN", value_name = "IP:PORT", default_value = "[::]:9443")]
    pub webhook_listen: SocketAddr,

    /// Service through which the API server reaches the webhook
    #[arg(long, env = "DRAGNET_WEBHOOK_SERVICE", value_name = "NAME", default_value = "dragnet-operator")]
    pub webhook_service: String,

    /// ValidatingWebhookConfiguration into which the operator injects its CA bundle
    #[arg(long, env = "DRAGNET_WEBHOOK_CONFIGURATION", value_name = "NAME", default_value = "dragnet-operator")]
    pub webhook_configuration: String,

    /// Secret for the webhook certificate that the operator issues
    #[arg(long, env = "DRAGNET_WEBHOOK_SECRET", value_name = "NAME", default_value = "dragnet-operator-webhook")]
    pub webhook_secret: String,

    /// Directory with tls.crt and tls.key, for a mounted webhook certificate
    #[arg(long, env = "DRAGNET_WEBHOOK_CERTIFICATES", value_name = "DIR", default_value = "/etc/dragnet/webhook")]
    pub webhook_certificates: PathBuf,

    /// Duration of the leader election Lease, from 6s to 1h; a number without a unit is seconds
    #[arg(long, env = "DRAGNET_LEASE_SECONDS", value_name = "DURATION", default_value = "30s")]
    #[arg(alias = "lease-seconds", value_parser = parse_lease_duration)]
    pub lease_duration: Duration,

    /// OTLP endpoint for traces, including those of managed pods
    #[arg(long, env = "OTEL_EXPORTER_OTLP_ENDPOINT", value_name = "URL", hide = true)]
    pub tracing_endpoint: Option<String>,

    /// OTLP protocol: `grpc` or `http/protobuf`
    #[arg(long, env = "OTEL_EXPORTER_OTLP_PROTOCOL", value_name = "NAME", hide = true)]
    pub tracing_protocol: Option<String>,

    /// Memory limit of this container; rule compilers may use the part that is not reserved for the operator itself
    /// [default: unlimited]
    #[arg(long, env = "DRAGNET_MEMORY_MIB", value_name = "MIB")]
    pub memory_mib: Option<u64>,

    /// Fail points at which to exit, for crash tests: `all`, or comma-separated names
    #[arg(long, env = "DRAGNET_FAIL_POINTS", value_name = "NAMES", hide = true)]
    pub fail_points: Option<String>,

    #[command(flatten)]
    pub metrics_args: service::MetricsAuthArgs,

    #[command(flatten)]
    pub telemetry: telemetry::Args,
}

#[derive(Debug, Subcommand)]
pub enum Task {
    /// Poll a URL until it returns 200, and print the response
    Probe {
        /// http://HOST:PORT/PATH
        url: String,
        /// Time to keep polling, such as 2m; a number without a unit is seconds
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = types::parse::duration_or_secs)]
        wait: Duration,
    },
    /// List the fail points that DRAGNET_FAIL_POINTS accepts
    FailPoints,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum WebhookMode {
    /// Use a certificate that the operator issues and rotates
    Own,
    /// Use a mounted certificate
    Mounted,
    /// Disable the webhook; compile errors appear in the status
    Off,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid --image-pull-policy {0:?}; use Always, IfNotPresent or Never")]
    PullPolicy(String),
    #[error("--image (DRAGNET_IMAGE) is required: it is the default image of managed pods")]
    NoImage,
    #[error("--watch-namespaces has an invalid namespace name {0:?}")]
    Namespace(String),
    #[error("--network-peers must be JSON with lists of NetworkPolicy peers for operator, clients and metrics")]
    Peers(#[source] serde_json::Error),
    #[error("unknown fail point {0:?}; `operator fail-points` lists them")]
    FailPoint(String),
}

/// Validated configuration of the operator.
#[derive(Clone, Debug)]
pub struct Config {
    pub settings: Settings,
    pub pod_name: String,
    pub pod_namespace: String,
    pub lease: String,
    pub lease_duration: Duration,
    pub http_listen: SocketAddr,
    /// Authentication for the metrics endpoint.
    pub metrics_args: MetricsAuthArgs,
    pub webhook: Webhook,
    pub memory_mib: Option<u64>,
    /// Enabled fail points. Empty except in tests.
    pub fail_points: Vec<&'static str>,
}

/// The part of the configuration that controllers use.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    pub image: String,
    pub image_pull_policy: Option<String>,
    pub image_pull_secrets: Vec<String>,
    /// Architectures that the image supports. If the list is empty, the resource's `status.architecture` applies. If
    /// that field is not set either, pods may run on any architecture.
    pub architectures: Vec<String>,
    /// Whether the cluster assigns the user and group IDs of pods.
    pub assigned_users: bool,
    /// Labels and annotations for every object that the operator creates. A resource's own take precedence.
    pub common_metadata: CommonMetadata,
    /// Whether the cluster lacks IPv6.
    pub ipv4_only: bool,
    /// Watched namespaces. Empty means all.
    pub namespaces: Vec<String>,
    /// NetworkPolicy peers for new pods. `None` means no policy.
    pub network_peers: Option<Peers>,
    /// Default authentication mode of new clusters.
    pub access: Access,
    /// Location of the CA for member, worker and user certificates.
    pub ca: CaLocation,
    pub max_concurrent_upgrades: usize,
    /// Path of the bearer token that is required to read the metrics of the operator and of its managed pods.
    pub metrics_token: Option<PathBuf>,
    /// Whether the metrics endpoints of the operator and of its managed pods require TLS.
    pub metrics_tls: bool,
    /// Whether the admission webhook is enabled.
    pub webhook: bool,
    /// OTLP endpoint for the traces of managed pods.
    pub tracing_endpoint: Option<String>,
    pub tracing_protocol: Option<String>,
}

impl Settings {
    /// Returns the wildcard address on which pods listen. IPv4-only clusters use `0.0.0.0`, because an image without
    /// dual-stack support cannot bind `[::]` on their nodes.
    pub(crate) fn wildcard_address(&self) -> &'static str {
        if self.ipv4_only { "0.0.0.0" } else { "[::]" }
    }

    /// Returns whether the operator signs users' CertificateSigningRequests. These requests are cluster-scoped, so the
    /// operator signs them only if it watches all namespaces.
    pub(crate) fn signs_user_certs(&self) -> bool {
        self.namespaces.is_empty()
    }
}

/// Settings of the admission webhook.
#[derive(Clone, Debug)]
pub struct Webhook {
    pub mode: WebhookMode,
    pub listen: SocketAddr,
    pub namespace: String,
    pub service: String,
    pub configuration: String,
    pub secret: String,
    pub certificates: PathBuf,
    /// Labels and annotations for `secret`.
    pub metadata: CommonMetadata,
}

impl Config {
    /// Validates the arguments. An error is permanent, so restarting does not help.
    pub fn from_args(args: Args) -> Result<Self, Error> {
        let Args {
            task: _,
            image,
            image_pull_policy,
            image_pull_secrets,
            architectures,
            assigned_users,
            common_labels,
            common_annotations,
            watch_namespaces,
            pod_name,
            pod_namespace,
            pod_ips,
            lease,
            http_listen,
            default_access,
            network_peers,
            ca_secret,
            issued_ca_secret,
            max_concurrent_upgrades,
            webhook,
            webhook_listen,
            webhook_service,
            webhook_configuration,
            webhook_secret,
            webhook_certificates,
            lease_duration,
            tracing_endpoint,
            tracing_protocol,
            memory_mib,
            fail_points,
            metrics_args,
            telemetry: _,
        } = args;
        let image_pull_policy = image_pull_policy.filter(|policy| !policy.is_empty());
        if let Some(policy) = &image_pull_policy
            && !["Always", "IfNotPresent", "Never"].contains(&policy.as_str())
        {
            return Err(Error::PullPolicy(policy.clone()));
        }
        let namespaces = non_empty(watch_namespaces);
        if let Some(namespace) = namespaces.iter().find(|namespace| !is_label(namespace)) {
            return Err(Error::Namespace(namespace.clone()));
        }
        let pod_ips = non_empty(pod_ips);
        let fail_points = match fail_points.filter(|names| !names.is_empty()) {
            Some(names) => fail_point::parse(&names).map_err(Error::FailPoint)?,
            None => Vec::new(),
        };
        let common_metadata = CommonMetadata {
            labels: common_labels.unwrap_or_default(),
            annotations: common_annotations.unwrap_or_default(),
        };
        let settings = Settings {
            image: image.filter(|image| !image.is_empty()).ok_or(Error::NoImage)?,
            image_pull_policy,
            image_pull_secrets: non_empty(image_pull_secrets),
            architectures: non_empty(architectures),
            assigned_users,
            common_metadata: common_metadata.clone(),
            ipv4_only: !pod_ips.is_empty() && !pod_ips.iter().any(|ip| ip.contains(':')),
            namespaces,
            network_peers: match network_peers.filter(|peers| !peers.is_empty()) {
                Some(peers) => Some(serde_json::from_str(&peers).map_err(Error::Peers)?),
                None => None,
            },
            access: default_access,
            ca: CaLocation {
                namespace: pod_namespace.clone(),
                secret: ca_secret,
                metadata: common_metadata.clone(),
                issued: issued_ca_secret.filter(|name| !name.is_empty()),
            },
            max_concurrent_upgrades: usize::try_from(max_concurrent_upgrades.max(1)).unwrap_or(1),
            metrics_token: metrics_args.metrics_token_file.clone(),
            metrics_tls: metrics_args.metrics_tls.is_some(),
            webhook: webhook != WebhookMode::Off,
            tracing_endpoint: tracing_endpoint.filter(|endpoint| !endpoint.is_empty()),
            tracing_protocol: tracing_protocol.filter(|protocol| !protocol.is_empty()),
        };
        let webhook = Webhook {
            mode: webhook,
            listen: webhook_listen,
            namespace: pod_namespace.clone(),
            service: webhook_service,
            configuration: webhook_configuration,
            secret: webhook_secret,
            certificates: webhook_certificates,
            metadata: common_metadata,
        };
        Ok(Self {
            settings,
            pod_name,
            pod_namespace,
            lease,
            lease_duration,
            http_listen,
            metrics_args,
            webhook,
            memory_mib,
            fail_points,
        })
    }
}

impl Webhook {
    /// Returns the webhook's configuration, or `None` if it is disabled.
    pub fn config(self) -> Option<webhook::Config> {
        let Self { mode, listen, namespace, service, configuration, secret, certificates, metadata } = self;
        let mode = match mode {
            WebhookMode::Own => webhook::Mode::Own { namespace, secret, configuration, service, metadata },
            WebhookMode::Mounted => webhook::Mode::Mounted { dir: certificates },
            WebhookMode::Off => return None,
        };
        Some(webhook::Config { mode, listen })
    }
}

fn parse_lease_duration(text: &str) -> Result<Duration, String> {
    let duration = types::parse::duration_or_secs(text).map_err(|error| error.to_string())?;
    let is_in_range = (Duration::from_secs(6)..=Duration::from_secs(3600)).contains(&duration);
    is_in_range.then_some(duration).ok_or_else(|| "must be between 6s and 1h".to_owned())
}

/// Parses labels or annotations, and rejects reserved keys.
fn parse_metadata(text: &str) -> Result<BTreeMap<String, String>, String> {
    let entries: BTreeMap<String, String> =
        serde_json::from_str(text).map_err(|error| format!("must be a JSON object with string values: {error}"))?;
    match entries.keys().find(|key| CommonMetadata::is_reserved(key)) {
        Some(key) => Err(format!("the key {key} is reserved for Dragnet or Kubernetes; remove it")),
        None => Ok(entries),
    }
}

/// Removes empty names. An empty environment variable parses as a list with one empty name.
fn non_empty(names: Vec<String>) -> Vec<String> {
    names.into_iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect()
}

fn is_label(name: &str) -> bool {
    name.len() <= 63
        && name.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(flags: &[&str]) -> Result<Config, Error> {
        Config::from_args(Args::try_parse_from([&["operator"], flags].concat()).unwrap())
    }

    #[test]
    fn image_is_required() {
        assert!(matches!(config(&[]), Err(Error::NoImage)));
        assert_eq!(config(&["--image", "dragnet:1"]).unwrap().settings.image, "dragnet:1");
    }

    #[test]
    fn old_flag_names_are_aliases() {
        let new = "--ca-secret=a --issued-ca-secret=b --max-concurrent-upgrades=3 --lease-duration=2m";
        let old = "--authority-secret=a --issued-authority-secret=b --upgrades-at-a-time=3 --lease-seconds=120";
        for flags in [new, old] {
            let flags: Vec<_> = flags.split(' ').chain(["--image=i"]).collect();
            let Config { settings, lease_duration, .. } = config(&flags).unwrap();
            assert_eq!((settings.ca.secret.as_str(), settings.ca.issued.as_deref()), ("a", Some("b")));
            assert_eq!((settings.max_concurrent_upgrades, lease_duration.as_secs()), (3, 120));
        }
    }

    #[test]
    fn lease_duration_is_bounded() {
        let accepted = ["5", "6", "1h", "3601", "soon"].map(|text| parse_lease_duration(text).is_ok());
        assert_eq!(accepted, [false, true, true, false, false]);
    }

    #[test]
    fn empty_variables_are_ignored() {
        let config = config(&["--image", "i", "--image-pull-policy", "", "--watch-namespaces", ""]).unwrap();
        assert_eq!((config.settings.image_pull_policy, config.settings.namespaces), (None, Vec::new()));
    }

    #[test]
    fn pods_listen_on_the_operators_address_families() {
        let listen = |ips: &str| config(&["--image", "i", "--pod-ips", ips]).unwrap().settings.wildcard_address();
        assert_eq!((listen("10.0.0.1"), listen("10.0.0.1,fd00::1"), listen("fd00::1")), ("0.0.0.0", "[::]", "[::]"));
        assert_eq!(config(&["--image", "i"]).unwrap().settings.wildcard_address(), "[::]");
    }

    #[test]
    fn errors_name_the_invalid_value() {
        let error = |flags: &[&str]| config(&[&["--image", "i"], flags].concat()).unwrap_err().to_string();
        assert!(error(&["--image-pull-policy", "Sometimes"]).contains("\"Sometimes\""));
        assert!(error(&["--watch-namespaces", "a,B"]).contains("\"B\""));
        assert!(error(&["--fail-points", "nowhere"]).contains("\"nowhere\""));
    }
}
