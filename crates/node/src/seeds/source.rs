//! Asks a [`Discovery`] source on its schedule, and keeps its last seeds.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument;

use crate::base::random::random;
use crate::base::task::{boxed, node_span};
use crate::diagnosis::{Problem, ProblemKind};
use crate::seeds::discovery::{Discovery, Schedule, with_port};

/// The timeout of a source for which the start waits.
const FIND_TIMEOUT: Duration = Duration::from_secs(5);

/// A node uses at most this many seeds of one source. Each name costs a lookup, and a problem if it
/// does not resolve.
const SEEDS_MAX: usize = 1_024;

type Found<'a> = Pin<Box<dyn Future<Output = io::Result<Vec<String>>> + Send + 'a>>;

/// [`Discovery`] as an object.
trait Find: fmt::Debug + Send + Sync {
    fn find_boxed(&self) -> Found<'_>;
}

impl<T: Discovery> Find for T {
    fn find_boxed(&self) -> Found<'_> {
        Box::pin(self.find())
    }
}

/// A source, and what it found last.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    discovery: Arc<dyn Find>,
    schedule: Schedule,
    /// How often the next pause is doubled.
    doublings: u32,
    /// A call has ended, with or without success.
    pub(crate) was_asked: bool,
    pub(crate) seeds: Vec<String>,
    /// Why the last answer was not usable.
    pub(crate) problem: Option<Problem>,
}

impl Source {
    pub(crate) fn new(discovery: impl Discovery) -> Source {
        Source {
            schedule: discovery.schedule(),
            discovery: Arc::new(discovery),
            doublings: 0,
            was_asked: false,
            seeds: Vec::new(),
            problem: None,
        }
    }

    /// Asks the sources for which the start waits, all at once.
    pub(crate) async fn ask_at_start(sources: &mut [Source]) {
        let mut calls = JoinSet::new();
        for (index, mut source) in sources.iter().cloned().enumerate() {
            if source.schedule.background_timeout.is_none() {
                let call = async move {
                    source.refresh().await;
                    (index, source)
                };
                calls.spawn(boxed(call.instrument(node_span())));
            }
        }
        while let Some(call) = calls.join_next().await {
            // A source that has panicked is asked again after the start, where a panic is reported.
            if let Ok((index, source)) = call {
                sources[index] = source;
            }
        }
    }

    /// Waits until the next call is due, and makes it.
    pub(crate) async fn ask_when_due(
        &mut self,
        default_interval: Duration,
        has_peers: impl Fn() -> bool,
    ) {
        if self.was_asked {
            let jitter = self.schedule.interval.and_then(|_| random().ok());
            let jitter = jitter.map_or(0, u8::from_ne_bytes);
            let shorten = |pause: Duration| pause - pause / 1_024 * u32::from(jitter);
            let interval = self.schedule.interval.unwrap_or(default_interval);
            let pause = interval.saturating_mul(2_u32.saturating_pow(self.doublings));
            let pause = shorten(pause.min(self.schedule.interval_max));
            let begun = Instant::now();
            sleep(shorten(interval)).await;
            while has_peers() && begun.elapsed() < pause {
                sleep(interval.min(pause.saturating_sub(begun.elapsed()))).await;
            }
        }
        let before = BTreeSet::from_iter(self.seeds.clone());
        self.refresh().await;
        let is_settled = has_peers() && before == BTreeSet::from_iter(self.seeds.clone());
        self.doublings = if is_settled { self.doublings.saturating_add(1) } else { 0 };
    }

    async fn refresh(&mut self) {
        let limit = self.schedule.background_timeout.unwrap_or(FIND_TIMEOUT);
        let mut outcome = "this node keeps the seeds that it has";
        let problem = match timeout(limit, self.discovery.find_boxed()).await {
            Ok(Ok(seeds)) => {
                let valid: Vec<_> =
                    seeds.iter().filter_map(|seed| with_port(seed).ok()).take(SEEDS_MAX).collect();
                if !valid.is_empty() {
                    self.seeds = valid;
                    outcome = "this node skips a seed, and uses the others";
                }
                seeds.iter().find_map(|seed| Some(format!("{seed:?} {}", with_port(seed).err()?)))
            }
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some(format!("a source of seeds has not answered within {limit:?}")),
        };
        self.was_asked = true;
        self.problem = problem.map(|error| {
            let message = format!("{outcome}: {error}");
            ProblemKind::SeedSource
                .private(message, "check the seed file, the seed command or the source")
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::seeds::discovery::SeedFile;

    #[tokio::test]
    async fn a_seed_file_may_change_and_never_takes_away_the_last_seeds() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let mut source = Source::new(SeedFile(file.path().to_owned()));
        for (text, expected) in [
            ("", vec![]),
            ("# all\n10.0.0.1:7\n\n b:8 \n", vec!["10.0.0.1:7", "b:8"]),
            ("c, 'd:9' # two\nhttp://e", vec!["c:7946", "d:9"]),
            ("", vec!["c:7946", "d:9"]),
        ] {
            std::fs::write(file.path(), text).expect("written");
            source.refresh().await;
            assert_eq!(source.seeds, expected);
        }
        file.close().expect("removed");
        source.refresh().await;
        assert_eq!(source.seeds, ["c:7946", "d:9"]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_seeds_of_a_long_list_are_used() {
        let (mut source, seeds) = api(Schedule::default(), Duration::ZERO);
        *seeds.lock().unwrap() = (0..20_000).map(|number| format!("n{number}")).collect();
        source.refresh().await;
        assert_eq!(source.seeds.len(), SEEDS_MAX);
    }

    const SECOND: Duration = Duration::from_secs(1);

    /// Lists its seeds after a delay.
    #[derive(Debug)]
    struct Api(Schedule, Duration, Arc<Mutex<Vec<String>>>);

    impl Discovery for Api {
        async fn find(&self) -> io::Result<Vec<String>> {
            sleep(self.1).await;
            Ok(self.2.lock().unwrap().clone())
        }

        fn schedule(&self) -> Schedule {
            self.0
        }
    }

    fn api(schedule: Schedule, delay: Duration) -> (Source, Arc<Mutex<Vec<String>>>) {
        let seeds = Arc::new(Mutex::new(vec!["a:1".to_owned(), "b:1".to_owned()]));
        (Source::new(Api(schedule, delay, Arc::clone(&seeds))), seeds)
    }

    /// The next pauses are at most this long, and at most a quarter shorter.
    async fn expect_pauses(source: &mut Source, has_peers: bool, seconds: &[u32]) {
        for longest in seconds.iter().map(|seconds| SECOND * *seconds) {
            let begun = Instant::now();
            source.ask_when_due(SECOND * 3, || has_peers).await;
            let pause = begun.elapsed();
            assert!((longest * 3 / 4..=longest).contains(&pause), "{pause:?}, not {longest:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_is_asked_at_the_interval_of_the_node_unless_it_chooses_one() {
        expect_pauses(&mut api(Schedule::default(), Duration::ZERO).0, true, &[0, 3, 3, 3]).await;
        let (mut source, _) = api(Schedule::every(SECOND * 20), Duration::ZERO);
        expect_pauses(&mut source, true, &[0, 20, 20, 20]).await;
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_double_while_the_node_has_peers_and_the_seeds_stay_the_same() {
        let schedule = Schedule::every(SECOND * 5).with_backoff(SECOND * 60);
        let (mut source, seeds) = api(schedule, Duration::ZERO);
        expect_pauses(&mut source, false, &[0, 5, 5]).await;
        expect_pauses(&mut source, true, &[5, 10, 20, 40, 60]).await;
        seeds.lock().unwrap().reverse();
        expect_pauses(&mut source, true, &[60, 60]).await;
        seeds.lock().unwrap().pop();
        expect_pauses(&mut source, true, &[60, 5, 10, 20, 40]).await;

        let (has_peers, begun) = (AtomicBool::new(true), Instant::now());
        let lose_peers = async {
            sleep(SECOND * 12).await;
            has_peers.store(false, Ordering::Relaxed);
        };
        tokio::join!(source.ask_when_due(SECOND, || has_peers.load(Ordering::Relaxed)), lose_peers);
        let pause = begun.elapsed();
        assert!(
            (SECOND * 12..=SECOND * 17).contains(&pause),
            "the loss of all peers ends a long pause"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn the_start_asks_all_sources_at_once_except_those_in_the_background() {
        let background = Schedule::default().in_background(SECOND * 60);
        let mut sources = [(Schedule::default(), 9), (Schedule::default(), 4), (background, 59)]
            .map(|(schedule, seconds)| api(schedule, SECOND * seconds).0);
        let begun = Instant::now();
        Source::ask_at_start(&mut sources).await;
        assert_eq!(begun.elapsed(), FIND_TIMEOUT);
        let state = |source: &Source| (source.seeds.len(), source.problem.is_some());
        assert_eq!(sources.each_ref().map(state), [(0, true), (2, false), (0, false)]);
        sources[2].ask_when_due(SECOND, || false).await;
        assert_eq!(state(&sources[2]), (2, false));
    }
}
