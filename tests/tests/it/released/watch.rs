//! The templates and handlers that users wrote for `headcount watch`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use headcount_tests::{Agent, eventually, program};

use super::documents::shape;
use super::{Surface, assert_none, folder};

/// The member for which 0.1.2 wrote the `.out` files.
fn agent() -> Agent {
    Agent::start_with("a", &[], &["--zone", "east", "--tag", "http=:8080", "--tag", "role=<api>"])
}

/// The contents of `api.out`, after a watcher with these arguments has created the file.
fn written(agent: &Agent, arguments: &[&str]) -> String {
    let home = tempfile::tempdir().expect("a directory");
    let mut watch = Command::new(program());
    watch.args(["watch", "--agent", &agent.http, "--address-tag", "http"]).args(arguments);
    let mut watch =
        watch.current_dir(&home).stderr(Stdio::piped()).spawn().expect("the program runs");
    let file = home.path().join("api.out");
    eventually("the file", || file.exists() || watch.try_wait().expect("a child").is_some());
    let ended = watch.kill().and_then(|()| watch.wait_with_output()).expect("it ends");
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{error}: {ended:?}"))
}

#[test]
fn templates_of_0_1_2_write_the_same_files() {
    let agent = agent();
    let render = |template: &Path| {
        written(&agent, &["--write", "api.out", "--template", template.to_str().expect("text")])
    };
    let settings = |text: &str| -> Vec<String> {
        text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
    };
    for name in ["haproxy", "nginx", "prometheus", "own"] {
        let path = folder().join("files/0.1.2/templates").join(name);
        let expected = fs::read_to_string(path.with_extension("out")).expect("a file");
        assert_eq!(render(&path.with_extension("j2")), expected, "{name}");
        if name != "own" {
            // A shipped template may gain settings.
            let (mut shipped, released) = (settings(&render(Path::new(name))), settings(&expected));
            shipped.retain(|line| released.contains(line));
            assert_eq!(shipped, released, "shipped {name}");
        }
    }
}

#[test]
fn a_handler_reads_the_same_fields() {
    let line = written(&agent(), &["--", "sh", "-c", "cat >part && mv part api.out"]);
    let mut now = Surface::default();
    shape("headcount watch", "", &serde_json::from_str(&line).expect("JSON"), &mut now);
    let released = now.released("watch.txt");
    assert_none("handlers read these, and they are gone or renamed", released.without(&now));
}
