//! Short schemas for embedded Kubernetes types. The full schema of `Affinity` alone would be longer than all of
//! Dragnet's own schemas together.

use schemars::{Schema, SchemaGenerator, json_schema};

/// A CEL rule that accepts a read budget: a number of bytes with an optional unit, or a percentage.
pub(crate) const IS_READ_BUDGET: &str =
    "self.matches('^((100|[0-9]{1,2}([.][0-9]{1,3})?)%|[0-9]{1,18}B?|[0-9]{1,6}[KMGT](i|iB|B))$')";

/// CEL rule that accepts the URLs of S3 and GCS buckets and of Azure containers.
pub(crate) const IS_BUCKET: &str = "self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]\
    |az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')";

/// CEL rule that accepts an HTTP or HTTPS URL without user info, a query or a fragment.
pub(crate) const IS_PLAIN_URL: &str = "self.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$')";

/// CEL rule that accepts a list of HTTP or HTTPS URLs without user info, a query or a fragment.
pub(crate) const ARE_PLAIN_URLS: &str = "self.all(item, item.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$'))";

/// CEL rule that accepts an integer, or a string that is a quantity. Only a string equals its own formatted text.
///
/// Kubernetes 1.33 ignores the `maxLength` of such a value, and estimates the cost of each pass over it for 3 MB. This
/// rule makes one pass, so 16 values take half of a rule's budget. `string(self)` and `==` would each count as another
/// pass, and kube's evaluator has no `type()`.
const IS_INTEGER_OR_QUANTITY: &str = "!(self in ['%s'.format([self])]) || isQuantity(self)";

/// CEL rule that accepts a new `orchestratorRef` unless another Orchestrator already manages the resource.
pub(crate) const KEEPS_ORCHESTRATOR: &str = "!has(self.spec.orchestratorRef) \
    || !has(oldSelf.status) || !has(oldSelf.status.orchestrator) \
    || oldSelf.status.orchestrator == self.spec.orchestratorRef.name \
    || (has(oldSelf.spec.orchestratorRef) && oldSelf.spec.orchestratorRef.name == self.spec.orchestratorRef.name)";

/// CEL rule that accepts a new storage class until a volume is bound, and afterwards only the class of that volume.
pub(crate) const KEEPS_STORAGE_CLASS: &str = "!has(oldSelf.status) || !has(oldSelf.status.volumeCapacity) \
    || (has(self.spec.volume.storageClassName) \
    ? (has(oldSelf.spec.volume.storageClassName) \
    && self.spec.volume.storageClassName == oldSelf.spec.volume.storageClassName) \
    || (has(oldSelf.status.volumeClass) && self.spec.volume.storageClassName == oldSelf.status.volumeClass) \
    : !has(oldSelf.spec.volume.storageClassName))";

/// Message of [`KEEPS_STORAGE_CLASS`].
pub(crate) const STORAGE_CLASS_IS_FIXED: &str = "spec.volume.storageClassName cannot change after volumes are \
    created, except to status.volumeClass; for another class, create a new resource and migrate to it";

/// CEL rule that rejects a change of `siteRef` once a Site or an Orchestrator manages the resource.
pub(crate) const KEEPS_SITE: &str = "!has(oldSelf.status) \
    || (!has(oldSelf.status.site) && !has(oldSelf.status.orchestrator)) \
    || (has(self.spec.siteRef) ? has(oldSelf.spec.siteRef) && self.spec.siteRef == oldSelf.spec.siteRef \
    : !has(oldSelf.spec.siteRef))";

pub(crate) fn conditions(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "description": "Current conditions, each with a machine-readable reason and a human-readable message.",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["type"],
        "items": {
            "type": "object",
            "required": ["type", "status", "lastTransitionTime", "reason", "message"],
            "properties": {
                "type": { "type": "string", "maxLength": 316 },
                "status": { "type": "string", "enum": ["True", "False", "Unknown"] },
                "observedGeneration": { "type": "integer", "format": "int64", "minimum": 0 },
                "lastTransitionTime": { "type": "string", "format": "date-time" },
                "reason": { "type": "string", "minLength": 1, "maxLength": 1024 },
                "message": { "type": "string", "maxLength": 32768 }
            }
        }
    })
}

/// Returns the schema of a Kubernetes quantity. It has no `pattern`, because a pattern error would hide the more
/// readable message of each field's own CEL rule.
pub(crate) fn quantity(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string", "maxLength": 32 })
}

/// Returns the schema of a map of quantities, such as `cpu` and `memory`. Integers are allowed too, as in `cpu: 2`.
pub(crate) fn quantities(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 16,
        "additionalProperties": {
            "x-kubernetes-int-or-string": true,
            "anyOf": [{ "type": "integer" }, { "type": "string" }],
            "maxLength": 32,
            "x-kubernetes-validations": [{
                "rule": IS_INTEGER_OR_QUANTITY,
                "message": "must be a quantity, such as 500m or 2 for cpu and 512Mi or 4Gi for memory"
            }]
        }
    })
}

/// Returns the schema of an upload quota, which is a size that may be zero.
pub(crate) fn upload_quota(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": 32,
        "x-kubernetes-validations": [{
            "rule": "isQuantity(self) && quantity(self).compareTo(quantity('0')) >= 0",
            "message": "an upload quota must be a quantity such as 10Gi, or zero to forbid uploads"
        }]
    })
}

/// Returns the schema of a map from tenant names to upload quotas.
pub(crate) fn upload_quotas(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 500,
        "additionalProperties": upload_quota(generator),
        "x-kubernetes-validations": [{
            "rule": "self.all(tenant, tenant.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$'))",
            "message": "each key of web.uploadQuota.tenants must be the name of a namespace; use perTenant for all tenants"
        }]
    })
}

/// Returns the schema of a Kubernetes object that is copied into pods unchanged. The API server validates the object as
/// part of the pod.
pub(crate) fn passthrough(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// Returns the schema of a list of environment variables or volumes.
pub(crate) fn named(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 64,
        "items": {
            "type": "object",
            "required": ["name"],
            "x-kubernetes-preserve-unknown-fields": true,
            "properties": { "name": { "type": "string", "minLength": 1, "maxLength": 253 } }
        }
    })
}

pub(crate) fn mounts(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 64,
        "items": {
            "type": "object",
            "required": ["name", "mountPath"],
            "x-kubernetes-preserve-unknown-fields": true,
            "properties": {
                "name": { "type": "string", "minLength": 1, "maxLength": 253 },
                "mountPath": { "type": "string", "minLength": 1, "maxLength": 4096 }
            }
        }
    })
}

pub(crate) fn tolerations(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 64,
        "items": {
            "type": "object",
            "properties": {
                "key": { "type": "string" },
                "operator": { "type": "string", "enum": ["Exists", "Equal"] },
                "value": { "type": "string" },
                "effect": { "type": "string", "enum": ["NoSchedule", "PreferNoSchedule", "NoExecute"] },
                "tolerationSeconds": { "type": "integer", "format": "int64" }
            }
        }
    })
}

pub(crate) fn topology_spread(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 16,
        "items": {
            "type": "object",
            "required": ["maxSkew", "topologyKey", "whenUnsatisfiable"],
            "x-kubernetes-preserve-unknown-fields": true,
            "properties": {
                "maxSkew": { "type": "integer", "format": "int32", "minimum": 1 },
                "topologyKey": { "type": "string" },
                "whenUnsatisfiable": { "type": "string", "enum": ["DoNotSchedule", "ScheduleAnyway"] }
            }
        }
    })
}

pub(crate) fn time(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string", "format": "date-time" })
}
