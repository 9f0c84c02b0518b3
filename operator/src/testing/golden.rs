//! Compares objects with the golden files in `testdata/`.
//!
//! After an intended change, run `DRAGNET_UPDATE_GOLDEN=1 cargo test` and review the diff.

use serde_json::Value;

/// Panics if `actual` differs from `testdata/<name>.json`.
pub(crate) fn check(name: &str, actual: &Value) {
    let mut actual = actual.clone();
    actual.sort_all_objects();
    let text = format!("{actual:#}\n");
    let path = testkit::package_path(format!("testdata/{name}.json"));
    if std::env::var_os("DRAGNET_UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    assert!(
        text == std::fs::read_to_string(&path).unwrap_or_default(),
        "testdata/{name}.json differs; the actual output is:\n{text}"
    );
}
