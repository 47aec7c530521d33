//! Whether the agent could start again with a changed configuration file.
//!
//! The running agent holds its ports and files, so none of them is bound or locked here. A port
//! that another program uses, and the contents of a newly named state file, history file or voter
//! directory, show only at the real start.

use std::collections::BTreeSet;
use std::path::Path;

use headcount::internal::BuilderInternals;
use headcount::{Node, NodeError};

use crate::agent::options::{Configuration, Options};
use crate::agent::{arbiter, not_started, socket};
use crate::failure::Failure;

impl Configuration {
    /// Checks the options `next` for the agent that runs `node`. If secrets or seeds come through a
    /// pipe, the node's own settings are not checked.
    ///
    /// # Errors
    /// The first reason why that start would fail.
    pub(crate) async fn check_next_start(
        &self,
        mut next: Options,
        node: &Node,
    ) -> Result<(), Failure> {
        socket::is_off(next.socket(), next.http()?)?;
        check_paths(&next)?;
        let inputs = [&next.ticket_file, &next.key_file, &next.seed_file];
        if inputs.into_iter().flatten().any(|path| is_readable_once(path)) {
            return Ok(());
        }
        next.read_ticket()?;
        next.check_seeds()?;
        let checked = next.clone().builder().dry_run().await;
        if let Err(NodeError::NoKey { address }) = checked
            && let Some(cause) = next.remote_seed(address).await
        {
            return Err(Failure::Input(cause));
        }
        let (name, address) = checked.map_err(not_started)?;
        let _ = arbiter::voters_of(&next, name.as_str(), address)?;
        check_owner(&self.options(), &next, name.as_str(), node)
    }
}

/// Whether a path is the standard input, a pipe or a device. A second read would find nothing
/// there, or block.
fn is_readable_once(path: &Path) -> bool {
    path == Path::new("-") || path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir())
}

fn check_paths(next: &Options) -> Result<(), Failure> {
    let lacks_folder = |path: &Path| {
        path.parent().is_some_and(|folder| !folder.as_os_str().is_empty() && !folder.is_dir())
    };
    next.check_state()?;
    for (option, path) in [("state", next.state()), ("history", next.history.as_deref())] {
        if path.is_some_and(Path::is_dir) {
            return Err(Failure::input(option, "is a folder; name a file"));
        }
    }
    if next.history.as_deref().is_some_and(lacks_folder) {
        return Err(Failure::input("history", "its folder does not exist; create the folder"));
    }
    if next.arbiter().is_some_and(Path::is_file) {
        return Err(Failure::input("arbiter", "is a file; name a folder"));
    }
    Ok(())
}

/// The files that the running agent has written must still belong to the agent `name` with the
/// options `next`.
fn check_owner(running: &Options, next: &Options, name: &str, node: &Node) -> Result<(), Failure> {
    let files = [
        ("state", running.state(), next.state()),
        ("history", running.history.as_deref(), next.history.as_deref()),
    ];
    for (option, old, new) in files {
        if old.is_some() && old == new && next.cluster_name() != node.cluster() {
            let problem =
                format!("the file belongs to the cluster {:?}; use another file", node.cluster());
            return Err(Failure::input(option, problem));
        }
    }
    let is_same_voter = name == node.name()
        && BTreeSet::from_iter(&next.voter) == BTreeSet::from_iter(&running.voter);
    if next.arbiter.is_some() && next.arbiter == running.arbiter && !is_same_voter {
        let problem = "the directory belongs to another name or list of voters; see \"Changing the voters\" in docs/leaders.md";
        return Err(Failure::input("arbiter", problem));
    }
    Ok(())
}
