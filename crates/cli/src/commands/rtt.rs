//! `headcount rtt`: the link between two members, as they measure it themselves.

use headcount::view::{LinkView, RemoteDocument};
use serde::Serialize;

use crate::assessment::LinkFault;
use crate::client::source::SourceArgs;
use crate::failure::Failure;
use crate::output;
use crate::show::table;
use crate::show::terminal::Terminal;

/// The flags of `headcount rtt`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// Name of a member
    one: String,

    /// Name of another member
    other: String,

    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

/// What one member measures of its link to another.
#[derive(Serialize)]
struct Direction {
    from: String,
    to: String,
    /// Null if the first does not ping the second.
    link: Option<LinkView>,
}

/// Prints the round trip, the jitter and the loss between two members, from both sides.
///
/// # Errors
/// The source or one of the two members does not answer, or neither pings the other.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let Args { source, one, other, json } = args;
    if one == other {
        return Err(Failure::input(one, "is one member; name two"));
    }
    let source = source.open().await?;
    let view = source.view().await?;
    let (one, other) =
        tokio::try_join!(source.view_of(&view, &one), source.view_of(&view, &other))?;
    let directions = [direction(&one, &other), direction(&other, &one)];
    match json {
        true => output::json(&directions)?,
        false => output::line(&text(
            &directions,
            LinkFault::between(&one, &other, &view),
            &Terminal::now(),
        ))?,
    }
    let measured = directions.iter().any(|direction| direction.link.is_some());
    if measured { Ok(()) } else { Err(Failure::Reported) }
}

fn direction(from: &RemoteDocument, to: &RemoteDocument) -> Direction {
    let contact = from.contacts.iter().find(|contact| contact.name == to.node);
    let link = contact.and_then(|contact| contact.link.clone());
    let link = link.filter(|link| link.samples > 0);
    Direction { from: from.node.clone(), to: to.node.clone(), link }
}

fn text(directions: &[Direction], fault: Option<LinkFault>, terminal: &Terminal) -> String {
    let unknown = || "-".to_owned();
    let row = |Direction { from, to, link }: &Direction| {
        let ms = |ms: Option<f64>| ms.map_or_else(unknown, |ms| format!("{ms:.2} ms"));
        vec![
            from.clone(),
            to.clone(),
            ms(link.as_ref().and_then(|link| link.latency_ms)),
            // One ping shows no jitter.
            ms(link.as_ref().filter(|link| link.samples > 1).map(|link| link.jitter_ms)),
            link.as_ref().map_or_else(unknown, |link| {
                format!("{:.0} of {}", link.loss * link.samples as f32, link.samples)
            }),
        ]
    };
    let titles = ["from", "to", "round trip", "jitter", "lost pings"];
    let table = table::fit(titles, directions.iter().map(row), terminal);
    let note = match fault {
        Some(fault) => fault.to_string(),
        None if directions.iter().all(|direction| direction.link.is_some()) => return table,
        None => "-: not measured, because members of a large cluster ping only some of the others"
            .to_owned(),
    };
    format!("{table}\n{}", terminal.wrap(&note, 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_direction_has_its_own_measurements() {
        let link =
            LinkView { latency_ms: Some(0.35), jitter_ms: 0.02, loss: 0.25, samples: 8, phi: 0.0 };
        let direction = |from: &str, to: &str, link| Direction {
            from: from.to_owned(),
            to: to.to_owned(),
            link,
        };
        let text = text(
            &[direction("a", "b", Some(link)), direction("b", "a", None)],
            None,
            &Terminal::PLAIN,
        );
        let expected = "from  to  round trip  jitter   lost pings\n\
                        a     b   0.35 ms     0.02 ms  2 of 8\n\
                        b     a   -           -        -\n-: not measured";
        assert!(text.starts_with(expected), "{text}");
    }

    #[test]
    fn a_fault_explains_a_direction_without_measurements() {
        let direction = Direction { from: "a".to_owned(), to: "b".to_owned(), link: None };
        let fault = LinkFault::OneWay { from: "a".to_owned(), to: "b".to_owned() };
        let note = format!("\n{fault}");
        let text = text(&[direction], Some(fault), &Terminal::PLAIN);
        assert!(text.ends_with(&note) && !text.contains("not measured"), "{text}");
    }
}
