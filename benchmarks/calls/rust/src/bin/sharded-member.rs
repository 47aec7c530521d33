//! A member with a named map. It answers each command on its standard input with a line.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use headcount::ownership::OwnedMap;
use headcount::{Node, Serving};
use headcount_calls_benchmark::{Load, next_command, start_member};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

const DEADLINE: Duration = Duration::from_secs(30);
const VALUE_BYTES: usize = 100;

/// Calls and probes use this many of the keys.
const SAMPLE: usize = 3_000;

/// Each kind of key gets a request this often, whether or not earlier ones are answered.
const PROBE_INTERVAL: Duration = Duration::from_millis(5);

type Map = OwnedMap<String>;

fn key(number: usize) -> String {
    format!("key-{number:07}")
}

async fn new_value() -> Result<String, Infallible> {
    Ok("x".repeat(VALUE_BYTES))
}

/// Each key of the sample, with its present owner.
fn owners(map: &Map) -> Result<Vec<(String, String)>> {
    let owner = |key: String| Some((map.owner(&key)?.name().to_string(), key));
    (0..SAMPLE).map(key).map(owner).collect::<Option<_>>().context("a key has no owner")
}

/// `how` is `owner` for a call to the owner of a key, or else a plain call to the same member.
async fn measure_calls(node: &Node, map: &Map, how: &str, load: Load) -> Result<()> {
    let state = Arc::new((node.clone(), map.clone(), owners(map)?, AtomicUsize::new(0)));
    let asks_map = how == "owner";
    load.measure(move |body| {
        let state = Arc::clone(&state);
        async move {
            let (node, map, owners, count) = &*state;
            let (owner, key) = &owners[count.fetch_add(1, Ordering::Relaxed) % SAMPLE];
            Ok(match asks_map {
                true => map.call(key, body, DEADLINE).await?,
                false => node.try_call(owner, "echo", body).await?,
            })
        }
    })
    .await
}

/// Returns the longest wait for a key that stays, for one that moves, and for a new one.
async fn probe(
    map: Map,
    keys: [Vec<String>; 2],
    mut stop: oneshot::Receiver<()>,
) -> Result<[Duration; 3]> {
    static NEW_KEYS: AtomicUsize = AtomicUsize::new(0);
    let (mut ticks, mut requests) = (interval(PROBE_INTERVAL), JoinSet::new());
    for (stays, moves) in keys[0].iter().cycle().zip(keys[1].iter().cycle()) {
        ticks.tick().await;
        if stop.try_recv().is_ok() {
            break;
        }
        let new = format!("new-{}", NEW_KEYS.fetch_add(1, Ordering::Relaxed));
        for (kind, key) in [stays.clone(), moves.clone(), new].into_iter().enumerate() {
            let (map, sent) = (map.clone(), Instant::now());
            requests.spawn(async move {
                map.call(&key, Bytes::new(), DEADLINE).await.map(|_| (kind, sent.elapsed()))
            });
        }
    }
    let mut longest = [Duration::ZERO; 3];
    for request in requests.join_all().await {
        let (kind, wait) = request?;
        longest[kind] = longest[kind].max(wait);
    }
    Ok(longest)
}

#[tokio::main]
async fn main() -> Result<()> {
    let node = start_member().await?;
    let map: Map = node.watch_ownership(|_| true).into_named_map("values");
    map.serve(|_| new_value(), async |_value, body| Ok(body));
    node.serve("echo", |body| async { body });
    node.ready().await?;
    println!("ready");

    let (mut probed, mut probing) = ([Vec::new(), Vec::new()], None);
    while let Some(command) = next_command().await? {
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["serve"] => node.set_serving(Serving::Serving).await?,
            ["drain"] => node.set_serving(Serving::Draining).await?,
            ["await-owners", count] => {
                while node.assignment(|_| true).members().len() != count.parse::<usize>()? {
                    sleep(PROBE_INTERVAL).await;
                }
            }
            ["fill", count] => {
                let is_own =
                    |key: &String| map.owner(key).is_some_and(|it| it.name() == node.name());
                for key in (0..count.parse()?).map(key).filter(is_own) {
                    map.get_or_load(&key, new_value).await?;
                }
            }
            ["calls", how, in_flight, seconds] => {
                measure_calls(&node, &map, how, Load::parse("100", in_flight, seconds)?).await?;
            }
            ["choose-keys", mover] => {
                for (owner, key) in owners(&map)? {
                    probed[usize::from(owner == mover)].push(key);
                }
            }
            ["probe"] => {
                let (stop, stopped) = oneshot::channel();
                probing = Some((stop, tokio::spawn(probe(map.clone(), probed.clone(), stopped))));
            }
            ["waits"] => {
                let (stop, task) = probing.take().context("no probe runs")?;
                let _ = stop.send(());
                task.await??.iter().for_each(|wait| print!("{} ", wait.as_secs_f64()));
            }
            ["len"] => {}
            _ => bail!("unknown command: {command}"),
        }
        println!("{}", map.len());
    }
    Ok(())
}
