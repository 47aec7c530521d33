//! Address discovery: the seeds to join through, and the address that this node advertises.

pub(crate) mod address_watch;
pub(crate) mod advertise;
pub(crate) mod seeds;

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::error::NodeError;
use crate::problem::Problem;
use crate::text;

/// A source that does not answer for this long has failed.
const FIND_TIMEOUT: Duration = Duration::from_secs(5);

/// A seed file is at most this large. A few seeds are enough to find all members.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// A source of seed addresses, such as a cloud provider's API. Add a source with
/// [`Builder::discover`](crate::Builder::discover).
///
/// The source is used only to find members. A member stays in the cluster even if the source no longer lists it.
///
/// ```
/// use headcount::discovery::Discovery;
///
/// #[derive(Debug)]
/// struct Environment;
///
/// impl Discovery for Environment {
///     async fn find(&self) -> std::io::Result<Vec<String>> {
///         let seeds = std::env::var("SEEDS").map_err(std::io::Error::other)?;
///         Ok(seeds.split(',').map(str::to_owned).collect())
///     }
/// }
/// # let _ = headcount::Node::builder("orders").discover(Environment);
/// ```
pub trait Discovery: fmt::Debug + Send + Sync + 'static {
    /// Returns the current seeds as `host` or `host:port`. The node calls this at startup and then every few seconds,
    /// and resolves the host names. The node keeps its previous seeds if the call fails, returns an empty list or takes
    /// more than 5 s.
    fn find(&self) -> impl Future<Output = io::Result<Vec<String>>> + Send;
}

/// A file that lists seed addresses, separated by line breaks, commas or spaces. `#` begins a comment. The default port
/// is 7946. The file may change while the node runs.
#[derive(Clone, Debug)]
pub struct SeedFile(pub PathBuf);

impl Discovery for SeedFile {
    async fn find(&self) -> io::Result<Vec<String>> {
        let problem = |error| io::Error::other(format!("{}: {error}", self.0.display()));
        let path = self.0.clone();
        let read = spawn_blocking(move || text::read(&path, FILE_BYTES_MAX)).await?;
        let text = read.map_err(problem)?;
        // The node reports what is no address, and uses the others.
        let seed = |item| text::host_port(item).unwrap_or_else(|_| String::from(item));
        Ok(text::items(&text).map(seed).collect())
    }
}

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
    pub(crate) seeds: Vec<String>,
    /// Why the last answer was not usable.
    pub(crate) problem: Option<Problem>,
}

impl Source {
    pub(crate) fn new(discovery: impl Discovery) -> Source {
        Source { discovery: Arc::new(discovery), seeds: Vec::new(), problem: None }
    }

    /// Asks the source.
    pub(crate) async fn refresh(&mut self) {
        let found = match timeout(FIND_TIMEOUT, self.discovery.find_boxed()).await {
            Ok(found) => found,
            Err(_) => Err(io::Error::from(io::ErrorKind::TimedOut)),
        };
        let problem = match found {
            Ok(seeds) => {
                let valid: Vec<_> = seeds.iter().filter_map(|seed| with_port(seed).ok()).collect();
                if !valid.is_empty() {
                    self.seeds = valid;
                }
                seeds.iter().find_map(|seed| Some(format!("{seed:?} {}", with_port(seed).err()?)))
            }
            Err(error) => Some(error.to_string()),
        };
        self.problem = problem.map(|error| {
            let message = format!("this node keeps the seeds that it has: {error}");
            Problem::new("seed_source", message, "check the seed file or the source")
        });
    }
}

/// A seed as `host:port`, with the default port if it has none.
///
/// # Errors
/// Says what is wrong, and what to write.
pub(crate) fn with_port(seed: &str) -> Result<String, String> {
    match seed.rsplit_once(':').map(|(_, port)| port.parse::<u16>()) {
        Some(Ok(1..)) => Ok(seed.to_owned()),
        _ => text::host_port(seed),
    }
}

/// Applies [`with_port`] to each seed.
///
/// # Errors
/// The error names the first that is no address.
pub(crate) fn with_ports(
    seeds: impl IntoIterator<Item = String>,
) -> Result<Vec<String>, NodeError> {
    let seeds = seeds.into_iter();
    seeds
        .map(|seed| with_port(&seed).map_err(|why| NodeError::setting("seeds", seed, why)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
