//! Reaches a node through a proxy that lacks HTTP/2, which the client library requires.

use super::{CallError, Response, no_response, read_body};
use anabranch_client::ClientConfig;
use anabranch_https::{
    HttpsClient, HttpsOptions, RootCertStore, ServerName, add_system_roots, counted, read_roots, root_cause,
};
use anabranch_runtime::Progress;
use bytes::Bytes;
use http::{HeaderValue, Request, Uri};

pub(super) struct Http1 {
    client: HttpsClient,
    config: ClientConfig,
}

impl Http1 {
    pub fn new(config: &ClientConfig) -> Result<Self, CallError> {
        let mut roots = RootCertStore::empty();
        if config.endpoints.iter().any(|url| url.starts_with("https://")) {
            if let Some(path) = &config.ca_file {
                let invalid = |error| CallError::Settings(format!("the CA file {}: {error}", path.display()));
                roots = read_roots(path).map_err(invalid)?;
            }
            add_system_roots(&mut roots);
        }

        let server_name = config.tls_server_name.clone().and_then(|name| ServerName::try_from(name).ok());
        let options = HttpsOptions { server_name, ca_file: config.ca_file.clone(), ..HttpsOptions::default() };
        Ok(Http1 { client: HttpsClient::new(roots, options), config: config.clone() })
    }

    async fn call_sts(
        &self,
        endpoint: &str,
        host: &str,
        mut request: Request<Bytes>,
    ) -> Result<http::Response<Bytes>, String> {
        *request.uri_mut() = format!("{endpoint}/").parse::<Uri>().map_err(|error| error.to_string())?;
        request.headers_mut().insert("host", HeaderValue::try_from(host).map_err(|error| error.to_string())?);
        let (head, body) = self.client.send(request).await.map_err(|error| root_cause(&error))?.into_parts();
        let (_, body) = read_body(http::Response::new(body)).await?;
        Ok(http::Response::from_parts(head, body))
    }

    pub async fn fetch(
        &self,
        endpoint: &str,
        mut request: Request<Bytes>,
        progress: &Progress,
    ) -> Result<Response, CallError> {
        let invalid = || CallError::Settings(format!("the endpoint {endpoint:?} is invalid"));
        *request.uri_mut() = format!("{endpoint}{}", request.uri()).parse().map_err(|_| invalid())?;
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        request.headers_mut().insert("host", host.parse().map_err(|_| invalid())?);
        match self.config.refresh(&host, |request| self.call_sts(endpoint, &host, request)).await {
            Ok(()) => {}
            Err(error) if error.is_retryable() => return Err(no_response(endpoint, error.to_string())),
            Err(error) => return Err(CallError::Settings(error.to_string())),
        }
        self.config.sign(&host, &mut request);
        let error = match self.client.send(request.map(|body| progress.upload(&[body]))).await {
            Ok(response) => {
                let response = response.map(|body| counted(body, |bytes| progress.received(bytes)));
                return read_body(response).await.map_err(|cause| no_response(endpoint, cause));
            }
            Err(error) => anyhow::Error::from(error),
        };
        // `--wait` must not wait for a port of another protocol.
        if error.chain().any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse)) {
            let reason = "the response is not HTTP; a TLS port needs https://".to_owned();
            return Err(CallError::NotANode { endpoint: endpoint.to_owned(), reason });
        }
        Err(no_response(endpoint, error.root_cause().to_string()))
    }
}
