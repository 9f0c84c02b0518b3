//! A test helper that runs the Argo CD health check on a resource's status.
//!
//! The script comes from `docs/operations/kubernetes-install.md`, and runs in Argo CD's Lua interpreter.

use std::{fs, process::Command};

use crd::{Condition, Kind};
use jiff::Timestamp;
use serde_json::{Value, json};
use testcluster::Checkout;
use testkit::skip;

use crate::runtime::conditions::{self, ConditionUpdate};

/// Asserts that Argo CD reports the health `expected` for these condition updates.
pub(crate) fn assert_health(kind: Kind, updates: &[ConditionUpdate], expected: &str) {
    let conditions = conditions::merge(kind, &[], updates, Some(4), Timestamp::UNIX_EPOCH);
    assert_conditions_health(kind, &conditions, expected);
}

/// Asserts that Argo CD reports the health `expected` for an object with these conditions. The conditions must describe
/// generation 4 of the object.
pub(crate) fn assert_conditions_health(kind: Kind, conditions: &[Condition], expected: &str) {
    let object =
        |generation: u32| json!({ "metadata": { "generation": generation }, "status": { "conditions": conditions } });
    let location = Checkout::find().unwrap();
    let program = match location.program("glua") {
        Ok(program) => program,
        Err(reason) => return skip(reason),
    };
    let page = fs::read_to_string(location.repository().join("docs/operations/kubernetes-install.md")).unwrap();
    let (_, check) = page.split_once("health.lua: |\n").expect("the page has a health check");
    let (check, _) = check.split_once("```").unwrap();
    // The second object has a generation that the operator has not observed yet, so it must be `Progressing`.
    let script = format!(
        "local function check(obj)\n{check}\nend\nfor _, obj in ipairs({}) do\n  local health = check(obj)\n  \
         print(health.status .. \": \" .. health.message)\nend",
        to_lua(&json!([object(4), object(5)]))
    );
    let file = tempfile::Builder::new().suffix(".lua").tempfile().unwrap();
    fs::write(file.path(), script).unwrap();
    let mut command = Command::new(program);
    command.arg(file.path());
    let printed = testcluster::run(command, None).unwrap();
    let statuses: Vec<_> = printed.lines().map(|line| line.split_once(": ").unwrap().0).collect();
    assert_eq!(statuses, [expected, "Progressing"], "{kind}: {printed}");
}

fn to_lua(value: &Value) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::String(text) => format!("{text:?}"),
        Value::Array(items) => format!("{{{}}}", items.iter().map(to_lua).collect::<Vec<_>>().join(",")),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, value)| format!("[{name:?}]={}", to_lua(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
        plain => plain.to_string(),
    }
}
