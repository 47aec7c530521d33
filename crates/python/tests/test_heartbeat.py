"""Monitors without a cluster, on a clock of the test."""

import pytest

import headcount
from headcount.heartbeat import HeartbeatMonitor, History


def test_silences_become_events_and_figures():
    now, seen = 0, []
    monitor, history = HeartbeatMonitor(interval=1, fail=10, clock=lambda: now), History(clock=lambda: now)
    for now in range(101):
        if not (10 < now < 15 or 30 < now < 60):
            monitor.record("pump")
        seen += monitor.poll_events()
    assert [(it.kind, it.at) for it in seen] == [
        ("joined", 0),
        ("suspected", 13),
        ("refuted", 15),
        ("suspected", 33),
        ("failed", 40),
        ("recovered", 60),
    ]
    for event in seen:
        history.record(*event)
    pump = history.report()["pump"]
    assert (pump.failures, pump.availability, pump.mtbf, pump.mttr) == (1, 0.8, 80, 20)
    assert pump.mtbf_interval[0] < 80 < pump.mtbf_interval[1]


@pytest.mark.parametrize("policy", ["phi", "two_window"])
def test_each_sender_is_judged_by_its_own_pace(policy):
    now = 0
    monitor = HeartbeatMonitor(interval=1, policy=policy, clock=lambda: now)
    for now in range(2001):
        monitor.record("quick")
        if now % 10 == 0:
            monitor.record("slow")
    now += 8
    assert monitor == {"quick": "failed", "slow": "alive"}
    assert monitor.suspicion("slow") < 1 < monitor.suspicion("quick")


def test_removing_makes_room():
    monitor = HeartbeatMonitor(interval=1, capacity=1)
    monitor.record("a")
    with pytest.raises(headcount.LimitError, match="remove some"):
        monitor.record("b")
    monitor.remove("a")
    monitor.record("b")
    assert list(monitor) == ["b"] and "a" not in monitor


@pytest.mark.parametrize("options", [{"interval": 0}, {"policy": "guess"}, {"fail": 1}, {"capacity": 0}])
def test_a_wrong_setting_is_named(options):
    with pytest.raises(headcount.ConfigError, match=next(iter(options))):
        HeartbeatMonitor(**{"interval": 1} | options)
