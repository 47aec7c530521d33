//! A service that runs a recurring job on one member at a time. To try it with a single voter:
//!
//! ```sh
//! # The arguments are NAME BIND SEED DIRECTORY VOTER...
//! cargo run -p headcount-arbiter --example billing -- a 127.0.0.1:7946 localhost:7946 /tmp/a a
//! ```
//!
//! On several hosts, give each instance the same `HEADCOUNT_TICKET` and the same voters. The seed
//! is a DNS name that lists all instances, also those that are not ready.
//!
//! A copy of this file needs the dependencies that the crate's README lists.

use std::{env, error::Error, panic::AssertUnwindSafe, pin::pin, time::Duration};

use futures_util::FutureExt;
use headcount::{Node, keys::Ticket};
use headcount_arbiter::{Elections, Voters};
use headcount_lead::{Arbiter, ArbiterError, Group, Seat, Token};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};
use tracing_subscriber::{filter::Targets, fmt, prelude::*};

type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

const JOB_INTERVAL: Duration = Duration::from_secs(1);
const JOB_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than the lease of 3 s, so that another member gets its turn.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Your job. It runs again and again, so the database must record what is done.
async fn bill_due_invoices(token: Token) -> Outcome {
    tracing::info!(%token, "billing the invoices that are still unpaid");
    Ok(())
}

/// Repeats the job until it fails or the leadership is lost.
async fn repeat<F: Future<Output = Outcome>>(seat: &Seat, job: impl Fn(Token) -> F) -> Outcome {
    while let Ok(token) = seat.token() {
        // An uncaught panic would end this member's candidacy for good.
        let run = AssertUnwindSafe(async { job(token).await }).catch_unwind();
        timeout(JOB_TIMEOUT, run).await?.map_err(|_| "the job panicked")??;
        sleep(JOB_INTERVAL).await;
    }
    Ok(())
}

/// Runs the job whenever this member leads. Ends on `stop`, or with an error if the node stops.
async fn lead<F: Future<Output = Outcome>>(
    group: Group<impl Arbiter>,
    job: impl Fn(Token) -> F,
    stop: impl Future<Output = ()>,
) -> Result<(), ArbiterError> {
    let mut stop = pin!(stop);
    let mut pause = Duration::ZERO;
    loop {
        let seat = tokio::select! {
            seat = sleep(pause).then(|()| group.try_campaign()) => seat?, // This member leads.
            () = &mut stop => return Ok(()),
        };
        let outcome = tokio::select! {
            outcome = repeat(&seat, &job) => outcome,
            () = seat.must_resign() => Ok(()), // An operator has asked for another leader.
            () = seat.lost() => Ok(()),        // The lease was not renewed in time.
            () = &mut stop => {
                seat.resign().await;
                return Ok(());
            }
        };
        seat.resign().await; // `select!` has dropped the job, so another member may start.
        pause = Duration::ZERO;
        if let Err(error) = outcome {
            // The job is retried, so this is no lasting problem of the node.
            tracing::event!(tracing::Level::ERROR, %error, "the job failed, so this member has resigned");
            pause = RETRY_PAUSE;
        }
    }
}

/// Takes part in the election until `stop`, and then leaves the cluster.
pub(crate) async fn run_billing<F: Future<Output = Outcome>>(
    node: &Node,
    elections: Elections,
    job: impl Fn(Token) -> F,
    stop: impl Future<Output = ()>,
) -> Result<(), ArbiterError> {
    let result = lead(elections.group("billing"), job, stop).await;
    elections.hand_over().await; // Among three voters, this avoids a Raft election.
    node.leave(Duration::from_secs(33)).await;
    node.shutdown().await;
    result
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // openraft logs errors during every deploy. The node reports the problems that last.
    let filter: Targets = env::var("RUST_LOG").as_deref().unwrap_or("info,openraft=off").parse()?;
    tracing_subscriber::registry()
        .with(fmt::layer().with_writer(std::io::stderr))
        .with(filter)
        .init();

    let arguments = Vec::from_iter(env::args().skip(1));
    let [name, bind, seed, directory, voter_names @ ..] = &arguments[..] else {
        return Err("give these arguments: NAME BIND SEED DIRECTORY VOTER...".into());
    };
    let builder = match env::var("HEADCOUNT_TICKET") {
        Ok(ticket) => Node::builder(ticket.parse::<Ticket>()?.cluster).ticket(ticket),
        // Only a node on a loopback address starts without a key.
        Err(_) => Node::builder("billing"),
    };

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let stop = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };

    let voters = Voters::new(voter_names)?;
    let is_voter = voter_names.contains(name);
    if is_voter {
        // An unusable directory must not add a member to the cluster.
        Elections::check_voter(name, &voters, directory).await?;
    }
    let node = builder.name(name).bind(bind).seeds([seed]).bootstrap_expect(1).start().await?;
    let elections = match is_voter {
        true => Elections::voter(&node, voters, directory).await?,
        false => Elections::client(&node, voters),
    };
    Ok(run_billing(&node, elections, bill_due_invoices, stop).await?)
}
