# promtool test rules headcount.test.yml
rule_files: [headcount.rules.yml]
evaluation_interval: 1m

tests:
  - name: three agents that see each other raise no alert
    interval: 1m
    input_series:
      - {series: 'up{job="headcount", instance="a"}', values: '1x60'}
      - {series: 'headcount_ready{job="headcount", instance="a"}', values: '1x60'}
      - {series: 'headcount_ready{job="headcount", instance="b"}', values: '1x60'}
      - {series: 'headcount_ready{job="headcount", instance="c"}', values: '1x60'}
      - {series: 'headcount_healthy{job="headcount", instance="a"}', values: '1x60'}
      - {series: 'headcount_isolated{job="headcount", instance="a"}', values: '0x60'}
      - {series: 'headcount_warning{job="headcount", instance="a"}', values: '0.2x60'}
      - {series: 'headcount_health_level{job="headcount", instance="a"}', values: '0x60'}
      - {series: 'headcount_members_present{job="headcount", instance="a"}', values: '3x60'}
      - {series: 'headcount_members_missing{job="headcount", instance="a"}', values: '0x60'}
      - {series: 'headcount_peers_heard{job="headcount", instance="a"}', values: '2x60'}
      - {series: 'headcount_peers_agreeing{job="headcount", instance="a"}', values: '2x60'}
      # Without voters the quorum is only advisory.
      - {series: 'headcount_quorum{job="headcount", instance="a", basis="learned"}', values: '0x60'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="mtu"}', values: '0x60'}
      - {series: 'headcount_frames_rejected_total{job="headcount", instance="a", reason="replayed"}', values: '0+60x60'}
      - {series: 'headcount_buffer_dropped_total{job="headcount", instance="a", buffer="outbox"}', values: '7x60'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 1h
      - expr: job:headcount_peers_agreeing:ratio
        eval_time: 1h
        exp_samples: [{labels: 'job:headcount_peers_agreeing:ratio{job="headcount"}', value: 1}]

  - name: a dead member raises one alert, however many agents miss it
    interval: 1m
    input_series:
      - {series: 'up{job="headcount", instance="a"}', values: '1x30'}
      - {series: 'headcount_members_missing{job="headcount", instance="a"}', values: '0x9 1x20'}
      - {series: 'headcount_members_missing{job="headcount", instance="b"}', values: '0x9 1x20'}
      - {series: 'headcount_health_level{job="headcount", instance="a"}', values: '0x9 1x20'}
    alert_rule_test:
      - {alertname: HeadcountMembersMissing, eval_time: 14m}
      - alertname: HeadcountMembersMissing
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: headcount, severity: warning}
            exp_annotations:
              summary: "headcount: 1 members have failed and not returned"
              description: "`headcount health` names them. If one will not return, run `headcount forget NAME`."

  - name: without targets there is an alert all the same
    interval: 1m
    alert_rule_test:
      - {alertname: HeadcountNoAgents, eval_time: 4m}
      - alertname: HeadcountNoAgents
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: headcount, severity: critical}
            exp_annotations:
              summary: "Prometheus finds no agent, so no other alert of this file can fire"
              description: "Check the names or addresses of the job `headcount`. In Kubernetes the name needs the namespace."

  - name: a partition shows although each side agrees
    interval: 1m
    input_series:
      - {series: 'up{job="headcount", instance="a"}', values: '1x30'}
      - {series: 'headcount_ready{job="headcount", instance="a"}', values: '1x30'}
      - {series: 'headcount_ready{job="headcount", instance="b"}', values: '1x30'}
      - {series: 'headcount_members_present{job="headcount", instance="a"}', values: '2x9 1x20'}
      - {series: 'headcount_members_present{job="headcount", instance="b"}', values: '2x9 1x20'}
      - {series: 'headcount_health_level{job="headcount", instance="a"}', values: '0x9 2x20'}
      - {series: 'headcount_health_level{job="headcount", instance="b"}', values: '0x9 2x20'}
      - {series: 'headcount_quorum{job="headcount", instance="a", basis="expected_size"}', values: '1x9 0x20'}
      - {series: 'headcount_quorum{job="headcount", instance="b", basis="expected_size"}', values: '1x9 0x20'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 8m}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="HeadcountPartition"}', value: 1}
          - {labels: '{alertname="HeadcountClusterCritical"}', value: 1}
          - {labels: '{alertname="HeadcountQuorumLost"}', value: 1}

  - name: one agent in trouble raises alerts about itself, and not about the cluster
    interval: 1m
    input_series:
      - {series: 'headcount_health_level{job="headcount", instance="a"}', values: '0x60'}
      - {series: 'headcount_health_level{job="headcount", instance="b"}', values: '3x60'}
      - {series: 'up{job="headcount", instance="c"}', values: '0x60'}
      - {series: 'headcount_healthy{job="headcount", instance="b"}', values: '0x60'}
      - {series: 'headcount_ready{job="headcount", instance="b"}', values: '0x60'}
      - {series: 'headcount_isolated{job="headcount", instance="b"}', values: '1x60'}
      - {series: 'headcount_doubt{job="headcount", instance="b", reason="alone"}', values: '1x60'}
      - {series: 'headcount_doubt{job="headcount", instance="d", reason="alone"}', values: '1x60'}
      - {series: 'headcount_warning{job="headcount", instance="b"}', values: '0.5x60'}
      - {series: 'headcount_peers_heard{job="headcount", instance="a"}', values: '2x60'}
      - {series: 'headcount_peers_agreeing{job="headcount", instance="a"}', values: '1x60'}
      - {series: 'headcount_problems{job="headcount", instance="b", kind="mtu"}', values: '1x60'}
      - {series: 'headcount_frames_rejected_total{job="headcount", instance="b", reason="foreign_cluster"}', values: '0+60x60'}
      - {series: 'headcount_buffer_dropped_total{job="headcount", instance="b", buffer="outbox"}', values: '0+1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="HeadcountAgentDown"}', value: 1}
          - {labels: '{alertname="HeadcountAgentStalled"}', value: 1}
          - {labels: '{alertname="HeadcountAgentNotReady"}', value: 1}
          - {labels: '{alertname="HeadcountAgentIsolated"}', value: 1}
          - {labels: '{alertname="HeadcountAgentAlone"}', value: 1}
          - {labels: '{alertname="HeadcountHostStrained"}', value: 1}
          - {labels: '{alertname="HeadcountViewsDiffer"}', value: 1}
          - {labels: '{alertname="HeadcountMisconfigured"}', value: 1}
          - {labels: '{alertname="HeadcountFramesRejected"}', value: 1}
          - {labels: '{alertname="HeadcountQueueFull"}', value: 1}

  - name: a failing check raises an alert soon, and a persistent drain after half a day
    interval: 1m
    input_series:
      - {series: 'up{job="headcount", instance="a"}', values: '1x800'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="check_failing"}', values: '1x60 0x740'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="persistent_drain"}', values: '1x800'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="HeadcountCheckFailing"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13h
        exp_samples: [{labels: '{alertname="HeadcountStillDrained"}', value: 1}]

  - name: a cluster in which no member serves raises an alert soon, and a lossy link later
    interval: 1m
    input_series:
      - {series: 'up{job="headcount", instance="a"}', values: '1x60'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="none_serving"}', values: '1x12 0x48'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="lossy_link"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="HeadcountNoneServing"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="HeadcountNetworkFault"}', value: 1}]

  - name: a group without a leader raises one alert soon, and other lasting problems later
    interval: 1m
    input_series:
      - {series: 'up{job="headcount", instance="a"}', values: '1x800'}
      - {series: 'headcount_problems{job="headcount", instance="b", kind="no_leader"}', values: '1x60 0x740'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="no_leader"}', values: '1x60 0x740'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="no_failover"}', values: '1x60 0x740'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="address_lost"}', values: '1x60 0x740'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="no_streams"}', values: '1x60 0x740'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="keys_differ"}', values: '1x60 0x740'}
      - {series: 'headcount_problems{job="headcount", instance="a", kind="group_paused"}', values: '1x800'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="HeadcountNoLeader"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HeadcountNoLeader"}', value: 1}
          - {labels: '{alertname="HeadcountFailoverAtRisk"}', value: 1}
          - {labels: '{alertname="HeadcountAgentImpaired"}', value: 1}
          - {labels: '{alertname="HeadcountNetworkFault"}', value: 2}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13h
        exp_samples:
          - {labels: '{alertname="HeadcountStillPaused"}', value: 1}

  - name: the note on seeds raises a warning for the only agent, but not for one among several
    interval: 1m
    input_series:
      - {series: 'up{job="headcount", instance="a"}', values: '1x20'}
      - {series: 'headcount_notes{job="headcount", instance="a", kind="no_seed"}', values: '1x20'}
      - {series: 'headcount_notes{job="headcount", instance="b", kind="no_seed"}', values: '0x20'}
      - {series: 'headcount_notes{job="single", instance="c", kind="no_seed"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="HeadcountNoSeedLeft", job="single"}', value: 1}

  - name: notes on seeds and voters raise one warning each after 15 minutes, and a stale ticket none
    interval: 1m
    input_series:
      - {series: 'up{job="headcount", instance="a"}', values: '1x60'}
      - {series: 'headcount_notes{job="headcount", instance="a", kind="no_seed"}', values: '1x30 0x29'}
      - {series: 'headcount_notes{job="headcount", instance="b", kind="no_seed"}', values: '1x30 0x29'}
      - {series: 'headcount_notes{job="headcount", instance="a", kind="voter_left"}', values: '1x30 0x29'}
      - {series: 'headcount_notes{job="headcount", instance="b", kind="voter_left"}', values: '1x30 0x29'}
      - {series: 'headcount_notes{job="headcount", instance="a", kind="stale_ticket"}', values: '1x60'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 14m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="HeadcountNoSeedLeft", severity="warning"}', value: 1}
          - {labels: '{alertname="HeadcountVoterLeft", severity="warning"}', value: 1}
      - expr: ALERTS
        eval_time: 40m
