//! The format of the maps file: a line of JSON, and then a log of pages. All functions may block.
//!
//! A page is a `StoreMessage` of the protocol. Before it stand its length and the complement of
//! that length as 32 bits each, and its XXH3 hash as 64 bits, all little-endian. The complement
//! tells a damaged length from a page that a crash has cut short.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use headcount_store::Message;
use headcount_wire::{decode_store_message, encode_store_message};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::room;
use crate::files::replace::{self, Draft};

const VERSION: u32 = 1;

/// No header and no page is this large.
const PART_BYTES_MAX: u32 = 1 << 20;

const PAGE_HEAD_BYTES: usize = 16;

/// The first line of the file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Header {
    maps_version: u32,
    cluster: String,
    /// The fingerprints of the node's encryption keys.
    pub(super) keys: Vec<String>,
}

impl Header {
    pub(super) fn new(cluster: &str, keys: &[String]) -> Header {
        Header { maps_version: VERSION, cluster: cluster.to_owned(), keys: keys.to_vec() }
    }

    pub(super) fn has_one_of(&self, keys: &[String]) -> bool {
        self.keys.iter().any(|key| keys.contains(key))
    }
}

/// What is at the path of a maps file.
#[derive(Debug)]
pub(super) enum Opened {
    Nothing,
    File(MapFile),
    /// A file of no use, and the reason.
    Unusable(&'static str),
}

/// The open file. Its lock keeps a second writer away.
#[derive(Debug)]
pub(super) struct MapFile {
    file: File,
    pub(super) header: Header,
    /// The end of the last whole page. `None` until the file has been read.
    end: Option<u64>,
    /// Why the file has more than the node restores, which a new file would destroy.
    pub(super) must_be_kept: Option<&'static str>,
    /// Whether an append would destroy that too.
    pub(super) is_damaged: bool,
    /// Whether its timestamps are too far ahead of the node's clock to load it at once.
    pub(super) is_ahead: bool,
}

impl MapFile {
    /// Opens and locks the file, and reads its header.
    pub(super) fn open(path: &Path, cluster: &str) -> io::Result<Opened> {
        match path.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Opened::Nothing),
            Ok(metadata) if !metadata.is_file() => {
                return Err(io::Error::other("it is not a regular file"));
            }
            metadata => _ = metadata?,
        }
        // A read-only disk still gives its maps.
        let file = replace::open_resolved(path, File::options().read(true).write(true))
            .or_else(|_| replace::open_resolved(path, File::options().read(true)))?;
        // Not every file system has locks.
        if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(io::Error::other("another node uses it"));
        }

        let mut line = Vec::new();
        BufReader::new(&file).take(PART_BYTES_MAX.into()).read_until(b'\n', &mut line)?;
        let header = serde_json::from_slice::<Header>(&line).ok();
        Ok(match header.filter(|header| header.maps_version == VERSION && line.ends_with(b"\n")) {
            None => Opened::Unusable("is damaged, or has the format of a newer release"),
            Some(header) if header.cluster != cluster => Opened::Unusable("is of another cluster"),
            Some(header) => Opened::File(MapFile {
                file,
                header,
                end: None,
                must_be_kept: None,
                is_damaged: false,
                is_ahead: false,
            }),
        })
    }

    /// Writes a new file, and lets it replace the one at `path`, unless `write` fails or returns
    /// false. `owner` is that of [`Draft::set_owner`].
    pub(super) fn create(
        (path, owner): (&Path, Option<u32>),
        header: Header,
        write: impl FnOnce(&mut File) -> io::Result<bool>,
    ) -> io::Result<Option<MapFile>> {
        let mut draft = Draft::with_fixed_name(path, Draft::PRIVATE)?;
        draft.set_owner(owner);
        let _ = draft.file.try_lock();
        draft.file.write_all(format!("{}\n", serde_json::to_string(&header)?).as_bytes())?;
        if !write(&mut draft.file)? {
            return Ok(None);
        }
        let end = Some(draft.file.stream_position()?);
        let file = draft.commit()?;
        let _ = replace::sync_folder_of(path);
        Ok(Some(MapFile {
            file,
            header,
            end,
            must_be_kept: None,
            is_damaged: false,
            is_ahead: false,
        }))
    }

    /// The size up to the last whole page, once the file has been read.
    pub(super) fn bytes(&self) -> u64 {
        self.end.unwrap_or(0)
    }

    /// False if somebody has removed, replaced or shortened the file, so that an append would be
    /// lost.
    pub(super) fn is_at(&self, path: &Path) -> bool {
        let (Ok(open), Ok(named)) = (self.file.metadata(), fs::metadata(path)) else {
            return false;
        };
        (open.len(), open.modified().ok()) == (named.len(), named.modified().ok())
            && open.len() >= self.bytes()
    }

    /// Passes on all pages, up to a damaged one. An incomplete last page is what a crash leaves,
    /// and no damage.
    pub(super) fn read(&mut self, mut each: impl FnMut(Message)) -> io::Result<()> {
        self.file.rewind()?;
        let mut reader = BufReader::new(&self.file);
        let mut end = reader.skip_until(b'\n')? as u64;
        let is_damaged = loop {
            match read_page(&mut reader) {
                Ok(Some((page, bytes))) => {
                    end += bytes;
                    each(page);
                }
                Ok(None) => break true,
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => break false,
                Err(error) => return Err(error),
            }
        };
        self.must_be_kept = is_damaged.then_some("is damaged after its last good page");
        (self.end, self.is_damaged) = (Some(end), is_damaged);
        Ok(())
    }

    /// Finds the last whole page, unless it is known.
    pub(super) fn find_end(&mut self) -> io::Result<()> {
        if self.end.is_none() { self.read(drop) } else { Ok(()) }
    }

    /// Copies the file to `PATH.unused-N`, and returns that name. A rename would leave the
    /// whole pages without a file until the next save.
    pub(super) fn keep_copy(&mut self, path: &Path) -> io::Result<PathBuf> {
        let unused = replace::keep_as_unused(path, |unused| self.copy(path, unused))?;
        (self.must_be_kept, self.is_damaged) = (None, false);
        Ok(unused)
    }

    /// As [`MapFile::keep_copy`], just before the file is replaced. This takes no room, if the file
    /// system has hard links.
    pub(super) fn keep_link(&self, path: &Path) -> io::Result<PathBuf> {
        replace::keep_as_unused(path, |unused| {
            fs::remove_file(unused)?;
            fs::hard_link(path, unused).or_else(|_| self.copy(path, unused))
        })
    }

    fn copy(&self, path: &Path, to: &Path) -> io::Result<()> {
        let bytes = self.file.metadata()?.len();
        room::check(&self.file, bytes, bytes)?;
        fs::copy(path, to).and_then(|_| replace::sync(&File::open(to)?, File::sync_all))
    }

    /// Lets `write` add pages after the last whole one, and returns its result.
    pub(super) fn append<T>(
        &mut self,
        write: impl FnOnce(&mut File) -> io::Result<T>,
    ) -> io::Result<T> {
        self.find_end()?;
        self.file.set_len(self.bytes())?;
        self.file.seek(SeekFrom::End(0))?;
        let result = write(&mut self.file)
            .and_then(|it| replace::sync(&self.file, File::sync_data).map(|()| it));
        // The next append would overwrite these pages, so they would only take room.
        let result = result.inspect_err(|_| _ = self.file.set_len(self.bytes()))?;
        self.end = Some(self.file.stream_position()?);
        Ok(result)
    }
}

fn page_head(page: &[u8]) -> Vec<u8> {
    let len = page.len() as u32;
    [&len.to_le_bytes()[..], &(!len).to_le_bytes(), &xxh3_64(page).to_le_bytes()].concat()
}

fn encode_page(page: &Message) -> Vec<u8> {
    let page = encode_store_message(page);
    [page_head(&page), page].concat()
}

/// Returns the size of the page in the file. Fails if the disk would have too little room left.
pub(super) fn write_page(file: &mut File, page: &Message) -> io::Result<usize> {
    let bytes = encode_page(page);
    let file_bytes = file.stream_position()? + bytes.len() as u64;
    room::check(file, bytes.len() as u64, file_bytes)?;
    file.write_all(&bytes).map(|()| bytes.len())
}

/// The next page and its size in the file. `None` if it is damaged.
fn read_page(reader: &mut impl Read) -> io::Result<Option<(Message, u64)>> {
    let mut head = [0; PAGE_HEAD_BYTES];
    reader.read_exact(&mut head)?;
    let [len, complement] =
        [0, 4].map(|at| u32::from_le_bytes(std::array::from_fn(|byte| head[at + byte])));
    if len != !complement || len > PART_BYTES_MAX {
        return Ok(None);
    }
    let mut bytes = vec![0; len as usize];
    reader.read_exact(&mut bytes)?;
    let page = (page_head(&bytes) == head).then(|| decode_store_message(&bytes).ok()).flatten();
    Ok(page.map(|page| (page, (PAGE_HEAD_BYTES + bytes.len()) as u64)))
}

#[cfg(test)]
mod tests {
    use headcount_store::{MapName, SharedEntry, Update};

    use super::*;

    const HEADER: &[u8] = b"{\"maps_version\":1,\"cluster\":\"c\",\"keys\":[\"plain\"]}\n";

    fn page(key: &str) -> Message {
        let map = MapName { name: "m".into(), lifetime_s: 0 };
        let entry = SharedEntry { map, key: key.into(), written_ms: 7, value: Some("v".into()) };
        Message { updates: vec![Update::Entry(entry)], ..Message::default() }
    }

    /// A file with two pages, and the size of one.
    fn sample() -> (Vec<u8>, usize) {
        let [a, b] = ["a", "b"].map(|key| encode_page(&page(key)));
        ([HEADER, &a, &b].concat(), a.len())
    }

    /// The number of pages, and whether the file is damaged. `None` if it is unusable.
    fn read(bytes: &[u8]) -> Option<(usize, bool)> {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        fs::write(&path, bytes).unwrap();
        let Opened::File(mut file) = MapFile::open(&path, "c").unwrap() else { return None };
        let mut pages = Vec::new();
        file.read(|page| pages.push(page)).unwrap();
        assert_eq!(pages, [page("a"), page("b")][..pages.len()]);
        Some((pages.len(), file.must_be_kept.is_some()))
    }

    #[test]
    fn a_file_that_is_cut_at_any_byte_gives_its_whole_pages() {
        let (bytes, page_bytes) = sample();
        for len in 0..=bytes.len() {
            let pages = len.checked_sub(HEADER.len()).map(|rest| (rest / page_bytes, false));
            assert_eq!(read(&bytes[..len]), pages, "{len}");
        }
    }

    #[test]
    fn version_1_keeps_its_bytes() {
        let (bytes, page_bytes) = sample();
        let head = b"\x0d\x00\x00\x00\xf2\xff\xff\xff\x89\x58\xdc\x47\xf1\xc4\x6d\x21";
        let page = b"\x4a\x0b\x0a\x01m\x1a\x01a\x20\x07\x2a\x01v";
        assert_eq!(bytes[HEADER.len()..][..page_bytes], [&head[..], page].concat());
    }

    #[test]
    fn any_flipped_bit_in_a_page_is_a_damage() {
        let (bytes, page_bytes) = sample();
        for bit in 0..2 * page_bytes * 8 {
            let mut damaged = bytes.clone();
            damaged[HEADER.len() + bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read(&damaged), Some((bit / 8 / page_bytes, true)), "{bit}");
        }
    }

    #[test]
    fn another_cluster_or_version_is_unusable() {
        for (old, new) in [("\"c\"", "\"d\""), (":1", ":2")] {
            assert_eq!(read(str::from_utf8(HEADER).unwrap().replace(old, new).as_bytes()), None);
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_new_file_is_private_and_locked() {
        use std::os::unix::fs::PermissionsExt;

        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("maps");
        let header = Header::new("c", &["plain".to_owned()]);
        let _file = MapFile::create((&path, None), header, |_| Ok(true)).unwrap();
        assert_eq!(fs::read(&path).unwrap(), HEADER);
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(MapFile::open(&path, "c").unwrap_err().to_string().contains("another node"));
    }
}
