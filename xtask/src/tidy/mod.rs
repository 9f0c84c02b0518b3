//! Repository rules that the compiler cannot check. Each check returns one message per violation.

mod architecture;
mod checkout_path;
mod code;
mod crate_table;
mod debug_assertions;
mod doc_tests;
mod features;
mod layers;
mod lints;
mod locks;
mod log_fields;
mod orphans;
mod outside_inputs;
mod parsers;
mod scripts;
mod version;

use anyhow::{Result, ensure};

pub(crate) use self::scripts::shell_of;
use crate::charts;
use crate::mutations;
use crate::workspace::Workspace;

type Check = fn(&Workspace) -> Result<Vec<String>>;

const CHECKS: &[(&str, Check)] = &[
    ("every .rs file is part of a build", orphans::check),
    ("crates have only allowed dependencies", crate_table::check),
    ("parsers of untrusted input are used only in the sandbox", parsers::check),
    ("imports between the orchestrator's modules go one way", layers::check),
    ("the demo and the tests use the same dependency features", features::check),
    ("every crate inherits the workspace's lints", lints::check),
    ("every example in the documentation is run", doc_tests::check),
    ("every debug assertion is run", debug_assertions::check),
    ("mutexes are locked with `locked`", locks::check),
    ("ARCHITECTURE.md lists every crate", architecture::check),
    ("no log field has a reserved name", log_fields::check),
    ("no program or test contains the checkout's path", checkout_path::check),
    ("no crate compiles a file outside its directory", outside_inputs::check),
    ("charts and their documentation are current", charts::check),
    ("the changelog, charts and examples have the current version", version::check),
    ("shell scripts have valid syntax", scripts::check),
    ("mutation patches still apply", mutations::check),
];

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let mut problems = 0;
    for (rule, check) in CHECKS {
        let found = check(workspace)?;
        eprintln!("{} {rule}", if found.is_empty() { "ok    " } else { "FAILED" });
        for problem in &found {
            eprintln!("       {problem}");
        }
        problems += found.len();
    }
    ensure!(problems == 0, "tidy found {problems} problems");
    Ok(())
}
