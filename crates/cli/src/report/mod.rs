//! `headcount report`: the reliability of the members, as a running agent recorded it.

mod page;
mod text;

use std::fs;
use std::path::{Path, PathBuf};

use headcount::view::{ReportView, View};
use hyper::Method;

use crate::client::{Agent, DEADLINE};
use crate::failure::Failure;
use crate::output;
use crate::show::summary::doubt;
use crate::show::terminal::Terminal;

/// The flags of `headcount report`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    agent: Agent,

    /// Prints only this member, with its last events
    #[arg(long, value_name = "NAME")]
    member: Option<String>,

    #[command(flatten)]
    form: Form,
}

/// Output format of a report.
#[derive(clap::Args)]
pub struct Form {
    /// Prints one JSON document instead of a table
    #[arg(long)]
    json: bool,

    /// Writes a self-contained HTML page and prints its path
    #[arg(long, value_name = "FILE", conflicts_with = "json")]
    html: Option<PathBuf>,
}

/// Prints the agent's report.
///
/// # Errors
/// No agent answers, it does not know the member, or the page cannot be written.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let path = if args.member.is_some() { "/v1/report?events=true" } else { "/v1/report" };
    let report: ReportView = args.agent.ask(Method::GET, path, DEADLINE).await?;
    let report = match &args.member {
        None => report,
        Some(name) => report.of_member(name).ok_or_else(|| {
            let flags = args.agent.flags();
            let problem = format!(
                "the agent has no history of this member; `headcount report --json{flags}` lists all members"
            );
            Failure::input(format!("--member {name}"), problem)
        })?,
    };
    if args.form.is_text() {
        let view: View = args.agent.get("/v1/view").await?;
        doubt(&view, &Terminal::now()).map_or(Ok(()), |doubt| output::line(&doubt))?;
    }
    args.form.show(&report)
}

impl Form {
    /// Prints or writes a report in this format.
    ///
    /// # Errors
    /// The page cannot be written.
    pub fn show(&self, report: &ReportView) -> Result<(), Failure> {
        match &self.html {
            Some(file) => write_page(file, report),
            None if self.json => output::json(report),
            None => output::line(&text::report(report, &Terminal::now())),
        }
    }

    fn is_text(&self) -> bool {
        !self.json && self.html.is_none()
    }

    /// Whether the format is JSON.
    pub fn is_json(&self) -> bool {
        self.json
    }
}

fn write_page(file: &Path, report: &ReportView) -> Result<(), Failure> {
    fs::write(file, page::html(report)).map_err(|error| {
        let problem = format!("cannot be written: {error}; name another file");
        Failure::input(format!("--html {}", file.display()), problem)
    })?;
    output::line(&file.display().to_string())
}
