use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use headcount_tests::{assert_refused, headcount};

use crate::fields::keys;

/// A scenario with a crash, a leave and a join. The page must escape its name and description.
const SCENARIO: &str = r#"
name = "in <b>bold</b>"
description = "5 < 6 & \"so on\""
nodes = 6
duration = "60s"
[[faults]]
kind = "crash"
at = "10s"
nodes = ["n4"]
[[faults]]
kind = "leave"
at = "20s"
nodes = ["n2"]
[[faults]]
kind = "join"
at = "30s"
count = 1
"#;

/// The titles of the plots, in their order.
const PLOTS: [&str; 5] = [
    "Nodes that know",
    "Detection latency",
    "Bytes sent over time",
    "Bytes sent, by node",
    "How members were seen",
];

fn page(dir: &Path, more: &[&str]) -> (String, serde_json::Value) {
    let (scenario, out) = (dir.join("story.toml"), dir.join("report.html"));
    fs::write(&scenario, SCENARIO).expect("written");
    let [scenario, file] = [&scenario, &out].map(|path| path.to_str().expect("text"));
    let args = ["sim", "plot", scenario, "--seeds", "1..3", "--out", file, "--json"];
    let ended = headcount(&[&args[..], more].concat());
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    (fs::read_to_string(&out).expect("it is there"), ended.json())
}

/// Checks that the HTML is well-formed, and returns the names of all elements.
fn elements(html: &str) -> Result<Vec<String>, String> {
    let (mut all, mut open): (Vec<String>, Vec<String>) = (Vec::new(), Vec::new());
    let body = html.strip_prefix("<!DOCTYPE html>\n").ok_or("no doctype")?;
    for tag in body.split('<').skip(1) {
        let (tag, text) = tag.split_once('>').ok_or_else(|| format!("<{tag} is not closed"))?;
        if text.contains('>') {
            return Err(format!("a loose > in {text:?}"));
        }
        if let Some(name) = tag.strip_prefix('/') {
            if open.pop().as_deref() != Some(name) {
                return Err(format!("</{name}> closes another element"));
            }
            continue;
        }
        if tag.matches('"').count() % 2 == 1 {
            return Err(format!("a quote is open in <{tag}>"));
        }
        let name: String = tag.chars().take_while(char::is_ascii_alphanumeric).collect();
        all.push(name.clone());
        if !tag.ends_with('/') {
            open.push(name);
        }
    }
    if open.is_empty() { Ok(all) } else { Err(format!("{open:?} stay open")) }
}

#[test]
fn a_page_is_well_formed_and_self_contained() {
    let dir = tempfile::tempdir().expect("a directory");
    let (html, json) = page(dir.path(), &[]);
    let elements = elements(&html).expect("well-formed");
    for foreign in ["link", "img", "iframe", "object", "embed", "base", "use", "image"] {
        assert!(!elements.iter().any(|element| element == foreign), "{foreign}");
    }
    // The browser test shows that the scripts of the replay ask for nothing.
    let (before, rest) = html.split_once("<script").expect("a replay");
    let outside = [before, rest.rsplit_once("</script>").expect("a script").1].concat();
    assert!(!html.contains("src="));
    for reference in ["http:", "https:", "//", "src=", "href=", "url(", "@import", "javascript:"] {
        assert!(!outside.contains(reference), "{reference}");
    }
    assert!(html.contains("<h1>in &lt;b&gt;bold&lt;&#x2f;b&gt;, seeds 1 to 2</h1>"));
    assert!(html.contains("5 &lt; 6 &amp; &quot;so on&quot;"));
    for plot in PLOTS {
        assert!(html.contains(&format!("aria-label=\"{plot}. ")), "{plot}");
        assert!(html.contains(&format!("<title>{plot}</title>\n<desc>")), "{plot}");
    }
    assert_eq!(elements.iter().filter(|element| *element == "details").count(), PLOTS.len());
    assert!(html.contains("prefers-color-scheme: dark"));
    assert!(html.contains("fast crash detection is off"));
    let fields =
        ["description", "fast_crash_detection", "first_seed", "last_seed", "nodes", "page"];
    assert_eq!(
        keys(&json),
        [&fields[..], &["passed", "replay", "scenario", "skipped_checks", "stories"]].concat()
    );
    let story = &json["stories"][1];
    assert_eq!(keys(story), ["changes", "seed", "timelines", "traffic", "virtual_s"]);
    assert_eq!(story["seed"], 2);
    let kinds: Vec<&str> = story["changes"]
        .as_array()
        .expect("a list")
        .iter()
        .filter_map(|c| c["kind"].as_str())
        .collect();
    assert!(["crash", "leave", "join"].iter().all(|kind| kinds.contains(kind)), "{kinds:?}");
}

#[test]
fn the_html_check_finds_malformed_pages() {
    let page = |body: &str| format!("<!DOCTYPE html>\n<p>{body}</p>");
    assert_eq!(
        elements(&page("<b>good</b><br/>")),
        Ok(["p", "b", "br"].map(str::to_owned).to_vec())
    );
    for bad in ["<b>", "</b>", "<b></i>", "<a b=\"></a>", "5 > 4", "<b"] {
        assert!(elements(&page(bad)).is_err(), "{bad}");
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn a_browser_renders_the_page() {
    let found = ["chromium", "chromium-browser", "google-chrome"].into_iter().find(|name| {
        let run = Command::new(name).arg("--version").stdout(Stdio::null()).status();
        run.is_ok_and(|status| status.success())
    });
    let Some(browser) = found else {
        return headcount_tests::skip("Chromium or Chrome (apt install chromium)");
    };
    let dir = tempfile::tempdir().expect("a directory");
    page(dir.path(), &["--observer", "n0"]);
    let ended = Command::new(browser)
        .args(["--headless", "--no-sandbox", "--disable-gpu", "--dump-dom"])
        .arg(format!("--user-data-dir={}", dir.path().join("profile").display()))
        .arg(format!("file://{}", dir.path().join("report.html").display()))
        .stderr(Stdio::null())
        .output()
        .expect("the browser runs");
    assert!(ended.status.success());
    let dom = String::from_utf8(ended.stdout).expect("text");
    for plot in PLOTS {
        assert!(dom.contains(&format!("<h2>{plot}</h2>")), "{plot} is not in\n{dom}");
    }
    assert!(dom.contains("As n0 saw the members, in the run with seed 1"));
    assert_eq!(dom.matches("role=\"img\"").count(), PLOTS.len());
    assert!(dom.matches("class=\"failed\"").count() >= 2, "n4 is not shown as failed");
}

#[test]
fn every_node_that_had_to_learn_of_a_restart_counts_as_knowing() {
    let dir = tempfile::tempdir().expect("a directory");
    let out = dir.path().join("report.html");
    let restart = r#"faults=[{kind="restart",at="10s",nodes=["n1","n2"]}]"#;
    let args = ["sim", "plot", "--nodes", "5", "--set", restart, "--seeds", "1..2", "--json"];
    let json = headcount(&[&args[..], &["--out", out.to_str().expect("text")]].concat()).json();
    let changes = json["stories"][0]["changes"].as_array().expect("a list");
    let crashes = changes.iter().filter(|change| change["kind"] == "crash");
    let counts: Vec<_> = crashes
        .map(|it| (it["observers"].as_u64(), it["known_after_s"].as_array().map(Vec::len)))
        .collect();
    assert_eq!(counts, [(Some(3), Some(3)); 2]);
}

#[cfg(feature = "system-tests")]
#[test]
fn the_replay_of_100_nodes_with_five_minutes_of_churn_is_under_2_mb() {
    let dir = tempfile::tempdir().expect("a directory");
    let out = dir.path().join("report.html");
    let churn =
        r#"faults=[{kind="churn",at="5s",until="295s",interval="15s",join=0,most_down=10}]"#;
    let args = ["sim", "plot", "--nodes", "100", "--set", "duration=5min", "--set", churn];
    let ended = headcount(
        &[&args[..], &["--seeds", "1..2", "--out", out.to_str().expect("text")]].concat(),
    );
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let html = fs::read_to_string(out).expect("it is there");
    assert!(html.contains("\"frames\":[[0,") && html.len() < 2_000_000, "{} bytes", html.len());
}

#[test]
fn an_unknown_observer_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("story.toml");
    fs::write(&file, SCENARIO).expect("written");
    let file = file.to_str().expect("text");
    assert_refused(&["sim", "plot", file, "--observer", "n9"], &["--observer n9", "n0 to n5"]);
}

#[test]
fn the_page_begins_with_the_failed_checks_and_never_replaces_its_scenario() {
    let dir = tempfile::tempdir().expect("a directory");
    let (html, json) = page(dir.path(), &["--set", "expect.detect_within=10ms"]);
    assert_eq!((&json["passed"], elements(&html).err()), (&0.into(), None));
    let (top, _) = html.split_once("<h2>").expect("a section");
    for text in [
        "FAIL detection, seed 1:",
        "n0 noticed the crash of n4 after ",
        "notice a crash within 10ms",
    ] {
        assert!(top.contains(text), "{text}: {top}");
    }
    let file = dir.path().join("story.toml");
    let name = file.to_str().expect("text");
    assert_refused(&["sim", "plot", name, "--out", name], &["--out", "the scenario itself"]);
    assert_eq!(fs::read_to_string(file).expect("it is there"), SCENARIO);
}
