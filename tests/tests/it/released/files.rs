//! The files of a released cluster, read by today's program.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use headcount_tests::{Agent, eventually, program, request};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Surface, folder};

/// The token of the last leader. It was granted by voters whose clocks were fifty years ahead, so
/// that only a voter that reads their logs grants a larger one.
const LAST_TOKEN: u64 = 3_374_693_110_282;

/// The members of the released cluster, started again with its files.
pub(super) struct Cluster {
    pub(super) members: [Agent; 3],
    _folder: TempDir,
}

impl Cluster {
    /// Starts r1 with the configuration as a file, r2 with the same as environment variables, and
    /// r3 with flags.
    pub(super) fn start() -> Cluster {
        let root = unpack("files/arbiters.tar.gz");
        let options = options();

        let mut r2 = member(root.path(), "r2");
        for (key, value) in &options {
            r2.env(format!("HEADCOUNT_{}", key.to_uppercase()), value);
        }
        r2.env("HEADCOUNT_NAME", "r2");
        let r2 = Agent::spawn("r2", r2);

        let mut r3 = member(root.path(), "r3");
        for (key, value) in options.iter().filter(|(key, _)| key != "name") {
            let flag = key.replace('_', "-");
            // Flags of lists are repeated. The log's filter has commas of its own.
            let values: Vec<&str> =
                if key == "log_level" { vec![&value] } else { value.split(',').collect() };
            r3.args(values.into_iter().map(|value| format!("--{flag}={value}")));
        }
        r3.args(["--name=r3", "--seed", &r2.gossip]);
        let r3 = Agent::spawn("r3", r3);

        // Its seeds are gone. The state file has the addresses of the others.
        let state = fs::read_to_string(folder().join("files/state")).expect("a file");
        let state =
            state.replace("127.0.0.1:27012", &r2.gossip).replace("127.0.0.1:27013", &r3.gossip);
        fs::write(root.path().join("r1/state"), state).expect("written");
        fs::copy(folder().join("files/history"), root.path().join("r1/history")).expect("copied");
        let mut r1 = member(root.path(), "r1");
        r1.args(["--config", "agent.toml"]);
        let r1 = Agent::spawn("r1", r1);
        Cluster { members: [r1, r2, r3], _folder: root }
    }
}

/// A folder with the logs of the voters, each in `NAME/arbiter`.
fn unpack(archive: &str) -> TempDir {
    let root = tempfile::tempdir().expect("a directory");
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(folder().join(archive)).arg("-C").arg(root.path());
    assert!(tar.status().expect("tar runs").success());
    root
}

/// The keys and values of the configuration, as variables have them. It has every key, except
/// `expected_size`, which excludes `voter`.
fn options() -> Vec<(String, String)> {
    let text = fs::read_to_string(folder().join("files/agent.toml")).expect("a file");
    let pairs = text.lines().filter_map(|line| line.split_once(" = "));
    let plain = |value: &str| value.replace(['"', '[', ']', '{', '}', ' '], "");
    pairs.map(|(key, value)| (key.to_owned(), plain(value))).collect()
}

/// An agent that will run in a folder with the files that all members have.
fn member(root: &Path, name: &str) -> Command {
    let home = root.join(name);
    for file in ["agent.toml", "keys", "seeds", "ticket"] {
        fs::copy(folder().join("files").join(file), home.join(file)).expect("copied");
    }
    let mut command = Command::new(program());
    command.arg("agent").current_dir(home);
    command
}

#[test]
fn a_cluster_goes_on_from_the_files_of_the_release() {
    let cluster = Cluster::start();
    let [r1, r2, r3] = &cluster.members;
    eventually("r1 finds the others by its state file", || r1.get("/v1/view")["live"] == 3);
    for agent in [r1, r2, r3] {
        let members = agent.get("/v1/members");
        let members = members.as_array().expect("a list");
        for member in members {
            assert_eq!(member["zone"], "east", "{member}");
            assert_eq!(member["tags"], json!({ "role": "api", "rack": "3" }), "{member}");
        }
        let parameters =
            json!({ "detector": "lifeguard", "detection_time_s": 3.0, "period_s": 0.5 });
        assert_eq!(agent.get("/v1/parameters"), parameters);
        assert!(agent.log().starts_with('{'), "{}", agent.log());
    }

    let keys = r1.get("/v1/keys");
    assert_eq!(
        (&keys["keys"][0]["id"], &keys["keys"][0]["members"]),
        (&"7a".into(), &3.into()),
        "{keys}"
    );

    let report = r1.get("/v1/report");
    let members = report["members"].as_array().expect("a list").iter();
    let failures: BTreeMap<_, _> =
        members.map(|member| (member["name"].as_str(), member["failures"].as_u64())).collect();
    assert_eq!(failures, [(Some("r2"), Some(1)), (Some("r3"), Some(1))].into(), "{report}");

    assert!(next_token(r1) > LAST_TOKEN);
}

/// What differs between the folders of releases in `files`.
struct Stored {
    release: &'static str,
    key_id: &'static str,
    last_token: u64,
    ban_until_ms: u64,
}

macro_rules! stored {
    ($($test:ident: $release:literal, $key_id:literal, $token:literal, $until_ms:literal;)*) => {$(
        #[test]
        fn $test() {
            let stored = Stored {
                release: $release,
                key_id: $key_id,
                last_token: $token,
                ban_until_ms: $until_ms,
            };
            assert_read(&stored, concat!($release, "/state"));
        }
    )*};
}

stored! {
    files_of_0_1_1_are_read: "0.1.1", "ae", 1_798_204_605_195, 3_376_084_613_743;
    files_of_0_1_2_are_read: "0.1.2", "ed", 1_798_277_464_271, 3_376_157_475_621;
    files_of_0_1_3_are_read: "0.1.3", "b4", 1_798_358_959_097, 3_376_238_970_184;
    files_of_0_1_4_are_read: "0.1.4", "92", 1_798_522_911_267, 3_376_402_922_427;
    files_of_0_1_5_are_read: "0.1.5", "5d", 1_798_571_785_050, 3_376_451_796_185;
    files_of_0_1_6_are_read: "0.1.6", "24", 1_798_693_024_883, 3_376_573_035_942;
    files_of_0_1_7_are_read: "0.1.7", "78", 1_798_744_873_709, 3_376_624_885_199;
    files_of_0_1_8_are_read: "0.1.8", "d4", 1_798_826_182_649, 3_376_706_193_746;
    files_of_0_1_9_are_read: "0.1.9", "a4", 1_798_884_290_471, 3_376_764_302_662;
    files_of_0_1_10_are_read: "0.1.10", "0c", 1_798_964_632_776, 3_376_844_644_017;
    files_of_0_1_11_are_read: "0.1.11", "0f", 1_799_037_879_857, 3_376_917_890_967;
    files_of_0_1_12_are_read: "0.1.12", "57", 1_799_091_738_456, 3_376_971_749_539;
    files_of_0_2_0_are_read: "0.2.0", "fc", 1_799_183_742_911, 3_377_063_755_139;
    files_of_0_3_0_are_read: "0.3.0", "31", 1_799_507_750_260, 3_377_387_762_514;
}

/// This file has its ban and its parameters in the `older_` fields of its facts.
#[test]
fn a_state_file_that_0_1_12_has_converted_from_0_1_3_is_read() {
    let stored = Stored {
        release: "0.1.3",
        key_id: "b4",
        last_token: 1_798_358_959_097,
        ban_until_ms: 3_376_238_970_184,
    };
    assert_read(&stored, "0.1.12/state-from-0.1.3");
}

fn assert_read(stored: &Stored, state: &str) {
    let root = unpack(&format!("files/{}/arbiters.tar.gz", stored.release));
    let files = folder().join("files").join(stored.release);
    let is_drained = stored.release != "0.1.1";
    let detection_time_s = if stored.release == "0.1.3" { 1.0 } else { 5.0 };
    fs::copy(folder().join("files").join(state), root.path().join("r1/state")).expect("copied");
    let has_maps = !stored.release.starts_with("0.1.");
    let optional = [is_drained.then_some("state.drained"), has_maps.then_some("state.maps")];
    for file in ["history"].into_iter().chain(optional.into_iter().flatten()) {
        fs::copy(files.join(file), root.path().join("r1").join(file)).expect("copied");
    }
    let start = |name: &str, seeds: &[&str]| {
        let mut command = Command::new(program());
        let flags = "agent --cluster released --bind 127.0.0.1:0 --http 127.0.0.1:0 --state state \
                     --history history --arbiter arbiter --voter r1 --voter r2 --voter r3";
        command.args(flags.split(' ')).args(["--name", name]).current_dir(root.path().join(name));
        command.arg("--key-file").arg(files.join("keys"));
        command.args(seeds.iter().flat_map(|seed| ["--seed", seed]));
        Agent::spawn(name, command)
    };
    let r1 = start("r1", &[]);
    let [r2, _r3] = ["r2", "r3"].map(|name| start(name, &[&r1.gossip]));

    let serving = if is_drained { "draining" } else { "serving" };
    assert_eq!(r1.get("/v1/members/r1")["serving"], serving);
    assert_eq!(r1.get("/v1/parameters")["detection_time_s"], detection_time_s);
    assert!(next_token(&r1) > stored.last_token);
    eventually("db is paused", || {
        let groups = r1.get("/v1/groups");
        groups[0]["group"] == "db" && groups[0]["paused"] == true
    });
    eventually("db has its value", || {
        let mut value = Command::new(program());
        value.args(["value", "db", "epoch", "--agent", &r1.http]);
        value.output().expect("the program runs").stdout == b"120\n"
    });
    let ban = &r1.get("/v1/bans")[0];
    assert_eq!(ban["name"], "r4", "{ban}");
    // The agent converts the end of a ban to its own clock and back.
    let until_ms = ban["until_ms"].as_u64().expect("a time");
    assert!(until_ms.abs_diff(stored.ban_until_ms) < 1_000, "{ban}");
    let report = r1.get("/v1/report");
    let r4 = report["members"].as_array().expect("a list").iter().find(|it| it["name"] == "r4");
    assert_eq!(r4.map(|r4| &r4["failures"]), Some(&json!(1)), "{report}");
    assert_eq!(r1.get("/v1/keys")["keys"][0]["id"], stored.key_id);
    if has_maps {
        assert_maps(&r2);
    }
}

/// Checks that the saved maps have reached an agent that had no file.
fn assert_maps(agent: &Agent) {
    let get = |arguments: &str| {
        let mut command = Command::new(program());
        command.args(["state", "get", "--agent", &agent.http]).args(arguments.split(' '));
        command.output().expect("the program runs").stdout
    };
    eventually("the maps have their entries", || {
        get("kept --map settings").trim_ascii() == b"1"
            && get("quiet --map silences --lifetime 50years").trim_ascii() == b"ops"
    });
    assert_eq!(agent.get("/v1/maps/settings").as_array().map(Vec::len), Some(1));
}

/// Makes the agent the leader of the group `cache`, and returns its token.
fn next_token(agent: &Agent) -> u64 {
    let mut token = None;
    eventually("the agent leads", || {
        let claim = json!({ "term": 7, "lease_ms": 2_000 }).to_string();
        let (status, answer) = request(&agent.http, "POST", "/v1/leaders/cache/claim", &claim);
        let answer: Value = serde_json::from_str(&answer).expect("JSON");
        token = answer["token"].as_u64().filter(|_| answer["answer"] == "granted");
        status == 200 && token.is_some()
    });
    token.expect("granted")
}

#[test]
fn the_configuration_has_every_flag_of_the_release() {
    let flags = Surface::read("commands.txt").0.remove("headcount agent");
    let elsewhere = ["--config=", "--expected-size=", "--help", "-h"];
    let flags = flags.expect("the flags of the agent");
    let keys = flags.iter().filter(|flag| !elsewhere.contains(&flag.as_str()));
    let keys: BTreeSet<String> =
        keys.map(|flag| flag.trim_matches(['-', '=']).replace('-', "_")).collect();
    let configured: BTreeSet<String> = options().into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, configured);
}
