//! `headcount owner`: which member owns each key of a sharded service.

mod selection;
mod text;

use std::num::NonZeroUsize;

use headcount::Member;
use headcount::ownership::Assignment;
use headcount::view::DoubtView;
use serde::Serialize;

use crate::assessment::{Distrust, is_sure};
use crate::client::source::SourceArgs;
use crate::failure::Failure;
use crate::output;
use crate::show::terminal::{Terminal, remark};
use selection::Selection;

/// The flags of `headcount owner`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The keys, exactly as the service spells them. Put -- before a key that begins with a dash
    #[arg(required = true, value_name = "KEY")]
    keys: Vec<String>,

    /// Selects members with this tag; if repeated, with all of them. The selection must equal the
    /// service's. Default: all members
    #[arg(long = "tag", value_name = "KEY[=VALUE]", value_parser = crate::tag::filter)]
    tags: Vec<String>,

    /// Lists up to this many replicas of each key, spread over the zones. The first is the owner
    #[arg(long, value_name = "COUNT", default_value = "1", value_parser = replica_count)]
    replicas: NonZeroUsize,

    #[command(flatten)]
    source: SourceArgs,

    /// Prints one JSON document instead of a table
    #[arg(long)]
    json: bool,
}

/// What `--json` prints.
#[derive(Serialize)]
struct Document<'a> {
    /// The node whose member list gives these owners.
    node: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    doubt: Option<&'a DoubtView>,
    /// The selected members that can own keys, sorted by name.
    members: Vec<&'a str>,
    /// In the order of the arguments.
    keys: Vec<Placement<'a>>,
}

/// The members that a key is assigned to.
#[derive(Serialize)]
struct Placement<'a> {
    key: &'a str,
    /// `None` if no selected member can own keys.
    owner: Option<&'a str>,
    /// Begins with the owner.
    replicas: Vec<&'a str>,
}

/// Prints the owners of keys in the view of a node.
///
/// # Errors
/// The source does not answer, its view is in doubt or cannot be trusted, or the keys have no
/// owner.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let mut view = source.view().await?;
    source.suggest_in(&mut view);

    let selection = Selection::of(&view, &args.tags)?;
    let assignment = &selection.assignment;
    let keys = args.keys.iter().map(|key| Placement::of(key, assignment, args.replicas)).collect();

    if args.json {
        let members = assignment.members().map(name).collect();
        let doubt = view.doubt.as_ref();
        output::json(&Document { node: &view.node, doubt, members, keys })?;
        if let Some(distrust) = Distrust::of(&view) {
            remark(&format!("warning: {}, so the owners may be wrong", distrust.sentence(&view)));
        }
    } else {
        output::line(&text::screen(&view, &selection, &keys, &source.flags(), &Terminal::now()))?;
    }

    let is_well = is_sure(&view) && view.doubt.is_none() && !selection.is_empty();
    if is_well { Ok(()) } else { Err(Failure::Reported) }
}

impl<'a> Placement<'a> {
    fn of(key: &'a str, assignment: &'a Assignment, replicas: NonZeroUsize) -> Placement<'a> {
        Placement {
            key,
            owner: assignment.owner(key).map(name),
            replicas: assignment.replicas(key, replicas.get()).into_iter().map(name).collect(),
        }
    }
}

fn name(member: &Member) -> &str {
    member.name().as_str()
}

fn replica_count(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse()
        .map_err(|_| "is not a number above 0; the owner counts as a replica, so write 1 or more")
}
