//! Reads scenarios from TOML.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::ops::Range;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeTable, DeValue};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use crate::scenario::check::{PathStep, show_path};
use crate::scenario::written::SECOND_LIST;
use crate::scenario::{Scenario, ScenarioError, fault, hint};

/// Largest scenario file. Parsing can take a hundred times as much memory.
const FILE_MIB_MAX: u64 = 4;

/// The most tokens that can open a table or an array. Two bytes of text can make a table, which
/// takes 1 KiB of memory.
const OPENERS_MAX: usize = 350_000;

impl Scenario {
    /// Reads a scenario from TOML.
    ///
    /// # Errors
    /// [`ScenarioError`] names the line, the field and what to change.
    pub fn from_toml(text: &str) -> Result<Scenario, ScenarioError> {
        check_openers(text)?;
        let scenario = Scenario::deserialize_text(text)
            .map_err(|error| invalid_fault(text).unwrap_or_else(|| unreadable(text, &error)))?;
        scenario.validate().map_err(|wrong| scenario.as_written(wrong)).map_err(|wrong| {
            ScenarioError {
                file: None,
                line: line_of(text, &wrong.path),
                field: show_path(&wrong.path),
                problem: wrong.problem,
            }
        })?;
        Ok(scenario)
    }

    /// Reads a scenario from a TOML file of at most 4 MiB.
    ///
    /// # Errors
    /// [`ScenarioError`] names the file, the line, the field and what to change.
    pub fn load(path: &Path) -> Result<Scenario, ScenarioError> {
        Scenario::load_with(path, |bytes| {
            String::from_utf8(bytes).map_err(|error| {
                io::Error::new(ErrorKind::InvalidData, format!("{error}; save it as UTF-8"))
            })
        })
    }

    /// Like [`Scenario::load`], for other encodings. An error of `decode` says what to change.
    #[doc(hidden)]
    pub fn load_with(
        path: &Path,
        decode: fn(Vec<u8>) -> io::Result<String>,
    ) -> Result<Scenario, ScenarioError> {
        let file = path.display().to_string();
        let in_file = |error: ScenarioError| ScenarioError { file: Some(file.clone()), ..error };
        let unreadable = |problem: String| {
            let problem = format!("cannot be read: {problem}");
            in_file(ScenarioError { file: None, line: None, field: String::new(), problem })
        };
        let bytes = read_bounded(path)
            .map_err(|error| unreadable(format!("{error}; give the path of a scenario file")))?;
        let text = decode(bytes).map_err(|error| unreadable(error.to_string()))?;
        let scenario = Scenario::from_toml(&text).map_err(in_file)?;
        Ok(Scenario { file: Some(file), ..scenario })
    }
}

fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let bytes_max = FILE_MIB_MAX << 20;
    let mut bytes = Vec::new();
    (&file).take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        // A pipe or a device does not tell its size.
        let size = file.metadata().map(|it| it.len()).ok().filter(|size| *size > bytes_max);
        let size = size.map_or(String::new(), |size| format!("{size} bytes, "));
        let problem = format!("it has {size}more than the limit of {FILE_MIB_MAX} MiB");
        return Err(io::Error::new(ErrorKind::FileTooLarge, problem));
    }
    Ok(bytes)
}

/// Refuses a text whose tables would exhaust the memory, before any is built.
fn check_openers(text: &str) -> Result<(), ScenarioError> {
    use TokenKind::{Dot, LeftCurlyBracket, LeftSquareBracket};
    let tokens = Source::new(text).lex();
    let mut openers =
        tokens.filter(|token| matches!(token.kind(), Dot | LeftCurlyBracket | LeftSquareBracket));
    let Some(excess) = openers.nth(OPENERS_MAX) else { return Ok(()) };
    Err(ScenarioError {
        file: None,
        line: Some(line_at(text, excess.span().start())),
        field: String::new(),
        problem: format!(
            "has too many tables and arrays: the limit is {OPENERS_MAX} opening brackets and dots \
             outside of strings and comments; split the scenario"
        ),
    })
}

/// The error of the first fault that cannot be read, if there is one.
fn invalid_fault(text: &str) -> Option<ScenarioError> {
    let root: toml::Table = text.parse().ok()?;
    let (list, index, (key, problem)) = ["faults", SECOND_LIST].into_iter().find_map(|list| {
        let mut faults = root.get(list)?.as_array()?.iter().enumerate();
        faults.find_map(|(index, it)| Some((list, index, fault::read::problem(it.as_table()?)?)))
    })?;
    // Two trees of a large file would take too much memory.
    let key = key.map(str::to_owned);
    drop(root);
    let spanned = DeTable::parse(text).ok()?;
    let table = spanned.get_ref().get(list)?.get_ref().as_array()?.get(index)?;
    let value =
        key.as_deref().and_then(|key| table.get_ref().as_table()?.get(key)).unwrap_or(table);
    let field = format!("{list}[{index}]{}", key.map_or(String::new(), |key| format!(".{key}")));
    let problem = hint::with_example(&field, &problem);
    Some(ScenarioError {
        file: None,
        line: Some(line_at(text, value.span().start)),
        field,
        problem,
    })
}

/// Converts an error of the TOML parser. If it is not about a value, the key on its line becomes
/// the field.
fn unreadable(text: &str, error: &toml::de::Error) -> ScenarioError {
    let line = error.span().map(|span| line_at(text, span.start));
    let source = line.and_then(|line| text.lines().nth(line - 1)).unwrap_or_default();
    let path = error.span().and_then(|span| {
        let root = DeTable::parse(text).ok()?;
        path_to(&Spanned::new(root.span(), DeValue::Table(root.into_inner())), &span)
    });
    let key = source.split_once('=').map_or("", |(key, _)| key.trim());
    let field = path.as_deref().map_or(key, |path| path.trim_start_matches('.')).to_owned();
    let problem = match hint::with_quotes(source) {
        Some(line) => format!("needs quotes; write {line}"),
        None => hint::with_example(&field, error.message()),
    };
    ScenarioError { file: None, line, field, problem }
}

/// The path from `value` to its innermost part with this span, such as `.expect.events[0]`. The
/// parser limits the depth.
fn path_to(value: &Spanned<DeValue<'_>>, span: &Range<usize>) -> Option<String> {
    let inner = match value.get_ref() {
        DeValue::Table(table) => table.iter().find_map(|(key, value)| {
            path_to(value, span).map(|rest| format!(".{}{rest}", key.get_ref()))
        }),
        DeValue::Array(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| path_to(item, span).map(|rest| format!("[{index}]{rest}"))),
        _ => None,
    };
    inner.or_else(|| (value.span() == *span).then(String::new))
}

/// The line of the value at `path`, or of its nearest parent.
fn line_of(text: &str, path: &[PathStep]) -> Option<usize> {
    let root = DeTable::parse(text).ok()?;
    let mut at = 0;
    let mut table: Option<&DeTable<'_>> = Some(root.get_ref());
    let mut value: Option<&Spanned<DeValue<'_>>> = None;
    for step in path {
        let next = match step {
            PathStep::Key(key) => {
                let table = table.or_else(|| value.and_then(|v| v.get_ref().as_table()))?;
                table.get(*key)
            }
            PathStep::Item(i) => value.and_then(|v| v.get_ref().as_array())?.get(*i),
        };
        let Some(found) = next else { break };
        at = found.span().start;
        value = Some(found);
        table = None;
    }
    value.is_some().then(|| line_at(text, at))
}

fn line_at(text: &str, offset: usize) -> usize {
    let before = &text.as_bytes()[..offset.min(text.len())];
    before.iter().filter(|byte| **byte == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::scenario::Fault;

    const GOOD: &str = r#"
name = "two-sides"
nodes = 6
duration = "60s"

[network]
latency = { uniform = { from = "1ms", to = "5ms" } }

[[faults]]
kind = "partition"
at = "10s"
until = "20s"
sides = [["n0-n2"], ["n3"]]

[[faults]]
kind = "crash"
at = "30s"
nodes = ["n5"]

[expect]
converge_within = "20s"
events = [{ kind = "failed", about = ["n5"], at_least = 1 }]
"#;

    fn error(replace: &str, by: &str) -> String {
        assert!(GOOD.contains(replace), "{replace}");
        Scenario::from_toml(&GOOD.replacen(replace, by, 1)).unwrap_err().to_string()
    }

    /// The valid scenario with one more fault.
    fn with(fault: &str) -> Result<Scenario, String> {
        let text = format!("{GOOD}\n[[faults]]\nat = \"1s\"\n{fault}");
        Scenario::from_toml(&text).map_err(|error| error.to_string())
    }

    #[test]
    fn a_valid_scenario_is_read() {
        let scenario = Scenario::from_toml(GOOD).unwrap();
        assert_eq!(scenario.faults.len(), 2);
        assert_eq!(scenario.expect.converge_within, Some(std::time::Duration::from_secs(20)));
        assert!(scenario.expect.no_false_failures);
    }

    #[test]
    fn an_error_names_the_line_the_field_and_what_to_change() {
        for (replace, by, expected) in [
            (
                "nodes = 6",
                "nodes = 6\nengine = ['swim']",
                "line 4: engine: this list is not valid here; for example, write engine = { detection_time = \"5s\" }",
            ),
            ("nodes = 6", "nodes = 0", "line 3: nodes: 0 is out of range; use 1 to 1000000"),
            (
                "until = \"20s\"",
                "until = \"9s\"",
                "line 12: faults[0].until: must be later than `at`, 10s",
            ),
            (
                "[\"n5\"]",
                "[\"n6\"]",
                "line 18: faults[1].nodes: there is no n6; the nodes are n0 to n5",
            ),
            (
                "nodes = [\"n5\"]",
                "nodes = []",
                "line 18: faults[1].nodes: affects no node; name nodes, or set `random`",
            ),
            (
                "at = \"30s\"",
                "at = \"61s\"",
                "line 17: faults[1].at: 61s is after the end; make it at most the duration, 1min",
            ),
            (
                "from = \"1ms\"",
                "from = \"6ms\"",
                "line 7: network.latency: `from` 6ms is more than `to` 5ms",
            ),
            (
                "about = [\"n5\"]",
                "about = [\"x5\"]",
                "line 22: expect.events[0].about: `x5` is not a node; write n3, n3-n7 or n3#2",
            ),
            (
                "[network]",
                "[engine]\nperiod = \"1ms\"\n[network]",
                "line 7: engine.period: 1ms is out of range; use 10ms to 60s",
            ),
        ] {
            assert_eq!(error(replace, by), expected);
        }
    }

    #[test]
    fn network_faults_are_read_and_checked() {
        for good in [
            "kind = \"duplicate\"\nrate = 0.5\nnodes = [\"n1\"]\ndirection = \"in\"",
            "kind = \"corrupt\"\nrate = 1.0\nrandom = 2",
            "kind = \"mtu\"\nbytes = 576",
            "kind = \"block\"\nprotocol = \"udp\"\ndirection = \"out\"",
            "kind = \"gilbert\"\nenter = 0.01\nleave = 0.1",
            "kind = \"latency\"\nlatency = { pareto = { least = \"1ms\", shape = 1.2, most = \"2s\" } }",
            "kind = \"reorder\"\nrate = 0.1\nby = \"50ms\"\nnodes = [\"n1\"]\ndirection = \"in\"",
            "kind = \"streams\"\nhow = \"stall\"\nuntil = \"9s\"",
            "kind = \"partition\"\nrandom = 2\ncut = \"2s\"\nopen = \"3s\"",
        ] {
            assert!(with(good).is_ok(), "{:?}", with(good));
        }
        for (bad, problem) in [
            ("kind = \"duplicate\"\nrate = 1.5", "faults[2].rate: 1.5 is out of range; use 0 to 1"),
            ("kind = \"corrupt\"\nrate = -1.0", "faults[2].rate: -1 is out of range; use 0 to 1"),
            ("kind = \"mtu\"\nbytes = 7", "faults[2].bytes: 7 is out of range; use 28 to 65535"),
            (
                "kind = \"gilbert\"\nenter = 0.1\nleave = 2.0",
                "faults[2].leave: 2 is out of range; use 0 to 1",
            ),
            ("kind = \"block\"\nprotocol = \"icmp\"", "`udp` or `tcp`"),
            ("kind = \"mtu\"\nbytes = 576\nnodes = [\"n9\"]", "faults[2].nodes: there is no n9"),
            (
                "kind = \"latency\"\nlatency = { pareto = { least = \"1ms\", shape = 0.1, most = \"2s\" } }",
                "faults[2].latency: shape 0.1 is out of range; use 0.5 to 10",
            ),
            (
                "kind = \"latency\"\nlatency = { pareto = { least = \"0s\", shape = 1.0, most = \"2s\" } }",
                "`least` 0s must be between 1us and `most` 2s",
            ),
            (
                "kind = \"reorder\"\nrate = 0.1\nby = \"0s\"",
                "faults[2].by: 0s is out of range; use 1us to 1d",
            ),
            ("kind = \"streams\"\nhow = \"slow\"", "`stall`, `cut`, `refuse`"),
            ("kind = \"partition\"", "faults[2].sides: has no side"),
            ("kind = \"partition\"\nrandom = 1\ncut = \"1s\"", "faults[2].open: goes with `cut`"),
        ] {
            let error = with(bad).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }

    #[test]
    fn process_faults_are_read_and_checked() {
        for good in [
            "kind = \"slow\"\nrandom = 1\nper_message = \"5ms\"\nlate_by = \"1s\"\ncpu = 0.1",
            "kind = \"clock\"\nrandom = 1\njump = \"-1h\"",
            "kind = \"clock\"\nnodes = [\"n1\"]\ndrift = -0.01\nuntil = \"9s\"",
            "kind = \"churn\"\nuntil = \"9s\"\ninterval = \"1s\"\njoin = 0\nmost_down = 2",
            "kind = \"restart\"\nnodes = [\"n0-n2\"]\nmemory = true\ninterval = \"2s\"",
            "kind = \"update\"\nrandom = 1\ninterval = \"1s\"\ntags = { build = \"{n}\" }",
            "kind = \"update\"\nrandom = 1\nserving = \"not_serving\"",
            "kind = \"seeds\"\nseeds = []",
            "kind = \"seeds\"\nnodes = [\"n1\"]\nseeds = [\"n0\", \"n2-n3\", \"10.9.9.9:7946\"]",
        ] {
            let scenario = with(good).unwrap();
            assert_eq!(Scenario::from_toml(&scenario.to_toml().unwrap()), Ok(scenario), "{good}");
        }
        for (bad, problem) in [
            ("kind = \"slow\"\nper_message = \"5ms\"", "faults[2].nodes: affects no node"),
            ("kind = \"slow\"\nrandom = 1\ncpu = 0.0", "faults[2].cpu: 0 is out of range"),
            (
                "kind = \"slow\"\nrandom = 1\nper_message = \"11s\"",
                "faults[2].per_message: 11s is out of range; use 1us to 10s",
            ),
            ("kind = \"slow\"\nrandom = 1\nbuffer = 0", "faults[2].buffer: 0 is out of range"),
            ("kind = \"clock\"\nrandom = 1", "faults[2].drift: changes nothing"),
            ("kind = \"clock\"\nrandom = 1\ndrift = -0.6", "use -0.5 to 1"),
            ("kind = \"clock\"\nrandom = 1\njump = \"-1x\"", "`1x` is not a duration"),
            ("kind = \"churn\"\ninterval = \"1s\"", "missing field `until`"),
            (
                "kind = \"churn\"\nuntil = \"9s\"\ninterval = \"0s\"",
                "faults[2].interval: 0s is out of range; use 1ms to 1d",
            ),
            (
                "kind = \"churn\"\nuntil = \"9s\"\ninterval = \"1s\"\njoin = 0\nleave = 0\ncrash = 0\nrestart = 0",
                "faults[2].join: never happens",
            ),
            ("kind = \"update\"\nrandom = 1", "faults[2].tags: changes nothing"),
            ("kind = \"update\"\nrandom = 1\nserving = \"gone\"", "`draining`"),
            ("kind = \"seeds\"\nseeds = [\"x\"]", "faults[2].seeds: `x` is not a seed"),
            ("kind = \"seeds\"\nseeds = []\nnode = 1", "unknown field `node`"),
        ] {
            let error = with(bad).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }

    #[test]
    fn errors_of_the_parser_name_the_line_and_valid_values() {
        let unknown = error("duration =", "durations =");
        assert!(unknown.starts_with("line 4: durations: unknown field"), "{unknown}");
        assert!(unknown.contains("`duration`"), "{unknown}");
        let no_duration = error("\"60s\"", "60");
        assert!(
            no_duration.starts_with("line 4: duration: integer `60` is not valid"),
            "{no_duration}"
        );
        let no_unit = error("\"60s\"", "\"60\"");
        assert!(no_unit.contains("write a number and a unit"), "{no_unit}");
        let kind = error("\"crash\"", "\"explode\"");
        assert!(kind.contains("line 15") || kind.contains("line 16"), "{kind}");
        assert!(kind.contains("`crash`"), "{kind}");
        let field = error("nodes = [\"n5\"]", "nodez = [\"n5\"]");
        assert!(field.contains("`nodez`") && field.contains("`nodes`"), "{field}");
        let detector = error("[network]", "[engine]\ndetector = \"quorum\"\n[network]");
        assert!(detector.contains("`lifeguard`, `observers`"), "{detector}");
        let broken = error("[network]", "[network");
        assert!(broken.starts_with("line 6"), "{broken}");
    }

    #[test]
    fn an_unreadable_fault_is_reported_at_its_own_line_and_field() {
        for (replace, by, start, hint) in [
            ("nodes = [\"n5\"]", "nodez = 1", "line 18: faults[1].nodez: ", "`nodes`"),
            ("until = \"20s\"", "until = 60", "line 12: faults[0].until: ", "\"60s\""),
            ("\"crash\"", "\"explode\"", "line 16: faults[1].kind: ", "`pause`, `crash`"),
            ("\"crash\"", "\"power-off\"\nsilent = false", "line 17: faults[1].silent: ", "`kill`"),
            ("at = \"30s\"", "", "line 15: faults[1]: ", "missing field `at`"),
        ] {
            let error = error(replace, by);
            assert!(error.starts_with(start) && error.contains(hint), "{error}");
        }
    }

    #[test]
    fn the_names_of_the_local_cluster_are_aliases() {
        for (alias, fault) in [
            ("kind = \"kill\"", "kind = \"crash\""),
            ("kind = \"power-off\"", "kind = \"crash\"\nsilent = true"),
            ("kind = \"pause\"\nuntil = \"2s\"", "kind = \"freeze\"\nuntil = \"2s\""),
        ] {
            let read = |fields: &str| with(&format!("{fields}\nrandom = 1")).unwrap();
            assert_eq!(read(alias), read(fault));
        }
        let changed = with("kind = \"kill\"\nrandom = 1").unwrap();
        let changed = changed.with_settings(&["faults[2].kind=power-off".to_owned()]).unwrap();
        assert_matches!(changed.faults[2], Fault::Crash { silent: true, .. });
    }

    #[test]
    fn the_limit_on_tables_admits_the_largest_file_of_faults_and_any_comment() {
        let fault = "[[faults]]\nkind = \"crash\"\nat = \"1s\"\nnodes = [\"n1\"]\n";
        assert_eq!(
            check_openers(&fault.repeat((FILE_MIB_MAX << 20) as usize / fault.len())),
            Ok(())
        );
        let dots = ".".repeat(OPENERS_MAX + 1);
        assert!(check_openers(&dots).is_err());
        assert_eq!(check_openers(&format!("a = '{dots}' # {dots}")), Ok(()));
    }

    #[test]
    fn an_error_of_a_file_names_the_file() {
        let error = Scenario::load(Path::new("no/such.toml")).unwrap_err().to_string();
        assert!(error.starts_with("no/such.toml: cannot be read"), "{error}");
    }

    #[test]
    fn a_scenario_built_in_rust_is_checked_too() {
        let second = std::time::Duration::from_secs(1);
        let late = Fault::crash(2 * second, crate::Targets::random(1));
        let error = Scenario::new("short", 3, second).fault(late).check().unwrap_err();
        assert_eq!(error.field, "faults[0].at");
    }
}
