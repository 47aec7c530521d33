//! The metrics of an agent, in the text formats of Prometheus and OpenMetrics.

use std::fmt;

use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use headcount::Node;
use headcount_lead::{Leader, leaders};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;

#[cfg(target_os = "linux")]
use crate::agent::process::ProcessCollector;
use crate::agent::serving::ServingControl;
use crate::agent::sessions::Sessions;
use crate::api::groups::{CandidateView, GroupView};
use crate::version;

const OPENMETRICS: &str = "application/openmetrics-text";

/// Content type of the older format, which every client reads.
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// What `/metrics` serves.
pub(crate) struct Metrics {
    registry: Registry,
}

impl Metrics {
    /// The metrics of the node, its sessions and checks, the program and its process.
    pub(crate) fn of(node: &Node, sessions: &Sessions, serving: &ServingControl) -> Metrics {
        let mut registry = Registry::default();
        #[cfg(target_os = "linux")]
        registry.register_collector(Box::new(ProcessCollector));
        let own = registry.sub_registry_with_prefix("headcount");
        let build = Family::<[(&str, &str); 2], Gauge>::default();
        build.get_or_create(&[("version", version::VERSION), ("commit", version::commit())]).set(1);
        own.register("build_info", "The version and the commit of the binary; always 1", build);
        headcount::metrics::register(node, own);
        sessions.counts().register(own);
        serving.register(own);
        own.register_collector(Box::new(Leaders(node.clone())));
        Metrics { registry }
    }

    /// Answers a scrape in OpenMetrics if the client accepts it, otherwise in the older format.
    pub(crate) fn answer(&self, headers: &HeaderMap) -> Response {
        let accepted = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let is_openmetrics = accepted.into_iter().any(|value| value.contains(OPENMETRICS));
        let mut text = String::new();
        match text::encode(&mut text, &self.registry) {
            Ok(()) if is_openmetrics => {
                let content_type = format!("{OPENMETRICS}; version=1.0.0; charset=utf-8");
                ([(CONTENT_TYPE, content_type)], text).into_response()
            }
            Ok(()) => ([(CONTENT_TYPE, PROMETHEUS_TEXT)], prometheus_text(&text)).into_response(),
            Err(fmt::Error) => {
                (StatusCode::INTERNAL_SERVER_ERROR, "the metrics cannot be written\n")
                    .into_response()
            }
        }
    }
}

/// The leaders that this member knows.
#[derive(Debug)]
struct Leaders(Node);

impl Collector for Leaders {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Token of the leader of each group.";
        let kind = MetricType::Gauge;
        let mut family = encoder.encode_descriptor("leader_token", help, None, kind)?;
        for Leader { group, member, token, .. } in leaders(&self.0) {
            let labels = [("group", group), ("member", member)];
            ConstGauge::new(token.0).encode(family.encode_family(&labels)?)?;
        }
        let groups = GroupView::all(&self.0);
        let help = "1 while a group is paused.";
        flag(&mut encoder, "group_paused", help, &groups, |it| it.paused)?;
        let help = "1 while a group has no leader.";
        flag(&mut encoder, "group_vacant", help, &groups, |it| it.leader.is_none())?;
        let help = "What a member lacks of its leader's data.";
        lag(&mut encoder, "group_lag_bytes", help, &groups, |it| Some(it.lag_bytes? as f64))?;
        let help = "Age of the oldest write that a member lacks.";
        lag(&mut encoder, "group_lag_seconds", help, &groups, |it| it.lag_seconds)
    }
}

fn flag(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    groups: &[GroupView],
    holds: fn(&GroupView) -> bool,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for group in groups {
        let labels = [("group", group.group.as_str())];
        ConstGauge::new(i64::from(holds(group))).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

fn lag(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    groups: &[GroupView],
    value: fn(&CandidateView) -> Option<f64>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for GroupView { group, members, .. } in groups {
        for (member, value) in members.iter().filter_map(|it| Some((&it.member, value(it)?))) {
            let labels = [("group", group.as_str()), ("member", member.as_str())];
            ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}

/// Converts OpenMetrics to the Prometheus text format 0.0.4. The samples are the same. The comments
/// differ: the older format names a counter with its suffix, and knows neither units nor an end
/// mark.
///
/// The encoder of prometheus-client for this format writes the bucket `le="1.0"` as `le="1"`. That
/// would rename series, and make them differ between the two formats.
fn prometheus_text(openmetrics: &str) -> String {
    let mut text = String::with_capacity(openmetrics.len() + openmetrics.len() / 8);
    let mut help = None;
    for line in openmetrics.lines() {
        if let Some(comment) = line.strip_prefix("# HELP ") {
            // The type, which decides on the suffix, is in the next line.
            help = comment.split_once(' ');
        } else if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|comment| comment.split_once(' '))
        {
            let suffix = if kind == "counter" { "_total" } else { "" };
            if let Some((_, help)) = help.take() {
                text.extend(["# HELP ", name, suffix, " ", help, "\n"]);
            }
            text.extend(["# TYPE ", name, suffix, " ", kind, "\n"]);
        } else if !line.starts_with('#') {
            text.extend([line, "\n"]);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_older_format_names_counters_with_their_suffix_and_has_no_end_mark() {
        let openmetrics = "\
# HELP a_seconds Some time.
# TYPE a_seconds counter
# UNIT a_seconds seconds
a_seconds_total 1.5
# HELP b A level.
# TYPE b gauge
b{kind=\"x y\"} 2
# EOF
";
        let expected = "\
# HELP a_seconds_total Some time.
# TYPE a_seconds_total counter
a_seconds_total 1.5
# HELP b A level.
# TYPE b gauge
b{kind=\"x y\"} 2
";
        assert_eq!(prometheus_text(openmetrics), expected);
    }
}
