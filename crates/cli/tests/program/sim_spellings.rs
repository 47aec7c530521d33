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
