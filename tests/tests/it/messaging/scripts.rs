//! The recipes of the guide, Serf's handlers, and commands that print to a terminal.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Command;

use headcount_tests::{eventually, in_namespace, program, skip};

use super::{Site, finish};

const GUIDE: &str = include_str!("../../../../docs/state.md");

/// Prints all that Serf gives to a handler. Lamport times differ, so only their form is compared.
const SERF_HANDLER: &str = r#"
case $SERF_EVENT in user | query) ;; *) exit 0 ;; esac
describe() { env | grep ^SERF_ | sed 's/LTIME=[0-9][0-9]*$/LTIME=number/' | sort; od -c; }
if [ "$SERF_EVENT" = user ]; then
    text=$(describe)
    printf '%s\nend\n' "$text" >>"$1"
else
    echo first; echo second >&2; describe
fi
"#;

#[test]
fn the_recipes_of_the_guide_work_without_privileges() {
    if !rustix::process::geteuid().is_root() {
        return skip("root");
    }
    let site = Site::new();
    let a = site.agent("a", &[], &["--tag", "role=web"]);
    let _b = site.agent("b", &[&a], &[]);
    let app = site.path("app");
    let (_, section) = GUIDE.split_once("## Events and queries\n").unwrap();
    let blocks = section.split("```sh\n").skip(1).filter_map(|text| text.split("```").next());
    let blocks: Vec<_> =
        blocks.map(|it| it.replace("/srv/app", &app.display().to_string())).collect();
    let shell = |agent: &str, start: &str| {
        let line = blocks.iter().flat_map(|it| it.lines()).find(|line| line.starts_with(start));
        let line = line.unwrap().replacen("headcount", "exec \"$0\"", 1);
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &line])
            .arg(program())
            .env("HEADCOUNT_AGENT", site.socket(agent))
            .current_dir("/");
        shell
    };
    fs::create_dir_all(app.join("releases/2.4.1")).unwrap();
    site.write("app/releases/2.4.1/VERSION", "2.4.1\n");
    site.write("app/deploy", blocks.iter().find(|it| it.starts_with("#!")).unwrap());
    for (path, mode) in [("", 0o755), ("app", 0o777), ("app/deploy", 0o755)] {
        fs::set_permissions(site.path(path), Permissions::from_mode(mode)).unwrap();
    }
    let _running = ["subscribe", "serve"].map(|name| {
        let running = site.spawn(name, &mut shell("a", &format!("headcount {name}")));
        site.await_listener(name);
        running
    });
    site.run("b", "publish deploy ../..").assert(0, "");
    site.wait_for("subscribe.log", "exit status 1");
    finish(&mut shell("b", "headcount publish"), b"").assert(0, "a peer has the message");
    site.wait_for("subscribe.log", "succeeded");
    assert_ne!(app.join("current").symlink_metadata().unwrap().uid(), 0);
    finish(&mut shell("b", "headcount call"), b"").assert(0, "a: 2.4.1\n1 of 1 answered\n");
}

#[test]
fn a_handler_sees_the_same_under_serf_and_headcount() {
    if Command::new("serf").arg("version").output().is_err() {
        return skip("serf (apt install serf)");
    }
    program(); // A build may need the network.
    in_namespace("a_handler_sees_the_same_under_serf_and_headcount", |_| {
        let site = Site::new();
        site.write("handler", SERF_HANDLER);
        let serf = |words: &[&str]| {
            let mut command = Command::new("serf");
            command.args(words).current_dir(site.path(""));
            command
        };
        let flags =
            "agent -node a -bind 127.0.0.1:7946 -tag role=web -tag data-center=eu -event-handler";
        let _serf =
            site.spawn("serf", serf(&Vec::from_iter(flags.split(' '))).arg("sh handler theirs"));
        eventually("Serf runs", || finish(&mut serf(&["members"]), b"").code == Some(0));
        let _a = site.agent("a", &[], &["--tag", "role=web", "--tag", "data-center=eu"]);
        let _running = [
            site.listen("subscriber", "a", "subscribe deploy --format serf -- sh handler ours", ""),
            site.listen("server", "a", "serve load --format serf -- sh handler", ""),
        ];
        for (index, payload) in ["text", "line\n", ""].into_iter().enumerate() {
            finish(&mut serf(&["event", "-coalesce=false", "deploy", payload]), b"").assert(0, "");
            finish(site.command("a", "publish deploy", "").arg(payload), b"").assert(0, "");
            for file in ["theirs", "ours"] {
                eventually(file, || site.read(file).matches("end\n").count() == index + 1);
            }
        }
        assert!(site.read("ours").contains("SERF_USER_EVENT=deploy"));
        assert_eq!(site.read("ours"), site.read("theirs"));

        let ours = super::json_lines(&site.run("a", "call load now --json").stdout);
        let mut theirs = serde_json::Value::Null;
        eventually("Serf has an answer", || {
            let query =
                finish(&mut serf(&["query", "-timeout=1s", "-format=json", "load", "now"]), b"");
            theirs = serde_json::from_str::<serde_json::Value>(&query.stdout).unwrap()["Responses"]
                ["a"]
                .take();
            !theirs.is_null()
        });
        let [ours, theirs] =
            [&ours[1]["payload"], &theirs].map(|it| it.as_str().unwrap().trim_end());
        assert!(ours.starts_with("first\nsecond\n"), "{ours}");
        assert_eq!(ours, theirs);
    });
}

#[test]
fn the_output_of_a_command_reaches_a_terminal_escaped() {
    let site = Site::new();
    let _a = site.agent("a", &[], &[]);
    let mut terminal = Command::new("script");
    terminal.args(["-qfc", "exec \"$PROGRAM\" subscribe t -- cat", "/dev/null"]);
    terminal.env("PROGRAM", program()).env("HEADCOUNT_AGENT", site.socket("a"));
    let _terminal = site.spawn("terminal", &mut terminal);
    site.await_listener("terminal");
    site.run("a", "publish t \x1b[2J").assert(0, "");
    site.wait_for("terminal.out", "\\u{1b}[2J");
}
