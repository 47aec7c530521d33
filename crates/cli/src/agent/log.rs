//! The log of the agent: its filter and its format.
//!
//! - Logging never delays the protocol. Beyond 1,024 waiting lines, further ones are dropped and
//!   counted. Lines at `debug` and `trace` are dropped beyond 512, so they displace no warning.
//! - A burst of similar events is logged as one line with their count in `members`, except at the
//!   level `debug`.
//! - Once the node has started, JSON lines have `cluster` and `node` in the object `span`. The
//!   exceptions are the count of dropped lines, and an error that ends the agent.
//!
//! The agent ignores a `RUST_LOG` that is meant for another program, such as `shop=debug`: any
//! value without a default level and without a target for `headcount` or `openraft`. With
//! `--log-format json`, an error that ends the agent is a JSON line too. No level hides that error.

use std::io;
use std::sync::OnceLock;

use headcount::Node;
use headcount::internal::NodeInternals;
use tracing::level_filters::LevelFilter;
use tracing::{Id, Level, Span};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, reload};

use crate::failure::Failure;
use crate::log_queue::{self, Format};
use crate::show::terminal::Terminal;

const OPENRAFT: &str = "openraft";

/// The target of the span that names a node.
const NODE_SPAN: &str = "headcount::span";

static NODE: OnceLock<Span> = OnceLock::new();

/// Makes the agent's own lines name its node from now on.
pub(crate) fn set_node(node: &Node) {
    NODE.get_or_init(|| node.span().clone());
}

/// The parent span of the agent's own lines, from whichever task they come.
pub(crate) fn node() -> Option<Id> {
    NODE.get()?.id()
}

/// A filter for a single target must not hide the node's name.
fn with_node_span(filter: Targets) -> Targets {
    filter.with_target(NODE_SPAN, Level::ERROR)
}

/// The filter that applies unless one is configured.
pub(crate) fn default_filter() -> Targets {
    without_openraft(Targets::new().with_default(Level::INFO))
}

/// openraft would log every failed call. The voters already log the Raft leader and any missing
/// voter.
fn without_openraft(filter: Targets) -> Targets {
    filter.with_target(OPENRAFT, LevelFilter::OFF)
}

/// Parses a level, or a filter with levels for some modules.
pub(crate) fn filter(text: &str) -> Result<Targets, String> {
    let filter = parse(text)?;
    Ok(if text.contains(OPENRAFT) { filter } else { without_openraft(filter) })
}

/// Whether this is a valid filter that has no level for any line of the agent.
pub(crate) fn is_for_other_program(text: &str) -> bool {
    // A target selects all modules that begin with it.
    let is_own = |target: &str| {
        ["headcount", OPENRAFT].iter().any(|own| target.starts_with(own) || own.starts_with(target))
    };
    parse(text).is_ok_and(|filter| {
        filter.default_level().is_none() && !filter.iter().any(|(target, _)| is_own(target))
    })
}

fn parse(text: &str) -> Result<Targets, String> {
    // `Targets` would take a space for a part of a module name.
    let text = Vec::from_iter(text.split('=').map(str::trim)).join("=");
    let separated = |part: &str| Vec::from_iter(part.split_whitespace()).join(",");
    let text = Vec::from_iter(text.split(',').map(separated)).join(",");
    // `Targets` would take a misspelt level for a module name, and log only that module. It would
    // take an empty string for the level `error`.
    let is_level = |word: &str| !word.is_empty() && word.parse::<LevelFilter>().is_ok();
    let is_clear = |part: &str| part.contains('=') || is_level(part);
    let filter = text.parse::<Targets>().ok().filter(|_| text.split(',').all(is_clear));
    filter.ok_or_else(|| {
        "is not a log level; use error, warn, info, debug or trace, or a filter such as \
         info,headcount=debug"
            .to_owned()
    })
}

/// The log of the process.
#[derive(Clone)]
pub(crate) struct Log {
    filter: reload::Handle<Targets, Registry>,
}

impl Log {
    /// Starts logging to the standard error.
    ///
    /// # Errors
    /// The thread cannot start, or the process already has a log.
    pub(crate) fn start(filter: Targets, format: Format) -> Result<Log, Failure> {
        log_queue::start(format)?;
        let layer = tracing_subscriber::fmt::layer().with_writer(log_queue::Writer::default());
        let layer = match format {
            Format::Text => {
                layer.with_ansi(Terminal::of(&io::stderr()).colour).with_target(false).boxed()
            }
            Format::Json => layer.json().flatten_event(true).with_span_list(false).boxed(),
        };
        let (changeable, filter) = reload::Layer::new(with_node_span(filter));
        tracing_subscriber::registry()
            .with(layer.with_filter(changeable))
            .try_init()
            .map_err(|error| Failure::input("log", error))?;
        Ok(Log { filter })
    }

    /// Changes what is logged.
    pub(crate) fn set_filter(&self, filter: Targets) {
        // Fails only if the log is gone.
        let _ = self.filter.reload(with_node_span(filter));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_for_another_program_if_it_selects_no_line_of_the_agent() {
        for other in ["shop=debug", "shop=off,hyper=trace", "shop::headcount=debug"] {
            assert!(is_for_other_program(other), "{other}");
        }
        for own in [
            "off",
            "warn,shop=debug",
            "shop=info,headcount_cli=off",
            "head=warn",
            "openraft::core=info",
            "loud",
        ] {
            assert!(!is_for_other_program(own), "{own}");
        }
    }

    #[test]
    fn a_filter_has_levels() {
        for good in ["info", "DEBUG", "off", "warn,headcount=debug", "headcount::driver=trace"] {
            assert!(filter(good).is_ok(), "{good}");
        }
        for (text, is_logged) in [("info", false), ("info,openraft=info", true)] {
            let filter = filter(text).expect("a filter");
            assert_eq!(filter.would_enable("openraft::core", &Level::ERROR), is_logged, "{text}");
        }
        assert_eq!(filter(" headcount = debug, info "), filter("headcount=debug,info"));
        assert_eq!(filter("headcount=debug info"), filter("headcount=debug,info"));
        for bad in ["loud", "headcount", "info,headcount", "headcount=loud", "info,"] {
            assert!(filter(bad).is_err_and(|error| error.contains("info")), "{bad}");
        }
    }
}
