//! The credentials of one side, and the signature of its requests.

use crate::endpoint::{Endpoint, read_body};
use crate::retry::CallError;
use anabranch_client::Credentials;
use anabranch_sigv4::{Signer, sha256_hex};
use bytes::Bytes;
use http::{Request, Response, Uri};
use std::time::SystemTime;

fn host(url: &Uri) -> &str {
    url.authority().map_or("", |authority| authority.as_str())
}

impl Endpoint {
    pub(crate) async fn signed(&self, operation: &str, body: Bytes) -> Result<Request<Bytes>, CallError> {
        let ((id, secret, token), url, api) = (self.key().await?, self.url(), self.api);
        let signer = Signer::new(&id, secret.as_bytes(), &self.config.client.region, api.name, SystemTime::now());
        let target = format!("{}.{operation}", api.prefix);
        let mut headers = vec![("content-type", api.content_type), ("host", host(url)), ("x-amz-date", signer.date())];
        headers.extend(token.as_deref().map(|token| ("x-amz-security-token", token)));
        headers.push(("x-amz-target", target.as_str()));
        let authorization = signer.authorization("/", &headers, &sha256_hex(&body));
        let request = Request::post(url.clone()).header("authorization", authorization);
        let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        request.body(body).map_err(|error| CallError::new(400, "invalid credentials", &error.to_string()))
    }

    async fn key(&self) -> Result<(String, String, Option<String>), CallError> {
        if let Some(provider) = &self.instance {
            let key = provider.get_credential().await;
            let key = key.map_err(|error| CallError::new(500, "no instance credentials", &error.to_string()))?;
            return Ok((key.key_id.clone(), key.secret_key.clone(), key.token.clone()));
        }
        let (config, sts) = (&self.config.client, self.sts.as_ref().unwrap_or(self.url()));
        let send = |mut request: Request<Bytes>| async move {
            *request.uri_mut() = sts.clone();
            let response = self.http.send(request).await.map_err(|error| error.to_string())?;
            let (head, body) = response.into_parts();
            Ok::<_, String>(Response::from_parts(head, read_body(body).await.map_err(|error| error.to_string())?))
        };
        if let Err(error) = config.refresh(host(sts), send).await {
            return Err(CallError::new(if error.is_retryable() { 500 } else { 400 }, "STS", &error.to_string()));
        }
        // Emulators require a signature, but do not verify it.
        let anonymous = || ("anonymous".to_owned(), "anonymous".to_owned(), None);
        Ok(config.credentials.as_ref().and_then(Credentials::current_key).unwrap_or_else(anonymous))
    }
}
