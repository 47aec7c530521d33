//! The code in the manual is code that runs: a page either is a program, or quotes a tested file.

use std::fs;

use crate::manual::{pages, project};

/// The comment that names the source of the block below it.
pub(crate) const MARKER: &str = "<!-- excerpt of ";

/// A fenced block of code.
struct Block<'a> {
    /// The number of the fence's line, from 1.
    line: usize,
    /// The text after the fence, such as `rust,no_run`.
    info: &'a str,
    /// The path in the marker.
    source: Option<&'a str>,
    lines: Vec<&'a str>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    StrayMarker,
    NoSource,
    Differs,
    HiddenLine,
    NotRun,
}

impl Fault {
    fn advice(self) -> &'static str {
        match self {
            Fault::StrayMarker => "the marker is not directly above a block; move or remove it",
            Fault::NoSource => "the marker names no test or example; give its path from the root",
            Fault::Differs => "the excerpt differs from its source; copy it again",
            Fault::HiddenLine => "readers see hidden doctest lines; write a visible `main`",
            Fault::NotRun => "nothing runs this snippet; give it a `main`, or quote a test",
        }
    }
}

fn blocks(page: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    let mut lines = (1..).zip(page.lines());
    let mut previous = "";
    while let Some((line, text)) = lines.next() {
        if let Some(info) = text.trim().strip_prefix("```") {
            let source = previous.strip_circumfix(MARKER, " -->");
            let code = lines.by_ref().map(|(_, text)| text).take_while(|text| text.trim() != "```");
            blocks.push(Block { line, info, source, lines: code.collect() });
        }
        previous = text.trim();
    }
    blocks
}

impl Block<'_> {
    fn language(&self) -> &str {
        self.info.split([',', ' ']).next().unwrap_or_default()
    }

    /// Rustdoc also compiles a block that names no language, or only one of its attributes.
    fn is_rust(&self) -> bool {
        ["rust", "rs", "", "no_run", "ignore"].contains(&self.language())
    }

    fn has_hidden_line(&self) -> bool {
        self.lines.iter().any(|line| line.split_whitespace().next() == Some("#"))
    }

    fn has_any(&self, patterns: &[&str]) -> bool {
        let code = self.lines.iter().filter(|line| !line.trim_start().starts_with("//"));
        let dense: String = code.flat_map(|line| line.split_whitespace()).collect();
        patterns.iter().any(|pattern| dense.contains(pattern))
    }

    fn must_run(&self) -> bool {
        let starts_node =
            self.has_any(&["Node::builder(", ".start()", "Cluster::new(", "Cluster::start("]);
        let repeats = self.has_any(&["while", "loop{", ".for_each("]);
        let reads_events =
            self.has_any(&[".next()", ".recv()", ".changed()", ".events()", "campaign("]);
        // No doctest compiles a block that is marked `rs`.
        starts_node || (repeats && reads_events) || self.language() == "rs"
    }

    fn is_run_as_doctest(&self) -> bool {
        self.info == "rust" && self.has_any(&["fnmain("])
    }

    /// Whether the paragraphs of this block occur in `source` in their order, all moved by the same
    /// indentation.
    fn is_excerpt_of(&self, source: &str) -> bool {
        let indentation = |line: &&str| line.len() - line.trim_start_matches(' ').len();
        let paragraphs = self.lines.split(|line| line.trim().is_empty());
        let paragraphs: Vec<&[&str]> = paragraphs.filter(|lines| !lines.is_empty()).collect();
        let Some(margin) = paragraphs.iter().copied().flatten().map(indentation).min() else {
            return false;
        };

        let source: Vec<&str> = source.lines().collect();
        let deepest = source.iter().map(indentation).max().unwrap_or_default();
        (0..=deepest).any(|depth| {
            let mut rest = &source[..];
            paragraphs.iter().all(|paragraph| {
                let moved = |line: &&str| " ".repeat(depth) + &line[margin..];
                let wanted: Vec<String> = paragraph.iter().map(moved).collect();
                let found = rest.windows(wanted.len()).position(|lines| wanted == lines);
                found.inspect(|start| rest = &rest[start + wanted.len()..]).is_some()
            })
        })
    }

    fn fault(&self, read: impl Fn(&str) -> Option<String>) -> Option<Fault> {
        if self.is_rust() && self.has_hidden_line() {
            return Some(Fault::HiddenLine);
        }
        let Some(path) = self.source else {
            let is_untested = self.is_rust() && self.must_run() && !self.is_run_as_doctest();
            return is_untested.then_some(Fault::NotRun);
        };

        let is_tested = path.split(['/', '.']).any(|part| ["tests", "examples"].contains(&part));
        match read(path).filter(|_| is_tested && !path.ends_with(".md")) {
            Some(source) => (!self.is_excerpt_of(&source)).then_some(Fault::Differs),
            None => Some(Fault::NoSource),
        }
    }
}

/// The faults of a page, with their line numbers. `read` returns the text of an excerpt's source.
fn faults(page: &str, read: impl Fn(&str) -> Option<String>) -> Vec<(usize, Fault)> {
    let blocks = blocks(page);
    let markers = (1..).zip(page.lines()).filter(|(_, text)| text.trim().starts_with(MARKER));
    let is_used =
        |line| blocks.iter().any(|block| block.line == line + 1 && block.source.is_some());
    let stray = markers.filter(|(line, _)| !is_used(*line));
    let in_blocks = blocks.iter().filter_map(|block| Some((block.line, block.fault(&read)?)));
    stray.map(|(line, _)| (line, Fault::StrayMarker)).chain(in_blocks).collect()
}

#[test]
fn every_snippet_that_must_run_is_a_program_or_an_equal_excerpt() {
    let mut excerpts = 0;
    let mut found = Vec::new();
    for page in pages(&project()) {
        let text = fs::read_to_string(&page).expect("text");
        let name = page.strip_prefix(project()).expect("a page of the project").display();
        excerpts += blocks(&text).iter().filter(|block| block.source.is_some()).count();
        for (line, fault) in faults(&text, |path| fs::read_to_string(project().join(path)).ok()) {
            found.push(format!("{name}:{line}: {}", fault.advice()));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
    assert!(excerpts >= 4, "only {excerpts} excerpts");
}

/// The faults of a made-up page. Every file but `tests/gone.rs` has the same text.
fn planted(page: &str) -> Vec<Fault> {
    let source =
        "fn outer() {\n    one();\n    if two() {\n        three();\n    }\n    four();\n}";
    let read = |path: &str| (path != "tests/gone.rs").then(|| source.to_owned());
    faults(page, read).into_iter().map(|(_, fault)| fault).collect()
}

#[test]
fn an_excerpt_may_only_leave_out_lines_and_move_as_a_whole() {
    for (code, is_equal) in [
        ("one();\nif two() {\n    three();\n}", true),
        ("  one();\n\n  four();", true),
        ("fn outer() {\n\n        three();\n\n}", true),
        ("one(1);", false),
        ("one", false),
        ("one();\nfour();", false),
        ("four();\n\none();", false),
        ("one();\n\none();", false),
        ("if two() {\nthree();", false),
        ("one();\n\nthree();", false),
        ("", false),
    ] {
        for language in ["rust", "rs", "python"] {
            let page = format!("{MARKER}tests/a.rs -->\n```{language}\n{code}\n```");
            let fault = (!is_equal).then_some(Fault::Differs);
            assert_eq!(planted(&page), Vec::from_iter(fault), "{page}");
        }
    }
}

#[test]
fn a_marker_names_a_tested_file_directly_above_its_block() {
    for (marker, fault) in [
        ("crates/a/examples/a.py -->", None),
        ("tests/gone.rs -->", Some(Fault::NoSource)),
        ("crates/a/src/lib.rs -->", Some(Fault::NoSource)),
        ("tests/README.md -->", Some(Fault::NoSource)),
        ("tests/a.rs -->\n", Some(Fault::StrayMarker)),
        ("tests/a.rs", Some(Fault::StrayMarker)),
    ] {
        let page = format!("{MARKER}{marker}\n```python\none();\n```");
        assert_eq!(planted(&page), Vec::from_iter(fault), "{page}");
    }
}

#[test]
fn a_rust_snippet_is_refused_if_it_hides_lines_or_needs_a_run_that_it_lacks() {
    let program = "#[tokio::main]\nasync fn main() { builder.start().await; }";
    for (info, code, fault) in [
        ("rust", program, None),
        ("rust", "fn owns(node: &Node) -> bool { node.owns(key, select) }", None),
        ("rust", "while !job.is_stopping() {}", None),
        ("python", "# A comment.\nnode.start()", None),
        ("rust", "# fn main() {}", Some(Fault::HiddenLine)),
        ("rust", "one();\n    #", Some(Fault::HiddenLine)),
        ("", "# use std::fs;", Some(Fault::HiddenLine)),
        ("rust,no_run", program, Some(Fault::NotRun)),
        ("rs", program, Some(Fault::NotRun)),
        ("rs", "one();", Some(Fault::NotRun)),
        ("rust", "// fn main() {}\nbuilder\n    .start()", Some(Fault::NotRun)),
        ("rust", "#[tokio::test]\nasync fn a() { Cluster::start(3).await; }", Some(Fault::NotRun)),
        ("rust", "while let Some(event) = events.next().await {}", Some(Fault::NotRun)),
        ("rust", "loop { group.try_campaign().await; }", Some(Fault::NotRun)),
    ] {
        let page = format!("1. A list:\n\n   ```{info}\n{code}\n   ```");
        assert_eq!(planted(&page), Vec::from_iter(fault), "{page}");
    }
}
