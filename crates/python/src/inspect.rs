//! Reads the members of a cluster without joining it, for `python -m headcount members`.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use headcount::internal::inspector::{InspectError, Inspection, Inspector};
use headcount::keys::Ticket;
use pyo3::prelude::*;
use tokio::time::{Instant, sleep};

use crate::error::{NoAnswerError, duration, invalid, of_node};
use crate::members::Row;
use crate::options::with_ports;
use crate::runtime::spawn;
use crate::source::Source;

/// The pause before a seed that did not answer is asked again. It may be starting.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The members of the first seed that answers and has joined, or else of any that answers; and
/// whether it has joined.
#[pyfunction]
pub(crate) fn inspect(
    cluster: Option<String>,
    ticket: Option<String>,
    seeds: Vec<String>,
    plain: bool,
    timeout: f64,
) -> PyResult<Source> {
    let parsed = ticket.as_deref().map(str::parse::<Ticket>).transpose();
    let (named, more_seeds) =
        parsed.map_err(|it| invalid("ticket", it))?.map(|it| (it.cluster, it.seeds)).unzip();
    let seeds = with_ports(&[seeds, more_seeds.unwrap_or_default()].concat())?;
    let mut settings = headcount::Node::builder(cluster.or(named).unwrap_or_default());
    if let Some(ticket) = ticket {
        settings = settings.ticket(ticket);
    }
    if plain {
        settings = settings.plain();
    }
    let timeout = duration("timeout", timeout)?;
    spawn(async move {
        let inspector = Inspector::new(&settings).await.map_err(of_node)?;
        let found = ask_all(&inspector, seeds, timeout).await?;
        Ok((found.records.iter().map(Row::of).collect::<Vec<_>>(), found.view.joined))
    })
}

async fn ask_all(
    inspector: &Inspector,
    seeds: Vec<String>,
    timeout: Duration,
) -> PyResult<Inspection> {
    let mut answers = FuturesUnordered::new();
    for seed in seeds {
        answers.push(async move { (ask(inspector, &seed, timeout).await, seed) });
    }
    let mut outside = None;
    let mut errors = BTreeMap::new();
    while let Some((answer, seed)) = answers.next().await {
        match answer {
            Ok(found) if found.view.joined => return Ok(found),
            Ok(found) => outside = Some(found),
            Err(error) => drop(errors.insert(seed, error)),
        }
    }
    let lines: Vec<String> =
        errors.iter().map(|(seed, error)| format!("{seed}: {error}")).collect();
    outside.ok_or_else(|| NoAnswerError::new_err(lines.join("\n")))
}

/// Asks one seed until it answers, refuses the keys, proves too old, or the time is over.
async fn ask(
    inspector: &Inspector,
    seed: &str,
    timeout: Duration,
) -> Result<Inspection, InspectError> {
    let start = Instant::now();
    let mut left = timeout;
    loop {
        let answer = inspector.inspect(seed, left).await;
        left = timeout.saturating_sub(start.elapsed() + RETRY_PAUSE);
        let is_final =
            matches!(answer, Ok(_) | Err(InspectError::Keys(_) | InspectError::OldRelease(_)));
        if left < RETRY_PAUSE || is_final {
            return answer;
        }
        sleep(RETRY_PAUSE).await;
    }
}
