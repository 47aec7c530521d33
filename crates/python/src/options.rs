//! The arguments of `headcount.Node`, which documents them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use headcount::config::GossipMode;
use headcount::internal::text::{LIST_MARKS, host_port};
use headcount::keys::Ticket;
use headcount::{Builder, Serving};
use pyo3::prelude::*;

use crate::error::{duration, invalid};

#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Options {
    cluster: Option<String>,
    ticket: Option<String>,
    pub(crate) name: String,
    pub(crate) bind: Option<String>,
    pub(crate) advertise: Option<String>,
    seeds: Vec<String>,
    tags: BTreeMap<String, String>,
    zone: String,
    serving: String,
    key_file: Option<PathBuf>,
    pub(crate) plain: bool,
    tcp_only: bool,
    will: bool,
    gossip: String,
    fanout: Option<usize>,
    detection_time: Option<f64>,
    missing_ttl: Option<f64>,
    pub(crate) voters: Vec<String>,
    pub(crate) arbiter: Option<PathBuf>,
    expected_size: Option<usize>,
    pub(crate) bootstrap_expect: usize,
    state_file: Option<PathBuf>,
    save_maps: bool,
    event_buffer: usize,
    store_bytes: Option<usize>,
}

impl Options {
    /// Reads a dict. An error names the argument, and not this type.
    pub(crate) fn read(arguments: &Bound<'_, PyAny>) -> PyResult<Options> {
        arguments.extract().map_err(|error: PyErr| {
            let py = arguments.py();
            let text = error.to_string();
            match (text.rsplit_once("Options."), error.cause(py)) {
                (Some((_, argument)), Some(cause)) => invalid(argument, cause.value(py)),
                _ => error,
            }
        })
    }

    /// A builder with all settings but the address.
    pub(crate) fn builder(&self) -> PyResult<Builder> {
        let cluster = self.cluster.clone().or(self.ticket()?.map(|ticket| ticket.cluster));
        let cluster = cluster.ok_or_else(|| {
            invalid("cluster", "pass ticket=, or cluster= with any name to try it on one host")
        })?;
        if self.voters.iter().any(|voter| voter.contains(',') || voter.contains(LIST_MARKS)) {
            let text = self.voters.join(",").replace(LIST_MARKS, "");
            let names = Vec::from_iter(text.split(',').map(str::trim));
            let problem = format!("a name has a comma, a quote or a bracket; write {names:?}");
            return Err(invalid("voters", problem));
        }
        if self.expected_size.is_some() && !self.voters.is_empty() {
            return Err(invalid("expected_size", "excludes voters; remove one of the two"));
        }

        let time = |name, seconds: Option<f64>| seconds.map(|it| duration(name, it)).transpose();
        let mut it = headcount::Node::builder(cluster)
            .name(&self.name)
            .seeds(with_ports(&self.seeds)?)
            .tags(&self.tags)
            .zone(&self.zone)
            .gossip(gossip(&self.gossip)?)
            .serving(serving(&self.serving)?)
            .bootstrap_expect(self.bootstrap_expect)
            .save_maps(self.save_maps)
            .event_buffer(self.event_buffer);

        // The argument defaults to true, which is no explicit request.
        it = set(it, Builder::will, (!self.will).then_some(false));
        it = set(it, Builder::ticket, self.ticket.as_deref());
        it = set(it, Builder::key_file, self.key_file.as_ref());
        it = set(it, Builder::advertise, self.advertise.as_ref());
        it = set(it, Builder::fanout, self.fanout);
        it = set(it, Builder::detection_time, time("detection_time", self.detection_time)?);
        it = set(it, Builder::missing_ttl, time("missing_ttl", self.missing_ttl)?);
        it = set(it, Builder::voters, Some(&self.voters).filter(|voters| !voters.is_empty()));
        it = set(it, Builder::expected_size, self.expected_size);
        it = set(it, Builder::state_file, self.state_file.as_ref());
        it = set(it, Builder::store_bytes, self.store_bytes);
        it = if self.plain { it.plain() } else { it };
        Ok(if self.tcp_only { it.tcp_only() } else { it })
    }

    /// The seeds, with those of the ticket.
    pub(crate) fn all_seeds(&self) -> PyResult<Vec<String>> {
        let of_ticket = self.ticket()?.into_iter().flat_map(|ticket| ticket.seeds);
        // The node itself reports a seed that is no address.
        let of_ticket = of_ticket.map(|seed| host_port(&seed).unwrap_or(seed));
        Ok(with_ports(&self.seeds)?.into_iter().chain(of_ticket).collect())
    }

    /// Whether the node may talk to other hosts.
    pub(crate) fn allows_other_hosts(&self) -> bool {
        self.ticket.is_some() || self.key_file.is_some() || self.plain
    }

    fn ticket(&self) -> PyResult<Option<Ticket>> {
        self.ticket.as_deref().map(str::parse).transpose().map_err(|it| invalid("ticket", it))
    }
}

fn set<T>(builder: Builder, setter: fn(Builder, T) -> Builder, value: Option<T>) -> Builder {
    value.into_iter().fold(builder, setter)
}

fn gossip(mode: &str) -> PyResult<GossipMode> {
    let problem = format!("{mode:?} is not a gossip mode; use changes or tables");
    GossipMode::from_name(mode).ok_or_else(|| invalid("gossip", problem))
}

pub(crate) fn serving(state: &str) -> PyResult<Serving> {
    state.parse().map_err(|error| invalid("serving", error))
}

/// Checks the seeds, and adds the default port where there is none.
pub(crate) fn with_ports(seeds: &[String]) -> PyResult<Vec<String>> {
    let checked =
        |seed| host_port(seed).map_err(|problem| invalid("seeds", format!("{seed:?} {problem}")));
    seeds.iter().map(String::as_str).map(checked).collect()
}
