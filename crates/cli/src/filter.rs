//! The member filter of `headcount members`, `headcount watch` and `GET /v1/members`.

use clap::ValueEnum;
use headcount::internal::text;
use headcount::view::MemberView;

use crate::assessment::State;
use crate::{input, tag};

/// Which members to select. A member must meet every condition.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Filter {
    /// Selects members with this status; if repeated, with any of them
    #[arg(long = "status", value_name = "STATUS")]
    statuses: Vec<Status>,

    /// Selects members with this tag; if repeated, with all of them
    #[arg(long = "tag", value_name = "KEY[=VALUE]", value_parser = tag::filter)]
    tags: Vec<String>,

    /// Selects members in this zone; if repeated, in any of them
    #[arg(long = "zone", value_name = "ZONE")]
    zones: Vec<String>,

    /// Selects members that may get work: up or suspect, serving, reachable and not recovering
    #[arg(long, num_args = 0, default_missing_value = "true")]
    serving: Option<bool>,
}

/// The statuses that `--status` takes.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Status {
    #[value(alias = "alive")]
    Up,
    Suspect,
    #[value(alias = "failed")]
    Down,
    Left,
}

impl Filter {
    /// The filter in the parameters of a URL. Other parameters are ignored.
    pub(crate) fn from_query(parameters: Vec<(String, String)>) -> Result<Filter, String> {
        let mut filter = Filter::default();
        for (name, value) in parameters {
            match name.as_str() {
                "status" => filter
                    .statuses
                    .push(Status::from_str(&value, false).map_err(
                        |_| "the status is unknown; use alive, suspect, failed or left",
                    )?),
                "tag" => match tag::ambiguity(&value, tag::Place::Query) {
                    Some(problem) => return Err(format!("the tag {problem}")),
                    None => filter.tags.push(value),
                },
                "zone" => filter.zones.push(value),
                "serving" if value.is_empty() => filter.serving = Some(true),
                "serving" => {
                    let serving = input::boolean(&value);
                    filter.serving = Some(serving.map_err(|problem| format!("serving {problem}"))?);
                }
                // A misspelt filter would select every member.
                _ => {
                    return Err(format!(
                        "the parameter {name} is unknown; the filters are status, tag, zone and serving"
                    ));
                }
            }
        }
        Ok(filter)
    }

    /// The parameters that [`Filter::from_query`] reads.
    pub(crate) fn to_query(&self) -> Vec<(&'static str, String)> {
        let statuses = self.statuses.iter().filter_map(Status::to_possible_value);
        let statuses = statuses.map(|status| ("status", status.get_name().to_owned()));
        let tags = self.tags.iter().map(|tag| ("tag", tag.clone()));
        let zones = self.zones.iter().map(|zone| ("zone", zone.clone()));
        let serving = self.serving.map(|serving| ("serving", serving.to_string()));
        statuses.chain(tags).chain(zones).chain(serving).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.has_status() && !self.needs_attributes()
    }

    pub(crate) fn wants_serving(&self) -> bool {
        self.serving == Some(true)
    }

    pub(crate) fn has_status(&self) -> bool {
        !self.statuses.is_empty()
    }

    /// Whether a member that is down can match.
    pub(crate) fn admits_down(&self) -> bool {
        !self.wants_serving() && (!self.has_status() || self.statuses.contains(&Status::Down))
    }

    fn needs_attributes(&self) -> bool {
        !self.tags.is_empty() || !self.zones.is_empty() || self.serving.is_some()
    }

    pub(crate) fn matches(&self, member: &MemberView) -> bool {
        let status = match State::of(member) {
            State::Up | State::Impaired => Status::Up,
            State::Suspect => Status::Suspect,
            State::Down => Status::Down,
            State::Left => Status::Left,
        };
        (self.statuses.is_empty() || self.statuses.contains(&status))
            && self.matches_tags_and_zone(member)
            && self.serving.is_none_or(|serving| serving == is_serving(member))
    }

    pub(crate) fn matches_tags_and_zone(&self, member: &MemberView) -> bool {
        (self.zones.is_empty() || self.zones.contains(&member.zone))
            && self.tags.iter().all(|tag| has_tag(member, tag))
    }
}

/// Flags set a tag without its quotes and blanks, but files and the HTTP API keep them. Both forms
/// match.
pub(crate) fn has_tag(member: &MemberView, tag: &str) -> bool {
    let has = |key: &str, value: &str| member.tags.get(key).is_some_and(|it| it == value);
    match tag.split_once('=') {
        Some((key, value)) => {
            has(key, value) || tag::unchecked(tag).is_ok_and(|(key, value)| has(&key, &value))
        }
        None => member.tags.contains_key(tag) || member.tags.contains_key(text::clean(tag)),
    }
}

/// The rule of [`headcount::Member::is_serving`], for a member in a document.
pub(crate) fn is_serving(member: &MemberView) -> bool {
    let is_ready = State::of(member).is_live() && member.serving == "serving";
    is_ready && !member.recovering && !member.unreachable
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::member;

    fn filter(query: &str) -> Result<Filter, String> {
        let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        Filter::from_query(pairs.map(|(name, value)| (name.into(), value.into())).collect())
    }

    #[test]
    fn a_member_needs_all_tags_and_any_status_and_zone() {
        let mut member = member("a", "alive");
        member.tags.insert("rack".into(), "3".into());
        member.tags.insert("note".into(), "'as is'".into());
        for (query, matches) in [
            ("tag=role&status=up", true),
            ("tag=role=api&tag=rack=3", true),
            ("tag=role=api&tag=rack=4", false),
            ("tag=rol", false),
            ("tag=role=\"api\"&tag= rack = 3&tag='role'", true),
            ("tag=role=\"db\"", false),
            ("tag=note='as is'", true),
            ("status=failed", false),
            ("status=failed&status=alive", true),
            ("zone=eu-2", false),
            ("zone=eu-2&zone=eu-1", true),
            ("zone=eu-1&serving=false", false),
        ] {
            assert_eq!(filter(query).unwrap().matches(&member), matches, "{query}");
        }
    }

    #[test]
    fn only_members_that_may_get_work_are_serving() {
        let up = || member("a", "alive");
        for (member, is_serving) in [
            (up(), true),
            (member("a", "suspect"), true),
            (member("a", "failed"), false),
            (member("a", "left"), false),
            (MemberView { serving: "draining".into(), ..up() }, false),
            (MemberView { recovering: true, ..up() }, false),
            (MemberView { unreachable: true, ..up() }, false),
        ] {
            assert_eq!(filter("serving").unwrap().matches(&member), is_serving, "{member:?}");
            assert_ne!(filter("serving=false").unwrap().matches(&member), is_serving);
        }
    }
}
