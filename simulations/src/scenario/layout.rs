//! The layout of a scenario file. It differs from [`Scenario`] in the table `[engine]`, which fills several fields.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::engine_table::EngineTable;
use super::write::is_default;
use super::written::Written;
use super::{
    Class, Expect, ExtraFault, Fault, NetworkSettings, Regression, Scenario, Start, WillSettings,
    fault,
};
use crate::util::duration;

#[derive(Deserialize, Serialize)]
#[serde(rename = "Scenario", deny_unknown_fields)]
pub(super) struct ScenarioFile {
    name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    description: String,
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(deserialize_with = "crate::util::named::variant")]
    class: Class,
    nodes: usize,
    #[serde(with = "duration")]
    duration: Duration,
    #[serde(default, skip_serializing_if = "is_default")]
    expected_to_fail: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    sealed: bool,
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    lease: Option<Duration>,
    #[serde(default, skip_serializing_if = "is_default")]
    completeness: bool,
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    probe_phase: Option<Duration>,
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    calm_from: Option<Duration>,
    #[serde(default, skip_serializing_if = "is_default")]
    engine: EngineTable,
    #[serde(default, skip_serializing_if = "is_default")]
    network: NetworkSettings,
    #[serde(default, skip_serializing_if = "is_default")]
    start: Start,
    #[serde(default, deserialize_with = "fault::read::list", skip_serializing_if = "is_default")]
    faults: Vec<Fault>,
    #[serde(default, skip_serializing_if = "is_default")]
    extra_faults: Vec<ExtraFault>,
    #[serde(default, skip_serializing_if = "is_default")]
    wills: WillSettings,
    #[serde(default, skip_serializing_if = "is_default")]
    expect: Expect,
    #[serde(default, skip_serializing_if = "is_default")]
    regression: Option<Regression>,
}

impl From<ScenarioFile> for Scenario {
    fn from(file: ScenarioFile) -> Scenario {
        Scenario {
            name: file.name,
            description: file.description,
            class: file.class,
            nodes: file.nodes,
            duration: file.duration,
            expected_to_fail: file.expected_to_fail,
            sealed: file.sealed,
            lease: file.lease,
            completeness: file.completeness,
            probe_phase: file.probe_phase,
            calm_from: file.calm_from,
            engine: file.engine.settings,
            gossip: file.engine.gossip.unwrap_or_default(),
            network: file.network,
            start: file.start,
            faults: file.faults,
            extra_faults: file.extra_faults,
            wills: file.wills,
            expect: file.expect,
            regression: file.regression,
            file: None,
            settings: Vec::new(),
            written: Written::default(),
        }
    }
}

impl From<Scenario> for ScenarioFile {
    fn from(scenario: Scenario) -> ScenarioFile {
        let gossip = Some(scenario.gossip).filter(|mode| !is_default(mode));
        ScenarioFile {
            name: scenario.name,
            description: scenario.description,
            class: scenario.class,
            nodes: scenario.nodes,
            duration: scenario.duration,
            expected_to_fail: scenario.expected_to_fail,
            sealed: scenario.sealed,
            lease: scenario.lease,
            completeness: scenario.completeness,
            probe_phase: scenario.probe_phase,
            calm_from: scenario.calm_from,
            engine: EngineTable { settings: scenario.engine, gossip },
            network: scenario.network,
            start: scenario.start,
            faults: scenario.faults,
            extra_faults: scenario.extra_faults,
            wills: scenario.wills,
            expect: scenario.expect,
            regression: scenario.regression,
        }
    }
}
