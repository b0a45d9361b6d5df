//! The client itself: chooses the node for each call, and retries. Producer, consumer and
//! administration are built on it.

mod watch;

use crate::backoff::{Backoff, Deadline};
use crate::channel::{ANSWER_GRACE, ChannelPool, Connection};
use crate::client::watch::Watcher;
use crate::error::{timed_out, unknown_topic};
use crate::login::Identity;
use crate::metadata::{MetadataCache, TopicShape};
use crate::unknown_topic::UnknownTopicRetry;
use crate::{ClientError, ClientOptions, HostPort, Login};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_host::{Network, Tcp};
use std::any::Any;

use ottla_proto::v1;
use ottla_tls::{Plain, Tls, TlsFiles};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Status};

type AnyResponse = Box<dyn Any + Send>;
type AnyAttempt<'a> = BoxFuture<'a, Result<Result<AnyResponse, ClientError>, Status>>;

/// Longest wait for the answer to a request that any node can serve. After that the next one
/// is asked.
pub(crate) const QUESTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Connections with TLS, with these files.
pub(crate) async fn secure(files: TlsFiles) -> Result<Arc<dyn Network>, ClientError> {
    let tls = Tls::open(files).await;
    let tls = tls.map_err(|error| ClientError::InvalidArgument(error.to_string()))?;
    Ok(ottla_tls::outgoing(Arc::new(Tcp::default()), tls, Plain::Refused))
}

/// A handle to a cluster.
///
/// Cloning is cheap. Clones share their connections, metadata cache and options.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: ClientOptions,
    bootstrap: Vec<HostPort>,
    pool: ChannelPool,
    /// On a slow link, heartbeats would otherwise wait behind fetched records until the session expires.
    group_pool: ChannelPool,
    metadata: MetadataCache,
    /// The node that answered last, which is asked first next time.
    preferred: Mutex<Option<HostPort>>,
    /// Held during a metadata request, so that many tasks that lose the same leader cause only
    /// one.
    refreshing: tokio::sync::Mutex<()>,
    watcher: Watcher,
    /// The producer IDs that no conditional append is using, each with its next epoch.
    appenders: Mutex<Vec<(i64, i16)>>,
    outputs: Arc<crate::outputs::Outputs>,
}

impl Client {
    /// Connects to a cluster, trying each bootstrap address until a node responds.
    ///
    /// # Errors
    ///
    /// Returns [`ClientError::DeadlineExceeded`], with the last failure, if no node responds within
    /// `options.bootstrap_timeout`. Returns [`ClientError::InvalidArgument`] if `bootstrap` is
    /// empty or the client ID is invalid.
    pub async fn connect(
        bootstrap: &[HostPort],
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        Self::connect_over(Arc::new(Tcp::default()), bootstrap, options).await
    }

    /// Connects to a cluster over TLS. The TLS files are reloaded when they change.
    ///
    /// # Errors
    ///
    /// Returns [`ClientError::InvalidArgument`], naming the file, if a TLS file is unusable.
    /// Otherwise fails like [`connect`](Self::connect).
    pub async fn connect_tls(
        files: TlsFiles,
        bootstrap: &[HostPort],
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        Self::connect_with(secure(files).await?, None, bootstrap, options).await
    }

    /// Connects to a cluster over TLS and authenticates with `login`.
    ///
    /// # Errors
    ///
    /// Fails with `AUTHENTICATION_FAILED` if the credentials are rejected. Otherwise fails like
    /// [`connect_tls`](Self::connect_tls).
    pub async fn connect_as(
        login: &Login,
        files: TlsFiles,
        bootstrap: &[HostPort],
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        Self::connect_with(secure(files).await?, Some(login), bootstrap, options).await
    }

    /// Connects to a cluster without TLS and authenticates with `login`.
    ///
    /// Use this instead of [`connect_as`](Self::connect_as) only on a network that provides its own
    /// encryption, such as a service mesh. The listener must allow plaintext logins.
    ///
    /// # Errors
    ///
    /// Fails with `AUTHENTICATION_FAILED` if the credentials are rejected. Otherwise fails like
    /// [`connect`](Self::connect).
    pub async fn connect_plaintext_as(
        login: &Login,
        bootstrap: &[HostPort],
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        Self::connect_with(Arc::new(Tcp::default()), Some(login), bootstrap, options).await
    }

    /// Connects to a cluster over a custom `Network` instead of the operating system's TCP stack.
    ///
    /// # Errors
    ///
    /// Fails like [`connect`](Self::connect).
    pub async fn connect_over(
        network: Arc<dyn Network>,
        bootstrap: &[HostPort],
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        Self::connect_with(network, None, bootstrap, options).await
    }

    pub(crate) fn outputs(&self) -> &Arc<crate::outputs::Outputs> {
        &self.shared.outputs
    }

    pub(crate) async fn connect_with(
        network: Arc<dyn Network>,
        login: Option<&Login>,
        bootstrap: &[HostPort],
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        if bootstrap.is_empty() {
            return Err(ClientError::InvalidArgument("no bootstrap address given".to_owned()));
        }
        let identity = Identity::new(options.named()?, login)?;
        let deadline = Deadline::after(options.bootstrap_timeout);
        let client = Self {
            shared: Arc::new(Shared {
                group_pool: ChannelPool::new(
                    Arc::clone(&network),
                    identity.clone(),
                    options.connect_timeout,
                ),
                pool: ChannelPool::new(network, identity, options.connect_timeout),
                options,
                bootstrap: bootstrap.to_vec(),
                metadata: MetadataCache::new(),
                preferred: Mutex::default(),
                refreshing: tokio::sync::Mutex::default(),
                watcher: Watcher::default(),
                appenders: Mutex::default(),
                outputs: Arc::default(),
            }),
        };
        client.refresh_metadata(None, deadline).await?;
        Ok(client)
    }

    /// Returns the cluster ID, or `None` if no node has reported it yet.
    #[must_use]
    pub fn cluster_id(&self) -> Option<String> {
        self.metadata().cluster_id()
    }

    /// Returns the options this client was created with.
    #[must_use]
    pub fn options(&self) -> &ClientOptions {
        &self.shared.options
    }

    pub(crate) fn pool(&self) -> &ChannelPool {
        &self.shared.pool
    }

    pub(crate) fn group_pool(&self) -> &ChannelPool {
        &self.shared.group_pool
    }

    pub(crate) fn metadata(&self) -> &MetadataCache {
        &self.shared.metadata
    }

    pub(crate) fn appenders(&self) -> &Mutex<Vec<(i64, i16)>> {
        &self.shared.appenders
    }

    pub(crate) async fn new_producer_id(&self, deadline: Deadline) -> Result<i64, ClientError> {
        let call = |connection: Connection, timeout| async move {
            let request = with_timeout(v1::InitProducerIdRequest {}, timeout);
            Ok(Ok(connection.producers().init_producer_id(request).await?.into_inner().producer_id))
        };
        // If the response is lost, an ID stays unused, which costs nothing.
        self.ask_any("getting a producer id", deadline, Asked::ToTell, call).await
    }

    pub(crate) fn deadline(&self) -> Deadline {
        Deadline::after(self.shared.options.request_timeout)
    }

    /// Returns the number of partitions in a topic.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC`, or if the cluster is unreachable.
    pub async fn partitions(&self, topic: &str) -> Result<u32, ClientError> {
        Ok(self.topic_shape(topic).await?.partitions)
    }

    /// Waits until a topic has more than `than` partitions, and returns the new count.
    ///
    /// There is no timeout: if the topic never grows, the future never completes.
    pub async fn more_partitions(&self, topic: &str, than: u32) -> u32 {
        self.follow(topic);
        let mut news = self.metadata().version();
        let count = || self.metadata().topic(topic).map_or(0, |shape| shape.partitions);
        news.wait_for(|_| count() > than).await.expect("the sender lives as long as the cache");
        count()
    }

    /// Subscribes to changes of a topic's leaders.
    pub(crate) fn follow(&self, topic: &str) {
        self.shared.watcher.follow(self, topic);
    }

    pub(crate) fn downgrade(&self) -> WeakClient {
        WeakClient(Arc::downgrade(&self.shared))
    }

    pub(crate) async fn topic_shape(&self, topic: &str) -> Result<TopicShape, ClientError> {
        let deadline = self.deadline();
        let mut unknown = UnknownTopicRetry::default();
        let mut backoff = Backoff::default();
        self.refresh_metadata(Some(topic), deadline).await?;
        loop {
            if let Some(shape) = self.metadata().topic(topic) {
                return Ok(shape);
            }
            unknown.check(&unknown_topic(topic), deadline)?;
            deadline.sleep(backoff.next()).await;
            let time_left = deadline.remaining();
            match self.refresh_metadata(Some(topic), deadline).await {
                Err(error) if is_cut_short(&error, time_left) => return Err(unknown_topic(topic)),
                result => result?,
            }
        }
    }

    /// Requests the cluster's nodes and, if given, one topic from any node. Returns without a
    /// request if another task made one while this one waited.
    pub(crate) fn refresh_metadata<'a>(
        &'a self,
        topic: Option<&'a str>,
        deadline: Deadline,
    ) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let seen = self.metadata().current_version();
            let _only_one = self.shared.refreshing.lock().await;
            let learnt_meanwhile = self.metadata().current_version() != seen;
            if learnt_meanwhile && topic.is_none_or(|topic| self.metadata().topic(topic).is_some())
            {
                return Ok(());
            }
            // Without a name the answer would contain all topics.
            let topics = vec![topic.unwrap_or_default().to_owned()];
            let asked = topics.clone();
            let rejected = &Mutex::new(BTreeSet::new());
            self.ask_any(
                "finding a reachable node",
                deadline,
                Asked::ToTell,
                move |connection, timeout| {
                    let (client, asked) = (self.clone(), asked.clone());
                    async move {
                        let request = v1::GetMetadataRequest { topics: asked.clone() };
                        let call = with_timeout(request, timeout);
                        let answer = connection.metadata().get_metadata(call).await?.into_inner();
                        let header = answer.header.unwrap_or_default();
                        let metadata = answer.metadata.unwrap_or_default();
                        // A stale node is the last resort: it is accepted when its turn comes again.
                        if metadata.is_stale && rejected.lock().insert(header.node_id) {
                            return Ok(Err(ClientError::Stale {
                                endpoint: connection.endpoint().clone(),
                            }));
                        }
                        Ok(client.metadata().learn(
                            connection.endpoint(),
                            &header,
                            metadata,
                            &asked,
                        ))
                    }
                },
            )
            .await
        })
    }

    /// Makes a call that any node can answer, at one node after another until the deadline.
    /// The caller may reject an answer by returning an error for it.
    pub(crate) async fn ask_any<T, F, C>(
        &self,
        what: &str,
        deadline: Deadline,
        asked: Asked,
        call: C,
    ) -> Result<T, ClientError>
    where
        T: Send + 'static,
        C: Fn(Connection, Duration) -> F + Sync,
        F: Future<Output = Result<Result<T, ClientError>, Status>> + Send,
    {
        let call = |connection, timeout| {
            let attempt = call(connection, timeout);
            async move { Ok(attempt.await?.map(|response| Box::new(response) as AnyResponse)) }
                .boxed()
        };
        let response = self.ask_any_boxed(what, deadline, asked, &call).await?;
        Ok(*response.downcast().expect("`call` returns this type"))
    }

    /// Not generic, so that applications compile the retry loop once instead of for every call.
    fn ask_any_boxed<'a, 'f: 'a>(
        &'a self,
        what: &'a str,
        deadline: Deadline,
        asked: Asked,
        call: &'a (dyn Fn(Connection, Duration) -> AnyAttempt<'f> + Sync),
    ) -> BoxFuture<'a, Result<AnyResponse, ClientError>> {
        Box::pin(async move {
            let mut backoff = Backoff::default();
            let mut last = None;
            let mut in_doubt = false;
            let (mut attempt_timeout, mut was_too_short) = (QUESTION_TIMEOUT, false);
            loop {
                for endpoint in self.endpoints() {
                    let patience = match asked {
                        Asked::SlowChange => deadline.remaining(),
                        // A further attempt could not be much longer.
                        _ if attempt_timeout > QUESTION_TIMEOUT
                            && deadline.remaining() / 3 < attempt_timeout =>
                        {
                            deadline.remaining()
                        }
                        _ => deadline.remaining().min(attempt_timeout),
                    };
                    if patience.is_zero() {
                        break;
                    }
                    let started = Instant::now();
                    let attempt = self.pool().attempt(&endpoint, patience, |c| call(c, patience));
                    let attempt = tokio::select! {
                        biased;
                        result = attempt => result,
                        error = self.fenced_after(&endpoint, QUESTION_TIMEOUT), if asked != Asked::SlowChange => Err(error),
                    };
                    // One timeout may be due to a node. After more, the disks, links or CPUs are slow.
                    if started.elapsed() >= attempt_timeout * 3 / 4
                        && std::mem::replace(&mut was_too_short, true)
                    {
                        attempt_timeout = attempt_timeout.saturating_mul(2);
                    }
                    let error = match attempt.flatten() {
                        Ok(answer) => {
                            *self.shared.preferred.lock() = Some(endpoint);
                            return Ok(answer);
                        }
                        Err(error) => error,
                    };
                    if error.is_unknown() || !error.is_retriable() {
                        return Err(error);
                    }
                    in_doubt |= asked != Asked::ToTell && error.is_indefinite();
                    tracing::debug!(%endpoint, %error, what, "trying the next node");
                    // A node's own error is more specific than the silence or the redirect of another.
                    let rank = |it: &ClientError| {
                        it.api().map(|it| it.reason != v1::ErrorReason::NotCoordinator)
                    };
                    if last
                        .as_ref()
                        .is_none_or(|last| error.api().is_some() && rank(&error) >= rank(last))
                    {
                        last = Some(error);
                    }
                }
                if deadline.is_over() {
                    return Err(timed_out(what, deadline, in_doubt, last));
                }
                deadline.sleep(backoff.next()).await;
            }
        })
    }

    /// Completes once `timeout` has passed and the node is fenced: only a working node is worth more time.
    pub(crate) async fn fenced_after(&self, endpoint: &HostPort, timeout: Duration) -> ClientError {
        let started = Instant::now();
        tokio::time::sleep(timeout + ANSWER_GRACE).await;
        if !self.metadata().is_fenced(endpoint) {
            self.metadata().until_fenced(endpoint).await;
        }
        ClientError::NoAnswer { endpoint: endpoint.clone(), waited: started.elapsed() }
    }

    /// The endpoints to try, in order: the one that answered last, all known nodes, then the
    /// bootstrap addresses.
    pub(crate) fn endpoints(&self) -> Vec<HostPort> {
        let mut all = Vec::new();
        let preferred = self.shared.preferred.lock().clone();
        let known = self.metadata().nodes();
        for endpoint in preferred.into_iter().chain(known).chain(self.shared.bootstrap.clone()) {
            if !all.contains(&endpoint) {
                all.push(endpoint);
            }
        }
        all
    }
}

/// Whether a metadata request failed only because the deadline left it too little time. Such a
/// timeout says nothing about the nodes, so the previous response remains the result of the call.
pub(crate) fn is_cut_short(error: &ClientError, time_left: Duration) -> bool {
    let ClientError::DeadlineExceeded { last, .. } = error else { return false };
    match last.as_deref() {
        None => true,
        Some(ClientError::NoAnswer { .. }) => time_left < QUESTION_TIMEOUT,
        Some(_) => false,
    }
}

/// A reference that does not keep the client alive.
pub(crate) struct WeakClient(Weak<Shared>);

impl WeakClient {
    pub(crate) fn upgrade(&self) -> Option<Client> {
        self.0.upgrade().map(|shared| Client { shared })
    }
}

/// Whether a call reads or writes. Either kind may be repeated if its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    /// Changes nothing.
    ToTell,
    /// Changes something, but only once however often it is sent: it has a request id or is
    /// idempotent.
    ToChange,
    /// The same, but the node may need the whole deadline.
    SlowChange,
}

/// A request that tells the node how long the client waits for the answer.
pub(crate) fn with_timeout<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}
