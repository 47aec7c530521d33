//! Scenarios take the words that flags take and tables print.

use headcount_sim::Scenario;

/// Reads a scenario with one more line, in which `value` takes the place of `$`.
fn read(line: &str, value: &str) -> Result<Scenario, String> {
    let text = format!("name = 'x'\nnodes = 5\nduration = '1h'\n{}", line.replace('$', value));
    Scenario::from_toml(&text).map_err(|error| error.to_string())
}

const SHOWN: &str = "expect.statuses = [{ at = '1s', about = ['n1'], shown = $ }]";
const SERVING: &str = "faults = [{ kind = 'update', at = '1s', random = 1, serving = $ }]";
const KIND: &str = "faults = [{ at = '1s', kind = $ }]";
const EVENT: &str = "expect.events = [{ kind = $ }]";

#[test]
fn a_duration_means_the_same_as_in_a_flag() {
    for text in ["2m", "2min", "1m 30s", "1.5s", "90 s", "5S", "200MS", "3 seconds", "250us"] {
        let scenario = read("expect.converge_within = '$'", text).expect(text);
        assert_eq!(
            scenario.expect.converge_within,
            headcount_cli::input::duration(text).ok(),
            "{text}"
        );
    }
}

#[test]
fn the_words_of_tables_and_of_the_prompt_are_aliases() {
    for (line, alias, name) in [
        (SHOWN, "'down'", "'failed'"),
        (SHOWN, "'up'", "'alive'"),
        (SHOWN, "'unknown'", "'absent'"),
        (SHOWN, "'partially reachable'", "'partial'"),
        (SERVING, "'not serving'", "'not_serving'"),
        (EVENT, "'down'", "'failed'"),
        (KIND, "'add'", "'join', count = 1"),
        (KIND, "'add', count = 2", "'join', count = 2"),
        (KIND, "'undrain', random = 1", "'update', random = 1, serving = 'serving'"),
        (KIND, "'drain', random = 1", "'update', random = 1, serving = 'draining'"),
    ] {
        assert_eq!(read(line, alias).expect(alias), read(line, name).expect(name));
    }
}

#[test]
fn an_error_about_a_value_lists_the_valid_ones() {
    for (line, valid) in [
        (SHOWN, "`down`"),
        (SERVING, "`not_serving`"),
        (KIND, "`partition`"),
        (EVENT, "`joined`"),
        ("class = $", "`quick`"),
        ("engine.detector = $", "`lifeguard`"),
        ("network.latency = $", "`uniform`"),
        ("faults = [{ kind = 'loss', at = '1s', rate = 0.1, direction = $ }]", "`both`"),
        ("extra_faults = [{ kind = 'reject', at = '1s', protocol = $ }]", "`udp`"),
    ] {
        for value in ["false", "3", "'melted'"] {
            let error = read(line, value).expect_err(line);
            assert!(error.contains(valid), "{line}: {error}");
        }
    }
}

#[test]
fn a_distribution_without_its_values_shows_how_to_write_them() {
    let error = read("network.latency = $", "'uniform'").expect_err("no bounds");
    assert!(error.contains("{ uniform = ... }"), "{error}");
}

#[test]
fn short_forms_mean_the_same_as_the_long_ones() {
    for (line, short, long) in [
        ("network.loss = $", "'0.7%'", "0.007"),
        ("network.latency = $", "'5ms'", "{ constant = '5ms' }"),
        (KIND, "'loss', loss = '100 %'", "'loss', rate = 1"),
        (KIND, "'latency', latency = '1s'", "'latency', latency.constant = '1s'"),
        (KIND, "'partition', nodes = ['n0', 'n2']", "'partition', sides = [['n0', 'n2']]"),
        ("$ = [{ kind = 'port-mapping', at = '1s' }]", "faults", "extra_faults"),
    ] {
        assert_eq!(read(line, short).expect(short), read(line, long).expect(long));
    }
}

#[test]
fn a_setting_changes_a_short_form() {
    for (kind, old, new) in
        [("partition", "nodes=['n0']", "nodes=['n1']"), ("loss", "loss='1%'", "loss='2%'")]
    {
        let with = |field: &str| read(KIND, &format!("'{kind}', {field}")).expect(field);
        let changed = with(old).with_settings(&[format!("faults[0].{new}")]).expect(new);
        assert_eq!(changed.faults, with(new).faults);
    }
}

#[test]
fn errors_and_settings_number_faults_as_the_file_does() {
    let text = "extra_faults = [{ kind = 'sidecar', at = '1s' }]\n\
                faults = [\n{ kind = 'reject', at = '2s' },\n{ kind = 'add', at = '3s' },\n]";
    for (time, start) in [
        ("1s", "line 4: extra_faults[0].at"),
        ("2s", "line 6: faults[0].at"),
        ("3s", "line 7: faults[1].at"),
    ] {
        for wrong in ["2h", "soon"] {
            let error = read(&text.replace(time, "$"), wrong).expect_err(wrong);
            assert!(error.starts_with(start), "{error}");
        }
    }
    let settings = ["faults[0].at=8s", "faults[1].at=9s"].map(str::to_owned);
    let changed = read(text, "").expect("valid").with_settings(&settings).expect("valid");
    assert_eq!(
        Ok(changed.to_toml()),
        read(&text.replace("2s", "8s").replace("3s", "9s"), "").map(|it| it.to_toml())
    );
}

#[test]
fn an_error_about_a_type_shows_a_line_that_is_valid() {
    for (place, lines) in [
        ("$", &["sealed = 'yes'", "wills = true", "faults = 1", "engine = 1", "class = 1"][..]),
        ("[network]\n$", &["loss = 'some'", "loss = 2%", "latency = 5", "latency = 5ms"]),
        (
            "[engine]\n$",
            &[
                "copies = -1",
                "suspicion_alpha = 'x'",
                "voters = 3",
                "period = 1",
                "probe_timeout = 1",
                "datagram_budget = 'x'",
            ],
        ),
        ("[expect]\n$", &["events = 'failed'", "statuses = [1]", "detect_within = 5"]),
        ("expect.events = [{ kind = 'left', $ }]", &["about = 'n1'", "at_most = 0.5"]),
        ("faults = [{ kind = 'partition', at = '1s', $ }]", &["sides = ['n0']", "nodes = [1]"]),
        ("faults = [{ kind = 'reject', $ }]", &["at = 1", ""]),
    ] {
        for line in lines {
            let error = read(place, line).expect_err(line);
            let (_, corrected) = error.rsplit_once(" write ").expect(&error);
            assert_eq!(read(place, corrected).err(), None, "{error}");
        }
    }
}

#[test]
fn fields_that_contradict_each_other_are_refused() {
    let swap = "swap: needs addresses in use, and all nodes down; drop `new_address`, `interval`";
    for (fault, problem) in [
        ("'restart', random = 2, swap = true, new_address = true", swap),
        ("'restart', random = 2, swap = true, interval = '1s'", swap),
        (
            "'partition', nodes = ['n1'], sides = [['n2']]",
            r#"has both `nodes` and `sides`; list all sides, as in sides = [["n0-n1"], ["n2"]]"#,
        ),
    ] {
        let error = read(KIND, fault).expect_err(fault);
        assert!(error.ends_with(problem), "{error}");
    }
}
