//! Decides whether root may write through a symbolic link of another user.
//!
//! Another user could plant a link to make root overwrite a file. So for the files of `--state`,
//! `--history`, `--arbiter`, `watch --write` and `report --html`, root refuses another user's link,
//! except in two cases where that user could change the target anyway:
//!
//! - The user owns the target or the target's folder.
//! - The user can write to the target's folder, and the folder is not sticky. If the user has that
//!   right only through an ACL or an LDAP group, the link is refused.
//!
//! Links among the parent folders of a path are not checked.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const STICKY: u32 = 0o1000;
/// Replacing a file takes the permissions to write and to search its folder.
const GROUP_REPLACES: u32 = 0o030;
const OTHERS_REPLACE: u32 = 0o003;

/// Refuses links whose owners could not change the target themselves. Returns the target's owner if
/// a link is accepted only because it has the same owner.
pub(super) fn check(links: &[Metadata], target: &Path) -> io::Result<Option<u32>> {
    let mut owner = None;
    for link in links.iter().filter(|link| link.uid() != 0 && rustix::process::geteuid().is_root())
    {
        if fs::metadata(super::folder_of(target)).is_ok_and(|it| may_replace_in(&it, link)) {
            continue;
        }
        let user = link.uid();
        if !fs::symlink_metadata(target).is_ok_and(|it| it.uid() == user) {
            return Err(io::Error::other(format!(
                "root does not follow a symbolic link of user {user} to a file that this user cannot replace; if the \
                 link is right, pass {} instead",
                target.display()
            )));
        }
        owner = Some(user);
    }
    Ok(owner)
}

/// Whether the link's owner may replace any file in the folder.
fn may_replace_in(folder: &Metadata, link: &Metadata) -> bool {
    if folder.uid() == link.uid() {
        return true;
    }
    let [users, groups] =
        ["/etc/passwd", "/etc/group"].map(|path| fs::read_to_string(path).unwrap_or_default());
    // For an unlisted user, as in a container, only the link shows a group.
    let is_member =
        is_member(&users, &groups, link.uid(), folder.gid()).unwrap_or(link.gid() == folder.gid());
    let needed = if is_member { GROUP_REPLACES } else { OTHERS_REPLACE };
    folder.mode() & (STICKY | needed) == needed
}

/// `None` if the user is not listed.
fn is_member(users: &str, groups: &str, uid: u32, gid: u32) -> Option<bool> {
    let (user, primary_group) = entry(users, uid)?;
    let is_listed = |(_, members): (&str, &str)| members.split(',').any(|it| it == user);
    Some(primary_group.parse() == Ok(gid) || entry(groups, gid).is_some_and(is_listed))
}

/// The name and the fourth field of the line with this id.
fn entry(table: &str, id: u32) -> Option<(&str, &str)> {
    table.lines().find_map(|line| match line.split(':').collect::<Vec<_>>()[..] {
        [name, _, found, field, ..] if found.parse() == Ok(id) => Some((name, field)),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn primary_and_supplementary_groups_count() {
        let (users, groups) = ("#\nann:x:7:1::/:/bin/sh", "web:x:2:bob,ann\ndb:x:3:anna");
        let found =
            [(7, 1), (7, 2), (7, 3), (8, 1)].map(|(uid, gid)| is_member(users, groups, uid, gid));
        assert_eq!(found, [Some(true), Some(true), Some(false), None]);
    }
}
