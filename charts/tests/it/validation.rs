//! Validates all rendered objects and examples against the Kubernetes API schemas.

use std::fs;

use charts::{Helm, Schemas, files_below};
use testcluster::Checkout;

use crate::SETS;

#[test]
#[ignore = "needs helm, kubeconform and Go; run by `make e2e`"]
fn every_rendered_object_fits_its_schema() {
    let (Some(helm), Some(schemas)) = (Helm::or_skip(), Schemas::or_skip()) else { return };
    for (set, chart, values) in SETS {
        schemas.validate(&helm.render(chart, values).unwrap()).unwrap_or_else(|error| panic!("{set}: {error:#}"));
    }
    schemas.validate(&helm.render("dragnet-crds", &[]).unwrap()).unwrap();
}

#[test]
#[ignore = "needs kubeconform and Go; run by `make e2e`"]
fn every_example_fits_its_schema() {
    let Some(schemas) = Schemas::or_skip() else { return };
    let examples = Checkout::find().unwrap().repository().join("examples");
    for file in
        ["quickstart", "tour", "uploads"].into_iter().flat_map(|dir| files_below(&examples.join(dir), "yaml").unwrap())
    {
        schemas
            .validate(&fs::read_to_string(&file).unwrap())
            .unwrap_or_else(|error| panic!("{}: {error:#}", file.display()));
    }
}

#[test]
#[ignore = "needs kubeconform and Go; run by `make e2e`"]
fn schema_violations_are_detected() {
    let Some(schemas) = Schemas::or_skip() else { return };
    let service =
        "apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec:\n  ports: [{port: 80, targetPort: http}]\n";
    schemas.validate(service).unwrap();
    for (broken, what) in [
        (service.replace("targetPort", "targetport"), "a field with a typing mistake"),
        (service.replace("80", "eighty"), "a word for a number"),
        (service.replace("kind: Service", "kind: Servant"), "a kind that is none"),
    ] {
        assert!(schemas.validate(&broken).is_err(), "{what}: {broken}");
    }
}
