//! The faults that a scenario may draw.

/// Pairs of a weight and a TOML template for [`super::generator`]. A template has one fault, or
/// several related faults.
///
/// Faults of all links are mild, so that every healthy member can still answer in time. Otherwise
/// the checkers could not tell which members should be declared failed.
pub(super) const FAULTS: &[(usize, &str)] = &[
    // Processes.
    (1, "{ kind = 'crash', at = $at, nodes = $few }"),
    (
        2,
        "{ kind = 'crash', at = $at, nodes = $few, silent = <true|false> }, \
         { kind = 'restart', at = $until, nodes = $few }",
    ),
    (1, "{ kind = 'restart', at = $at, nodes = $many<|, memory = true|, interval = '200ms'> }"),
    (
        1,
        "{ kind = 'restart', at = $at, nodes = $few\
         <, new_address = true|, swap = true|, clock_behind = '1d'> }",
    ),
    (
        2,
        "{ kind = 'leave', at = $at, nodes = $few, deadline = '<300ms|10s>' }, \
         { kind = 'restart', at = $until, nodes = $few }",
    ),
    (1, "{ kind = 'join', at = $at, count = $count }"),
    (
        1,
        "{ kind = 'churn', at = $at, until = $until, interval = '<300ms|2s>', join = <0|1>, \
         most_down = $count }",
    ),
    (
        2,
        "{ kind = 'namesake', at = $at, nodes = ['$one']<||, snapshot = true> }, \
         { kind = '<crash|restart|leave>', at = $between, nodes = ['$one<|#2>'] }",
    ),
    // Nobody is left, and then all return.
    (
        1,
        "{ kind = 'crash', at = $at, nodes = $all }, { kind = 'restart', at = $until, nodes = $all }",
    ),
    (
        2,
        "{ kind = 'freeze', at = $at, until = $until, nodes = $few, \
         timers = '<stopped|blocked|running>'<|, frozen = '<300ms|3s|7s>', open = '<50ms|1s|5s>'> }",
    ),
    (
        1,
        "{ kind = 'slow', at = $at, until = $until, nodes = $few, \
         <per_message = '<1ms|20ms>'|late_by = '<200ms|2s>'|cpu = 0.05|buffer = 2> }",
    ),
    (
        1,
        "{ kind = 'clock', at = $at, until = $until, nodes = $few, \
         <drift = <-0.05|0.01|0.2>|jump = '<-1d|-1h|1h|1d>'> }",
    ),
    // Operators.
    (
        1,
        "{ kind = 'update', at = $at, until = $until, nodes = $few, interval = '<1s|5s>', \
         <tags = { v = '{n}' }|serving = '<draining|serving>'> }",
    ),
    (1, "{ kind = 'seeds', at = $at, nodes = $many, seeds = <[]|['10.9.9.9:7946']|$few> }"),
    // Links.
    (2, "{ kind = 'partition', at = $at, until = $until, sides = [<$few|$many|$few, $many>] }"),
    (
        1,
        "{ kind = 'partition', at = $at, until = $until, sides = [$many], cut = '<300ms|2s|6s>', \
         open = '<50ms|1s|5s>' }",
    ),
    (
        2,
        "{ kind = 'cut', at = $at, until = $until, <from = $few|to = $few|from = $few, to = $many> }",
    ),
    (1, "{ kind = 'loss', at = $at, until = $until, <rate = 0.1|rate = <0.3|0.6|1>, $links> }"),
    (
        1,
        "{ kind = 'gilbert', at = $at, until = $until, \
         <enter = 0.02, leave = 0.5|enter = 0.2, leave = 0.1, $links> }",
    ),
    (1, "{ kind = 'duplicate', at = $at, until = $until, rate = <0.3|1><|, $links> }"),
    (1, "{ kind = 'corrupt', at = $at, until = $until, <rate = 0.1|rate = 0.6, $links> }"),
    (1, "{ kind = 'mtu', at = $at, until = $until, <bytes = 1200|bytes = <150|600>, $links> }"),
    (
        1,
        "{ kind = 'block', at = $at, until = $until, <protocol = 'tcp'|protocol = '<tcp|udp>', $links> }",
    ),
    (1, "{ kind = 'delay', at = $at, until = $until, nodes = $few, by = '<20ms|300ms|900ms>' }"),
    (
        1,
        "{ kind = 'latency', at = $at, until = $until, \
         <latency = { uniform = { from = '0s', to = '20ms' } }\
         |latency = { uniform = { from = '0s', to = '900ms' } }, $links> }",
    ),
    (
        1,
        "{ kind = 'reorder', at = $at, until = $until, \
         <rate = 0.1, by = '50ms'|rate = 0.6, by = '2s', $links> }",
    ),
    // A refused stream is evidence of a dead process, so only ports of faulty nodes refuse.
    (
        1,
        "{ kind = 'streams', at = $at, until = $until, \
         <how = '<stall|cut>'|how = 'refuse', nodes = $few, direction = 'in'> }",
    ),
];

/// The extra faults. Those that translate addresses are part of the set-up, and begin
/// with the run.
pub(super) const EXTRA_FAULTS: &[(usize, &str)] = &[
    (5, "{ kind = '<port_mapping|second_address|sidecar>', at = '0s'<|, nodes = $many> }"),
    (1, "{ kind = '<port_mapping|second_address>', at = $at, until = $until, nodes = $few }"),
    (2, "{ kind = 'address_change', at = $at, nodes = $few }"),
    (1, "{ kind = 'load_balancer', at = '0s'<|, nodes = $many> }"),
    (
        2,
        "{ kind = '<reject|reject_new_flows>', at = $at, until = $until, nodes = $few\
         <||, protocol = '<udp|tcp>'> }",
    ),
    (1, "{ kind = 'reject_new_flows', at = $at, until = $until, protocol = 'udp' }"),
    // All firewalls reload. `shorten_reloads` sets how long that takes.
    (1, "{ kind = 'reject', at = $at, until = $until }"),
];

/// Faults that make a crash hard to confirm. A scenario with a liveness phase adds one of them.
pub(super) const LASTING_FAULTS: &[(usize, &str)] = &[
    (2, "{ kind = 'block', at = $at, protocol = 'udp' }"),
    (2, "{ kind = 'block', at = $at, protocol = '<udp|udp|tcp>', $links }"),
    (1, "{ kind = 'cut', at = $at, from = $few, to = $many }"),
    (1, "{ kind = 'duplicate', at = $at, rate = 0.3 }"),
];

/// Every twelfth scenario draws one of these too: a process is replaced while it is out of contact.
pub(super) const REPLACEMENTS: &[(usize, &str)] = &[
    (
        1,
        "{ kind = 'freeze', at = $at, until = $until, nodes = ['$one'], \
         timers = '<stopped|blocked|running>' }, \
         { kind = 'namesake', at = $between, nodes = ['$one'] }",
    ),
    (
        1,
        "{ kind = 'partition', at = $at, until = $until, sides = [<['$one']|$few>] }, \
         { kind = 'namesake', at = $between, nodes = ['$one'] }",
    ),
];
