//! A client for the two SQS actions that a watch needs, using the JSON protocol. It does not retry.

use std::time::Duration;

use futures::StreamExt as _;
use object_store::client::HttpRequest;
use serde_json::{Value, json};
use store::{AwsClient, profiles::Profile};
use tokio::time::timeout;

use super::{Error, address::Address};
use crate::sink::describe;

/// Maximum number of messages that SQS returns per request.
const MAX_MESSAGES: usize = 10;
/// Timeout for one request. It covers fetching credentials and the longest poll, which is 20 s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of a response. It allows for 10 messages of 1 MiB, with JSON escaping.
const MAX_RESPONSE_BYTES: usize = 32 << 20;

pub(super) struct Message {
    pub(super) body: String,
    /// Identifies this delivery of the message. SQS requires it to delete the message.
    pub(super) receipt_handle: String,
}

/// An SQS queue, and the credentials for it.
pub struct Queue {
    url: String,
    address: Address,
    client: AwsClient,
}

impl Queue {
    /// Creates a client that is configured by the `AWS_*` environment variables in `variables`. Sends no request.
    pub fn new(url: &str, variables: Vec<(String, String)>) -> Result<Self, Error> {
        let address = Address::of(url, &variables)?;
        let client = AwsClient::new(variables, address.endpoint.starts_with("http:")).map_err(Error::Client)?;
        Ok(Self { url: url.to_owned(), address, client })
    }

    /// Creates a client with the identity and settings of a storage profile. Sends no request.
    pub fn with_profile(url: &str, profile: &Profile) -> Result<Self, Error> {
        let address = Address::of(url, profile.variables())?;
        let client = profile.aws_client(address.endpoint.starts_with("http:")).map_err(Error::Client)?;
        Ok(Self { url: url.to_owned(), address, client })
    }

    /// Receives up to 10 messages, waiting up to `wait` for the first.
    pub(super) async fn receive(&self, wait: Duration) -> Result<Vec<Message>, Error> {
        let action = "ReceiveMessage";
        let request =
            json!({"QueueUrl": self.url, "MaxNumberOfMessages": MAX_MESSAGES, "WaitTimeSeconds": wait.as_secs()});
        let response = self.call(action, &request).await?;
        let message = |message: &Value| {
            let text = |field: &str| message[field].as_str().map(str::to_owned).ok_or(Error::Response { action });
            Ok(Message { body: text("Body")?, receipt_handle: text("ReceiptHandle")? })
        };
        response["Messages"].as_array().into_iter().flatten().take(MAX_MESSAGES).map(message).collect()
    }

    /// Deletes up to 10 messages that [`Self::receive`] returned.
    pub(super) async fn delete(&self, receipt_handles: &[String]) -> Result<(), Error> {
        let action = "DeleteMessageBatch";
        let entry = |(id, handle): (usize, &String)| json!({"Id": id.to_string(), "ReceiptHandle": handle});
        let entries: Vec<_> = receipt_handles.iter().enumerate().map(entry).collect();
        let response = self.call(action, &json!({"QueueUrl": self.url, "Entries": entries})).await?;
        match response["Failed"].get(0) {
            Some(failed) => Err(Error::Rejected { action, code: error_code(&failed["Code"]) }),
            None => Ok(()),
        }
    }

    async fn call(&self, action: &'static str, parameters: &Value) -> Result<Value, Error> {
        let exchange = timeout(REQUEST_TIMEOUT, Box::pin(self.exchange(action, parameters)));
        let (status, body) =
            exchange.await.map_err(|_| Error::Request { action, reason: "timed out".to_owned() })??;
        match serde_json::from_slice::<Value>(&body) {
            Ok(response) if status == 200 && response.is_object() => Ok(response),
            Ok(response) if response["__type"].is_string() => {
                Err(Error::Rejected { action, code: error_code(&response["__type"]) })
            }
            Ok(_) | Err(_) if status == 200 => Err(Error::Response { action }),
            Ok(_) | Err(_) => Err(Error::Rejected { action, code: format!("HTTP status {status}") }),
        }
    }

    async fn exchange(&self, action: &'static str, parameters: &Value) -> Result<(u16, Vec<u8>), Error> {
        let failed =
            |error: &dyn std::error::Error| Error::Request { action, reason: store::summarize(&describe(error)) };
        let mut request = HttpRequest::new(parameters.to_string().into());
        *request.method_mut() = "POST".parse().expect("it is a valid method");
        *request.uri_mut() = self.address.endpoint.parse().map_err(|error| failed(&error))?;
        let target = format!("AmazonSQS.{action}");
        for (name, value) in [("content-type", "application/x-amz-json-1.0"), ("x-amz-target", &target)] {
            request.headers_mut().insert(name, value.parse().expect("the values are ASCII"));
        }
        let response = self.client.send("sqs", &self.address.region, request).await.map_err(|error| failed(&error))?;
        let (status, mut body) = (response.status().as_u16(), Vec::new());
        let mut chunks = response.into_body().bytes_stream();
        while let Some(chunk) = chunks.next().await {
            body.extend_from_slice(&chunk.map_err(|error| failed(&error))?);
            if body.len() > MAX_RESPONSE_BYTES {
                return Err(Error::Response { action });
            }
        }
        Ok((status, body))
    }
}

/// Extracts the error code from a value such as `com.amazonaws.sqs#QueueDoesNotExist`.
///
/// Only the code is used. The server's error message is ignored, because the message for a signature error contains the
/// session token.
fn error_code(value: &Value) -> String {
    let code = value.as_str().and_then(|text| text.rsplit('#').next()).unwrap_or("UnknownError");
    code.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '.').take(100).collect()
}
