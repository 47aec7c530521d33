//! What the program prints and stores arrives intact.

use headcount_tests::{Agent, assert_refused, eventually, headcount};

/// The SHA-256 hashes of "a" and "b", which have the form of keys.
const HASH: &str = "ypeBEsobvcr6wjGzmiPcTaeG7/gUfE5yuYB3ha/uSLs=";
const OTHER_HASH: &str = "PiPoFgA5WUoziU9lZOGxNIu9egCI1CxKy3PurtWcAJ0=";

#[test]
fn a_hash_in_the_output_of_a_handler_is_not_redacted() {
    let agent = Agent::join("a", &[]);
    let watch = headcount(&["watch", "--agent", &agent.http, "--once", "--", "echo", HASH]);
    assert!(watch.stderr.contains(HASH), "{}", watch.stderr);
}

#[test]
fn a_ticket_in_the_output_of_a_handler_is_redacted_across_reads() {
    let agent = Agent::join("a", &[]);
    let pieces = r"'\377 hhc1_AbcdEfghIjklMnop, hc1_Abcd' EfghIjklMnop 'Qr-_ hc' \
                   '1_AbcdEfghIjklMnop hc1_headcount-agent_1 hc1_End'";
    let expected = b"\xff h[secret], [secret] hc[secret] hc1_headcount-agent_1 hc1_End";
    // The text `hc` is logged only if a read ends with it.
    let text = |bytes: &[u8]| bytes.escape_ascii().to_string().replace("hc[", "[");
    for stream in [1, 2] {
        let script = format!(r#"for it in {pieces}; do printf "$it"; sleep 0.1; done >&{stream}"#);
        let mut watch = headcount_tests::program_command();
        watch.args(["watch", "--agent", &agent.http, "--once", "--", "sh", "-c", &script]);
        let log = text(&watch.output().unwrap().stderr);
        assert!(log.contains(&text(expected)), "{log}");
    }
}

#[test]
fn a_ticket_in_the_output_of_a_hook_is_redacted_even_where_the_quote_is_cut() {
    let voter = crate::lead::Voter::start();
    let log = std::fs::File::create(format!("{}/stderr", voter.path())).unwrap();
    let hook = format!("echo hc1_{} {} >&2; false", "Abcd".repeat(20), ".".repeat(970));
    let _candidate = voter.candidate_logging_to(log.into(), &["--on-promote", &hook]);
    eventually("the hook fails", || voter.written("stderr").contains("exit status 1"));
    let log = voter.written("stderr");
    assert!(log.contains("[secret]") && !log.contains("Abcd"), "{log}");
}

#[test]
fn the_store_gets_no_ticket_from_a_failed_hook_or_a_warning() {
    let voter = crate::lead::Voter::start();
    let ticket = format!("hc1_{}", "Abcd".repeat(20));
    let check = format!("echo headcount-warning: {ticket} >&2; echo uses {ticket} >&2; false");
    let _candidate = voter.candidate_with(&["--check", &check]);
    let keys = || voter.agent.get("/v1/state").to_string();
    eventually("both are published", || keys().contains("warnings") && keys().contains("uses"));
    let keys = keys();
    assert!(keys.matches("[secret]").count() == 2 && !keys.contains("Abcd"), "{keys}");
}

#[test]
fn a_failed_handler_quotes_no_ticket_and_a_reply_keeps_it() {
    let folder = tempfile::tempdir().unwrap();
    let socket = format!("{}/socket", folder.path().display());
    let _agent = Agent::start("a", &["--socket", &socket]);
    let (agent, ticket) = (format!("--agent=unix:{socket}"), format!("hc1_{}", "Abcd".repeat(20)));
    for (name, format, ending, quote) in [
        ("raw", "raw", ">&2; false", "[secret]"),
        ("serf", "serf", "; false", "[secret]"),
        ("reply", "serf", "", &ticket),
    ] {
        let script = format!("echo uses {ticket} {ending}");
        let serve = ["serve", name, &agent, "--allow-plain", "--format", format];
        let mut handler =
            headcount_tests::spawn(&[], &[&serve[..], &["--", "sh", "-c", &script]].concat());
        handler.says("serving");
        let results = headcount(&["call", name, &agent, "--json"]).stdout;
        assert!(results.contains(&format!("uses {quote}")), "{results}");
    }
}

#[test]
fn a_name_in_the_form_of_a_key_is_redacted_only_if_no_member_has_it() {
    let agent = Agent::join("a", &[]);
    let member = Agent::join(HASH, &[&agent.gossip]);
    eventually("it joins", || agent.log().contains(&format!("{HASH} joined")));
    member.kill();
    let doctor = || headcount(&["doctor", "--agent", &agent.http]).stdout;
    eventually("doctor names it", || doctor().contains(&format!("forget '{HASH}' --agent")));
    assert!(!(doctor() + &agent.log()).contains("[secret]"));
    assert_refused(&["explain", OTHER_HASH, "--agent", &agent.http], &["member [secret]"]);
}

#[test]
fn the_state_and_the_history_go_to_the_targets_of_their_links() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    std::fs::create_dir(path("disk")).unwrap();
    let flags = ["state", "history"].map(|name| {
        std::os::unix::fs::symlink(format!("disk/{name}"), path(name)).unwrap();
        format!("--{name}={}", path(name).display())
    });
    let agent = Agent::start("a", &[&flags[0], &flags[1]]);
    eventually("both are written", || path("disk/state").exists() && path("disk/history").exists());
    assert_eq!(headcount(&["drain", "--persist", "--agent", &agent.http]).code, Some(0));
    assert!(
        path("state").is_symlink()
            && path("history").is_symlink()
            && path("state.drained").exists()
    );
}

#[test]
fn an_error_names_a_flag_of_one_word_as_typed() {
    assert_refused(&["agent", "--bind", "127.0.0.1:0", "--fanout", "0"], &["error: --fanout: "]);
}

#[test]
fn an_endless_value_is_refused_with_the_limit() {
    let endless = std::fs::File::open("/dev/zero").unwrap();
    let set = headcount_tests::program_command()
        .args(["state", "set", "k", "-"])
        .stdin(endless)
        .output()
        .unwrap();
    let limit = headcount::store::Limits::default().value_bytes;
    assert!(
        String::from_utf8_lossy(&set.stderr).contains(&format!("exceeds {limit} bytes")),
        "{set:?}"
    );
}

#[cfg(feature = "system-tests")]
#[test]
fn the_log_on_a_terminal_respects_no_color() {
    // The agent logs its address, and then refuses the state file.
    let agent = format!(
        "{:?} agent --bind 127.0.0.1:0 --http 127.0.0.1:0 --socket off --state /dev/null",
        headcount_tests::program()
    );
    for no_color in ["", "1"] {
        let mut script = std::process::Command::new("script");
        script.args(["-qc", &agent, "/dev/null"]).envs([("TERM", "xterm"), ("NO_COLOR", no_color)]);
        let shown = String::from_utf8(script.output().unwrap().stdout).unwrap();
        assert_eq!(
            (shown.contains("INFO"), shown.contains('\x1b')),
            (true, no_color.is_empty()),
            "{shown}"
        );
    }
}
