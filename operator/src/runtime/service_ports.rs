//! Builds the ports of Services.

use k8s_openapi::{api::core::v1::ServicePort, apimachinery::pkg::util::intstr::IntOrString};

/// Returns a port that never carries TLS. It targets the container port with the same name.
pub(crate) fn plaintext(name: &str, port: i32) -> ServicePort {
    let target_port = Some(IntOrString::String(name.to_owned()));
    ServicePort { name: Some(name.to_owned()), port, target_port, ..ServicePort::default() }
}

/// Returns a port that may carry TLS, which a service mesh must forward without parsing.
///
/// Without `appProtocol`, Istio treats ports named `grpc` or `http` as plaintext. The value is not `tls`, because the
/// same ports may also accept plaintext.
pub(crate) fn opaque(name: &str, port: i32) -> ServicePort {
    ServicePort { app_protocol: Some("tcp".to_owned()), ..plaintext(name, port) }
}
