//! `headcount state export` and `state import`.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use headcount_tests::{Agent, Finished, cluster_name, eventually, headcount, program_command};
use serde_json::{Value, json};
use tempfile::TempDir;

/// A backup of release 0.4.0. Never change it: every later release must read it.
const SAMPLE: &str = r#"{"format":"headcount-backup","version":1}
{"map":"jobs","lifetime_s":null,"key":"binary","value_base64":"/wA=","written_ms":1700000000000}
{"map":"jobs","lifetime_s":null,"key":"mail","value":"stündlich\n","written_ms":1700000000001}
{"map":"silences","lifetime_s":60,"key":"expired","value":"ops","written_ms":1700000000002}
{"map":"silences","lifetime_s":3153600000,"key":"quiet","value":"","written_ms":1700000000003}
{"end":true,"entries":4}
"#;

const QUIET: &str = "/v1/maps/silences/quiet?lifetime=3153600000s";

/// An agent with a key and a state file, and a folder for backups.
struct Host {
    agent: Agent,
    folder: TempDir,
}

impl Host {
    fn start() -> Host {
        let host = Host::start_with(&[]);
        eventually("it is ready", || host.agent.request("GET", "/readyz", "").0 == 200);
        host
    }

    fn start_with(seeds: &[&str]) -> Host {
        let folder = tempfile::tempdir().expect("a folder");
        let [keys, state] =
            ["keys", "state"].map(|it| folder.path().join(it).display().to_string());
        fs::write(&keys, headcount::keys::generate().expect("random").to_text()).expect("a file");
        let agent = Agent::start_with("a", seeds, &["--key-file", &keys, "--state", &state]);
        Host { agent, folder }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn by_agent(&self) -> String {
        format!("--agent {}", self.agent.http)
    }

    fn by_node(&self) -> String {
        let (address, keys) = (&self.agent.gossip, self.path("keys"));
        format!("--node {address} --cluster {} --key-file {keys}", cluster_name())
    }

    fn import(&self, text: impl AsRef<[u8]>, flags: &str) -> Finished {
        fs::write(self.path("input"), text).expect("a file");
        state(&format!("import {} {flags}", self.path("input")))
    }

    fn put(&self, path: &str, value: &str) {
        assert!(self.agent.send("PUT", path, value).0 < 300, "{path}");
    }

    fn entries(&self) -> Vec<Value> {
        let backup = state(&format!("export - {}", self.by_agent())).stdout;
        let lines = backup.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        lines.filter(|line| line["key"].is_string()).collect()
    }

    fn keys(&self) -> Vec<String> {
        self.entries().iter().map(|entry| entry["key"].as_str().expect("text").into()).collect()
    }

    /// Leaves less room than one large value takes.
    fn fill(&self) {
        let list = list((0..1_023).map(|key| (format!("{key:04}"), 65_536)));
        let ended = self.import(list, &format!("--map full {}", self.by_agent()));
        assert_eq!(ended.stdout, "imported 1023 keys\n", "{}", ended.stderr);
    }
}

const SOURCES: [fn(&Host) -> String; 2] = [Host::by_agent, Host::by_node];

fn state(line: &str) -> Finished {
    headcount(&Vec::from_iter(["state"].into_iter().chain(line.split(' '))))
}

/// A list with these keys and lengths of values.
fn list<K: ToString>(entries: impl IntoIterator<Item = (K, usize)>) -> String {
    let entry = |(key, bytes): (K, _)| {
        format!(r#"{{"key": "{}", "value": "{}"}}"#, key.to_string(), "x".repeat(bytes))
    };
    format!("[{}]", Vec::from_iter(entries.into_iter().map(entry)).join(","))
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as u64
}

#[track_caller]
fn assert_fails(ended: &Finished, code: i32, text: &str) {
    assert!(ended.code == Some(code) && ended.stderr.contains(text), "{text}: {ended:?}");
    assert_eq!(ended.stdout, "");
}

#[test]
fn the_stored_sample_is_restored_with_its_expiry_and_exported_in_the_same_format() {
    for source in SOURCES {
        let (host, began_ms) = (Host::start(), now_ms());
        let ended = host.import(SAMPLE, &source(&host));
        assert_eq!(ended.stdout, "imported 3 keys, skipped 1 expired key\n", "{}", ended.stderr);

        let entries = host.entries();
        let dated_now = [0, 1].map(|index| entries[index]["written_ms"].as_u64().unwrap());
        assert!(dated_now.iter().all(|written_ms| *written_ms >= began_ms), "{dated_now:?}");
        let lines = SAMPLE.split_inclusive('\n').filter(|line| !line.contains("expired"));
        let expected = String::from_iter(lines)
            .replace("1700000000000", &dated_now[0].to_string())
            .replace("1700000000001", &dated_now[1].to_string())
            .replace(r#""entries":4"#, r#""entries":3"#);
        assert_eq!(state(&format!("export - {}", source(&host))).stdout, expected);
    }
}

#[test]
fn a_backup_moves_all_maps_to_another_cluster_through_a_private_file() {
    let old = Host::start();
    (0..20).for_each(|key| old.put(&format!("/v1/maps/m/{key}"), &"\u{1}".repeat(60_000)));
    old.put("/v1/maps/m/a%20b?lifetime=5d", "\"\n");
    old.put("/v1/maps/-%20it's%2F%22$x%22/k", "");
    let without_new_dates = |host: &Host| {
        let mut entries = host.entries();
        let lasting = entries.iter_mut().filter(|entry| entry["lifetime_s"].is_null());
        lasting.for_each(|entry| entry["written_ms"] = Value::Null);
        entries
    };

    for (source, name) in SOURCES.into_iter().zip([old.path("backup"), "-".to_owned()]) {
        let file = File::create(old.path("backup")).unwrap();
        file.set_permissions(PermissionsExt::from_mode(0o644)).unwrap();
        let mut export = program_command();
        export.args(["state", "export", &name]).args(source(&old).split(' ')).stdout(file);
        assert!(export.output().unwrap().status.success());
        let file = File::open(old.path("backup")).unwrap();
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);

        let new = Host::start();
        let mut import = program_command();
        import.args(["state", "import", &name]).args(source(&new).split(' ')).stdin(file);
        assert_eq!(import.output().unwrap().stdout, b"imported 22 keys\n");
        assert!(without_new_dates(&new) == without_new_dates(&old));
    }
}

#[test]
fn an_entry_with_a_lifetime_is_dated_just_after_a_later_write_or_deletion() {
    let host = Host::start();
    let mut later_ms = now_ms();
    for (source, method) in SOURCES.into_iter().zip(["PUT", "DELETE"]) {
        later_ms += 10;
        assert!(host.agent.send(method, &format!("{QUIET}&written={later_ms}"), "new").0 < 300);
        assert_eq!(host.import(SAMPLE, &source(&host)).code, Some(0));
        let quiet = host.entries().pop().unwrap();
        assert_eq!((&quiet["value"], &quiet["written_ms"]), (&json!(""), &json!(later_ms + 1)));
    }
}

#[test]
fn replace_deletes_the_other_entries_of_the_files_maps_only() {
    for source in SOURCES {
        let host = Host::start();
        for path in ["jobs/mail", "jobs/purge", "silences/expired?lifetime=60s", "silences/kept"] {
            host.put(&format!("/v1/maps/{path}"), "later");
        }
        for deleted in ["2 other keys", "0 other keys"] {
            let ended = host.import(SAMPLE, &format!("--replace {}", source(&host)));
            let expected = format!("imported 3 keys, skipped 1 expired key, deleted {deleted}\n");
            assert_eq!(ended.stdout, expected, "{}", ended.stderr);
            assert_eq!(host.keys(), ["binary", "mail", "kept", "quiet"]);
        }
        assert_eq!(host.agent.request("GET", "/v1/maps/jobs/mail", "").1, "stündlich\n");

        let flags = format!("--replace --map jobs {}", source(&host));
        let ended = host.import(list([("mail", 1)]), &flags);
        assert_eq!(ended.stdout, "imported 1 key, deleted 1 other key\n");
        assert_eq!(host.import("[]", &flags).stdout, "imported 0 keys, deleted 1 other key\n");
        assert_eq!(host.keys(), ["kept", "quiet"]);
    }
}

#[test]
fn a_node_without_the_clusters_data_neither_exports_nor_imports() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let host = Host::start_with(&[&silent.local_addr().unwrap().to_string()]);
    host.put("/v1/maps/jobs/purge", "kept");
    fs::create_dir(host.path("backups")).unwrap();
    let older = host.path("backups/older");
    fs::write(&older, SAMPLE).unwrap();
    for source in SOURCES {
        for command in ["export FILE", "export -", "import FILE", "import --replace FILE"] {
            let ended = state(&format!("{} {}", command.replace("FILE", &older), source(&host)));
            assert_fails(&ended, 3, "may not have the cluster's data");
        }
    }
    assert_eq!(host.agent.request("GET", "/v1/map-entries", "").0, 503);
    assert_eq!(fs::read_to_string(&older).unwrap(), SAMPLE);
    assert_eq!(fs::read_dir(host.path("backups")).unwrap().count(), 1);
    assert_eq!(host.agent.get("/v1/maps/jobs"), json!([{"key": "purge", "value": "kept"}]));
}

#[test]
fn an_export_names_a_file_that_it_cannot_write() {
    let host = Host::start();
    for file in [host.path("absent/backup"), host.path("")] {
        assert_fails(&state(&format!("export {file} {}", host.by_agent())), 2, &file);
    }
}

#[test]
fn a_wrong_file_is_refused_with_its_cause_before_the_first_write() {
    let host = Host::start();
    let ahead = (now_ms() + 7_200_000).to_string();
    let end = SAMPLE.find(r#"{"end""#).unwrap();
    let backups = [
        (String::new(), "it is empty"),
        ("key=value".to_owned(), "neither a backup nor a list"),
        ("{}".to_owned(), "neither a backup nor a list"),
        ("[]".to_owned(), "pass --map"),
        (SAMPLE[..end].to_owned(), "cut off"),
        (SAMPLE[..end - 9].to_owned(), "cut off"),
        (SAMPLE.repeat(2), "one backup at a time"),
        (SAMPLE.replace(r#""version":1"#, r#""version":2,"new":0"#), "upgrade headcount"),
        (SAMPLE.replace(r#""entries":4"#, r#""entries":5"#), "has 4 entries"),
        (SAMPLE.replace(r#""value":"","#, r#""valeu":"","#), "entry 4: unknown field `valeu`"),
        (SAMPLE.replace(r#""value":"","#, ""), "entry 4: it needs one value"),
        (SAMPLE.replace(":60,", ":0,"), "entry 3: invalid value"),
        (SAMPLE.replace("silences", ""), "entry 3: the name of the map"),
        (SAMPLE.replace("1700000000003", &ahead), "entry 4: the time of the write"),
        (SAMPLE.replace("binary", "mail"), "mail of the map jobs appears twice"),
        (SAMPLE.replace("ops", &"x".repeat(2 << 20)), "an entry is too long"),
    ];
    for (text, cause) in backups {
        assert_fails(&host.import(text, &format!("--replace {}", host.by_agent())), 2, cause);
    }
    let lists: [(&[u8], _); _] = [
        (SAMPLE.as_bytes(), "remove --map"),
        (
            br#"[{"key": "k", "flags": 0, "value": "eA=="}]"#,
            "jq 'map({key, value_base64: .value})'",
        ),
        (br#"[{"key": "k", "value": "", "ttl": 5}]"#, "unknown field `ttl`"),
        (b"[{\"key\": \"k\", \"value\": \"\xfc\"}]", "as UTF-8"),
    ];
    for (text, cause) in lists {
        assert_fails(&host.import(text, &format!("--map m {}", host.by_agent())), 2, cause);
    }
    assert!(host.keys().is_empty());
}

#[test]
fn files_may_have_a_byte_order_mark_crlf_and_utf_16() {
    let host = Host::start();
    let list = r#"[{"key": "mail", "value": "stündlich\n"}]"#;
    for (text, flags) in [(SAMPLE, ""), (list, "--map jobs ")] {
        let text = format!("\u{feff}\n{text}").replace('\n', "\r\n");
        let utf_16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        for bytes in [text.clone().into_bytes(), utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes)]
        {
            host.put("/v1/maps/jobs/mail", "never");
            let ended = host.import(bytes, &format!("{flags}{}", host.by_agent()));
            assert_eq!(ended.code, Some(0), "{}", ended.stderr);
            assert_eq!(host.agent.request("GET", "/v1/maps/jobs/mail", "").1, "stündlich\n");
        }
    }
}

/// Relays connections to an address. Returns its own address, and counts the bytes of the answers.
fn counting_relay(target: String) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let bytes = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&bytes);
    thread::spawn(move || {
        for mut caller in listener.incoming().flatten() {
            let mut callee = TcpStream::connect(&target).expect("the agent");
            let [mut from, mut to] = [&caller, &callee].map(|it| it.try_clone().expect("a socket"));
            thread::spawn(move || std::io::copy(&mut from, &mut to));
            let counter = Arc::clone(&counter);
            thread::spawn(move || {
                let mut part = [0; 8_192];
                while let Ok(length @ 1..) = callee.read(&mut part) {
                    counter.fetch_add(length, Ordering::Relaxed);
                    let _ = caller.write_all(&part[..length]);
                }
            });
        }
    });
    (address, bytes)
}

#[test]
fn an_import_of_one_key_does_not_list_the_map() {
    let host = Host::start();
    host.fill();
    let (relay, bytes) = counting_relay(host.agent.http.clone());
    // The large value fits only in place of the present one.
    for (key, length, bytes_max) in [("new", 1, 2_000), ("0007", 65_000, 68_000)] {
        let ended = host.import(list([(key, length)]), &format!("--map full --agent {relay}"));
        assert_eq!(ended.stdout, "imported 1 key\n", "{}", ended.stderr);
        let bytes = bytes.swap(0, Ordering::Relaxed);
        assert!(bytes < bytes_max, "{key}: {bytes}");
    }
}

#[test]
fn in_full_maps_a_batch_or_an_import_is_written_whole_or_not_at_all() {
    let host = Host::start();
    host.fill();
    let count = || host.agent.get("/v1/maps")[0]["entries"].clone();
    let post =
        |list| host.agent.send("POST", "/v1/maps/full", &format!(r#"{{"entries": {list}}}"#));
    let (status, answer) = post(list([("a", 1), ("b", 65_536)]));
    assert!(status == 400 && answer.contains("delete some entries"), "{answer}");
    for source in SOURCES {
        let ended =
            host.import(list([("a", 1), ("b", 65_536)]), &format!("--map full {}", source(&host)));
        assert_fails(&ended, 2, "need 65611 more bytes, and the shared maps have room for 24616");
    }
    assert_eq!(count(), 1_023);

    // The room comes from later entries: in the import, from those of a later batch.
    assert_eq!(post(list([("b", 65_536), ("0000", 0)])).0, 200);
    let growing = (0..8).map(|key| (format!("100-{key}"), 65_536));
    let shrinking = (1_000..1_008).map(|key| (key.to_string(), 0));
    let ended =
        host.import(list(growing.chain(shrinking)), &format!("--map full {}", host.by_node()));
    assert_eq!(ended.stdout, "imported 16 keys\n", "{}", ended.stderr);
    assert_eq!(count(), 1_032);
}
