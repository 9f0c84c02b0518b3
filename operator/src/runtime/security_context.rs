//! Builds the security contexts of pods and containers: restrictive defaults, with the user's fields merged over them.

use crd::PodOverrides;
use k8s_openapi::{
    DeepMerge as _,
    api::core::v1::{Capabilities, PodSecurityContext, SeccompProfile, SecurityContext},
};

use crate::config::Settings;

/// User ID of all containers, unless the cluster assigns IDs per namespace.
const USER_ID: i64 = 65532;

pub(super) fn for_pod(settings: &Settings, overrides: &PodOverrides) -> PodSecurityContext {
    let ids = (!settings.assigned_users).then_some(USER_ID);
    let mut context = PodSecurityContext {
        fs_group: ids,
        fs_group_change_policy: Some("OnRootMismatch".to_owned()),
        run_as_group: ids,
        run_as_non_root: Some(true),
        run_as_user: ids,
        seccomp_profile: Some(SeccompProfile { type_: "RuntimeDefault".to_owned(), localhost_profile: None }),
        ..PodSecurityContext::default()
    };
    context.merge_from(overrides.security_context.clone().unwrap_or_default());
    context
}

pub(super) fn for_container(overrides: &PodOverrides) -> SecurityContext {
    // A container's value takes precedence, so the default must not hide the one that the user gave the pod.
    let run_as_non_root = overrides.security_context.as_ref().and_then(|pod| pod.run_as_non_root);
    let mut context = SecurityContext {
        allow_privilege_escalation: Some(false),
        capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
        read_only_root_filesystem: Some(true),
        run_as_non_root: run_as_non_root.or(Some(true)),
        ..SecurityContext::default()
    };
    context.merge_from(overrides.container_security_context.clone().unwrap_or_default());
    context
}

/// Returns whether Kubernetes' reason why a pod does not start points to its security context.
pub(super) fn is_cause_of(problem: &str) -> bool {
    let problem = problem.to_lowercase();
    ["securitycontext", "runasuser", "runasnonroot", "seccomp", "apparmor", "sysctl"]
        .iter()
        .any(|word| problem.contains(word))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::runtime::pods::remedy;

    fn contexts(overrides: Value) -> (Value, Value) {
        let overrides = serde_json::from_value(overrides).unwrap();
        (json!(for_pod(&Settings::default(), &overrides)), json!(for_container(&overrides)))
    }

    #[test]
    fn each_field_replaces_only_its_own_default() {
        let profile = json!({ "type": "Localhost", "localhostProfile": "scanner.json" });
        let (pod, container) = contexts(json!({
            "securityContext": { "runAsUser": 1000, "supplementalGroups": [7], "seccompProfile": profile },
            "containerSecurityContext": { "capabilities": { "add": ["NET_BIND_SERVICE"] } },
        }));
        let expected = json!({
            "runAsUser": 1000, "runAsGroup": 65532, "fsGroup": 65532, "fsGroupChangePolicy": "OnRootMismatch",
            "runAsNonRoot": true, "supplementalGroups": [7], "seccompProfile": profile,
        });
        assert_eq!(pod, expected);
        let expected = json!({
            "capabilities": { "add": ["NET_BIND_SERVICE"], "drop": ["ALL"] },
            "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "runAsNonRoot": true,
        });
        assert_eq!(container, expected);
    }

    #[test]
    fn containers_follow_the_pods_run_as_non_root() {
        let (pod, container) = contexts(json!({ "securityContext": { "runAsUser": 0, "runAsNonRoot": false } }));
        assert_eq!((&pod["runAsNonRoot"], &container["runAsNonRoot"]), (&json!(false), &json!(false)));
    }

    #[test]
    fn rejected_security_context_is_diagnosed() {
        for problem in [
            "pod x: CreateContainerConfigError: container's runAsUser breaks non-root policy",
            "pod x: CreateContainerConfigError: container has runAsNonRoot and image will run as root",
            "pod x: CreateContainerError: cannot load seccomp profile \"/var/lib/kubelet/seccomp/scanner.json\"",
            "cannot create pods: violates PodSecurity \"restricted:latest\": must set securityContext.capabilities.drop",
        ] {
            assert!(remedy(problem, None, &[]).contains("spec.pods.securityContext"), "{problem}");
        }
    }
}
