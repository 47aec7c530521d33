//! One replica: an HTTP service and a node whose tag `http` has the service's port.

use std::convert::Infallible;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::{Node, Serving};
use http_body_util::Full;
use hyper::Response;
use hyper::body::Bytes;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tower::BoxError;

/// The environment variable that makes a process a replica: the cluster's name, the member's name,
/// a seed and the service's address, separated by spaces.
pub(crate) const SETTINGS: &str = "HEADCOUNT_TEST_REPLICA";

/// A replica prints this text and its service's address once it serves.
pub(crate) const READY: &str = "ready at ";

pub(crate) const DETECTION_TIME: Duration = Duration::from_secs(1);

/// Time to process a request.
const PROCESSING_TIME: Duration = Duration::from_millis(2);

/// Number of simultaneous requests that count as a load of 100 %.
const CAPACITY: usize = 50;

/// A draining replica keeps serving for this time before it leaves. That is far longer than the
/// news takes to spread.
const DRAIN_TIME: Duration = Duration::from_millis(500);

/// If this process was started as a replica, serves and then exits.
pub(crate) async fn run_if_requested() {
    if let Ok(settings) = std::env::var(SETTINGS) {
        run(&settings).await.expect("the replica runs");
        // The harness must not report the test's result, because nobody reads the output any more.
        std::process::exit(0);
    }
}

/// Serves until standard input has the line `drain` or ends.
async fn run(settings: &str) -> Result<(), BoxError> {
    // The kernel kills this process when its parent ends, even while it is paused.
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    let [cluster, name, seed, http] = Vec::from_iter(settings.split(' '))[..] else {
        return Err(format!("invalid settings: {settings}").into());
    };

    let listener = TcpListener::bind(http).await?;
    let http = listener.local_addr()?;
    let node = Node::builder(cluster)
        .name(name)
        .bind("127.0.0.1:0")
        .seeds([seed.parse::<std::net::SocketAddr>()?])
        .tag("http", format!(":{}", http.port()))
        .detection_time(DETECTION_TIME)
        .start()
        .await?;
    let requests = Arc::new(AtomicUsize::new(0));
    tokio::spawn(serve(listener, Arc::clone(&requests)));
    tokio::spawn(report_load(node.clone(), requests));
    node.ready().await?;
    writeln!(io::stdout(), "{READY}{http}")?;

    let line = tokio::task::spawn_blocking(|| io::stdin().lines().next().transpose()).await??;
    if line.as_deref() == Some("drain") {
        node.set_serving(Serving::Draining).await?;
        tokio::time::sleep(DRAIN_TIME).await;
        node.leave(Duration::from_secs(3)).await;
    }
    node.shutdown().await;
    Ok(())
}

async fn serve(listener: TcpListener, requests: Arc<AtomicUsize>) {
    let answer = service_fn(move |_| {
        let requests = Arc::clone(&requests);
        async move {
            requests.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(PROCESSING_TIME).await;
            requests.fetch_sub(1, Ordering::Relaxed);
            Ok::<_, Infallible>(Response::new(Full::new(Bytes::from("done"))))
        }
    });
    loop {
        // A client may have given up on a connection while this process was paused.
        let Ok((stream, _)) = listener.accept().await else { continue };
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), answer.clone()));
    }
}

async fn report_load(node: Node, requests: Arc<AtomicUsize>) {
    let mut ticks = tokio::time::interval(Duration::from_millis(200));
    loop {
        ticks.tick().await;
        let percent = requests.load(Ordering::Relaxed).min(CAPACITY) * 100 / CAPACITY;
        if node.set_load(u8::try_from(percent).ok()).await.is_err() {
            return;
        }
    }
}
