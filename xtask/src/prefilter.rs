//! `cargo xtask prefilter`: tests generated rules on generated files, with more cases than the test suite runs.

use anyhow::Result;

use crate::process::cargo;

/// Default numbers of generated test cases. The values are the full budgets of the prefilter's tests.
const SEEDS: u64 = 240;
const FILES: u64 = 4_000;
const GUIDE_SEEDS: u64 = 40;
const YARA_X_SEEDS: u64 = 60;

pub(crate) fn run(times: u64) -> Result<()> {
    let test = [
        "test",
        "--workspace",
        "--test",
        "it",
        "--",
        "--nocapture",
        "preconditions::",
        "forms::",
        "guided::",
        "yara_x::",
    ];
    let more = |usual: u64| usual.saturating_mul(times).to_string();
    cargo(&test)
        .with_env("DRAGNET_NEED_SEEDS", &more(SEEDS))
        .with_env("DRAGNET_FORM_FILES", &more(FILES))
        .with_env("DRAGNET_GUIDE_SEEDS", &more(GUIDE_SEEDS))
        .with_env("DRAGNET_YARA_X_SEEDS", &more(YARA_X_SEEDS))
        .run()
}
