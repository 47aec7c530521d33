//! Special files, process 1, and the programs that read what templates write.

use std::fs;
use std::process::Command;

use headcount_tests::{Agent, eventually, in_namespace, program, request};
use serde_json::{Value, json};

use super::{Running, has, watch};

/// Runs `watch --once` in /run, and returns the file.
fn write(agent: &Agent, flags: &str, file: &str) -> String {
    let mut command = watch(&agent.http, &format!("--once {flags} --write {file}"));
    assert!(command.current_dir("/run").status().expect("it runs").success(), "{flags}");
    fs::read_to_string(format!("/run/{file}")).expect("the file")
}

fn shell(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir("/run").output();
    let output = output.expect("a shell");
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn a_bind_mount_is_written_and_an_acl_stays() {
    program(); // A build may need the network.
    in_namespace("a_bind_mount_is_written_and_an_acl_stays", |net| {
        net.empty_run_directory();
        let agent = Agent::join("a", &[]);
        shell(
            "echo old | tee source bound >acl; mount --bind source bound; setfacl -m u:nobody:r acl",
        );
        let acl = shell("getfacl acl");
        for file in ["bound", "acl"] {
            assert!(
                write(&agent, "--template hosts", file).ends_with(&format!("127.0.0.1 {file}\n"))
            );
        }
        assert_eq!((shell("cat source"), shell("getfacl acl")), (shell("cat bound"), acl));
    });
}

#[test]
fn a_file_that_not_everybody_may_read_keeps_its_owners_or_is_not_written() {
    let agent = Agent::join("a", &[]);
    let folder = tempfile::tempdir().expect("a folder");
    // The user may not be able to reach the program's folder.
    fs::copy(program(), folder.path().join("headcount")).expect("a copy");
    let inside = |script: &str| shell(&format!("cd {}; {script}", folder.path().display()));
    inside("chown 1000 .");
    let watch = format!("./headcount watch --agent {} --once --template hosts", agent.http);
    for (before, after) in [
        ("-o 1000 -g 33 -m 640", "1000:33 640 written"),
        ("-o 1001 -g 33 -m 640", "1001:33 640 kept"),
        ("-o 1001 -g 33 -m 644", "1000:1000 644 written"),
    ] {
        let outcome = inside(&format!(
            "install {before} /dev/null api; \
             setpriv --reuid 1000 --regid 1000 --clear-groups {watch} --write api && end=written || end=kept; \
             stat --printf \"%u:%g %a $end\" api"
        ));
        assert_eq!(outcome.trim(), after);
    }
}

#[test]
fn as_process_1_watch_reaps_orphans() {
    program(); // A build may need the network.
    in_namespace("as_process_1_watch_reaps_orphans", |net| {
        net.empty_run_directory();
        let agent = Agent::join("a", &[]);
        let mut command = Command::new("unshare");
        command.args(["--pid", "--fork", "--kill-child"]).arg(program());
        command.args(["watch", "--agent", &agent.http, "--", "sh", "-c"]);
        let unshare = Running::start(command.arg("(sleep 0.2; touch /run/ended) &"));
        eventually("the orphan ends", || fs::exists("/run/ended").is_ok_and(|exists| exists));
        let children = format!("pgrep -P $(pgrep -P {}) || true", unshare.0.id());
        eventually("no zombie is left", || shell(&children).is_empty());
    });
}

#[test]
fn as_process_1_an_agent_and_lead_reap_orphans_and_get_the_statuses_of_their_commands() {
    program(); // A build may need the network.
    let test = "as_process_1_an_agent_and_lead_reap_orphans_and_get_the_statuses_of_their_commands";
    in_namespace(test, |net| {
        net.empty_run_directory();
        let voter = ["--voter", "a", "--arbiter", "/run/arbiter"];
        let agent = Agent::start_with("a", &[], &voter);
        // The orphan ends while the command still runs.
        let script = "(sh -c 'sleep 0.1; echo $$ >/run/orphan' &); sleep 0.5; exit 7";
        let seeds = ["agent", "--bind", "127.0.0.1:0", "--http", ":0", "--socket", "off"];
        let lead = ["lead", "--agent", &agent.http, "--group", "g", "--state", "/run/lead"];
        for (arguments, flag) in [(&seeds[..], "--seed-command"), (&lead[..], "--check")] {
            let mut command = Command::new("unshare");
            command.args(["--pid", "--fork", "--kill-child", "--mount-proc"]).arg(program());
            let log = fs::File::create("/run/log").expect("a file");
            let unshare = Running::start(command.args(arguments).args([flag, script]).stderr(log));
            let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
            eventually("it has the status", || read("/run/log").contains("exit status 7"));

            eventually("the orphan ends", || read("/run/orphan").ends_with('\n'));
            let first = shell(&format!("pgrep -P {}", unshare.0.id()));
            let orphan = format!("/proc/{}/root/proc/{}", first.trim(), read("/run/orphan").trim());
            eventually("it is reaped", || fs::exists(&orphan).is_ok_and(|exists| !exists));
            drop(unshare);
            fs::remove_file("/run/orphan").expect("it exists");
        }
    });
}

#[test]
fn quoted_tags_reach_the_clients_of_both_proxies_unchanged() {
    if !has(&["nginx", "haproxy"]) {
        return;
    }
    program(); // A build may need the network.
    in_namespace("quoted_tags_reach_the_clients_of_both_proxies_unchanged", |net| {
        net.empty_run_directory();
        let text = r#"R&D "a" 'b' \n; } # c"#;
        for (filter, text, port, start, configuration) in [
            (
                "haproxy_quote",
                format!("{text} $PATH"),
                81,
                ["haproxy", "-db", "-q", "-f"],
                "frontend f\nmode http\ntimeout client 9s\nbind :81\n\
                 http-request return content-type text/plain string TEXT\n",
            ),
            (
                "nginx_quote",
                text.to_owned(),
                82,
                ["nginx", "-e", "stderr", "-c"],
                "daemon off; master_process off; pid /run/pid; events {}
                 http { access_log off; server { listen 82; return 200 TEXT; } }",
            ),
        ] {
            let agent = Agent::start_with("a", &[], &["--tag", &format!("team={text}")]);
            let expression = format!("{{{{ members[0].tags.team | {filter} }}}}");
            fs::write("/run/template", configuration.replace("TEXT", &expression)).expect("a file");
            write(&agent, "--template template", "conf");
            let _proxy = Running::start(Command::new(start[0]).args(&start[1..]).arg("/run/conf"));
            let address = format!("127.0.0.1:{port}");
            eventually("it listens", || std::net::TcpStream::connect(&address).is_ok());
            assert_eq!(request(&address, "GET", "/", ""), (200, text));
        }
    });
}

#[test]
fn the_template_with_labels_gives_each_target_its_name_and_zone() {
    let agent = Agent::start_with("a", &[], &["--tag", "http=:80", "--zone", "east"]);
    let folder = tempfile::tempdir().expect("a folder");
    let template = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/prometheus/targets.j2");
    let mut command = watch(&agent.http, "--once --address-tag http --write api.json --template");
    assert!(command.arg(template).current_dir(&folder).status().expect("it runs").success());
    let text = fs::read_to_string(folder.path().join("api.json")).expect("the file");
    let expected =
        json!([{"targets": ["127.0.0.1:80"], "labels": {"member": "a", "zone": "east"}}]);
    assert_eq!(serde_json::from_str::<Value>(&text).expect("valid JSON"), expected);
}
