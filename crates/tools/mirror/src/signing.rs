//! Signs the requests of one side, and assumes its roles.

use crate::endpoint::{Endpoint, SILENCE_MAX, read_body};
use crate::retry::{CallError, NO_CREDENTIALS};
use anabranch_client::{Client, Credentials};
use anabranch_https::root_cause;
use anabranch_sigv4::{Signer, sha256_hex};
use bytes::Bytes;
use http::{Request, Response, Uri};
use std::time::SystemTime;

fn host(url: &Uri) -> &str {
    url.authority().map_or("", |authority| authority.as_str())
}

impl Endpoint {
    pub(crate) async fn signed(&self, operation: &str, body: Bytes) -> Result<Request<Bytes>, CallError> {
        let (id, secret, token) = self.key().await?;
        let url = self.url();
        let api = self.api;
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
        let held = self.keys.current(&self.config).await?;
        let config = &held.client;
        let sts = self.sts.as_ref().unwrap_or(self.url());
        let send = |mut request: Request<Bytes>| async move {
            *request.uri_mut() = sts.clone();
            let response = self.http.send(request).await.map_err(|error| root_cause(&error))?;
            let (head, body) = response.into_parts();
            Ok::<_, String>(Response::from_parts(
                head,
                read_body(body, SILENCE_MAX).await.map_err(|error| error.to_string())?,
            ))
        };

        if let Err(error) = config.refresh(host(sts), send).await {
            return Err(CallError::new(
                if error.is_retryable() { 500 } else { 400 },
                NO_CREDENTIALS,
                &error.to_string(),
            ));
        }

        // Emulators require a signature, but do not verify it.
        let anonymous = || ("anonymous".to_owned(), "anonymous".to_owned(), None);
        let (id, secret, token) =
            config.credentials.as_ref().and_then(Credentials::current_key).unwrap_or_else(anonymous);
        Ok((id, secret, token.or_else(|| held.key.token.clone())))
    }

    /// A client of the gRPC API with the current credentials. It uses no proxy.
    pub(crate) async fn grpc(&self) -> anyhow::Result<Client> {
        Ok(Client::new(self.keys.current(&self.config).await?.client.clone())?)
    }
}
