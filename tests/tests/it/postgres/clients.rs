//! Follows the recipes of examples/postgres/clients/README.md. Needs the role `shop`, and
//! [`SETTING`] in the configuration.

use headcount_tests::skip;

use super::group::{Group, NAMES, until};

const PAGE: &str = include_str!("../../../../examples/postgres/clients/README.md");

pub(super) const SETTING: &str = "ON_PRIMARY=pgbouncer-hook";

/// The host of the applications.
const CLIENT: usize = 2;

const SHELL: &str = r#"
cd /run/source/examples/postgres/clients
export PGPASSWORD='change me'
psql() { timeout 10 $BIN/psql -XAtw "$@"; }
systemctl() {
    case $2 in
        haproxy) mkdir -p /run/haproxy /var/lib/haproxy; haproxy -D -f /etc/haproxy/haproxy.cfg ;;
        pgbouncer) $AS_POSTGRES pgbouncer -d /etc/pgbouncer/pgbouncer.ini ;;
    esac &>>/var/log/$2.log
}
"#;

/// Commands that print whether they have reached a replica.
pub(super) struct Clients(Vec<String>);

impl Clients {
    pub(super) fn start(group: &Group) -> Clients {
        assert!(PAGE.contains(SETTING));
        let (setup, query) = recipe("libpq");
        group.run(CLIENT, &setup);
        let mut queries = vec![query];
        if is_installed(group, "haproxy") {
            let (setup, query) = recipe("HAProxy");
            group.run(CLIENT, &setup);
            queries.push(query);
        }
        if is_installed(group, "pgbouncer") {
            let (setup, query) = recipe("pgbouncer");
            // The hook runs on the old primary, on the new one, and on a replica.
            for (host, name) in NAMES.iter().enumerate() {
                group.run(host, &setup.replace("pg1", NAMES[group.primary()]));
                queries.push(query.replace("pg1,pg2,pg3", name));
            }
        }
        Clients(queries)
    }

    pub(super) fn reach_the_primary(&self, group: &Group) {
        for query in &self.0 {
            // Three queries in a row, because a round-robin proxy would also reach the primary with
            // one of them.
            let script = format!("{SHELL}{query}; {query}; {query}");
            until(&format!("{query} reaches the primary"), || {
                group.attempt(CLIENT, &script).as_deref() == Ok("f\nf\nf")
            });
        }
    }
}

/// The commands under a heading: those that set up, and the last, which connects.
fn recipe(heading: &str) -> (String, String) {
    let (_, section) = PAGE.split_once(&format!("## {heading}\n")).expect("the heading");
    let block = section.split("```").nth(1).and_then(|block| block.strip_prefix("sh\n"));
    let (setup, query) = block.and_then(|it| it.trim().rsplit_once('\n')).expect("commands");
    (format!("{SHELL}{setup}"), query.to_owned())
}

fn is_installed(group: &Group, program: &str) -> bool {
    let is_there = group.attempt(CLIENT, &format!("command -v {program}")).is_ok();
    if !is_there {
        skip(format!("{program} (apt install {program})"));
    }
    is_there
}
