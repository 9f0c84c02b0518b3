//! Enforces the allowed dependencies between crates. Checking the manifests is enough, because a crate can use only the
//! dependencies that its manifest lists.

use anyhow::Result;

use crate::workspace::{Dependency, Package, Workspace};

/// Allowed `[dependencies]` of the pure core crates, which do no I/O. They may use data types and formats, but nothing
/// that uses a clock, disk or socket.
const ALLOWED: &[(&str, &[&str])] = &[
    ("types", &["aws-lc-rs", "hex", "serde", "thiserror", "utoipa"]),
    ("scheduling", &["rmp-serde", "roaring", "serde", "thiserror", "types"]),
    ("supervision", &["types"]),
];

/// Forbidden dependencies of each crate, with the reason.
const FORBIDDEN: &[(&str, &[&str], &str)] = &[
    ("protocol", &["scheduling", "supervision"], "wire types must not depend on the state machines"),
    ("corpus", &["tokio", "tonic"], "it does no network I/O"),
    ("crd", &["tokio", "tonic"], "it only defines resource types"),
    ("findings", &["tokio", "tonic"], "it does no network I/O"),
    ("findings-index", &["tokio", "tonic"], "its calls block, so callers choose the thread"),
    ("rules", &["tokio", "tonic"], "it does no network I/O"),
    ("shard", &["tokio", "tonic", "store", "dataset"], "its calls block, so callers choose the thread"),
    ("dataset", &["tonic", "redis"], "kv-server serves datasets"),
    ("authoring", &["clap", "indicatif"], "it returns values and prints nothing"),
    ("reports", &["clap", "indicatif"], "it returns values and prints nothing"),
    ("client", &["clap", "indicatif"], "it returns values and prints nothing"),
    ("sql", &["clap", "indicatif", "rustyline"], "it returns values and prints nothing"),
    ("local-scan", &["clap", "indicatif"], "it returns values and prints nothing"),
    ("store", &["shard", "dataset", "tonic"], "it treats objects as opaque bytes"),
];

/// Dependencies that only one crate may use, even in tests.
const EXCLUSIVE: &[(&str, &str)] = &[("rocksdb", "shard")];

/// The multi-call binary, which only dispatches to the other programs' entry points.
const MULTI_CALL_BINARY: &str = "dragnet";

/// The packages that have the executables of other programs. No other package may depend on a program crate.
const ENTRY_POINTS: [&str; 2] = [MULTI_CALL_BINARY, "standalone"];

/// Kubernetes client crates. Only the operator needs them, so they must stay out of the multi-call binary.
const KUBERNETES_CLIENTS: &[&str] = &["kube", "kube-client", "kube-runtime"];

/// The directory of library crates. Every crate outside it is a program.
const LIBRARY_DIR: &str = "crates";

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let is_shared = |package: &Package| workspace.dir(package).starts_with(LIBRARY_DIR);
    let members: Vec<&Package> = workspace.members().collect();
    let programs: Vec<&str> =
        members.iter().filter(|member| !is_shared(member)).map(|member| member.name.as_str()).collect();
    let ours: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();

    let mut problems: Vec<String> = bundled(&members).into_iter().flat_map(kubernetes_clients).collect();
    for member in members {
        problems.extend(unlisted_dependencies(member));
        problems.extend(forbidden_dependencies(member));
        problems.extend(exclusive_dependencies(member));
        problems.extend(program_dependencies(member, &programs));
        if member.name == "telemetry" {
            problems.extend(workspace_dependencies(member, &ours));
        }
    }
    Ok(problems)
}

fn unlisted_dependencies(package: &Package) -> Vec<String> {
    let Some((name, allowed)) = ALLOWED.iter().find(|(name, _)| *name == package.name) else { return Vec::new() };
    let beyond = normal_dependencies(package).filter(|dependency| !allowed.contains(&dependency.name.as_str()));
    beyond
        .map(|dependency| format!("{name} is a pure core and may use only {allowed:?}, not {}", dependency.name))
        .collect()
}

fn forbidden_dependencies(package: &Package) -> Vec<String> {
    let Some((name, forbidden, reason)) = FORBIDDEN.iter().find(|(name, ..)| *name == package.name) else {
        return Vec::new();
    };
    let found = normal_dependencies(package).filter(|dependency| forbidden.contains(&dependency.name.as_str()));
    found.map(|dependency| format!("{name} must not depend on {}: {reason}", dependency.name)).collect()
}

fn exclusive_dependencies(package: &Package) -> Vec<String> {
    let others = EXCLUSIVE.iter().filter(|(dependency, owner)| {
        package.name != *owner && package.dependencies.iter().any(|used| used.name == *dependency)
    });
    others.map(|(dependency, owner)| format!("{} must not use {dependency}: only {owner} may", package.name)).collect()
}

/// Reports each dependency of `package` on a program crate. Such dependencies are forbidden: programs communicate only
/// over the network, and tests start the real binaries.
fn program_dependencies(package: &Package, programs: &[&str]) -> Vec<String> {
    let found = package.dependencies.iter().filter(|dependency| programs.contains(&dependency.name.as_str()));
    found
        .filter(|_| !ENTRY_POINTS.contains(&package.name.as_str()))
        .map(|dependency| {
            format!("{} depends on {}: programs communicate only over the network", package.name, dependency.name)
        })
        .collect()
}

/// Returns the workspace crates that are compiled into the multi-call binary.
fn bundled<'a>(members: &[&'a Package]) -> Vec<&'a Package> {
    let (mut bundled, mut pending) = (Vec::<&Package>::new(), vec![MULTI_CALL_BINARY]);
    while let Some(name) = pending.pop() {
        if let Some(&member) = members.iter().find(|member| member.name == name)
            && !bundled.iter().any(|known| known.name == name)
        {
            bundled.push(member);
            pending.extend(normal_dependencies(member).map(|dependency| dependency.name.as_str()));
        }
    }
    bundled
}

fn kubernetes_clients(package: &Package) -> Vec<String> {
    let found =
        normal_dependencies(package).filter(|dependency| KUBERNETES_CLIENTS.contains(&dependency.name.as_str()));
    found
        .map(|dependency| {
            format!(
                "{} must not depend on {}: {MULTI_CALL_BINARY} would include a Kubernetes client; use kube-core",
                package.name, dependency.name
            )
        })
        .collect()
}

fn workspace_dependencies(package: &Package, ours: &[&str]) -> Vec<String> {
    let found = package.dependencies.iter().filter(|dependency| ours.contains(&dependency.name.as_str()));
    found
        .map(|dependency| format!("{} must not depend on the workspace crate {}", package.name, dependency.name))
        .collect()
}

fn normal_dependencies(package: &Package) -> impl Iterator<Item = &Dependency> {
    package.dependencies.iter().filter(|dependency| dependency.kind.is_none())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn accepts_allowed_dependencies() {
        let scheduling = package("crates/scheduling", &["types", "roaring"]);
        let orchestrator = package("orchestrator", &["scheduling", "tokio"]);
        assert_eq!(problems([package("crates/types", &["serde"]), scheduling, orchestrator]), [""; 0]);
    }

    #[test]
    fn a_pure_core_may_not_use_tokio() {
        let problems = problems([package("crates/scheduling", &["types", "tokio"])]);
        assert!(problems[0].contains("scheduling is a pure core") && problems[0].contains("not tokio"), "{problems:?}");
    }

    #[test]
    fn a_pure_core_may_test_with_anything() {
        let mut scheduling = package("crates/scheduling", &["proptest"]);
        scheduling.dependencies[0].kind = Some("dev".to_owned());
        assert_eq!(problems([scheduling]), [""; 0]);
    }

    #[test]
    fn formats_may_not_use_the_network() {
        let problems = problems([package("crates/rules", &["tonic"])]);
        assert_eq!(problems, ["rules must not depend on tonic: it does no network I/O"]);
    }

    #[test]
    fn only_shard_may_use_rocksdb() {
        let problems = problems([package("crates/shard", &["rocksdb"]), package("kv-server", &["shard", "rocksdb"])]);
        assert_eq!(problems, ["kv-server must not use rocksdb: only shard may"]);
    }

    #[test]
    fn programs_may_not_use_one_another() {
        let problems = problems([package("orchestrator", &[]), package("cli", &["orchestrator"])]);
        assert_eq!(problems, ["cli depends on orchestrator: programs communicate only over the network"]);
    }

    #[test]
    fn only_entry_points_may_depend_on_programs() {
        for name in ENTRY_POINTS {
            assert_eq!(problems([package("orchestrator", &[]), package(name, &["orchestrator"])]), [""; 0]);
        }
        let problems = problems([package("dragnet", &[]), package("orchestrator", &["dragnet"])]);
        assert_eq!(problems, ["orchestrator depends on dragnet: programs communicate only over the network"]);
    }

    #[test]
    fn a_shared_crate_may_not_use_a_program() {
        let problems = problems([package("scan-worker", &[]), package("crates/engine", &["scan-worker"])]);
        assert_eq!(problems, ["engine depends on scan-worker: programs communicate only over the network"]);
    }

    #[test]
    fn the_bundle_may_not_include_a_kubernetes_client() {
        let with_crd_using = |dependency| {
            problems([
                package("dragnet", &["cli"]),
                package("cli", &["crd"]),
                package("crates/crd", &["k8s-openapi", dependency]),
                package("operator", &["crd", "kube"]),
            ])
        };
        assert_eq!(with_crd_using("kube-core"), [""; 0]);
        assert_eq!(
            with_crd_using("kube"),
            ["crd must not depend on kube: dragnet would include a Kubernetes client; use kube-core"]
        );
    }

    #[test]
    fn telemetry_may_not_use_workspace_crates() {
        let problems = problems([package("crates/types", &[]), package("crates/telemetry", &["types", "tracing"])]);
        assert_eq!(problems, ["telemetry must not depend on the workspace crate types"]);
    }

    fn problems<const N: usize>(packages: [Package; N]) -> Vec<String> {
        let workspace = Workspace { packages: packages.into(), workspace_root: PathBuf::from("/repo") };
        check(&workspace).unwrap()
    }

    fn package(dir: &str, dependencies: &[&str]) -> Package {
        let dir = PathBuf::from("/repo").join(dir);
        let dependency = |name: &&str| Dependency { name: (*name).to_owned(), kind: None };
        Package {
            name: dir.file_name().unwrap().to_str().unwrap().to_owned(),
            source: None,
            manifest_path: dir.join("Cargo.toml"),
            dependencies: dependencies.iter().map(dependency).collect(),
            targets: Vec::new(),
        }
    }
}
