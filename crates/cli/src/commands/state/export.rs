//! `headcount state export`: writes all shared maps to a backup.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use headcount::internal::replace::{self, Draft};

use super::backup::Writer;
use super::progress::Progress;
use crate::api::backup::MapEntry;
use crate::client::list::Sink;
use crate::client::source::SourceArgs;
use crate::failure::Failure;
use crate::output;
use crate::show::format::plural;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// The file to write. `-` writes to the standard output
    file: PathBuf,
}

struct Export {
    file: PathBuf,
    writer: Writer<BufWriter<Box<dyn Write + Send>>>,
    progress: Progress,
}

impl Sink<MapEntry> for Export {
    fn push(&mut self, entry: MapEntry) -> Result<(), Failure> {
        self.writer.push(&entry).map_err(|error| failure(&self.file, error))?;
        self.progress.show(|| format!("written: {}", plural(self.writer.entries, "key")));
        Ok(())
    }
}

pub(super) async fn run(Args { source, file }: Args) -> Result<(), Failure> {
    let source = source.open().await?;
    let failed = |error| failure(&file, error);
    let (out, draft) = open(&file).map_err(failed)?;
    let writer = Writer::new(BufWriter::new(out));
    let export = Export { file: file.clone(), writer, progress: Progress::start() };
    let mut writer = source.export(export).await?.writer;
    writer.finish().map_err(failed)?;

    let summary = format!("exported {}", plural(writer.entries, "key"));
    let Some((draft, target)) = draft else {
        // The standard output may have the backup.
        output::note(&summary);
        return Ok(());
    };
    draft.commit().map_err(failed)?;
    // Some file systems cannot sync a folder.
    let _ = replace::sync_folder_of(&target);
    output::line(&summary)
}

/// A draft, and the file that it replaces.
type Replacement = (Draft, PathBuf);

/// A regular file is replaced only by a whole backup. A pipe or a device is written directly.
fn open(file: &Path) -> io::Result<(Box<dyn Write + Send>, Option<Replacement>)> {
    if file.as_os_str() == "-" {
        output::make_private(io::stdout());
        return Ok((Box::new(io::stdout()), None));
    }
    if output::is_device(file) {
        let device = File::options().append(true).open(file)?;
        output::make_private(&device);
        return Ok((Box::new(device), None));
    }
    let (target, owner) = replace::resolve_with_owner(file)?;
    if target.metadata().is_ok_and(|found| !found.is_file()) {
        return Ok((Box::new(replace::open_resolved(&target, File::options().write(true))?), None));
    }
    let draft = Draft::new(&target, Draft::PRIVATE)?;
    draft.set_owner(owner);
    Ok((Box::new(draft.file.try_clone()?), Some((draft, target))))
}

fn failure(file: &Path, error: io::Error) -> Failure {
    if file.as_os_str() == "-" {
        return error.into();
    }
    let remedy = replace::mount_remedy(&error)
        .unwrap_or("name a file in a folder that has room, and that this user can write");
    Failure::input(file.display(), format!("{error}; {remedy}"))
}
