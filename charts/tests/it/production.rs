//! Checks that the production example is valid. An end-to-end test applies it.

use std::fs;

use charts::documents;

use crate::monitoring::root;

#[test]
fn every_resource_is_valid_and_in_the_namespace_that_gets_network_policies() {
    let read = |name: &str| {
        let text = fs::read_to_string(root().join("examples/production").join(name)).unwrap();
        documents(&text).unwrap()
    };
    let namespace = read("namespace.yaml").remove(0);
    let values = read("values.yaml").remove(0);
    assert_eq!(values.0["networkPolicy"]["operandNamespaces"][0], namespace.name());
    for object in read("dragnet.yaml") {
        assert_eq!(crd::manifest::check(&object.0), Some(Vec::new()), "{}", object.kind());
        assert_eq!(object.namespace(), namespace.name(), "{}", object.kind());
    }
}
