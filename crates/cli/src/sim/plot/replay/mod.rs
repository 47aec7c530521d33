//! The replay of a run on the page: a time slider over the who-sees-whom matrix of the web UI, and
//! the way of single updates from node to node.

pub(super) mod history;

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headcount_sim::{Fault, Scenario};
use serde_json::{Value, json};

use history::History;

/// At most this many faults are marked.
const FAULTS_MAX: usize = 500;

/// The scripts, by the names under which they import each other.
const MODULES: [(&str, &str); 10] = [
    ("dom.js", include_str!("../../../agent/page/dom.js")),
    ("groups.js", include_str!("../../../agent/page/groups.js")),
    ("names.js", include_str!("../../../agent/page/names.js")),
    ("store.js", include_str!("../../../agent/page/store.js")),
    ("words.js", include_str!("../../../agent/page/words.js")),
    ("history.js", include_str!("history.js")),
    ("player.js", include_str!("player.js")),
    ("replay.js", include_str!("replay.js")),
    ("spread.js", include_str!("spread.js")),
    ("track.js", include_str!("track.js")),
];

const STYLES: [&str; 3] = [
    include_str!("../../../agent/page/page.css"),
    include_str!("../../../agent/page/panels.css"),
    include_str!("replay.css"),
];

/// The first sections of the page, with its data, styles and scripts.
pub(super) fn section(scenario: &Scenario, seed: u64, history: &History) -> String {
    let faults: Vec<Value> = scenario.faults.iter().take(FAULTS_MAX).map(fault).collect();
    // The styles of the web UI apply within a shadow root, apart from those of the plots.
    let style = STYLES.concat().replace(":root", ":host");
    let data = script_text(&json!({ "history": history, "faults": faults, "style": style }));
    let imports: BTreeMap<&str, String> = MODULES.map(|(name, text)| (name, data_url(text))).into();
    let imports = script_text(&json!({ "imports": imports }));
    format!(
        "<section>\n<h2>Who sees whom</h2>\n<p>A replay of the run with seed {seed}. Each row is \
         a view that some nodes share.</p>\n<div id=\"replay\"><noscript>The replay needs JavaScript. \
         <code>headcount sim run --at</code> prints the same in a terminal.</noscript></div>\n\
         <h2>How an update spreads</h2>\n<p>Choose a join, a failure, a leave or a tag change of that run. Each \
         line is the message from which a node first learned of it.</p>\n<div id=\"spread\"></div>\n\
         <script type=\"application/json\" id=\"replay-data\">{data}</script>\n\
         <script type=\"importmap\">{imports}</script>\n\
         <script type=\"module\">import \"replay.js\";</script>\n</section>\n"
    )
}

/// The times of a fault, and what it does in words: `partition of n0-n2 | n3-n5`.
fn fault(fault: &Fault) -> Value {
    let (at, until) = (fault.at(), fault.until());
    let fields = serde_json::to_value(fault).unwrap_or_default();
    let labels = |list: &Value| {
        let labels: Vec<&str> =
            list.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        labels.join(", ")
    };

    let sides: Vec<String> = fields["sides"].as_array().into_iter().flatten().map(labels).collect();
    let number = |field: &str, what: &str| match fields[field].as_u64() {
        Some(count @ 1..) => format!("{count} {what}"),
        _ => String::new(),
    };
    let targets = [
        labels(&fields["nodes"]),
        sides.join(" | "),
        number("random", "at random"),
        number("count", "more"),
    ];
    let targets: Vec<String> = targets.into_iter().filter(|text| !text.is_empty()).collect();

    let mut text = fields["kind"].as_str().unwrap_or_default().replace('_', " ");
    for (word, nodes) in [
        ("of", targets.join(" and ")),
        ("from", labels(&fields["from"])),
        ("to", labels(&fields["to"])),
    ] {
        if !nodes.is_empty() {
            text += &format!(" {word} {nodes}");
        }
    }

    let ms = |time: Duration| time.as_micros().div_ceil(1_000) as u64;
    json!({ "at_ms": ms(at), "until_ms": until.map(ms), "text": text })
}

/// A module as a URL. Such a module has no folder, so it imports the others by their bare names.
fn data_url(module: &str) -> String {
    let module =
        module.replace("from \"../../../agent/page/", "from \"").replace("from \"./", "from \"");
    format!("data:text/javascript;base64,{}", BASE64_STANDARD.encode(module))
}

/// JSON that cannot end the `script` element around it.
fn script_text(value: &Value) -> String {
    value.to_string().replace('<', "\\u003c").replace('>', "\\u003e")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_module_that_a_script_imports_is_in_the_page() {
        for (name, text) in MODULES {
            for path in text.split(" from \".").skip(1).filter_map(|rest| rest.split('"').next()) {
                let imported = path.rsplit('/').next().unwrap();
                assert!(
                    MODULES.iter().any(|(known, _)| *known == imported),
                    "{name} imports {imported}"
                );
            }
        }
    }
}
