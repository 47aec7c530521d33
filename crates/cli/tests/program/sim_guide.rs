//! The samples in `docs/simulation.md` are those of the program.

use headcount_tests::headcount;

const GUIDE: &str = include_str!("../../../../docs/simulation.md");

/// The text of each code block about the simulator that begins with `fence`. There must be one.
fn blocks(fence: &str) -> Vec<&'static str> {
    let (_, guide) = GUIDE.split_once("\n## The simulator\n").expect("the simulator's section");
    let found: Vec<&str> =
        guide.split(fence).skip(1).filter_map(|rest| rest.split("```").next()).collect();
    assert!(!found.is_empty(), "the guide has no {fence}");
    found
}

#[test]
fn commands_print_their_samples() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../simulations/");
    for block in blocks("```console\n$ headcount ") {
        let (command, sample) = block.split_once('\n').expect("a command and its output");
        let args: Vec<String> =
            command.split(' ').map(|word| word.replace("simulations/", folder)).collect();
        let ended = headcount(&args.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(ended.code, Some(0), "{command}: {}", ended.stderr);
        let mut printed = ended.stdout.lines();
        for line in sample.lines().filter(|line| *line != "...") {
            let found = printed.any(|other| other == line);
            assert!(found, "docs/simulation.md has {line:?}, but it prints\n{}", ended.stdout);
        }
    }
}

#[test]
fn the_sample_scenario_passes() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("my.toml");
    for scenario in blocks("```toml\n") {
        std::fs::write(&file, scenario).expect("it is writable");
        let ended = headcount(&["sim", "run", file.to_str().expect("text")]);
        assert_eq!(ended.code, Some(0), "{}{}", ended.stdout, ended.stderr);
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn the_scenarios_of_the_guide_pass_with_other_sizes() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, blocks("```toml\n")[0]).expect("it is writable");
    for scenario in ["partition-heal", "example", "cluster", file.path().to_str().expect("text")] {
        for nodes in ["8", "20", "100"] {
            let ended = headcount(&["sim", "run", scenario, "--seed", "7", "--nodes", nodes]);
            assert_eq!(ended.code, Some(0), "{}{}", ended.stdout, ended.stderr);
        }
    }
}
