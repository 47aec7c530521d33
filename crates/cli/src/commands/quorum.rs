//! `headcount quorum`: whether an agent or a node has quorum.

use headcount::quorum::Basis;
use headcount::view::QuorumView;

use crate::client::source::SourceArgs;
use crate::failure::Failure;
use crate::output;
use crate::show::format::list;
use crate::show::summary;
use crate::show::terminal::{Colour, Terminal};

/// The flags of `headcount quorum`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

/// The text that `headcount quorum` prints.
fn text(quorum: &QuorumView, terminal: &Terminal) -> String {
    let QuorumView { majority, basis, heard, of, need, excess, .. } = quorum;
    let title = if *majority { "QUORUM" } else { "NO QUORUM" };
    let mut lines = Vec::new();

    if basis == Basis::Learned.as_str() {
        let text = format!(
            "{title}  none is configured; this node reaches {heard} of the {of} members that it knows"
        );
        lines.push(terminal.wrap(&text, 2));
        let next = "next: give all members the same voters (--voter), or an expected size (--expected-size)";
        lines.push(terminal.wrap(next, 6));
    } else {
        let members = if basis == Basis::Voters.as_str() { "voters" } else { "expected members" };
        let mut text = format!("{title}  reaches {heard} of {of} {members}, and needs {need}");
        if let Some(lease) = quorum.lease_s {
            text += &format!("; valid for {lease:.1} s without further answers");
        }
        lines.push(terminal.wrap(&text, 2));
        if !quorum.silent.is_empty() {
            lines.push(terminal.wrap(&format!("  not heard: {}", list(&quorum.silent)), 4));
        }
    }

    if *excess > 0 {
        let text = format!("  {} members known, {excess} more than expected", of + excess);
        lines.push(terminal.wrap(&text, 2));
        let next = "next: make some members leave, or restart all with a larger --expected-size";
        lines.push(terminal.wrap(next, 6));
    }

    let colour = if *majority { Colour::Green } else { Colour::Red };
    lines.join("\n").replacen(title, &terminal.paint(title, Some(colour)), 1)
}

/// Prints whether the agent has quorum.
///
/// # Errors
/// No agent answers, or it has no quorum.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let (quorum, view) = (source.quorum().await?, source.view_for_text().await?);
    let terminal = Terminal::now();
    if args.json {
        output::json(&quorum)?;
    } else {
        let distrust = summary::distrust(&view, &terminal);
        // The quorum of a node that has not joined is meaningless.
        let text = view.joined.then(|| text(&quorum, &terminal));
        output::line(&distrust.into_iter().chain(text).collect::<Vec<_>>().join("\n"))?;
    }
    if quorum.majority && view.joined { Ok(()) } else { Err(Failure::Reported) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view() -> QuorumView {
        QuorumView {
            node: "a".to_owned(),
            verdict: "majority".to_owned(),
            majority: true,
            basis: "voters".to_owned(),
            heard: 2,
            of: 3,
            need: 2,
            excess: 0,
            lease_s: Some(3.25),
            silent: vec!["c".to_owned()],
        }
    }

    #[test]
    fn text_has_the_lease_and_the_silent_voters() {
        let expected = "QUORUM  reaches 2 of 3 voters, and needs 2; valid for 3.2 s without further \
                        answers\n  not heard: c";
        assert_eq!(text(&view(), &Terminal::PLAIN), expected);
    }

    #[test]
    fn without_a_configured_majority_there_is_no_quorum() {
        let learned = QuorumView {
            basis: "learned".to_owned(),
            majority: false,
            lease_s: None,
            silent: Vec::new(),
            ..view()
        };
        let shown = text(&learned, &Terminal::PLAIN);
        assert!(
            shown.starts_with("NO QUORUM  none is configured") && shown.contains("--voter"),
            "{shown}"
        );
        let oversized = QuorumView {
            basis: "expected_size".to_owned(),
            verdict: "minority".to_owned(),
            excess: 2,
            ..learned
        };
        let shown = text(&oversized, &Terminal::PLAIN);
        assert!(shown.contains("5 members known, 2 more than expected"), "{shown}");
    }
}
