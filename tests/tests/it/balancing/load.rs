//! Sends requests at a steady rate without waiting for earlier ones (an open loop), and without
//! retries.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};
use tower::{BoxError, Service, ServiceExt};

type Answer = Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>>;

/// A request without a response after this time has failed.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Outcomes of one balancer's requests in one phase.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// All requests.
    pub(crate) requests: u64,
    /// Requests that failed with an error: refused, reset, or a status other than 200.
    pub(crate) errors: u64,
    /// Requests without a response within a second.
    timeouts: u64,
}

impl Tally {
    pub(crate) fn failed(&self) -> u64 {
        self.errors + self.timeouts
    }
}

/// Sends `rate` requests per second for `duration`, and counts the outcomes.
pub(crate) async fn send_load<S>(service: &mut S, rate: u32, duration: Duration) -> Tally
where
    S: Service<(), Response = ()>,
    S::Error: Into<BoxError>,
    S::Future: Send + 'static,
{
    let mut ticks = interval(Duration::from_secs(1) / rate);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let begun = Instant::now();
    let mut open = JoinSet::new();
    let mut tally = Tally::default();

    loop {
        let due = ticks.tick().await;
        if due >= begun + duration {
            break;
        }

        tally.requests += 1;
        let answer = match timeout_at(due + TIMEOUT, service.ready()).await {
            Ok(Ok(service)) => service.call(()),
            Ok(Err(_)) => {
                tally.errors += 1;
                continue;
            }
            Err(_) => {
                tally.timeouts += 1;
                continue;
            }
        };
        open.spawn(
            async move { timeout_at(due + TIMEOUT, answer).await.map(|answer| answer.is_ok()) },
        );
    }

    while let Some(ended) = open.join_next().await {
        match ended {
            Ok(Ok(true)) => {}
            Ok(Ok(false)) | Err(_) => tally.errors += 1,
            Ok(Err(_)) => tally.timeouts += 1,
        }
    }
    tally
}

/// A service that sends `GET /` to an address, with a new connection for each request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Get {
    pub(crate) address: SocketAddr,
}

impl Service<()> for Get {
    type Response = ();
    type Error = BoxError;
    type Future = Answer;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, (): ()) -> Answer {
        Box::pin(get(self.address))
    }
}

async fn get(address: SocketAddr) -> Result<(), BoxError> {
    let stream = TcpStream::connect(address).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::builder().uri("/").header(HOST, address.to_string());
    let request = request.body(Empty::<Bytes>::new())?;
    let answered = async {
        let answer = sender.send_request(request).await?;
        let status = answer.status();
        answer.into_body().collect().await?;
        if status == StatusCode::OK { Ok(()) } else { Err(status.to_string().into()) }
    };
    // The connection must be polled to transfer data. It ends after the response, or with an error.
    tokio::pin!(answered);
    tokio::select! {
        answer = &mut answered => answer,
        end = connection => {
            end?;
            answered.await
        }
    }
}

/// Sends requests to the addresses of a static list in turn.
pub(crate) fn round_robin(
    addresses: &[SocketAddr],
) -> impl Service<(), Response = (), Error = BoxError, Future = Answer> + use<> {
    let addresses = addresses.to_vec();
    let mut addresses = addresses.into_iter().cycle();
    tower::service_fn(move |()| match addresses.next() {
        Some(address) => Get { address }.call(()),
        None => Box::pin(std::future::ready(Err("the list is empty".into()))),
    })
}
