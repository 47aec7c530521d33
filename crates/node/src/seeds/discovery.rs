//! Address discovery: the seeds to join through, and the address that this node advertises.

use std::fmt;
use std::io;
use std::path::PathBuf;

pub use super::schedule::Schedule;
use crate::base::error::NodeError;
use crate::base::task::spawn_blocking;
use crate::base::text;

/// A seed file is at most this large. A few seeds are enough to find all members.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// A source of seed addresses, such as a cloud provider's API. Add a source with
/// [`Builder::discover`](crate::Builder::discover).
///
/// The source is used only to find members. A member stays in the cluster even if the source no
/// longer lists it.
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
    /// Returns the current seeds as `host` or `host:port`. The node resolves the host names. It
    /// keeps its previous seeds if the call fails, returns an empty list or times out. After a
    /// timeout, it drops the future.
    fn find(&self) -> impl Future<Output = io::Result<Vec<String>>> + Send;

    /// Chooses when the node calls [`Discovery::find`]. By default, it calls at startup and then
    /// every few seconds, with a timeout of 5 s. The node reads the schedule once.
    fn schedule(&self) -> Schedule {
        Schedule::default()
    }
}

/// A file that lists seed addresses, separated by line breaks, commas or spaces. `#` begins a
/// comment. The default port is 7946. The file may change while the node runs.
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

/// A seed as `host:port`, with the default port if it has none.
///
/// # Errors
/// Says what is wrong, and what to write.
pub(crate) fn with_port(seed: &str) -> Result<String, String> {
    // A program or a ticket with any text before a port still starts, and reports that seed as a
    // problem.
    let has_port =
        matches!(seed.rsplit_once(':').map(|(_, port)| port.parse::<u16>()), Some(Ok(1..)));
    let is_kept = has_port && text::ambiguity(text::clean(seed)).is_none();
    text::host_port(seed).or_else(|problem| is_kept.then(|| seed.to_owned()).ok_or(problem))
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

    #[test]
    fn a_seed_that_ends_with_a_port_is_accepted_even_if_malformed() {
        for seed in [":7", "http://a:7", "a b:7", "a:1,b:7", "a:b:7"] {
            assert_eq!(with_port(seed).as_deref(), Ok(seed));
        }
        assert!(with_port("::1:7001").is_err() && with_port("10.0.0.010:7").is_err());
        assert_eq!(with_port("fd00::5").as_deref(), Ok("[fd00::5]:7946"));
        assert_eq!(with_port("dns+a:7").as_deref(), Ok("a:7"));
    }
}
