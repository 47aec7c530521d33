use std::collections::BTreeMap;

use serde_json::json;

use crate::assessment::{Seen, Views};
use crate::show::terminal::Terminal;

type Tags = BTreeMap<String, String>;

static NO_TAGS: Tags = Tags::new();

fn seen<'a>(name: &'a str, status: &'a str) -> Seen<'a> {
    Seen { name, status, serving: "serving", tags: &NO_TAGS, unreachable: false }
}

/// The views of n0 and the following nodes. `status` gets the numbers of the observer and the
/// member.
fn cluster(nodes: usize, status: impl Fn(usize, usize) -> &'static str) -> Views {
    let names: Vec<String> = (0..nodes).map(|number| format!("n{number}")).collect();
    let mut views = Views::default();
    for (observer, name) in names.iter().enumerate() {
        let members = names.iter().enumerate();
        views.add(name, members.map(|(member, name)| seen(name, status(observer, member))));
    }
    views
}

#[test]
fn a_partition_has_one_row_and_one_column_for_each_side() {
    let views = cluster(30, |a, b| if (a < 10) == (b < 10) { "alive" } else { "failed" });
    let expected = "30 nodes: partitioned into 2 views\n\
                    seen by  n10-n29  n0-n9\n\
                    n10-n29  up       down\n\
                    n0-n9    down     up";
    assert_eq!(views.text(&Terminal::PLAIN), expected);
    assert!(!views.is_converged());
}

#[test]
fn records_of_members_that_are_gone_do_not_make_views_differ() {
    let mut views = Views::default();
    let live = [seen("a", "alive"), seen("b", "alive"), seen("c", "alive")];
    views.add("a", live);
    views.add("b", live.into_iter().chain([seen("d", "left")]));
    views.add("c", live.into_iter().rev().chain([seen("d", "failed")]));
    views.add_silent("d", "not running");
    let expected = "1 view among 3 nodes: converged\n\
                    seen by  a, b, c  d\n\
                    a, b, c  up       left\n\
                    not running: d";
    assert_eq!(views.text(&Terminal::PLAIN), expected);
}

#[test]
fn status_serving_state_and_tags_each_make_views_differ() {
    let tags = Tags::from([("role".to_owned(), "db".to_owned())]);
    let usual = seen("b", "alive");
    for (other, shown) in [
        (seen("b", "suspect"), "suspect"),
        (Seen { serving: "not_serving", ..usual }, "up, not serving"),
        (Seen { tags: &tags, ..usual }, "up, role=db"),
    ] {
        let mut views = Views::default();
        views.add("a", [seen("a", "alive"), usual]);
        views.add("b", [seen("a", "alive"), other]);
        let text = views.text(&Terminal::PLAIN);
        assert!(
            views.distinct() == 2 && text.contains(&format!("\nb        up  {shown}")),
            "{text}"
        );
    }
}

#[test]
fn one_view_has_not_converged_while_a_live_member_is_silent() {
    let mut views = Views::default();
    assert!(!views.is_converged());
    views.add("a", [seen("a", "alive"), seen("b", "alive")]);
    views.add_silent("b", "no answer");
    assert_eq!((views.is_converged(), views.unheard()), (false, vec!["b"]));
    let text = views.text(&Terminal::PLAIN);
    assert!(
        text.starts_with("1 view among 1 node: convergence unknown, no view from b\n"),
        "{text}"
    );
}

#[test]
fn hundreds_of_different_views_are_cut_to_twelve() {
    let views = cluster(200, |a, b| if b == (a + 1) % 200 { "suspect" } else { "alive" });
    let text = views.text(&Terminal::PLAIN);
    assert!(text.lines().count() <= 3 * 12 + 2 && text.lines().all(|it| it.len() <= 80), "{text}");
    assert!(
        text.contains("\nseen by n1, unlike the first view:\n  suspect: n2\n  up: n1\n"),
        "{text}"
    );
    assert!(text.ends_with("\nand 188 more views of 188 nodes"), "{text}");
}

#[test]
fn only_evidence_makes_a_partition() {
    let summary = |views: &Views| views.summary(views.evidence());
    // A node that is alone on its side accuses nobody.
    let mut alone = cluster(3, |a, b| if a != 2 && b == 2 { "failed" } else { "alive" });
    assert_eq!(summary(&alone), "2 views among 3 nodes: still converging");
    let mut equal = cluster(3, |_, _| "alive");
    for views in [&mut alone, &mut equal] {
        [("n0", 0), ("n1", 0), ("n2", 1)].iter().for_each(|it| views.set_side(it.0, it.1));
    }
    assert_eq!(summary(&alone), "3 nodes: partitioned into 2 views");
    assert_eq!(summary(&equal), "1 view among 3 nodes: still converging, the network was cut");
}

#[test]
fn a_view_that_lists_a_running_node_as_failed_is_not_called_converged() {
    let views = cluster(3, |_, b| if b == 2 { "failed" } else { "alive" });
    let expected = "1 view among 3 nodes: still converging, running but not listed as up: n2";
    assert_eq!(views.summary(views.evidence()), expected);
    assert!(views.is_converged(), "the field in JSON keeps its meaning");
}

#[test]
fn long_names_of_failed_members_come_first_and_in_full() {
    let names = (101..110).map(|host| format!("ip-10-0-12-{host}.eu-west-1.compute.internal"));
    let names: Vec<String> = names.collect();
    let (up, down) = names.split_at(6);
    let members =
        up.iter().map(|it| seen(it, "alive")).chain(down.iter().map(|it| seen(it, "failed")));
    let mut views = Views::default();
    views.add_shared(up.iter().map(String::as_str), members);
    for terminal in [Terminal::PLAIN, Terminal { height: Some(24), ..Terminal::PLAIN }] {
        let text = views.text(&terminal);
        let (wrong, _) = text.split_once("  up: ").expect("the healthy members");
        assert!(down.iter().all(|name| wrong.contains(name)), "{text}");
        assert!(terminal.height.is_none() || text.lines().all(|it| it.len() <= 80), "{text}");
    }
}

#[test]
fn json_has_the_most_common_view_and_the_differences_from_it() {
    let mut views = Views::default();
    views.add("c", [seen("a", "failed"), seen("c", "alive")]);
    views.add_shared(["b", "a"], [seen("a", "alive"), seen("b", "alive")]);
    views.add_silent("d", "no answer");
    let alive = |name| json!({"name": name, "status": "alive", "serving": "serving", "tags": {}});
    let gone = |name, status| json!({"name": name, "status": status, "serving": null, "tags": {}});
    let differences = [gone("a", "failed"), gone("b", "unknown"), alive("c")];
    let expected = json!({
        "converged": false,
        "verdict": "converging",
        "summary": "2 views among 3 nodes: still converging",
        "members": [alive("a"), alive("b")],
        "groups": [
            {"observers": ["a", "b"], "live": 2, "differences": []},
            {"observers": ["c"], "live": 1, "differences": differences},
        ],
        "silent": [{"name": "d", "reason": "no answer"}],
    });
    assert_eq!(serde_json::to_value(&views).unwrap(), expected);
}

#[test]
fn an_unreachable_member_is_shown_apart_and_keeps_its_status_in_json() {
    let mut views = Views::default();
    views.add("a", [seen("a", "alive"), seen("b", "failed")]);
    views.add("b", [Seen { unreachable: true, ..seen("a", "alive") }, seen("b", "alive")]);
    let text = views.text(&Terminal::PLAIN);
    assert!(text.ends_with("\na        up           down\nb        unreachable  up"), "{text}");
    let document = json!(views);
    assert_eq!(document["unreachable_from"], json!({"a": ["b"]}));
    assert_eq!(document["groups"][1]["live"], 2);
}

#[test]
fn a_status_of_another_release_is_not_live_and_keeps_its_name_in_json() {
    let views = cluster(2, |_, member| if member == 1 { "dormant" } else { "alive" });
    assert!(views.text(&Terminal::PLAIN).ends_with("\nn0, n1   up  left"));
    let expected = json!({"name": "n1", "status": "dormant", "serving": null, "tags": {}});
    assert_eq!(json!(views)["members"][1], expected);
}
