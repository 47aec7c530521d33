//! Checks the extra faults of a scenario.

use std::time::Duration;

use super::check::{FieldPath, LONGEST, SHORTEST, Wrong, within, within_time};
use super::{ExtraFault, ExtraFaultKind, Scenario, members_of};
use crate::util::duration::show;

impl Scenario {
    pub(super) fn validate_extra_fault(
        &self,
        fault: &ExtraFault,
        path: &impl Fn(&'static str) -> FieldPath,
    ) -> Result<(), Wrong> {
        let wrong = |field, problem| Wrong { path: path(field), problem };
        let kind = fault.kind.as_str().trim_start_matches("link_");

        if let Some((field, ..)) = fields(fault).find(|(_, is_set, applies)| *is_set && !applies) {
            let taken = Vec::from_iter(
                fields(fault).filter_map(|(name, _, applies)| applies.then_some(name)),
            )
            .join("`, `");
            let form = if fault.kind.is_directed() { " with `from` or `to`" } else { "" };
            return Err(wrong(
                field,
                format!("does not apply to `{kind}`{form}; leave it out, or use one of `{taken}`"),
            ));
        }

        let missing = |what| wrong("kind", format!("`{kind}` needs {what}"));
        match fault.kind {
            ExtraFaultKind::Bandwidth => {
                let rate =
                    fault.kbit_per_s.ok_or_else(|| missing("a rate, such as `kbit_per_s = 64`"))?;
                let queue = fault.queue.ok_or_else(|| {
                    missing("the length of its queue, such as `queue = \"500ms\"`")
                })?;
                if fault.affects_all() {
                    return Err(missing("the hosts behind the link in `nodes` or `random`"));
                }
                within(path("kbit_per_s"), rate, 1, u32::MAX)?;
                within_time(path("queue"), queue, Duration::ZERO, LONGEST)
            }
            _ if fault.kind.is_directed() && fault.affects_all() => Err(missing("`from` or `to`")),
            ExtraFaultKind::LinkLoss => {
                let rate = fault.rate.ok_or_else(|| missing("a rate, such as `rate = \"2%\"`"))?;
                within(path("rate"), rate, 0.0, 1.0)
            }
            ExtraFaultKind::LinkLatency => {
                let latency =
                    fault.latency.ok_or_else(|| missing("a time, such as `latency = \"40ms\"`"))?;
                latency.check().map_err(|problem| wrong("latency", problem))
            }
            ExtraFaultKind::RollingDeploy => {
                let [down, wait] = fault.deploy_times();
                within_time(path("at"), fault.at, SHORTEST, self.duration)?;
                within_time(path("down"), down, SHORTEST, LONGEST)?;
                within_time(path("wait"), wait, Duration::ZERO, LONGEST)?;
                let named = fault.nodes.iter().flat_map(|label| members_of(label)).count();
                let nodes = if fault.affects_all() {
                    self.nodes
                } else {
                    named + fault.random.min(self.most_nodes())
                };
                let end = fault.at + ((down + wait) * nodes as u32).saturating_sub(wait);
                let problem = format!(
                    "the deploy of {nodes} nodes takes until {}; make the `duration` longer than that",
                    show(end)
                );
                if end < self.duration { Ok(()) } else { Err(wrong("at", problem)) }
            }
            _ => Ok(()),
        }
    }
}

/// Each optional field, whether it is set, and whether the kind takes it.
fn fields(fault: &ExtraFault) -> impl Iterator<Item = (&'static str, bool, bool)> {
    use ExtraFaultKind::{Bandwidth, LinkLatency, LinkLoss, RollingDeploy};
    let kind = fault.kind;
    let fields = [
        ("protocol", fault.protocol.is_some(), kind.is_firewall()),
        ("until", fault.until.is_some(), kind.affects_messages()),
        ("kbit_per_s", fault.kbit_per_s.is_some(), kind == Bandwidth),
        ("queue", fault.queue.is_some(), kind == Bandwidth),
        ("down", fault.down.is_some(), kind == RollingDeploy),
        ("wait", fault.wait.is_some(), kind == RollingDeploy),
        ("memory", fault.memory, kind == RollingDeploy),
        ("nodes", !fault.nodes.is_empty(), !kind.is_directed()),
        ("random", fault.random > 0, !kind.is_directed()),
        ("from", fault.from.is_some(), kind.is_directed()),
        ("to", fault.to.is_some(), kind.is_directed()),
        ("rate", fault.rate.is_some(), kind == LinkLoss),
        ("latency", fault.latency.is_some(), kind == LinkLatency),
    ];
    fields.into_iter()
}
