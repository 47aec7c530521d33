//! `headcount keygen`, `ticket` and `keys`.

use std::io::{IsTerminal, stdout};
use std::path::{Path, PathBuf};

use headcount::keys::{self, KeyIds, KeyList, Ticket};
use headcount::text;
use headcount::view::{KeyView, KeysView};

use crate::api::{DEFAULT_CLUSTER, TICKET_VARIABLE};
use crate::client::Agent;
use crate::failure::Failure;
use crate::show::format::list_some;
use crate::show::table;
use crate::show::terminal::Terminal;
use crate::{input, output};

/// A key file is at most this large.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// The flags of `headcount keygen`.
#[derive(clap::Args)]
pub(crate) struct KeygenArgs {
    /// The key file to which the key will be added, so that its id is not used there yet
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

/// The flags of `headcount ticket`.
#[derive(clap::Args)]
pub(crate) struct TicketArgs {
    /// Generates a new key, for a new cluster
    #[arg(long, required_unless_present = "key_file", conflicts_with = "key_file")]
    new: bool,

    /// Takes the keys from this file, for a cluster that has keys already
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,

    /// Address of a member to join through; may be repeated. Include the first member
    #[arg(long, value_name = "HOST:PORT", required = true, value_delimiter = ',', value_parser = input::host_port)]
    seed: Vec<String>,

    /// Name of the cluster
    #[arg(long, default_value = DEFAULT_CLUSTER)]
    cluster: String,
}

/// The flags of `headcount keys`.
#[derive(clap::Args)]
pub(crate) struct KeysArgs {
    #[command(flatten)]
    agent: Agent,

    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

/// Prints a new key, as a line for a key file.
///
/// # Errors
/// The operating system has no random numbers, or the key file is invalid.
pub(crate) fn generate(args: KeygenArgs) -> Result<(), Failure> {
    let known = match args.key_file {
        Some(path) => read(&path)?.ids(),
        None => KeyIds::PLAIN,
    };
    let mut key = new_key()?;
    while known.contains(key.id()) {
        key = new_key()?;
    }
    output::line(&format!("{} # {}", key.to_text(), key.id()))
}

/// Prints a ticket. On a terminal, also how to use it.
///
/// # Errors
/// The key file is invalid.
pub(crate) fn ticket(args: TicketArgs) -> Result<(), Failure> {
    let TicketArgs { key_file, seed, cluster, .. } = args;
    let keys = match key_file {
        Some(path) => read(&path)?,
        None => KeyList { keys: vec![new_key()?], ..KeyList::default() },
    };
    let first = seed[0].clone();
    let ticket = Ticket { cluster, seeds: seed, keys }.to_text();
    output::line(&ticket)?;
    if stdout().is_terminal() {
        output::note(&format!(
            "\nStart every member with it, the one at {first} included:\n\n  \
             {TICKET_VARIABLE}={ticket} headcount agent\n\n\
             Keep it secret: whoever has it can read and change the member list."
        ));
    }
    Ok(())
}

/// Prints which live members have which keys, and which key can be removed.
///
/// # Errors
/// No agent answers.
pub(crate) async fn keys(args: KeysArgs) -> Result<(), Failure> {
    let view: KeysView = args.agent.get("/v1/keys").await?;
    if args.json { output::json(&view) } else { output::line(&describe(&view)) }
}

fn read(path: &Path) -> Result<KeyList, Failure> {
    let problem = |problem: String| Failure::input(path.display(), problem);
    let text = text::read(path, FILE_BYTES_MAX);
    let text = text.map_err(|error| problem(format!("cannot be read: {error}")))?;
    text.parse().map_err(|error: keys::KeyListError| problem(error.to_string()))
}

fn new_key() -> Result<keys::Key, Failure> {
    keys::generate().map_err(|error| Failure::Input(error.to_string()))
}

fn describe(view: &KeysView) -> String {
    let titles = ["key", "known to", "used by", "missing on", "remove"];
    let row = |key: &KeyView| {
        let missing = view.live - key.members;
        vec![
            key.id.clone(),
            format!("{} of {}", key.members, view.live),
            key.used_by.to_string(),
            if missing == 0 { "-".to_owned() } else { list_some(&key.missing_on, missing) },
            if key.removable { "safe" } else { "no" }.to_owned(),
        ]
    };
    table::fit(titles, view.keys.iter().map(row), &Terminal::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_says_which_key_can_go() {
        let key = |id: &str, members, used_by, missing_on: &[&str], removable| KeyView {
            id: id.to_owned(),
            members,
            used_by,
            missing_on: missing_on.iter().map(|name| (*name).to_owned()).collect(),
            removable,
        };
        let keys = vec![key("3f", 3, 3, &[], false), key("7c", 1, 0, &["b", "c"], true)];
        let text = describe(&KeysView { live: 3, keys });
        let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split("  ").collect()).collect();
        let cells = |row: usize| -> Vec<&str> {
            rows[row].iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty()).collect()
        };
        assert_eq!(cells(1), ["3f", "3 of 3", "3", "-", "no"]);
        assert_eq!(cells(2), ["7c", "1 of 3", "0", "b and c", "safe"]);
    }
}
