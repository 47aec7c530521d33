//! Reads the numbered steps of docs/routines.md.

use std::fs;

use crate::manual::project;

pub(super) struct Step {
    /// The words in bold with which the step begins, such as "With fixed seeds" or "Check".
    pub(super) label: Option<String>,
    /// The text between the label and the first commands, on one line.
    pub(super) text: String,
    pub(super) blocks: Vec<Block>,
}

pub(super) struct Block {
    /// The text before the commands, in lower case and on one line. It says where they run.
    pub(super) introduction: String,
    pub(super) script: String,
}

/// The anchor and the text of each section.
pub(super) fn sections() -> Vec<(String, String)> {
    let page = fs::read_to_string(project().join("docs/routines.md")).expect("the page");
    Vec::from_iter(page.split("\n## ").skip(1).map(|section| {
        let (heading, text) = section.split_once('\n').expect("a heading");
        (heading.to_lowercase().replace(' ', "-"), text.to_owned())
    }))
}

pub(super) fn steps(anchor: &str) -> Vec<Step> {
    let (_, section) = sections().into_iter().find(|(name, _)| name == anchor).expect(anchor);
    let mut texts = Vec::<String>::new();
    for line in section.lines() {
        let numbered = line.split_once(". ").filter(|(number, _)| number.parse::<u8>().is_ok());
        if let Some((_, first_line)) = numbered {
            texts.push(first_line.to_owned());
        } else if let (Some(text), Some(line)) = (texts.last_mut(), line.strip_prefix("   ")) {
            text.extend(["\n", line]);
        }
    }
    Vec::from_iter(texts.iter().map(|text| parse(text)))
}

fn parse(step: &str) -> Step {
    let labelled = step.strip_prefix("**").and_then(|rest| rest.split_once(":** "));
    let (label, step) = labelled.map_or((None, step), |(label, rest)| (Some(label), rest));
    let parts = Vec::from_iter(step.split("```"));
    let blocks = parts.as_chunks::<2>().0.iter().map(|pair| {
        let commands =
            pair[1].lines().skip(1).map(|line| line.strip_prefix("$ ").expect("a prompt"));
        Block {
            introduction: pair[0].replace('\n', " ").to_lowercase(),
            script: Vec::from_iter(commands).join("\n"),
        }
    });
    Step {
        label: label.map(str::to_owned),
        text: parts[0].replace('\n', " "),
        blocks: blocks.collect(),
    }
}
