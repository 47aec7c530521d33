//! `headcount report`: the reliability of the members, as a running node has recorded it.

mod page;
mod text;

use std::path::{Path, PathBuf};

use headcount::view::ReportView;

use crate::client::escape;
use crate::client::source::{Source, SourceArgs};
use crate::failure::Failure;
use crate::output;
use crate::show::summary::distrust;
use crate::show::terminal::Terminal;

/// The flags of `headcount report`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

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

/// Prints the report of an agent or a node.
///
/// # Errors
/// The source does not answer, it does not know the member, or the page cannot be written.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let view = source.view_for_text().await?;
    let flags = source.flags();
    let member = args.member.as_deref();
    let mut report: ReportView = match (&source, member) {
        (Source::Agent(agent), None) => agent.get("/v1/report?events=false").await?,
        (Source::Agent(agent), Some(name)) => {
            agent.get(&format!("/v1/report?events=true&member={}", escape(name))).await?
        }
        (Source::Node(node), _) => node.history(member).await?.report,
    };
    match member {
        None => report.members.iter_mut().for_each(|member| member.events.clear()),
        Some(name) => {
            report = report.of_member(name).ok_or_else(|| {
                let problem = format!(
                    "{} has no history of this member; `headcount report --json{flags}` lists all members",
                    view.node
                );
                Failure::input(format!("--member {name}"), problem)
            })?;
        }
    }
    if args.form.is_text() {
        distrust(&view, &Terminal::now()).map_or(Ok(()), |distrust| output::line(&distrust))?;
    }
    args.form.show_with_flags(&report, &flags)
}

impl Form {
    /// Prints or writes a report in this format.
    ///
    /// # Errors
    /// The page cannot be written.
    pub fn show(&self, report: &ReportView) -> Result<(), Failure> {
        self.show_with_flags(report, "")
    }

    /// `flags` select the source in a suggested command.
    fn show_with_flags(&self, report: &ReportView, flags: &str) -> Result<(), Failure> {
        match &self.html {
            Some(file) => write_page(file, report),
            None if self.json => output::json(report),
            None => output::line(&text::report(report, flags, &Terminal::now())),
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
    output::file(file, &page::html(report)).map_err(|error| {
        let problem = format!("cannot be written: {error}; name another file");
        Failure::input(format!("--html {}", file.display()), problem)
    })?;
    output::line(&file.display().to_string())
}
