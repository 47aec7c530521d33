//! Opens a voter's file, and checks whom it belongs to.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use headcount::internal::replace;
use rand::TryRng;
use rand::rngs::SysRng;
use serde::{Deserialize, Serialize};

use crate::age::AGE_KEY;
use crate::disk::Disk;
use crate::storage::Machine;
use crate::voters::Voters;

/// The format version of the file. Files of release 0.1.0 have none.
const FORMAT: u32 = 1;

const FILE_NAME: &str = "arbiter.redb";

const IDENTITY: &str = "identity";

/// Why a voter does not start.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Its name is not in the list.
    #[error("{name} is none of the voters {voters}")]
    NotListed {
        /// Its name.
        name: String,
        /// The list.
        voters: Voters,
    },
    /// Its file cannot be used.
    #[error("cannot use the file {file} of this voter: {source}")]
    File {
        /// The file.
        file: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Its directory belongs to another voter, or was created with another list of voters.
    #[error(
        "{file} belongs to {owner}; give each voter its own directory. If you have corrected this voter's list to match \
         the other voters, delete the file. For a new list, see \"Changing the voters\" in docs/leaders.md"
    )]
    Foreign {
        /// The file.
        file: PathBuf,
        /// The voter and the list that the file names.
        owner: String,
    },
    /// A newer release has written its file.
    #[error(
        "{file} has format {format}, and this release knows formats up to {known}: start the newer release again; or \
         move the file away, and the other voters give this one their log", known = FORMAT
    )]
    Newer {
        /// The file.
        file: PathBuf,
        /// Its format.
        format: u32,
    },
}

/// Shows the message, because `?` in `main` prints this form.
impl std::fmt::Debug for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// Identifies the voter that owns a file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The Raft node id, chosen at random when the file is created.
    pub(crate) id: u64,
    pub(crate) name: String,
    voters: Vec<String>,
}

/// The open file of a voter.
pub(crate) struct VoterFile {
    pub(crate) file: PathBuf,
    pub(crate) disk: Disk,
    pub(crate) identity: Identity,
    pub(crate) age: Option<Duration>,
}

impl VoterFile {
    /// Opens or creates the file, and checks that it belongs to this voter.
    pub(crate) async fn open(
        name: &str,
        voters: &Voters,
        directory: &Path,
    ) -> Result<VoterFile, StartError> {
        if !voters.names.iter().any(|voter| voter == name) {
            return Err(StartError::NotListed { name: name.to_owned(), voters: voters.clone() });
        }
        let file = directory.join(FILE_NAME);
        let failed = |source| StartError::File { file: file.clone(), source };
        let new = Identity {
            id: SysRng.try_next_u64().map_err(|error| failed(io::Error::other(error)))?,
            name: name.to_owned(),
            voters: voters.names.clone(),
        };
        let opened = tokio::task::spawn_blocking({
            let file = file.clone();
            let new = new.clone();
            move || open(&file, &new)
        });
        let opened = opened.await.map_err(|error| failed(io::Error::other(error)))?;
        let (disk, identity, age) = match opened.map_err(|error| failed(to_io(error)))? {
            Opened::Voter { disk, identity, age } => (disk, identity, age),
            Opened::Newer(format) => return Err(StartError::Newer { file, format }),
        };
        if (&identity.name, &identity.voters) != (&new.name, &new.voters) {
            let Identity { name, voters, .. } = identity;
            let owner = format!("the voter {name} of {}", voters.join(", "));
            return Err(StartError::Foreign { file, owner });
        }
        Ok(VoterFile { file, disk, identity, age })
    }

    /// Opens the file, reads its snapshot, and closes it again.
    pub(crate) async fn check(
        name: &str,
        voters: &Voters,
        directory: &Path,
    ) -> Result<(), StartError> {
        let VoterFile { file, disk, .. } = VoterFile::open(name, voters, directory).await?;
        let read = tokio::task::spawn_blocking(move || {
            Machine::open(disk).map(drop).map_err(io::Error::other)
        });
        read.await
            .map_err(io::Error::other)
            .flatten()
            .map_err(|source| StartError::File { file, source })
    }
}

/// Opens the file of the running voter `id` again. Blocks.
pub(crate) fn reopen(disk: &Disk, id: u64) -> io::Result<()> {
    disk.reopen(IDENTITY, |identity: Identity| identity.id == id).map_err(to_io)
}

/// A file that another voter has open gets the kind `ResourceBusy`, since it is worth waiting for.
fn to_io(error: redb::Error) -> io::Error {
    match error {
        redb::Error::DatabaseAlreadyOpen => io::Error::new(io::ErrorKind::ResourceBusy, error),
        error => io::Error::other(error),
    }
}

/// The result of opening a voter's file.
enum Opened {
    Voter { disk: Disk, identity: Identity, age: Option<Duration> },
    Newer(u32),
}

fn open(file: &Path, new: &Identity) -> Result<Opened, redb::Error> {
    const FORMAT_KEY: &str = "format";
    let directory = file.parent().unwrap_or(Path::new(""));
    let target = replace::resolve(directory)?;
    // Not the target: a link to nothing may lead to a disk that is not mounted.
    std::fs::create_dir_all(directory)?;
    let disk = Disk::open(&target.join(FILE_NAME))?;
    if let Some(format) = disk.value(FORMAT_KEY)?.filter(|format| *format > FORMAT) {
        return Ok(Opened::Newer(format));
    }
    if let Some(identity) = disk.value(IDENTITY)? {
        let age = disk.value(AGE_KEY)?;
        return Ok(Opened::Voter { disk, identity, age });
    }
    disk.commit(|change| {
        change.set(FORMAT_KEY, &FORMAT)?;
        change.set(AGE_KEY, &Duration::ZERO)?;
        change.set(IDENTITY, new)
    })?;
    Ok(Opened::Voter { disk, identity: new.clone(), age: Some(Duration::ZERO) })
}
