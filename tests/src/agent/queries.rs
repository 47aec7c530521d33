//! Queries of a running agent, through the program or over HTTP.

use std::assert_matches;

use serde_json::Value;

use super::Agent;
use crate::commands::headcount;
use crate::eventually;
use crate::http::exchange;

impl Agent {
    /// The address of the HTTP API, for `--agent`: the port, or the socket if there is no port.
    pub fn api(&self) -> String {
        match &self.socket {
            Some(path) if self.http == "off" => format!("unix:{path}"),
            _ => self.http.clone(),
        }
    }

    /// What `headcount COMMAND --json` prints about this agent. `None` unless the exit code is 0.
    pub fn json(&self, command: &str) -> Option<Value> {
        let ended = headcount(&[command, "--json", "--agent", &self.api()]);
        (ended.code == Some(0)).then(|| ended.json())
    }

    /// The view that `headcount members --json` prints.
    pub fn view(&self) -> Value {
        let ended = headcount(&["members", "--agent", &self.api(), "--json"]);
        // Exit code 1: the agent's view cannot be trusted.
        assert_matches!(ended.code, Some(0 | 1), "{}", ended.stderr);
        ended.json()
    }

    /// Name, status and address of each member in the agent's view.
    pub fn members(&self) -> Vec<(String, String, String)> {
        let view = self.view();
        let text = |member: &Value, key: &str| member[key].as_str().expect(key).to_owned();
        let members = view["members"].as_array().expect("a list");
        members.iter().map(|m| (text(m, "name"), text(m, "status"), text(m, "address"))).collect()
    }

    /// Sends an HTTP request with an extra header. Returns the status and the body.
    pub fn request(&self, method: &str, path: &str, header: &str) -> (u16, String) {
        self.request_with_host(self.host(), method, path, header)
    }

    /// Sends an HTTP request with `host` in the `Host` header.
    pub fn request_with_host(
        &self,
        host: &str,
        method: &str,
        path: &str,
        header: &str,
    ) -> (u16, String) {
        let (status, _, body) = exchange(&self.api(), host, method, path, header, "");
        (status, body)
    }

    /// Sends an HTTP request with a body.
    pub fn send(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let (status, _, body) = exchange(&self.api(), self.host(), method, path, "", body);
        (status, body)
    }

    /// The JSON document at this path of the HTTP API.
    pub fn get(&self, path: &str) -> Value {
        let (status, text) = self.send("GET", path, "");
        assert_eq!(status, 200, "{}: {path}: {text}", self.name);
        serde_json::from_str(&text).expect("valid JSON")
    }

    /// The value of the metric `headcount_NAME_total`.
    pub fn counter(&self, name: &str) -> usize {
        let (metrics, name) =
            (self.send("GET", "/metrics", "").1, format!("headcount_{name}_total "));
        metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).expect("a counter")
    }

    /// Waits until each agent has sent this many further probes. An agent sends about one per
    /// period.
    pub fn await_probes(agents: &[Agent], count: usize) {
        let goals: Vec<usize> = agents.iter().map(|it| it.counter("probes") + count).collect();
        eventually("the agents have probed", || {
            agents.iter().zip(&goals).all(|(agent, goal)| agent.counter("probes") >= *goal)
        });
    }

    /// Creates or renews a session with this JSON body.
    pub fn put_session(&self, id: &str, body: &Value) {
        let path = format!("/v1/sessions/{id}");
        let (status, text) = self.send("PUT", &path, &body.to_string());
        assert!((200..300).contains(&status), "{}: {status} {text}", self.name);
    }

    /// The `Host` header that a browser or `curl` would send.
    fn host(&self) -> &str {
        if self.http == "off" { "localhost" } else { &self.http }
    }
}
