//! The shipped templates, checked by the programs that read their files.

use std::process::Command;

use headcount_tests::{Agent, eventually, headcount, skip};
use serde_json::{Value, json};

use super::{Folder, set_tags};

const FILES: [(&str, &str); 3] =
    [("nginx", "api.servers"), ("haproxy", "api.cfg"), ("prometheus", "api.json")];

/// Each program with its arguments, and the configuration that it reads as `conf`.
const CHECKS: [(&str, &str); 3] = [
    (
        "nginx -t -e stderr -p . -c conf",
        "pid pid; events {} http { access_log off; upstream api { include api.servers; } }",
    ),
    (
        "haproxy -c -f conf -f api.cfg",
        "defaults\n mode http\n timeout connect 1s\n timeout client 1s\n timeout server 1s\n \
         default-server check\nfrontend web\n bind 127.0.0.1:27950\n default_backend api\n",
    ),
    (
        "promtool check config conf",
        "scrape_configs: [{job_name: api, file_sd_configs: [{files: [api.json]}]}]",
    ),
];

fn assert_accepted(folder: &Folder) {
    for (line, configuration) in CHECKS {
        folder.write("conf", configuration);
        let (program, arguments) = line.split_once(' ').expect("arguments");
        let mut command = Command::new(program);
        match command.args(arguments.split(' ')).current_dir(&folder.0).output() {
            Ok(output) => assert!(output.status.success(), "{line}: {output:?}"),
            Err(_) => skip(format!("{program} (.ci/install installs it)")),
        }
    }
}

/// The lines of a file without comments.
fn settings(folder: &Folder, name: &str) -> Vec<String> {
    let text = folder.read(name);
    text.lines().filter(|line| !line.starts_with('#')).map(|line| line.trim().to_owned()).collect()
}

#[cfg(feature = "system-tests")]
#[test]
fn the_shipped_templates_print_valid_addresses_that_their_programs_accept() {
    let folder = Folder::new();
    let a = folder.agent(&["--tag", "http=:8080"]);
    let tags = [("b", "[::1]:81"), ("c", "127.0.0.1:8080"), ("d", "127.0.0.1:82; weight=9")];
    let others = tags.map(|(name, address)| {
        Agent::start(name, &["--seed", &a.gossip, "--tag", &format!("http=\"{address}\"")])
    });
    let _watchers = FILES.map(|(template, file)| {
        let flags =
            format!("--address-tag http --allow-empty --template {template} --write {file}");
        folder.watch(&flags, "")
    });
    let targets = || serde_json::from_str::<Value>(&folder.read("api.json")).unwrap_or_default();
    folder.wait_for("watch.log", "leaving out 1 member (d)");
    let haproxy = [
        "backend api",
        "option redispatch 1",
        "server 127.0.0.1:8080 127.0.0.1:8080",
        "server ::1:81 [::1]:81",
    ];
    eventually("all files have both addresses", || {
        settings(&folder, "api.servers") == ["server 127.0.0.1:8080;", "server [::1]:81;"]
            && settings(&folder, "api.cfg") == haproxy
            && targets() == json!([{"targets": ["127.0.0.1:8080", "[::1]:81"]}])
    });
    assert_accepted(&folder);

    others.iter().chain([&a]).for_each(|agent| set_tags(agent, &json!({"http": null})));
    eventually("all files are empty", || {
        settings(&folder, "api.servers") == ["server 127.0.0.1:65535 down;"]
            && settings(&folder, "api.cfg") == ["backend api", "option redispatch 1"]
            && targets() == json!([{"targets": []}])
    });
    assert_accepted(&folder);
}

#[test]
fn a_printed_template_fails_without_an_address_tag() {
    let folder = Folder::new();
    let _a = folder.agent(&[]);
    for (template, file) in FILES {
        folder.write("own.j2", &headcount(&["watch", "--print-template", template]).stdout);
        let _watcher = folder.watch(&format!("--template own.j2 --write {file}"), "");
        folder.wait_for("watch.log", &format!("{file} is left as it is: the template failed"));
        assert!(!folder.path(file).exists());
    }
}

#[test]
fn a_printed_template_works_as_a_file() {
    let folder = Folder::new();
    let printed = headcount(&["watch", "--print-template", "nginx"]).stdout;
    folder.write("own.j2", &printed.replace("}};", "}} weight=2;"));
    let _a = folder.agent(&["--tag", "http=:80"]);
    let _watcher = folder.watch("--address-tag http --template own.j2 --write api.servers", "");
    folder.wait_for("api.servers", "\nserver 127.0.0.1:80 weight=2;\n");
}

#[test]
#[cfg(target_os = "linux")]
fn a_template_that_exceeds_a_limit_fails_and_the_file_stays() {
    let folder = Folder::new();
    let _a = folder.agent(&[]);
    let doubling = "{% set it = namespace(text='x') %}\
        {% for _ in range(30) %}{% set it.text = it.text ~ it.text %}{% endfor %}{{ it.text | length }}";
    let deep = format!("{{{{ members{} }}}}", "|e".repeat(300_000));
    for (source, code, hint) in [
        (doubling, 1, "512 MiB"),
        ("{{ 'x' | indent(2000000000) }}", 1, "512 MiB"),
        ("{{ 'x' * 70000000 }}", 1, "64 MiB"),
        (&deep, 2, "nested too deeply"),
    ] {
        folder.write("own.j2", source);
        folder.write("list", "old");
        folder.write("watch.log", "");
        assert_eq!(folder.watch("--once --template own.j2 --write list", "").wait(), Some(code));
        folder.wait_for("watch.log", hint);
        assert_eq!(folder.read("list"), "old");
    }
}

#[test]
fn a_file_named_like_a_shipped_template_is_used_only_by_its_path() {
    let folder = Folder::new();
    let _agent = folder.agent(&[]);
    folder.write("hosts", "own template\n");
    for (template, file, beginning) in
        [("hosts", "shipped", "# Written by `headcount watch`"), ("./hosts", "own", "own template")]
    {
        let _watcher = folder.watch(&format!("--once --template {template} --write {file}"), "");
        folder.wait_for(file, beginning);
    }
}
