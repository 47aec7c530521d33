# Each agent reports its own view, so that a lost member shows at all others. Alerts about the cluster are
# therefore raised once for each job, and alerts about an agent once for each instance.
groups:
  - name: headcount-cluster
    rules:
      - record: job:headcount_peers_agreeing:ratio
        expr: sum by (job) (headcount_peers_agreeing) / (sum by (job) (headcount_peers_heard) > 0)

      - alert: HeadcountMembersMissing
        expr: max by (job) (headcount_members_missing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} members have failed and not returned"
          description: "`headcount health` names them. If one will not return, run `headcount forget NAME`."

      # The least level, so that one isolated agent does not raise it.
      - alert: HeadcountClusterCritical
        expr: min by (job) (headcount_health_level) >= 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: every agent misses a large part of the cluster"
          description: "`headcount health` says who is missing and why."

      - alert: HeadcountPartition
        expr: min by (job) (headcount_members_present) < count by (job) (headcount_ready == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: an agent sees only {{ $value }} members, and more are ready"
          description: "The network between the agents is cut. `headcount members` on both sides shows where."

      - alert: HeadcountQuorumLost
        expr: max by (job) (headcount_quorum{basis!="learned"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no agent has quorum"
          description: "`headcount quorum` names the voters that do not answer."

      - alert: HeadcountViewsDiffer
        expr: job:headcount_peers_agreeing:ratio < 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: only {{ $value | humanizePercentage }} of the recently contacted peers have the same view"
          description: "`headcount view --census` names the members that differ. A member may be flapping."

      - alert: HeadcountNoLeader
        expr: max by (job) (headcount_problems{kind="no_leader"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: a group has no leader"
          description: "`headcount doctor` names the group, and says why no candidate leads."

      - alert: HeadcountNoneServing
        expr: max by (job) (headcount_problems{kind="none_serving"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no member takes work"
          description: "`headcount members` shows which members are draining, and which do not serve."

      - alert: HeadcountFailoverAtRisk
        expr: max by (job, kind) (headcount_problems{kind=~"cannot_lead|hook_warning|no_failover|no_follower"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a group may be unable to fail over: {{ $labels.kind }}"
          description: "`headcount doctor` on the hosts of the group says what to do."

      # A seed that cannot reach its own public address has the note too, but its peers do not.
      - alert: HeadcountNoSeedLeft
        expr: sum by (job) (headcount_notes{kind="no_seed"}) > 1 or min by (job) (headcount_notes{kind="no_seed"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: no seed is left, so a member that starts may be unable to join"
          description: "`headcount doctor` on an agent with the note names the seeds. If they are gone, give all members live seeds."

      - alert: HeadcountVoterLeft
        expr: max by (job) (headcount_notes{kind="voter_left"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a voter has left, so stopping another voter may end the quorum"
          description: "`headcount doctor` names the voter. Start it, or its replacement under the same name."

      - alert: HeadcountStillPaused
        expr: max by (job) (headcount_problems{kind="group_paused"}) > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a group has been paused for 12 hours, and does not fail over"
          description: "If its maintenance is over, run `headcount resume GROUP`."

      - alert: HeadcountNetworkFault
        expr: max by (job, kind) (headcount_problems{kind=~"failed_but_heard|flapping|keys_differ|lossy_link|no_streams|partially_reachable|unreachable"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: some traffic between members does not arrive: {{ $labels.kind }}"
          description: "`headcount doctor` on an agent that reports the problem names the members."

  - name: headcount-agent
    rules:
      - alert: HeadcountNoAgents
        expr: absent(up{job="headcount"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus finds no agent, so no other alert of this file can fire"
          description: "Check the names or addresses of the job `headcount`. In Kubernetes the name needs the namespace."

      - alert: HeadcountAgentDown
        expr: up{job="headcount"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "See the log of the agent there. If others show it as alive, a firewall blocks the port."

      - alert: HeadcountAgentStalled
        expr: headcount_healthy == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the protocol task has stopped or is stalled"
          description: "Restart the agent. Its log says why it stopped."

      - alert: HeadcountAgentNotReady
        expr: headcount_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not part of its cluster"
          description: "`headcount doctor` there says why."

      - alert: HeadcountAgentIsolated
        expr: headcount_isolated == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no contact with any other member"
          description: "Its network is down, or a firewall drops its gossip port."

      - alert: HeadcountAgentAlone
        expr: headcount_doubt{reason="alone"} == 1 unless ignoring (reason) headcount_isolated == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no contact with the peers that it expects, and owns no key"
          description: "`headcount doctor` there names the peers, and the command to run if they are dead."

      - alert: HeadcountHostStrained
        expr: headcount_warning >= 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is degraded, and may soon be declared failed"
          description: "It is short of CPU or loses datagrams. `headcount doctor` there says which."

      - alert: HeadcountCheckFailing
        expr: headcount_problems{kind="check_failing"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not serve, because a service check fails"
          description: "`headcount doctor` there says which check fails, and why."

      # Longer than most maintenance takes.
      - alert: HeadcountStillDrained
        expr: headcount_problems{kind="persistent_drain"} > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been drained for 12 hours"
          description: "If its maintenance is over, run `headcount undrain` there."

      - alert: HeadcountAgentImpaired
        expr: headcount_problems{kind=~"address_lost|check_not_run|congested|jobs_failing|keys_waiting|late|overloaded|socket"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports the problem {{ $labels.kind }}"
          description: "`headcount doctor` there says what to do."

      # These do not heal by themselves.
      - alert: HeadcountMisconfigured
        expr: headcount_problems{kind=~"cannot_encrypt|clock|configuration|displaced|history_file|key_file|local_address|maps_full|mtu|name_conflict|no_datagrams|not_admitted|not_reached|old_release|parameters_differ|quoted_name|revoked_key|seed_foreign|seed_source|seed_without_common_key|shared_address|state_file|table_full|unknown_variables|unknown_voter|voters|will_used"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports the problem {{ $labels.kind }}"
          description: "`headcount doctor` there says what to do."

      # Networks repeat datagrams now and then.
      - alert: HeadcountFramesRejected
        expr: sum by (job, instance, reason) (rate(headcount_frames_rejected_total{reason!="replayed"}[5m])) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps rejecting frames: {{ $labels.reason }}"
          description: "An agent of another cluster, or with another key, has it as a seed. Correct the seeds there."

      - alert: HeadcountQueueFull
        expr: increase(headcount_buffer_dropped_total[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops entries of the full queue {{ $labels.buffer }}"
          description: "The cluster changes faster than this agent can spread it. It may be short of CPU."
