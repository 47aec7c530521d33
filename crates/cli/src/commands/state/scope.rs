//! Whose keys a command is about: those of the members, or of one shared map.

use std::time::Duration;

use headcount::internal::operation::MapId;
use headcount::internal::text;
use headcount::store::Limits;
use humantime::format_duration;

use crate::client::source::Source;
use crate::failure::Failure;
use crate::input;

const FOREVER: &str = "forever";

#[derive(clap::Args)]
pub(super) struct Scope {
    /// A shared map, which any member writes, instead of the members' keys
    #[arg(long, value_name = "NAME", value_parser = map_name)]
    pub(super) map: Option<String>,

    /// How long keys of the map live after their last write, or forever, which is the default. Maps
    /// with different lifetimes are different maps
    #[arg(long, value_name = "DURATION", requires = "map", value_parser = lifetime)]
    lifetime: Option<Lifetime>,
}

/// `None` means for ever.
#[derive(Clone, Copy)]
struct Lifetime(Option<Duration>);

impl Scope {
    pub(super) fn map(&self) -> Option<MapId> {
        let lifetime = self.lifetime.and_then(|Lifetime(lifetime)| lifetime);
        self.map.clone().map(|name| MapId { name, lifetime })
    }

    /// Fails if the command has no `--lifetime`, and the only maps of that name have one.
    pub(super) async fn refuse_namesakes(&self, source: &Source) -> Result<(), Failure> {
        let (Some(name), None) = (&self.map, self.lifetime) else { return Ok(()) };
        let maps = source.known_maps().await?.into_iter().filter(|map| map.map == *name);
        let lifetimes = Vec::from_iter(maps.map(|map| map.lifetime_s));
        if lifetimes.is_empty() || lifetimes.contains(&None) {
            return Ok(());
        }

        let flag = |seconds| format!("--lifetime {}", text::shell_word(&lifetime_text(seconds)));
        let flags = Vec::from_iter(lifetimes.into_iter().map(flag)).join(" or ");
        Err(Failure::Input(format!(
            "the map {name} has a lifetime, which is part of its identity; add {flags}, or --lifetime {FOREVER} for \
             another map without a lifetime"
        )))
    }
}

/// A lifetime as `--lifetime` takes it.
pub(super) fn lifetime_text(seconds: Option<u64>) -> String {
    let text = |seconds| format_duration(Duration::from_secs(seconds)).to_string();
    seconds.map_or(FOREVER.to_owned(), text)
}

fn lifetime(text: &str) -> Result<Lifetime, String> {
    if text::clean(text).replace(' ', "").eq_ignore_ascii_case(FOREVER) {
        return Ok(Lifetime(None));
    }
    input::lifetime(text, FOREVER).map(|lifetime| Lifetime(Some(lifetime)))
}

fn map_name(name: &str) -> Result<String, String> {
    Limits::default().check_map_name(name).map_err(|error| error.to_string())?;
    Ok(name.to_owned())
}
