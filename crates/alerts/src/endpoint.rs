//! Renders, signs and posts requests to a destination's receiver.

use std::{sync::Arc, time::Duration};

use formats::{Alert, Request, RequestOptions};
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use outbound::{Client, DestinationSecrets, Reach};
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use types::{AlertFormat, DestinationKey, DestinationSpec};

use crate::{
    blocking,
    response::{Attempt, Response, wall_time},
    shared::{Context, Shared},
    splunk::Collector,
};

/// Timeout for one request. The Standard Webhooks specification recommends 15 to 30 seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Size of the largest batch that is rendered on an async thread. Larger batches use a blocking thread.
const MAX_INLINE_ALERTS: usize = 8;
/// Interval for checking whether a missing key has been added to the keyring.
const KEY_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Endpoint {
    key: DestinationKey,
    pub(crate) spec: DestinationSpec,
    web_url: Option<String>,
    pub(crate) secrets: DestinationSecrets,
    secret_headers: HeaderMap,
    pub(crate) client: Client,
    /// Set if the receiver is Splunk.
    collector: Option<Collector>,
    /// Set if the destination assumes a role.
    role: Option<AwsCredentialProvider>,
}

impl Endpoint {
    /// Decrypts a destination's secrets and creates its client, without connecting. The error is a message for users.
    pub(crate) async fn open(
        context: &Context,
        key: &DestinationKey,
        spec: &DestinationSpec,
    ) -> Result<Arc<Self>, String> {
        let web_url = spec.web_url.clone().or_else(|| context.web_url.clone());
        let (keyring, key, spec) = (context.keyring.clone(), key.clone(), spec.clone());
        let proxy = context.proxy.clone();
        blocking(move || {
            let secrets: DestinationSecrets = keyring.open(&key.tenant, &spec.sealed).map_err(|it| it.to_string())?;
            let url = secrets.url().map_err(|error| error.to_string())?;
            // Administrators approve `spec.origin` without seeing the secret URL, so the two must agree.
            if outbound::origin(&url) != spec.origin {
                return Err("the stored URL does not match the destination's origin; set the URL again".to_owned());
            }
            let secret_headers = secret_headers(&secrets).ok_or("a stored header is invalid; set the headers again")?;
            let collector = (spec.format == AlertFormat::SplunkHec).then(|| Collector::new(url.path()));
            let client = Client::new(url, spec.ca_pem.as_deref(), Reach::Internal, REQUEST_TIMEOUT, &proxy);
            let client = client.map_err(|error| error.to_string())?;
            // The external ID keeps a tenant from using a role that was set up for another. AWS requires at least
            // 2 characters, which a tenant's name may lack.
            let external_id = format!("dragnet-{}", key.tenant.0.as_str());
            let role = spec.role_arn.as_deref().map(|arn| store::role_credentials(arn, &external_id));
            let role = role.transpose().map_err(|error| error.to_string())?;
            Ok(Arc::new(Self { key, spec, web_url, secrets, secret_headers, client, collector, role }))
        })
        .await
    }

    /// Returns the credentials of the destination's role, or its access key if it has no role. May call STS.
    pub(crate) async fn s3_credential(&self) -> Result<Arc<AwsCredential>, String> {
        if let Some(role) = &self.role {
            return role.get_credential().await.map_err(|error| error.to_string());
        }
        let (id, secret) = self.secrets.access_key().ok_or("the destination has no access key; set its secret")?;
        let (key_id, secret_key) = (id.expose().to_owned(), secret.expose().to_owned());
        Ok(Arc::new(AwsCredential { key_id, secret_key, token: None }))
    }

    /// Sends alerts in one request, without retries.
    ///
    /// If Splunk promises to confirm indexing, also waits for that until `give_up` completes.
    pub(crate) async fn send(self: Arc<Self>, alerts: Vec<Arc<Alert>>, give_up: impl Future<Output = ()>) -> Attempt {
        let endpoint = Arc::clone(&self);
        let (headers, body) = match alerts.len() {
            ..=MAX_INLINE_ALERTS => self.prepare(&alerts),
            _ => blocking(move || endpoint.prepare(&alerts)).await,
        };
        let attempt = match &self.collector {
            Some(collector) => Box::pin(collector.send(&self.client, headers, body, give_up)).await,
            None => {
                let request = self.client.post().headers(headers).body(body);
                Response::fetch(&self.client, request).await.map(|response| response.attempt())
            }
        };
        attempt.unwrap_or_else(|error| Attempt::unavailable(error.to_string()))
    }

    fn prepare(&self, alerts: &[Arc<Alert>]) -> (HeaderMap, Vec<u8>) {
        let options = RequestOptions {
            tenant: self.key.tenant.0.as_str(),
            destination: self.key.name.as_str(),
            web_url: self.web_url.as_deref(),
            include_matches: self.spec.include_matches,
            is_batched: self.spec.batch_size > 1,
        };
        let request = Request::new(self.spec.format, alerts.iter().map(Arc::as_ref), &options);
        (self.headers(&request), request.body)
    }

    fn headers(&self, request: &Request) -> HeaderMap {
        let mut headers = self.secret_headers.clone();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(request.content_type));
        let keys = self.secrets.signing_keys(wall_time());
        if !keys.is_empty() {
            let (id, timestamp) = (request.id.to_string(), wall_time().0 / 1000);
            let signature = outbound::signature_header(&keys, &id, timestamp, &request.body);
            headers.insert("webhook-signature", HeaderValue::try_from(signature).expect("base64 is valid in a header"));
            headers.insert("webhook-id", HeaderValue::try_from(id).expect("hex digits are valid in a header"));
            headers.insert("webhook-timestamp", timestamp.into());
        }
        headers
    }
}

/// Waits until the keyring gains the key for a destination's secrets. Never returns if it has the key already.
///
/// A backoff protects the receiver, which was never contacted if the key was missing.
pub(crate) async fn wait_for_missing_key(context: &Context, shared: &Shared) {
    if !lacks_key(context, shared).await {
        return std::future::pending().await;
    }
    while lacks_key(context, shared).await {
        tokio::time::sleep(KEY_POLL_INTERVAL).await;
    }
}

async fn lacks_key(context: &Context, shared: &Shared) -> bool {
    let sealed = context.host.read(|state| shared.find(state).map(|(destination, _)| destination.spec.sealed.clone()));
    let Some(sealed) = sealed else { return false };
    let keyring = context.keyring.clone();
    let tenant = shared.key.tenant.clone();
    blocking(move || keyring.open::<DestinationSecrets>(&tenant, &sealed).is_err()).await
}

/// Returns the headers that authenticate every request: the destination's own, and Splunk's token.
fn secret_headers(secrets: &DestinationSecrets) -> Option<HeaderMap> {
    let sensitive = |text: &str| {
        let mut value = HeaderValue::from_str(text).ok()?;
        value.set_sensitive(true);
        Some(value)
    };
    let mut headers = HeaderMap::new();
    for (name, value) in secrets.headers() {
        headers.insert(HeaderName::from_bytes(name.as_bytes()).ok()?, sensitive(value.expose())?);
    }
    if let Some(token) = secrets.token() {
        headers.insert(AUTHORIZATION, sensitive(&format!("Splunk {}", token.expose()))?);
    }
    Some(headers)
}
