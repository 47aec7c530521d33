//! Recorded trace hashes. A refactoring must reproduce all of them.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use headcount::internal::text;
use serde::Serialize;

use crate::failure::Failure;
use crate::output;

/// Room for over a million runs.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// A scenario and a seed.
type Run = (String, u64);

/// The comparison with a file of recorded hashes.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Comparison {
    /// Number of compared runs; 0 if the file was just created.
    compared: usize,
    /// Number of hashes written to a new file.
    recorded: usize,
    /// The runs whose hash differs from the recorded one or has no record.
    differing: Vec<Difference>,
}

/// A run whose hash is not the recorded one.
#[derive(Debug, PartialEq, Serialize)]
struct Difference {
    scenario: String,
    seed: u64,
    /// `None` if the file does not contain this run.
    recorded: Option<String>,
    now: String,
}

impl Comparison {
    /// Compares `hashes` with those recorded in `file`, or records them if there is no such file.
    pub(super) fn with(file: &Path, hashes: &BTreeMap<Run, String>) -> Result<Comparison, Failure> {
        let problem = |what, error| Failure::input(file.display(), format!("{what}: {error}"));
        match text::read(file, FILE_BYTES_MAX) {
            Ok(text) => {
                let recorded = parse(&text).map_err(|line| {
                    let fix =
                        "write `scenario seed hash`, or remove the file to record all hashes again";
                    Failure::input(
                        file.display(),
                        format!("line {line} is not a hash entry; {fix}"),
                    )
                })?;
                Ok(compare(&recorded, hashes))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                output::file(file, &write(hashes)).map_err(|e| problem("cannot be written", e))?;
                let recorded = hashes.len();
                Ok(Comparison { compared: 0, recorded, differing: Vec::new() })
            }
            Err(error) => Err(problem("cannot be read", error)),
        }
    }

    pub(super) fn differ(&self) -> usize {
        self.differing.len()
    }

    /// The result as text: a summary line, and one line for each difference.
    pub(super) fn describe(&self, file: &Path) -> String {
        let file = file.display();
        if self.recorded > 0 {
            return format!("{} trace hashes recorded in {file}\n", self.recorded);
        }
        let equal = self.compared - self.differ();
        let mut text = format!("{equal} of {} trace hashes equal those in {file}\n", self.compared);
        for Difference { scenario, seed, recorded, now } in &self.differing {
            let recorded = recorded.as_deref().unwrap_or("none");
            text.push_str(&format!("  {scenario} seed {seed}: {now}, recorded {recorded}\n"));
        }
        if self.differ() > 0 {
            text.push_str(
                "If the behaviour change is intended, remove the file and run this command again.\n",
            );
        }
        text
    }
}

fn compare(recorded: &BTreeMap<Run, String>, hashes: &BTreeMap<Run, String>) -> Comparison {
    let differs = |(run, _): &(&Run, &String)| recorded.get(*run) != hashes.get(*run);
    let difference = |(run, now): (&Run, &String)| Difference {
        scenario: run.0.clone(),
        seed: run.1,
        recorded: recorded.get(run).cloned(),
        now: now.clone(),
    };
    let differing = hashes.iter().filter(differs).map(difference).collect();
    Comparison { compared: hashes.len(), recorded: 0, differing }
}

fn write(hashes: &BTreeMap<Run, String>) -> String {
    let lines = hashes.iter().map(|((scenario, seed), hash)| format!("{scenario} {seed} {hash}\n"));
    lines.collect()
}

/// Parses a file written by [`write`]. The error is the number of the first invalid line.
fn parse(text: &str) -> Result<BTreeMap<Run, String>, usize> {
    let entry = |line: &str| {
        let [scenario, seed, hash] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(((scenario.to_owned(), seed.parse().ok()?), hash.to_owned()))
    };
    let lines = text.lines().enumerate();
    lines.map(|(number, line)| entry(line).ok_or(number + 1)).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn hashes(entries: &[(&str, u64, &str)]) -> BTreeMap<Run, String> {
        entries
            .iter()
            .map(|(name, seed, hash)| ((name.to_string(), *seed), hash.to_string()))
            .collect()
    }

    #[test]
    fn hashes_are_recorded_first_and_then_compared() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("hashes");
        let first = hashes(&[("calm", 1, "aa"), ("calm", 2, "bb")]);
        let comparison = Comparison::with(&file, &first).expect("written");
        assert_eq!((comparison.recorded, comparison.differ()), (2, 0));
        let again = Comparison::with(&file, &first).expect("read");
        assert_eq!((again.compared, again.differ()), (2, 0));
        let changed = hashes(&[("calm", 2, "cc"), ("new", 1, "dd")]);
        let comparison = Comparison::with(&file, &changed).expect("read").describe(&file);
        assert!(comparison.starts_with("0 of 2 trace hashes equal"), "{comparison}");
        assert!(comparison.contains("calm seed 2: cc, recorded bb\n"), "{comparison}");
        assert!(comparison.contains("new seed 1: dd, recorded none\n"), "{comparison}");
    }

    #[test]
    fn a_large_file_is_read_and_a_huge_one_is_refused() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(&file, format!("calm 1 aa{}", " ".repeat(2 << 20))).expect("written");
        let runs = hashes(&[("calm", 1, "aa")]);
        assert_eq!(Comparison::with(file.path(), &runs).expect("read").differ(), 0);
        file.as_file().set_len(FILE_BYTES_MAX + 1).expect("a sparse file");
        let error = Comparison::with(file.path(), &runs).expect_err("too large");
        assert!(error.message().is_some_and(|text| text.contains("more than")), "{error:?}");
    }

    #[test]
    fn a_damaged_file_is_reported_with_its_line() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("hashes");
        fs::write(&file, "calm 1 aa\ncalm one bb\n").expect("written");
        let error = Comparison::with(&file, &hashes(&[])).expect_err("damaged");
        assert!(error.message().is_some_and(|text| text.contains("line 2")), "{error:?}");
    }
}
