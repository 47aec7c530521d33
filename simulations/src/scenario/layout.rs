//! The layout of a scenario file. It differs from [`Scenario`] in the tables `[engine]` and
//! `[expect]`, which fill several fields each.

use std::time::Duration;

use headcount_swim::GossipMode;
use serde::de::MapAccess;
use serde::{Deserialize, Deserializer, Serialize};

use super::extended_table::FurtherKeys;
use super::write::is_default;
use super::written::Written;
use super::{
    Class, EngineSettings, Expect, ExtraFault, Fault, NetworkSettings, Regression, Scenario, Start,
    WillSettings, extended_table, fault, gossip,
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
    expect: ExpectTable,
    #[serde(default, skip_serializing_if = "is_default")]
    regression: Option<Regression>,
}

#[derive(Default, PartialEq, Serialize)]
struct EngineTable {
    #[serde(flatten)]
    settings: EngineSettings,
    #[serde(with = "gossip", skip_serializing_if = "Option::is_none")]
    gossip: Option<GossipMode>,
}

#[derive(Default, Deserialize)]
#[serde(transparent)]
struct GossipValue(#[serde(with = "gossip")] Option<GossipMode>);

impl FurtherKeys for GossipValue {
    const KEYS: &[&str] = &["gossip"];

    fn read<'de, A: MapAccess<'de>>(&mut self, _: &str, map: &mut A) -> Result<(), A::Error> {
        map.next_value().map(|value| *self = value)
    }
}

impl<'de> Deserialize<'de> for EngineTable {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<EngineTable, D::Error> {
        let (settings, GossipValue(gossip)) =
            extended_table::read(input, "a table of engine settings")?;
        Ok(EngineTable { settings, gossip })
    }
}

#[derive(Default, PartialEq, Serialize)]
struct ExpectTable {
    #[serde(skip_serializing_if = "is_default")]
    no_alarms: bool,
    #[serde(skip_serializing_if = "is_default")]
    no_running_member_fails: bool,
    #[serde(skip_serializing_if = "is_default")]
    count_all_processes: bool,
    #[serde(flatten)]
    rules: Expect,
}

impl FurtherKeys for ExpectTable {
    const KEYS: &[&str] = &["no_running_member_fails", "count_all_processes", "no_alarms"];

    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        match key {
            "no_running_member_fails" => self.no_running_member_fails = map.next_value()?,
            "count_all_processes" => self.count_all_processes = map.next_value()?,
            _ => self.no_alarms = map.next_value()?,
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for ExpectTable {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<ExpectTable, D::Error> {
        let (rules, further) = extended_table::read(input, "a table of expectations")?;
        Ok(ExpectTable { rules, ..further })
    }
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
            expect: file.expect.rules,
            no_running_member_fails: file.expect.no_running_member_fails,
            count_all_processes: file.expect.count_all_processes,
            no_alarms: file.expect.no_alarms,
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
            expect: ExpectTable {
                rules: scenario.expect,
                no_running_member_fails: scenario.no_running_member_fails,
                count_all_processes: scenario.count_all_processes,
                no_alarms: scenario.no_alarms,
            },
            regression: scenario.regression,
        }
    }
}
