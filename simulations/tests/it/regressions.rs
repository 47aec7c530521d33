//! Regressions: scenarios that once found a bug, with the seeds that found it.

use std::path::Path;
use std::time::Duration;

use headcount_sim::{Class, Expect, Fault, Regression, Report, Scenario, Simulation, Targets};

use crate::common::is_in_tier;

/// The report of the first seed with which a regression fails again.
fn relapse(scenario: &Scenario) -> Option<Report> {
    let regression = scenario.regression.as_ref()?;
    let run = |seed: &u64| Simulation::new(scenario, *seed).map(Simulation::run);
    let reports = regression.seeds.iter().map(|seed| run(seed).unwrap_or_else(|e| panic!("{e}")));
    reports.into_iter().find(|report| !report.outcome().is_good())
}

#[test]
fn fixed_bugs_stay_fixed() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions");
    let entries = std::fs::read_dir(folder).expect("the folder is there").flatten();
    let files = entries.map(|entry| entry.path());
    for file in files.filter(|file| file.extension() == Some("toml".as_ref())) {
        let scenario = Scenario::load(&file).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(Some(scenario.name.as_str()), file.file_stem().and_then(|name| name.to_str()));
        let Some(regression) = &scenario.regression else {
            panic!("{}: no [regression]", file.display())
        };
        // CI sweeps the long regressions.
        if scenario.class != Class::Long
            && is_in_tier(&scenario, regression.seeds.len())
            && let Some(report) = relapse(&scenario)
        {
            panic!("{report}");
        }
    }
}

#[test]
fn a_regression_that_fails_again_is_noticed() {
    let secs = Duration::from_secs;
    let impatient = Expect { detect_within: Some(secs(1) / 10), ..Expect::default() };
    let mut scenario = Scenario::new("relapse", 3, secs(30))
        .fault(Fault::crash(secs(10), Targets::nodes(&["n1"])))
        .expect(impatient);
    assert!(relapse(&scenario).is_none(), "without seeds there is nothing to run");
    scenario.regression = Some(Regression {
        seeds: vec![4],
        found: "a crash went unnoticed for 100 ms".to_owned(),
        mended: "Notice crashes".to_owned(),
    });
    let report = relapse(&scenario);
    assert_eq!(report.map(|report| report.seed), Some(4));
}

#[test]
fn a_regression_needs_only_seeds_and_a_description() {
    let file = "name = 'x'\nnodes = 3\nduration = '3s'\n[regression]\nseeds = [4]\nfound = 'a bug'";
    let scenario = Scenario::from_toml(file).expect("a scenario");
    let expected = Regression { seeds: vec![4], found: "a bug".to_owned(), mended: String::new() };
    assert_eq!(scenario.regression, Some(expected));
}
