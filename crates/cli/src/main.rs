//! The program. See the library of this crate.

use std::process::ExitCode;

fn main() -> ExitCode {
    headcount_cli::set_commit(headcount_commit::commit!());
    headcount_cli::main()
}
