//! Warnings about arguments that are valid, but probably not what the user meant.

use clap::ArgMatches;

use crate::{input, output};

/// A warning if the value of a tag looks like further tags. A plain list, as in `ports=80,443`, gets
/// none.
pub(crate) fn tag_warning(key: &str, value: &str) -> Option<String> {
    value.split(',').skip(1).any(|part| input::tag(part).is_ok()).then(|| {
        format!(
            "the tag {key:?} is taken to have the one value {value:?}; give each tag separately"
        )
    })
}

/// Warns about the tags that a command sets or selects by. The agent logs its own warnings.
pub(crate) fn warn_about_tags(matches: &ArgMatches) {
    if let Some((_, command)) = matches.subcommand().filter(|(name, _)| *name != "agent") {
        let tags = command.try_get_raw("tags").ok().flatten().unwrap_or_default();
        let tags = tags.filter_map(|tag| input::tag(tag.to_str()?).ok());
        tags.filter_map(|(key, value)| tag_warning(&key, &value)).for_each(warn);
        warn_about_tags(command);
    }
}

/// Warns if a new ticket, with its line break, is too long for `--ticket-file`.
pub(crate) fn warn_about_ticket(ticket: &str) {
    if ticket.len() as u64 >= input::TICKET_BYTES_MAX {
        warn(format!(
            "this ticket is too long for --ticket-file, which reads up to {} KiB; name fewer seeds, \
             and give the agents the others with --seed-file",
            input::TICKET_BYTES_MAX / 1024
        ));
    }
}

fn warn(warning: impl AsRef<str>) {
    output::note(&format!("warning: {}", warning.as_ref()));
}
