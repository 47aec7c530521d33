//! `headcount state`: the keys that members write for all others, and shared maps, which any member
//! writes.

mod backup;
mod export;
pub(crate) mod import;
mod progress;
mod scope;

use std::io::{Read, Write};
use std::time::Duration;

use headcount::store::Limits;
use hyper::body::Bytes;

use self::scope::{Scope, lifetime_text};
use crate::api::state::{KeyChange, KeyValue, MapSummary};
use crate::client::list::Sink;
use crate::client::source::{Source, SourceArgs};
use crate::client::store::lifetime_parameter;
use crate::client::stream::follow;
use crate::client::{Agent, escape};
use crate::failure::Failure;
use crate::show::format::plural;
use crate::show::table;
use crate::show::terminal::Terminal;
use crate::{input, output};

/// A list prints this many keys at a time. The columns of a later block may be wider.
const BLOCK_KEYS: usize = 2_048;

/// Reads and writes the key-value pairs that members share
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Lists the keys of all live members, or of a shared map
    List(SnapshotArgs),
    /// Lists the shared maps
    Maps(MapsArgs),
    /// Prints the value of a key
    Get(GetArgs),
    /// Writes a key of the agent's member, or of a shared map
    ///
    /// A member's key is lost when its agent restarts. A shared map survives a stop of all members
    /// if they have a --state file. A write to a shared map waits up to 3 s until it can survive a
    /// crash of the agent or node, and warns otherwise.
    Set(SetArgs),
    /// Deletes a key of the agent's member, or of a shared map
    Delete(DeleteArgs),
    /// Prints the keys, and then each change, until Ctrl-C
    Watch(WatchArgs),
    /// Writes all shared maps to a backup file
    ///
    /// The file has each map's lifetime and each entry's timestamp, and only its owner can read it.
    /// Fails if the agent or node may not have the cluster's data. A failed export leaves an older
    /// file unchanged.
    Export(export::Args),
    /// Restores a backup, or writes a list to a shared map
    ///
    /// Checks the whole file and the room for it first. An entry of a backup keeps its expiry, and is
    /// skipped if it has expired. An entry of a list restarts its lifetime. Exits with 0 only when all
    /// changes can survive a crash of the agent or node.
    Import(import::Args),
}

#[derive(clap::Args)]
struct ListArgs {
    #[command(flatten)]
    scope: Scope,

    /// Only keys that begin with this
    #[arg(default_value = "")]
    prefix: String,

    /// Prints JSON
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    agent: Agent,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(clap::Args)]
pub(crate) struct SnapshotArgs {
    #[command(flatten)]
    source: SourceArgs,

    #[command(flatten)]
    list: ListArgs,

    /// Fails if the agent or node may not have the cluster's data, instead of printing a warning
    #[arg(long)]
    complete: bool,
}

#[derive(clap::Args)]
pub(crate) struct MapsArgs {
    #[command(flatten)]
    source: SourceArgs,

    /// Fails if the agent or node may not have the cluster's data, instead of printing a warning
    #[arg(long)]
    complete: bool,

    /// Prints JSON
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    source: SourceArgs,

    #[command(flatten)]
    scope: Scope,

    /// The key
    key: String,

    /// The member that wrote it. Default: that of the agent or node
    #[arg(long, conflicts_with = "map")]
    member: Option<String>,
}

#[derive(clap::Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    source: SourceArgs,

    #[command(flatten)]
    scope: Scope,

    /// The key
    key: String,

    /// Its value. `-` reads it from the standard input
    value: String,

    /// Deletes the key after this time, unless it is set again
    #[arg(
        long = "for",
        value_name = "DURATION",
        value_parser = input::duration,
        conflicts_with = "map"
    )]
    duration: Option<Duration>,
}

#[derive(clap::Args)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    source: SourceArgs,

    #[command(flatten)]
    scope: Scope,

    /// The key
    key: String,
}

/// Runs one of the commands.
///
/// # Errors
/// No agent answers, there is no such key, or a key or value is too long.
pub(crate) async fn run(command: Command) -> Result<(), Failure> {
    match command {
        Command::List(args) => list(&args).await,
        Command::Export(args) => export::run(args).await,
        Command::Import(args) => import::run(args).await,
        Command::Maps(args) => maps(&args).await,
        Command::Watch(args) => watch(&args.agent, &args.list).await,
        Command::Get(GetArgs { source, scope, key, member }) => {
            let source = source.open().await?;
            let value = source.value(scope.map().as_ref(), member, &key).await;
            if matches!(value, Err(Failure::Input(_))) {
                scope.refuse_namesakes(&source).await?;
            }
            std::io::stdout().write_all(&value?).map_err(Failure::from)
        }
        Command::Set(SetArgs { source, scope, key, value, duration }) => {
            let mut bytes = value.into_bytes();
            if bytes == b"-" {
                bytes.clear();
                let limit = Limits::default().value_bytes;
                let read = source.standard_input()?.take(limit as u64 + 1).read_to_end(&mut bytes);
                read.map_err(|error| Failure::input("standard input", error))?;
                if bytes.len() > limit {
                    let problem = format!(
                        "exceeds {limit} bytes; store a reference to the data, such as a URL"
                    );
                    return Err(Failure::input("value", problem));
                }
            }

            write(&source, &scope, &key, Some(bytes.into()), duration).await
        }
        Command::Delete(DeleteArgs { source, scope, key }) => {
            write(&source, &scope, &key, None, None).await
        }
    }
}

async fn write(
    source: &SourceArgs,
    scope: &Scope,
    key: &str,
    value: Option<Bytes>,
    duration: Option<Duration>,
) -> Result<(), Failure> {
    let source = source.open().await?;
    scope.refuse_namesakes(&source).await?;
    match scope.map() {
        Some(map) => source.write_entry(&map, key, value).await,
        None => source.write_own_key(key, value, duration).await,
    }
}

/// Prints keys in blocks, as they arrive.
struct Listing {
    as_json: bool,
    /// The titles of the table, until they are printed.
    titles: Option<[&'static str; 3]>,
    block: Vec<KeyValue>,
    widths: Vec<usize>,
    has_printed: bool,
}

impl Sink<KeyValue> for Listing {
    fn push(&mut self, key: KeyValue) -> Result<(), Failure> {
        if self.block.len() == BLOCK_KEYS {
            self.print_block()?;
            output::stop_if_closed()?;
        }
        self.block.push(key);
        Ok(())
    }
}

impl Listing {
    fn print_block(&mut self) -> Result<(), Failure> {
        let block = std::mem::take(&mut self.block);
        let is_first = !std::mem::replace(&mut self.has_printed, true);
        if self.as_json {
            let array = serde_json::to_string_pretty(&block).map_err(std::io::Error::from)?;
            let items = array.trim_start_matches('[').trim_end_matches("\n]");
            return output::raw(&format!("{}{items}", if is_first { '[' } else { ',' }));
        }
        let rows = block.into_iter().map(|key| {
            let value = shown(&key);
            vec![key.member.unwrap_or_default().into(), key.key.into(), value.into()]
        });
        let titles = self.titles.take().map(|titles| titles.map(table::Cell::from).to_vec());
        let rows = Vec::from_iter(titles.into_iter().chain(rows));
        output::line(&table::fit_block(&rows, &mut self.widths, &Terminal::now()))
    }
}

async fn list(SnapshotArgs { source, list: args, complete }: &SnapshotArgs) -> Result<(), Failure> {
    let source = source.open().await?;
    // The table leaves out columns without text.
    let member = if args.scope.map.is_some() { "" } else { "member" };
    let listing = Listing {
        as_json: args.json,
        titles: Some([member, "key", "value"]),
        block: Vec::new(),
        widths: Vec::new(),
        has_printed: false,
    };
    let mut listing =
        source.list(args.scope.map().as_ref(), &args.prefix, *complete, listing).await?;
    if !listing.block.is_empty() {
        listing.print_block()?;
        return output::raw(if args.json { "\n]\n" } else { "" });
    }
    args.scope.refuse_namesakes(&source).await?;
    match &args.scope.map {
        _ if args.json => output::line("[]"),
        Some(map) => output::line(&format!(
            "the map {map} has no such keys; `headcount state maps{}` lists all maps, each with its --lifetime",
            source.flags()
        )),
        None => output::line("no member has such keys"),
    }
}

async fn maps(args: &MapsArgs) -> Result<(), Failure> {
    let maps = args.source.open().await?.maps(args.complete).await?;
    if args.json {
        return output::json(&maps);
    }
    if maps.is_empty() {
        return output::line("no shared map has entries");
    }
    let rows = maps.into_iter().map(|MapSummary { map, lifetime_s, entries }| {
        vec![map, entries.to_string(), lifetime_text(lifetime_s)]
    });
    output::line(&table::fit(["map", "entries", "lifetime"], rows, &Terminal::now()))
}

async fn watch(agent: &Agent, args: &ListArgs) -> Result<(), Failure> {
    args.scope.refuse_namesakes(&Source::Agent(agent.clone())).await?;
    let path = match args.scope.map() {
        Some(map) => {
            format!("/v1/map-changes?map={}&{}", escape(&map.name), lifetime_parameter(&map))
        }
        None => "/v1/state-changes?".to_owned(),
    };
    follow(&agent.store_reader(), &format!("{path}prefix={}", escape(&args.prefix)), |data| {
        if args.json {
            return output::line(data);
        }
        let change = serde_json::from_str(data).map_err(|error| Failure::input("event", error))?;
        let name = |member: &Option<String>, key: &str| match member {
            Some(member) => format!("{member} {key}"),
            None => key.to_owned(),
        };
        let set = |key: &KeyValue| format!("{} = {}", name(&key.member, &key.key), shown(key));
        match change {
            KeyChange::Snapshot { keys } => {
                output::line(&format!("{}:", plural(keys.len() as u64, "key")))?;
                keys.iter().try_for_each(|key| output::line(&set(key)))
            }
            KeyChange::Set(key) => output::line(&set(&key)),
            KeyChange::Deleted { member, key } => {
                output::line(&format!("{} deleted", name(&member, &key)))
            }
        }
    })
    .await
}

fn shown(key: &KeyValue) -> String {
    let binary = || format!("(Base64) {}", key.value_base64.as_deref().unwrap_or_default());
    match &key.value {
        // Escaped, so that a value cannot control the terminal.
        Some(text) if text.chars().any(char::is_control) => text.escape_debug().to_string(),
        Some(text) => text.clone(),
        None => binary(),
    }
}
