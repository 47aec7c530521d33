//! The arguments and the load that the programs share. `../run` describes the interface of the echo
//! programs.

use std::io::stdin;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use headcount::{Node, Serving};
use tokio::task::{JoinSet, spawn_blocking};

/// The command line of a server or a client.
pub struct Arguments {
    pub server: SocketAddr,
    /// The directory with the keys. Without it, calls are not encrypted.
    pub secrets: Option<PathBuf>,
    /// `None` for the server.
    pub load: Option<Load>,
}

/// What a client sends.
pub struct Load {
    body: Bytes,
    in_flight: usize,
    duration: Duration,
}

impl Arguments {
    pub fn parse() -> Result<Arguments> {
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        let (server, secrets, load) = match &arguments[..] {
            [server, secrets] => (server, secrets, None),
            [server, secrets, bytes, in_flight, seconds] => {
                (server, secrets, Some(Load::parse(bytes, in_flight, seconds)?))
            }
            _ => bail!("give SERVER SECRETS [BYTES IN_FLIGHT SECONDS]"),
        };
        let secrets = (secrets != "-").then(|| secrets.into());
        Ok(Arguments { server: server.parse()?, secrets, load })
    }
}

impl Load {
    pub fn parse(bytes: &str, in_flight: &str, seconds: &str) -> Result<Load> {
        Ok(Load {
            body: vec![b'x'; bytes.parse()?].into(),
            in_flight: in_flight.parse()?,
            duration: Duration::try_from_secs_f64(seconds.parse()?)?,
        })
    }

    /// Measures, and then waits for the end of standard input.
    pub async fn run<A>(&self, call: impl Fn(Bytes) -> A + Clone + Send + 'static) -> Result<()>
    where
        A: Future<Output = Result<Bytes>> + Send,
    {
        self.measure(call).await?;
        until_end_of_input().await
    }

    /// Warms up, prints `start`, measures, and prints the result.
    pub async fn measure<A>(&self, call: impl Fn(Bytes) -> A + Clone + Send + 'static) -> Result<()>
    where
        A: Future<Output = Result<Bytes>> + Send,
    {
        self.repeat(call.clone(), self.duration / 2).await?;
        println!("start");
        let began = Instant::now();
        let mut times = self.repeat(call, self.duration).await?;
        let seconds = began.elapsed().as_secs_f64();
        let calls = times.len();
        let p99_s = times.select_nth_unstable(calls * 99 / 100).1.as_secs_f64();
        println!("{calls} {seconds} {p99_s}");
        Ok(())
    }

    /// Returns the time that each call took.
    async fn repeat<A>(
        &self,
        call: impl Fn(Bytes) -> A + Clone + Send + 'static,
        duration: Duration,
    ) -> Result<Vec<Duration>>
    where
        A: Future<Output = Result<Bytes>> + Send,
    {
        let end = Instant::now() + duration;
        let mut callers = JoinSet::new();
        for _ in 0..self.in_flight {
            let (call, body) = (call.clone(), self.body.clone());
            callers.spawn(async move {
                let (mut times, mut sent) = (Vec::new(), Instant::now());
                while sent < end {
                    let reply = call(body.clone()).await?;
                    ensure!(reply.len() == body.len(), "the reply has another length");
                    let now = Instant::now();
                    times.push(now - std::mem::replace(&mut sent, now));
                }
                Ok(times)
            });
        }
        Ok(callers.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.concat())
    }
}

/// Reports that the server is ready, and waits for the end of standard input.
pub async fn serve() -> Result<()> {
    println!("ready");
    until_end_of_input().await
}

/// The next line of standard input. `None` at its end.
pub async fn next_command() -> Result<Option<String>> {
    Ok(spawn_blocking(|| stdin().lines().next()).await?.transpose()?)
}

/// Takes `NAME ADDRESS SEED SECRETS` from the command line. The node is not serving yet.
pub async fn start_member() -> Result<Node> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, seed, secrets] = &arguments[..] else {
        bail!("give NAME ADDRESS SEED SECRETS");
    };
    let builder = match secrets.as_str() {
        "-" => Node::builder("sharding").plain(),
        folder => Node::builder("sharding").key_file(format!("{folder}/keys")),
    };
    let builder = builder.name(name).bind(address).seeds([seed]).serving(Serving::Starting);
    Ok(builder.start().await?)
}

async fn until_end_of_input() -> Result<()> {
    spawn_blocking(|| std::io::read_to_string(stdin())).await??;
    Ok(())
}
