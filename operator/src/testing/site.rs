//! A Site for tests of its tenants.

use crd::Site;
use serde_json::json;

/// Returns the Site `shared/main`, whose only tenant is `red`.
pub(crate) fn with_tenant_red() -> Site {
    let site = json!({
        "apiVersion": "dragnet.dev/v1alpha1", "kind": "Site",
        "metadata": { "namespace": "shared", "name": "main", "uid": "1", "generation": 1 },
        "spec": {
            "storage": { "url": "s3://dragnet/site" },
            "cells": [{ "name": "a" }],
            "tenants": [{ "namespace": "red", "allowedPrefixes": ["s3://samples/red/"] }],
        },
    });
    serde_json::from_value(site).unwrap()
}
