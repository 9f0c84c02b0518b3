//! Settings of the HTTP proxy for outbound connections.

use kube_derive::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::LocalRef;

/// An HTTP proxy for outbound connections. It does not apply to object storage.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Proxy {
    /// URL of the proxy, such as `http://proxy.example.com:3128`.
    #[schemars(length(max = 300))]
    #[x_kube(validation = ("self.matches('^https?://[^/?#@ ]+/?$')", "proxy.url must be http://host:port or https://host:port, without a path; put credentials in proxy.credentialsSecret"))]
    pub url: String,
    /// Secret with the keys `username` and `password`, for Basic authentication. Default: no authentication.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials_secret: Option<LocalRef>,
    /// Secret whose `ca.crt` key holds the CA certificates, in PEM format, of a proxy that uses or inspects TLS. They
    /// are trusted in addition to the usual CAs, on proxied connections only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_secret: Option<LocalRef>,
    /// Host names, IP addresses and CIDR ranges that are contacted directly. A name includes its subdomains. Services
    /// of this Kubernetes cluster are contacted directly if their URL's host includes `.svc`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 253)))]
    #[x_kube(validation = ("self.all(host, host.matches('^([*]?[.])?[A-Za-z0-9_][-A-Za-z0-9_.]*$') || isIP(host) || isCIDR(host))", "each entry of proxy.noProxy must be one host name, IP address or CIDR range, without a port; to bypass the proxy for all hosts, remove proxy"))]
    pub no_proxy: Vec<String>,
    /// Host names that only the proxy can resolve. A name includes its subdomains. Dragnet does not check the addresses
    /// of these hosts, and relies on the proxy's own rules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 253)))]
    #[x_kube(validation = ("self.all(host, host.matches('^([*]?[.])?[A-Za-z0-9_][-A-Za-z0-9_.]*$') && !isIP(host))", "each entry of proxy.trustedHosts must be one host name such as example.com, without a port"))]
    pub trusted_hosts: Vec<String>,
}
