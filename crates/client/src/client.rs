//! Chooses an endpoint, and retries calls.

mod crawl;
mod renewal;

use crate::connection::{Connection, Target};
use crate::patience::Patience;
use crate::read_metrics::{ReadMetrics, ReadMonitor};
use crate::{ClientConfig, Error, ErrorKind, verify};
use anabranch_runtime::{Backoff, BackoffLimits, OsRandom};
use anabranch_types::Region;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Response, Status};

/// A client of one cluster. Clones share one connection.
///
/// It connects to the first endpoint that works, and moves to the next when that node fails or shuts down. In a
/// cluster it also renews its connection to that endpoint, so that a load balancer can choose another node.
#[derive(Debug, Clone)]
pub struct Client {
    config: Arc<ClientConfig>,
    endpoints: Arc<[Target]>,
    current: Arc<Mutex<Current>>,
    /// Held while connecting, so that concurrent calls share one attempt.
    connecting: Arc<tokio::sync::Mutex<()>>,
    pub(crate) monitor: ReadMonitor,
}

#[derive(Debug, Default)]
struct Current {
    /// The endpoint of `connection`, or else the one to try first.
    index: usize,
    connection: Option<Connection>,
    check_patience: Patience,
}

impl Client {
    /// Checks the settings and reads the CA file. It does not connect.
    ///
    /// # Errors
    /// [`ErrorKind::Config`].
    pub fn new(config: ClientConfig) -> Result<Self, Error> {
        let invalid = |message: String| Err(Error::new(ErrorKind::Config, message));
        if config.endpoints.is_empty() {
            return invalid("no endpoint is set".to_owned());
        }
        if Region::parse(&config.region).is_none() {
            return invalid(format!("{:?} is not a region, such as us-east-1", config.region));
        }
        if let Some(credentials) = &config.credentials {
            credentials.check()?;
        }
        let endpoints = config.endpoints.iter().map(|url| Target::new(url, &config));
        let endpoints = endpoints.collect::<Result<_, _>>()?;
        Ok(Client {
            config: Arc::new(config),
            endpoints,
            current: Arc::default(),
            connecting: Arc::default(),
            monitor: ReadMonitor::default(),
        })
    }

    /// Counts the records that this client's readers and consumers did not deliver. They are also logged.
    pub fn read_metrics(&self) -> ReadMetrics {
        self.monitor.metrics()
    }

    /// A client with the same settings and a connection of its own.
    pub(crate) fn detached(&self) -> Self {
        let index = self.current.lock().index;
        let current = Arc::new(Mutex::new(Current { index, ..Current::default() }));
        Client { current, connecting: Arc::default(), ..self.clone() }
    }

    /// Returns the current connection. If there is none, it tries each endpoint once. With a role, it also starts or
    /// refreshes the session.
    ///
    /// Each endpoint gets [`ClientConfig::connect_timeout`], once its host is resolved. Concurrent calls wait for the
    /// same attempt. If the call is cancelled, the next one continues with the following endpoint.
    ///
    /// # Errors
    /// [`ErrorKind::Unavailable`], with the cause for each endpoint. [`ErrorKind::Denied`] if the role is rejected.
    pub async fn connect(&self) -> Result<Connection, Error> {
        self.refreshed_connection().await
    }

    /// Boxed, because every call would otherwise compile its own copy.
    fn refreshed_connection(&self) -> BoxFuture<'_, Result<Connection, Error>> {
        Box::pin(async move {
            let mut attempts = 0;
            loop {
                let connection = self.connection().await?;
                attempts += 1;
                match connection.refresh().await {
                    Err(error) if error.is_retryable() => {
                        self.fail_over(&connection);
                        if attempts == self.endpoints.len() {
                            return Err(error);
                        }
                    }
                    result => return result.map(|()| connection),
                }
            }
        })
    }

    fn connection(&self) -> BoxFuture<'_, Result<Connection, Error>> {
        Box::pin(async move {
            let _connecting = self.connecting.lock().await;
            let first = match &*self.current.lock() {
                Current { connection: Some(connection), .. } => return Ok(connection.clone()),
                Current { index, .. } => *index,
            };
            let mut causes = Vec::new();
            for index in (first..self.endpoints.len()).chain(0..first) {
                // A caller that gives up during this attempt must not leave the next caller with the same endpoint.
                self.current.lock().index = (index + 1) % self.endpoints.len();
                match Connection::open(&self.endpoints[index], index, &self.config).await {
                    Ok(connection) => {
                        let mut current = self.current.lock();
                        current.index = index;
                        current.connection = Some(connection.clone());
                        return Ok(connection);
                    }
                    Err(cause) => causes.push(format!("{}: {cause}", self.config.endpoints[index])),
                }
            }
            Err(Error::new(ErrorKind::Unavailable, format!("cannot connect to {}", causes.join("; "))))
        })
    }

    /// Connects, and skips endpoints that are silent or evidently not nodes. Without this check, a call to such a server is
    /// retried like one to a failing node.
    ///
    /// # Errors
    /// As for [`connect`](Self::connect), or [`ErrorKind::Other`] if no reachable endpoint is a node.
    pub async fn verify(&self) -> Result<(), Error> {
        let mut message = String::new();
        let mut has_silent_endpoint = false;
        for _ in 0..self.endpoints.len() {
            let connection = self.connection().await?;
            let endpoint = connection.endpoint();
            let finding = match tokio::time::timeout(self.config.connect_timeout, verify::foreign(&connection)).await {
                Ok(Some(finding)) => finding,
                Ok(None) => return Ok(()),
                Err(_) => {
                    tracing::warn!("{endpoint} accepts connections, but does not respond; it may not be a node");
                    // It may also be a frozen node, at which a call that cannot be repeated would fail.
                    has_silent_endpoint = true;
                    self.fail_over(&connection);
                    continue;
                }
            };
            message = format!(
                "{endpoint} is not an Anabranch node's gRPC API: {finding}. Use the URL of a node, or of a proxy that \
                 forwards gRPC to one"
            );
            self.fail_over(&connection);
        }
        if has_silent_endpoint { Ok(()) } else { Err(Error::new(ErrorKind::Other, message)) }
    }

    /// Gives up `connection`, so that the next [`connect`](Self::connect) starts at the next endpoint. It does nothing
    /// if the client has already moved on. [`call`](Self::call) does this by itself.
    pub fn fail_over(&self, connection: &Connection) {
        let mut current = self.current.lock();
        // A long call outlives a renewal, and its failure also tells against the newer connection to the same endpoint.
        if current.connection.take_if(|other| other.identity.is_related(&connection.identity)).is_some() {
            current.index = (current.index + 1) % self.endpoints.len();
        }
    }

    /// Converts the status of a call on `connection`. If the node is at fault, later calls go to the next endpoint.
    pub(crate) fn failed(&self, connection: &Connection, status: Status) -> Error {
        let error = Error::from(status);
        let roles = self.config.roles();
        if !roles.is_empty() && matches!(error.code(), Some("ExpiredTokenException" | "UnrecognizedClientException")) {
            // The retry starts a new session, and fails permanently if that is rejected too.
            roles.iter().for_each(|role| role.expire());
            return Error::new(ErrorKind::Unavailable, format!("the session has ended: {error}"));
        }
        if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::UnknownOutcome) {
            self.fail_over(connection);
        }
        error
    }

    /// Runs a call that is safe to repeat, with failover and retries for up to [`ClientConfig::retry_timeout`].
    ///
    /// That limit only prevents further attempts. One that has begun runs until the node responds or its connection
    /// fails, so use a timeout of your own for a strict bound. Dropping the future cancels the call, but it may have
    /// taken effect.
    ///
    /// ```no_run
    /// # async fn example(client: anabranch_client::Client) -> Result<(), anabranch_client::Error> {
    /// use anabranch_client::proto::DescribeLimitsRequest;
    ///
    /// let request = DescribeLimitsRequest {};
    /// let limits = client.call(request, |c, request| async move { c.account().describe_limits(request).await }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The error of the last attempt. One that is not [retryable](Error::is_retryable) is returned at once.
    pub async fn call<R: Clone, T, F>(&self, request: R, send: impl Fn(Connection, R) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.retry(request, send, Error::is_retryable).await
    }

    /// Like [`call`](Self::call), but it does not repeat an attempt that may have taken effect.
    ///
    /// # Errors
    /// The error of the last attempt. After [`ErrorKind::UnknownOutcome`], check whether the call has taken effect
    /// before you repeat it.
    pub async fn call_once<R: Clone, T, F>(&self, request: R, send: impl Fn(Connection, R) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.retry(request, send, |error| error.is_retryable() && error.kind() != ErrorKind::UnknownOutcome).await
    }

    async fn retry<R: Clone, T, F>(
        &self,
        request: R,
        send: impl Fn(Connection, R) -> F,
        may_retry: fn(&Error) -> bool,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let started = Instant::now();
        let mut pauses = Pauses::default();
        loop {
            let error = match self.connect().await {
                Ok(connection) => match send(connection.clone(), request.clone()).await {
                    Ok(response) => return Ok(self.succeeded(&connection, response)),
                    Err(status) => self.failed(&connection, status),
                },
                Err(error) => error,
            };

            let pause = pauses.next().max(error.retry_after.unwrap_or_default());
            if !may_retry(&error) || started.elapsed().saturating_add(pause) > self.config.retry_timeout {
                return Err(error);
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// The pauses between attempts: exponential with jitter, from 50 ms to 2 s.
#[derive(Debug)]
pub(crate) struct Pauses(Backoff);

const PAUSES: BackoffLimits =
    BackoffLimits { first: Duration::from_millis(50), longest: Duration::from_secs(2), waits_max: None };

impl Default for Pauses {
    fn default() -> Self {
        Pauses(Backoff::new(PAUSES))
    }
}

impl Pauses {
    pub fn next(&mut self) -> Duration {
        self.0.next_wait(&OsRandom).unwrap_or(PAUSES.longest)
    }

    pub fn reset(&mut self) {
        self.0.reset();
    }
}
