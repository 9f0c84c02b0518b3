//! Decides whether a failed read concerns one object or the whole storage.
//!
//! If only one object cannot be read, its file gets the outcome `unreadable`. A storage failure says nothing about any
//! file, so the job is retried. The codes are from the error references of Amazon S3, Cloud Storage's XML API and Azure
//! Storage.

use futures::StreamExt as _;
use object_store::{Error as Failure, ObjectStore as _, ObjectStoreExt as _};

use crate::{Store, error};

/// Error codes that indicate a problem with the credentials, the clock, the network path, the account or the bucket.
const STORAGE_CODES: &[&str] = &[
    // Amazon S3; Cloud Storage shares many of them.
    "AccountProblem",
    "AllAccessDisabled",
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidPayer",
    "InvalidSecurity",
    "InvalidToken",
    "NoSuchBucket",
    "NotSignedUp",
    "PermanentRedirect",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
    // Cloud Storage.
    "AuthenticationRequired",
    "InsufficientQuota",
    "SecurityPolicyViolated",
    "UserProjectAccessDenied",
    "UserProjectAccountProblem",
    "UserProjectInvalid",
    "UserProjectMissing",
    // Azure.
    "AccountIsDisabled",
    "AuthenticationFailed",
    "AuthorizationFailure",
    "AuthorizationProtocolMismatch",
    "AuthorizationResourceTypeMismatch",
    "AuthorizationServiceMismatch",
    "AuthorizationSourceIPMismatch",
    "ContainerBeingDeleted",
    "ContainerDisabled",
    "ContainerNotFound",
    "InsufficientAccountPermissions",
    "InvalidAuthenticationInfo",
    "KeyBasedAuthenticationNotPermitted",
    "NoAuthenticationInformation",
    "PublicAccessNotPermitted",
];

/// An ambiguous Azure error code. It means either that the caller lacks a role, or that the ACL of a single blob denies
/// access.
const PERMISSION_MISMATCH: &str = "AuthorizationPermissionMismatch";
/// Number of blobs to try reading after Azure denies access. The sample distinguishes a missing role, which affects
/// every blob, from a restrictive ACL on one blob.
const SAMPLE_BLOBS: usize = 16;

/// Returns whether the server's error code concerns the whole storage.
pub(crate) fn is_storage_failure(error: &dyn std::error::Error) -> bool {
    error::code(error).is_some_and(|code| STORAGE_CODES.contains(&code.as_str()))
}

/// Returns a user-facing explanation of an error code that concerns only the object being read. Returns `None` for any
/// code that could indicate a wider problem.
fn explain(code: &str) -> Option<&'static str> {
    match code {
        "InvalidObjectState" | "BlobArchived" => Some("the object is archived; restore it first"),
        "BlobBeingRehydrated" => Some("the object is archived and is being restored"),
        "BlobUsesCustomerSpecifiedEncryption" | "ResourceIsEncryptedWithCustomerEncryptionKey" => {
            Some("the object is encrypted with a customer-supplied key")
        }
        "InvalidRequest" => Some("the object may be encrypted with a customer-supplied key"),
        _ if code.starts_with("KMS.") || code.starts_with("CloudKms") => {
            Some("the object's encryption key is not available")
        }
        _ => None,
    }
}

/// Explains a denied read. S3 reports a missing KMS permission as `AccessDenied`, and names it only in the message.
fn explain_denial(error: &Failure) -> &'static str {
    if error.to_string().contains("kms:Decrypt") {
        "access to the object's KMS key is denied; allow kms:Decrypt"
    } else {
        "access to the object is denied"
    }
}

impl Store {
    /// Returns the server's reason for a failed read, if the failure is specific to the object being read.
    pub(crate) async fn object_error_reason(&self, error: &Failure) -> Option<String> {
        let code = error::code(error).unwrap_or_default();
        let is_denied = matches!(error, Failure::PermissionDenied { .. }) && !is_storage_failure(error);
        let explanation = match explain(&code) {
            Some(explanation) => explanation,
            None if is_denied && self.has_access(&code).await => explain_denial(error),
            None => return None,
        };
        Some(match error::response_status(&error.to_string()) {
            Some(status) => format!("{explanation}: {status}"),
            None => explanation.to_owned(),
        })
    }

    /// Returns whether the credentials still give access to the rest of the storage. Called after a read is denied with
    /// the error `code`.
    async fn has_access(&self, code: &str) -> bool {
        if self.inner.has_access.is_valid() {
            return true;
        }
        let mut listed = self.inner.objects.list(None);
        let has_access = if code == PERMISSION_MISMATCH {
            let is_readable = |blob: Result<object_store::ObjectMeta, Failure>| async move {
                let Ok(blob) = blob else { return false };
                self.inner.objects.get(&blob.location).await.is_ok()
            };
            listed.take(SAMPLE_BLOBS).any(is_readable).await
        } else {
            !matches!(listed.next().await, Some(Err(_)))
        };
        self.inner.has_access.set(has_access);
        has_access
    }
}
