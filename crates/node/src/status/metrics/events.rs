//! Metrics of events: their number by name, and how long detections took.

use headcount_state::Reason;
use headcount_swim::{Event, Member};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use crate::published::events::Events;

type Label = [(&'static str, &'static str); 1];

/// Events that only begin or repair a stream, or report the result of a request.
const NOT_COUNTED: [&str; 5] = ["snapshot", "gap", "seed", "census", "departed"];

/// Detection times in seconds. Most are about the cluster's `detection_time`, which is 1 to 60 s,
/// or a second or two if the port refused.
const DETECTION_BOUNDS: [f64; 12] =
    [0.5, 1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 15.0, 30.0, 60.0];

pub(super) struct EventMetrics {
    by_name: Family<Label, Counter>,
    missed: Counter,
    detection: Histogram,
}

impl EventMetrics {
    pub(super) fn register(registry: &mut Registry) -> EventMetrics {
        let by_name = Family::<Label, Counter>::default();
        let missed = Counter::default();
        let detection = Histogram::new(DETECTION_BOUNDS);
        // A rate begins with the second sample, so the first event would not show in a series that
        // it creates.
        for name in Event::NAMES.iter().filter(|name| !NOT_COUNTED.contains(name)) {
            drop(by_name.get_or_create(&[("event", *name)]));
        }
        let help = "Events seen by this node, by event name";
        registry.register("events", help, by_name.clone());
        let help = "Events missed by the counter because they came too fast";
        registry.register("events_missed", help, missed.clone());
        let help = "Time from the last ack of a member until it was declared failed";
        registry.register("detection_seconds", help, detection.clone());
        EventMetrics { by_name, missed, detection }
    }

    /// Counts events until the node stops.
    pub(super) async fn count(self, mut events: Events) {
        while let Some(event) = events.next().await {
            if let Event::Gap { missed, .. } = event {
                self.missed.inc_by(missed);
            }
            if let Event::Failed(member) = &event {
                self.record_detection(member);
            }
            if !NOT_COUNTED.contains(&event.name()) {
                self.by_name.get_or_create(&[("event", event.name())]).inc();
            }
        }
    }

    /// Without members that were declared failed for a bad link: they were not silent.
    fn record_detection(&self, member: &Member) {
        if let Some(evidence) = member.evidence().filter(|it| it.reason != Reason::Link) {
            self.detection.observe(evidence.last_ack_age.as_secs_f64());
        }
    }
}
