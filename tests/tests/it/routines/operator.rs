//! Follows the steps of the page: tests their conditions, and runs their commands where they say.

use std::collections::BTreeMap;

use headcount_tests::eventually;
use serde_json::Value;

use super::page::{self, Block, Step};
use super::site::{Site, address, host_name};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Setup {
    /// A DNS seed, only a ticket, and leader election.
    Dns,
    /// Fixed seeds, key files, and voters without leader election.
    Fixed,
}

/// The hosts that an operation is about.
#[derive(Clone, Default)]
pub(super) struct Roles {
    pub(super) new: Option<usize>,
    pub(super) old: Vec<usize>,
    /// The host in maintenance, or the one that remains.
    pub(super) kept: Option<usize>,
}

pub(super) struct Operator {
    pub(super) site: Site,
    pub(super) setup: Setup,
    /// The host of each voter, as it will be after the current operation.
    pub(super) voters: BTreeMap<String, usize>,
    /// The fixed seeds, as they will be after the current operation.
    pub(super) seeds: Vec<usize>,
    /// The hosts of the voters before the list was changed.
    pub(super) old_voters: Vec<usize>,
}

/// The phrases with which the page says where commands run.
const PLACES: [&str; 10] = [
    "on the new host",
    "on the old host",
    "on that host",
    "on the remaining host",
    "on one host",
    "on each host",
    "on each voter",
    "on each old voter",
    "on each new voter",
    "on the former leader",
];

impl Operator {
    pub(super) fn follow(&mut self, section: &str, roles: &Roles) {
        println!("{section}: new {:?}, old {:?}, kept {:?}", roles.new, roles.old, roles.kept);
        for step in page::steps(section) {
            self.take(&step, roles);
        }
    }

    pub(super) fn take(&mut self, step: &Step, roles: &Roles) {
        if !self.applies(step, roles) {
            return;
        }
        if step.label.as_deref() == Some("With a DNS seed") {
            let is_added = step.text.starts_with("Add");
            let host = if is_added { roles.new.expect("a new host") } else { roles.old[0] };
            self.site.list_in_dns(host, is_added);
        }
        // A step that begins with a link to another section stands for the steps of that section.
        let link = step.text.strip_prefix('[').and_then(|text| text.split_once("]("));
        if let Some(target) = link.and_then(|(_, target)| target.strip_prefix('#')) {
            self.follow_link(target.split_once(')').expect("the link's end").0, roles);
        }

        for block in &step.blocks {
            for host in self.hosts_of(block, roles) {
                let script = self.variables(roles) + &block.script;
                if step.label.as_deref() == Some("Check") {
                    eventually(&format!("on h{host}:\n{script}"), || {
                        self.site.output(host, &script).status.success()
                    });
                } else if step.text.starts_with("Repeat this command") {
                    eventually("the old key is safe to remove", || {
                        self.is_old_key_removable(
                            &self.site.run(host, &(script.clone() + " --json")),
                        )
                    });
                } else {
                    self.site.run(host, &script);
                }
            }
        }
    }

    fn follow_link(&mut self, section: &str, roles: &Roles) {
        let kept = roles.kept;
        match section {
            "remove-a-host" => {
                for &old in &roles.old {
                    self.follow(section, &Roles { old: vec![old], ..Roles::default() });
                    self.site.power_off(old);
                }
            }
            "change-the-voters-of-a-quorum" => {
                for old in &roles.old {
                    let before = self.voters.len();
                    self.voters.retain(|_, host| host != old);
                    if self.voters.len() < before {
                        self.follow(section, &Roles::default());
                    }
                }
            }
            "change-the-voters-of-leader-election" => {
                self.old_voters = self.voters.values().copied().collect();
                self.voters.retain(|_, host| Some(*host) == kept);
                let host = self.site.members()[0];
                self.site.run(host, "headcount value -- cache '-a key' \"two\n'lines'\"; headcount value cache empty ''");
                let values = self.site.run(host, "headcount value cache --json");
                self.follow(section, &Roles::default());
                assert!(values.contains("lines"), "{values}");
                assert_eq!(self.site.run(host, "headcount value cache --json"), values);
            }
            _ => self.follow(section, roles),
        }
    }

    fn applies(&self, step: &Step, roles: &Roles) -> bool {
        let is_voter = self.voters.values().any(|host| Some(*host) == roles.new);
        let old_host_runs = roles.old.iter().any(|host| self.site.members().contains(host));
        match step.label.as_deref() {
            None | Some("Check") => true,
            Some("With a DNS seed" | "With leader election") => self.setup == Setup::Dns,
            Some("With fixed seeds" | "With key files" | "With voters, but no leader election") => {
                self.setup == Setup::Fixed
            }
            Some("For a voter") => is_voter,
            Some("For a voter in leader election") => is_voter && self.setup == Setup::Dns,
            Some("If the host runs") => old_host_runs,
            Some("If the host is dead") => roles.old.iter().any(|host| self.site.is_off(*host)),
            Some(label) => panic!("the test does not know the condition {label:?}"),
        }
    }

    fn hosts_of(&self, block: &Block, roles: &Roles) -> Vec<usize> {
        let found =
            PLACES.iter().filter_map(|place| Some((block.introduction.rfind(place)?, *place)));
        let (_, place) = found.max().unwrap_or_else(|| panic!("where? {}", block.introduction));
        let hosts = match place {
            "on the new host" => Vec::from_iter(roles.new),
            "on the old host" => roles.old.clone(),
            "on that host" | "on the remaining host" => Vec::from_iter(roles.kept),
            "on one host" => self.site.members()[..1].to_vec(),
            "on each host" => self.site.members(),
            "on each old voter" => self.old_voters.clone(),
            "on the former leader" => self.site.primaries(),
            _ => self.voters.values().copied().collect(),
        };
        assert!(!hosts.is_empty(), "no host for: {}", block.introduction);
        hosts
    }

    /// The shell variables that the page tells the reader to set.
    fn variables(&self, roles: &Roles) -> String {
        let voter = self.voters.iter().find(|(_, host)| Some(**host) == roles.new);
        let name = voter.map(|(name, _)| name.clone());
        let name = name.or(roles.old.first().copied().map(host_name)).unwrap_or_default();
        let size = self.site.members().len();
        let voters = Vec::from_iter(self.voters.keys());
        let seeds = self.seeds.iter().zip(1..);
        let seeds = seeds.map(|(host, number)| format!(" SEED{number}={}:7946", address(*host)));
        format!(
            "GROUP=cache NAME={name} SIZE={size} VOTERS='{voters:?}'{}\n",
            String::from_iter(seeds)
        )
    }

    /// The old key is the one in the ticket, which is renewed only later.
    fn is_old_key_removable(&self, keys: &str) -> bool {
        let members = self.site.members();
        let old = self.site.run(members[0], "headcount ticket --from ticket");
        let old_id = old.split_whitespace().last().expect("a key with its id");
        let keys: Value = serde_json::from_str(keys).expect("JSON");
        let keys = keys["keys"].as_array().expect("a list");
        keys.iter().any(|key| key["id"] == old_id && key["removable"] == true)
            && keys.iter().any(|key| key["used_by"] == members.len())
    }
}
