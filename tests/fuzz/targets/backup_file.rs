//! A backup is refused, or its entries survive an export and a second import.

#![no_main]

use std::fs;

use headcount_fuzz::seed;

const UNIX_MS: u64 = 1_800_000_000_000;

const BACKUP: &str = r#"{"format":"headcount-backup","version":1}
{"map":"jobs","lifetime_s":null,"key":"mail","value":"hourly\n","written_ms":1799507750260}
{"map":"jobs","lifetime_s":null,"key":"raw","value_base64":"AP8=","written_ms":1}
{"map":"silences","lifetime_s":60,"key":"quiet","value":"ops","written_ms":1799999999000}
{"end":true,"entries":3}
"#;

fn seeds() -> [Vec<u8>; 2] {
    let utf16 = format!("\u{feff}{BACKUP}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let seeds = [BACKUP.into(), utf16];
    assert!(seeds.iter().all(|it: &Vec<u8>| copy(it) == Some(BACKUP.into())), "the seeds are read");
    seeds
}

fn copy(contents: &[u8]) -> Option<Vec<u8>> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, contents).unwrap();
    headcount_cli::copy_backup(file.path(), UNIX_MS)
}

libfuzzer_sys::fuzz_target!(
    init: seed("backup_file", seeds()),
    |input: &[u8]| {
        let Some(exported) = copy(input) else { return };
        assert_eq!(copy(&exported), Some(exported));
    }
);
