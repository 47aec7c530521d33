//! `headcount local --keep`: the cluster keeps running, and the user breaks it at a prompt or over
//! HTTP.

use std::net::SocketAddr;
use std::time::Duration;

use headcount::config::Detector;
use humantime::format_duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::agent::http;
use crate::failure::Failure;
use crate::local::cluster::{CLUSTER, Cluster};
use crate::local::descriptors::LowDescriptors;
use crate::local::prompt;
use crate::local::server::Server;
use crate::local::shared::SharedCluster;
use crate::output;
use crate::show::terminal::{fitted, remark};
use crate::signals::Signals;

/// Without a prompt nothing reads the events of the nodes, so they are dropped at this interval.
const DROP_EVENTS_EVERY: Duration = Duration::from_secs(10);

/// Serves the cluster until a signal or `quit`, and then stops it. `program` starts this program.
/// Without `for_prompt` there is no prompt.
///
/// # Errors
/// The signal handlers cannot be installed, or the output cannot be written.
pub(crate) async fn run(
    cluster: Cluster,
    listener: TcpListener,
    for_prompt: Option<LowDescriptors>,
    program: &str,
    json: bool,
) -> Result<(), Failure> {
    let mut signals = Signals::listen()?;
    let address = listener.local_addr().map_err(|error| Failure::input("http", error))?;
    let text = instructions(&cluster, address, program);
    let cluster = SharedCluster::new(cluster);
    let stop = watch::Sender::new(false);
    let server = Server::new(cluster.clone());
    let serving = http::serve(listener, server.routes(), &stop);

    if json {
        remark(&text)
    } else {
        output::line(&fitted(&text))?
    }
    output::stop_if_closed()?;

    let interact = async {
        // The cluster outlives a terminal that fails.
        if let Some(descriptors) = for_prompt
            && prompt::run(&cluster, descriptors).await.is_ok()
        {
            return;
        }
        loop {
            cluster.lock().await.observations().take();
            sleep(DROP_EVENTS_EVERY).await;
        }
    };
    tokio::select! {
        _ = signals.next() => {}
        () = interact => {}
    }

    stop.send_replace(true);
    server.stop().await;
    // Requests that take longer end with the process.
    let _ = timeout(http::STOP_DEADLINE, serving).await;
    cluster.lock().await.stop().await;
    Ok(())
}

fn instructions(cluster: &Cluster, http: SocketAddr, program: &str) -> String {
    let nodes = cluster.running().count();
    let seed = cluster.running().next().map(|node| node.address().to_string()).unwrap_or_default();
    let period = format_duration(cluster.period()).to_string().replace(' ', "");
    let detector = match cluster.detector() {
        Detector::Observers => String::new(),
        other => format!(" --detector {}", other.as_str()),
    };
    format!(
        "\n{nodes} nodes keep running until Ctrl-C. Open http://{http} in a browser to watch and break them.\n\n\
         Query them from another terminal:\n  \
         export HEADCOUNT_AGENT={http}\n  \
         {program} members\n\n\
         Join a node of your own:\n  \
         {program} agent --cluster {CLUSTER} --name mine --seed {seed} --bind 127.0.0.1:0 --http 127.0.0.1:0 \
         --period {period}{detector}\n"
    )
}
