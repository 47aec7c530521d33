//! Prometheus metrics of a node, read at each scrape. `docs/reference.md` lists them.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use prometheus_client::encoding::text::encode;
//! use prometheus_client::registry::Registry;
//!
//! # let node = headcount::Node::builder("doc").name("a").bind("127.0.0.1:0").start().await?;
//! let mut registry = Registry::with_prefix("headcount");
//! headcount::metrics::register(&node, &mut registry);
//! let mut text = String::new();
//! encode(&mut text, &registry)?;
//! assert!(text.contains(r#"headcount_members{status="alive"} 1"#));
//! # Ok(())
//! # }
//! ```

mod calls;
mod counters;
mod events;
mod gauges;

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Registry;

use crate::handle::Node;
use crate::published::drops::DropReason;
use events::EventMetrics;

/// Registers the metrics of `node`. The registry holds a handle to the node, which keeps the node
/// running.
pub fn register(node: &Node, registry: &mut Registry) {
    let events = EventMetrics::register(registry);
    registry.register_collector(Box::new(NodeCollector { node: node.clone() }));
    node.spawn(events.count(node.events()));
}

/// Everything that the node knows at the time of a scrape.
#[derive(Debug)]
struct NodeCollector {
    node: Node,
}

impl Collector for NodeCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        gauges::encode(&mut encoder, &self.node)?;
        let restarts = ConstCounter::new(self.node.shared().jobs.restarts.load(Relaxed));
        let help = "Starts of jobs after a failure, a panic or a return";
        restarts.encode(describe(&mut encoder, "job_restarts", help, MetricType::Counter)?)?;
        let counts = &self.node.shared().dropped_values;
        let dropped =
            DropReason::ALL.iter().map(|it| (it.label(), counts[*it as usize].load(Relaxed)));
        let help = "Values that owned maps have dropped, by reason";
        family(&mut encoder, "owned_values_dropped", help, "reason", ConstCounter::new, dropped)?;
        calls::encode(&mut encoder, &self.node.requester().calls)?;
        counters::encode(&mut encoder, &self.node.stats())
    }
}

/// Begins a metric. Its help text gets a full stop, as the registry gives its own metrics one.
fn describe<'a>(
    encoder: &'a mut DescriptorEncoder<'_>,
    name: &'a str,
    help: &str,
    kind: MetricType,
) -> Result<MetricEncoder<'a>, fmt::Error> {
    encoder.encode_descriptor(name, &format!("{help}."), None, kind)
}

/// Writes a metric with one series for each value of `label`.
fn family<'a, N: Default, M: EncodeMetric>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    label: &str,
    metric: fn(N) -> M,
    values: impl IntoIterator<Item = (&'a str, N)>,
) -> fmt::Result {
    let kind = metric(N::default()).metric_type();
    let mut family = describe(encoder, name, help, kind)?;
    for (value_of_label, value) in values {
        metric(value).encode(family.encode_family(&[(label, value_of_label)])?)?;
    }
    Ok(())
}
