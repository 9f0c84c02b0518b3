//! Tests `dragnet router` and `dragnet up --cells` with real cells.

pub(crate) mod certificates;
mod commands;
mod grpc;
mod outages;
mod triage;
mod up;

use std::collections::BTreeMap;

use serde_json::Value;
use testkit::free_ports;

use crate::cluster::{ALL_PORTS, Cluster, eventually};

const RULE: &str = r#"rule needle { strings: $a = "needle" condition: $a }"#;

/// Starts a site with the cells `a` and `b`.
pub(crate) fn start_site() -> Cluster {
    let mut site = Cluster::unstarted(free_ports(ALL_PORTS));
    let port = site.port.to_string();
    site.up(&["--cells", "2", "--port", &port, "--scanners", "1"]);
    site
}

/// Creates a tenant on a cell, with a completed hunt whose only finding is the file `TENANT.txt`.
fn add_tenant(site: &Cluster, tenant: &str, cell: &str) {
    site.ok(&["tenant", "pin", tenant, cell]);
    site.ok(&["tenant", "unpin", tenant]);
    hunt(site, tenant);
}

fn hunt(site: &Cluster, tenant: &str) {
    let files = site.write_dir(tenant, &[(&format!("{tenant}.txt"), "a needle"), ("clean.txt", "hay")]);
    let rules = site.write_dir("words", &[("words.yar", RULE)]);
    site.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--tenant", tenant]);
    site.ok(&["rules", "push", rules.to_str().unwrap(), "--tenant", tenant]);
    site.ok(&["hunt", "watch", "--until-caught-up", "--tenant", tenant]);
}

/// Returns the names of a tenant's files with findings.
fn matched_files(site: &Cluster, tenant: &str, flags: &[&str]) -> Vec<String> {
    let findings = site.objects(&[&["findings", "--tenant", tenant], flags].concat());
    findings.iter().map(|it| it["path"].as_str().unwrap().rsplit('/').next().unwrap().to_owned()).collect()
}

/// Returns the cell of each tenant.
fn placement(site: &Cluster) -> BTreeMap<String, String> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let stored: Value = serde_json::from_slice(&std::fs::read(placement_file(site)).unwrap()).unwrap();
    let tenants = stored["tenants"].as_object().into_iter().flatten();
    tenants.map(|(tenant, placed)| (tenant.clone(), text(&placed["cell"]))).collect()
}

fn placement_file(site: &Cluster) -> std::path::PathBuf {
    site.data().join("objects/placement.json")
}

fn move_tenant(site: &Cluster, tenant: &str, cell: &str) {
    site.ok(&["tenant", "move", tenant, "--to", cell]);
    eventually("the placement has the new cell", || placement(site)[tenant] == cell);
}
