//! `state export` and `state import` with little memory, and beside the previous release.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::Command;

use headcount_tests::{Agent, clear_environment, eventually, program};
use serde_json::json;

use crate::upgrade::previous;

/// Runs a line of the shell in a folder, with the program as `$0`. Returns the exit code and the
/// standard error.
fn shell(program: &Path, folder: &Path, line: &str) -> (Option<i32>, String) {
    let mut command = Command::new("/bin/sh");
    clear_environment(&mut command).args(["-c", line]).arg(program).current_dir(folder);
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn an_import_past_the_limit_is_refused_within_1_gib() {
    let (agent, folder) = (Agent::start("a", &[]), tempfile::tempdir().unwrap());
    let mut list = BufWriter::new(File::create(folder.path().join("list")).unwrap());
    write!(list, "[").unwrap();
    (0..3_000_000).for_each(|key| write!(list, r#"{{"key":"{key}","value":"x"}},"#).unwrap());
    write!(list, r#"{{"key":"last","value":"x"}}]"#).unwrap();
    list.flush().unwrap();

    let line = format!("ulimit -v 1048576; $0 state import list --map m --agent {}", agent.http);
    let (code, error) = shell(program(), folder.path(), &line);
    assert!(code == Some(2) && error.contains("have room for 67108864"), "{error}");
    assert_eq!(agent.get("/v1/maps"), json!([]));
}

#[test]
fn lists_work_between_the_releases_and_the_previous_one_refuses_the_rest() {
    let Some(previous) = previous() else { return };
    for (server, client) in [(&*previous, program()), (program(), &*previous)] {
        let folder = tempfile::tempdir().unwrap();
        let run = |line: &str| shell(client, folder.path(), line);
        assert_eq!(run("$0 keygen >keys").0, Some(0));
        let mut command = Command::new(server);
        clear_environment(&mut command).current_dir(&folder);
        command.args(["agent", "--name", "a", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        command.args(["--cluster", "backups", "--key-file", "keys", "--state", "state"]);
        let agent = Agent::spawn("a", command);
        eventually("it is ready", || agent.request("GET", "/readyz", "").0 == 200);

        let backup = r#"{"format":"headcount-backup","version":1} {"end":true,"entries":0}"#;
        fs::write(folder.path().join("backup"), backup).unwrap();
        let by_node = format!("--node {} --cluster backups --key-file keys", agent.gossip);
        for source in [format!("--agent {}", agent.http), by_node] {
            let list = json!([{"key": "k", "value": source}]);
            fs::write(folder.path().join("list"), list.to_string()).unwrap();
            let state = |command| run(&format!("$0 state {command} {source}"));
            if server == previous {
                for command in ["export backup", "import backup", "import list --map n --replace"] {
                    let (code, error) = state(command);
                    assert!(code == Some(2) && error.contains("upgrade it"), "{command}: {error}");
                }
            }
            assert_eq!(state("import list --map m"), (Some(0), String::new()));
            assert_eq!(agent.get("/v1/maps/m"), list);
            assert_eq!(agent.get("/v1/maps").as_array().unwrap().len(), 1);
        }
        assert_eq!(fs::read_to_string(folder.path().join("backup")).unwrap(), backup);
    }
}
