//! Selects members from a view, and passes them to the library's [`Assignment`].
//!
//! The view is a document, which every release sends. The library alone decides which of the
//! selected members take keys, and which keys they get.

use std::sync::Arc;

use headcount::Member;
use headcount::ownership::Assignment;
use headcount::view::{MemberView, View};
use headcount_state::{Attributes, Claim, Instance, Life, Name, Status, Time, Update, Version};
use headcount_wire::PROTOCOL;

use crate::failure::Failure;
use crate::filter::has_tag;

/// The members that have all of some tags.
pub(super) struct Selection<'a> {
    pub(super) tags: &'a [String],
    /// Includes those that take no keys, such as drained and failed members.
    pub(super) members: Vec<&'a MemberView>,
    pub(super) assignment: Assignment,
}

impl<'a> Selection<'a> {
    /// # Errors
    /// A selected member has a state that this release does not know. A guess could name wrong
    /// owners.
    pub(super) fn of(view: &'a View, tags: &'a [String]) -> Result<Selection<'a>, Failure> {
        let is_selected = |member: &&MemberView| tags.iter().all(|tag| has_tag(member, tag));
        let members: Vec<&MemberView> = view.members.iter().filter(is_selected).collect();
        let restored = members.iter().map(|member| restore(member).ok_or_else(|| unknown(member)));
        let restored: Vec<Member> = restored.collect::<Result<_, _>>()?;
        Ok(Selection { tags, members, assignment: Assignment::of(&restored) })
    }

    /// Whether no selected member takes keys.
    pub(super) fn is_empty(&self) -> bool {
        self.assignment.members().len() == 0
    }
}

/// The member that a document describes. A document has no instance and no protocol range, and an
/// assignment depends on neither.
fn restore(member: &MemberView) -> Option<Member> {
    let name = Name::new(&member.name).ok()?;
    let status = Status::ALL.into_iter().find(|status| status.as_str() == member.status)?;
    let life = Life { generation: member.generation, instance: Instance::MIN };
    let version = Version::new(life, member.incarnation, status);
    let claim = Claim { id: name.id(), version, over: None };
    let attributes = Attributes {
        serving: member.serving.parse().ok()?,
        zone: member.zone.clone(),
        tags: member.tags.clone(),
        ..Attributes::new(name, member.address, life, PROTOCOL)
    };
    let update = Update { attributes: Some(Arc::new(attributes)), ..Update::claim(claim) };
    Member::reported(&update, Time::ZERO)
}

fn unknown(MemberView { name, status, serving, .. }: &MemberView) -> Failure {
    Failure::Unmet(format!(
        "cannot tell whether the member {name:?} takes keys while it is {status:?} and {serving:?}; \
         run the release of `headcount` that the agent runs"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{member, view};

    #[test]
    fn an_unknown_state_of_a_selected_member_is_an_error() {
        let resting = MemberView { serving: "resting".to_owned(), ..member("b", "alive") };
        for newer in [member("b", "asleep"), resting] {
            let view = view(vec![member("a", "alive"), newer]);
            let failure = Selection::of(&view, &[]).err().unwrap();
            assert!(failure.message().unwrap().contains("the member \"b\""), "{failure:?}");
            assert!(Selection::of(&view, &["role=db".to_owned()]).unwrap().is_empty());
        }
    }
}
