//! `recover receive` and `recover digest`: what `recover` runs on a host, to take a database that comes compressed, and to look
//! whether the program there is whole.

use crate::{output, report::Failure};
use std::path::PathBuf;

/// Decompress stdin to a new file and print the SHA-256 of the received data (internal)
#[derive(Debug, clap::Args)]
pub(crate) struct ReceiveArgs {
    /// Output file
    file: PathBuf,
}

impl ReceiveArgs {
    pub(super) fn run(self) -> Result<(), Failure> {
        let sha256 = recover::unpack_to_file(std::io::stdin().lock(), &self.file)?;
        output::print_result(&format!("{sha256}\n"))
    }
}

/// Print the SHA-256 of a file (internal)
#[derive(Debug, clap::Args)]
pub(crate) struct DigestArgs {
    /// Input file
    file: PathBuf,
}

impl DigestArgs {
    pub(super) fn run(self) -> Result<(), Failure> {
        let sha256 = recover::sha256_of_file(&self.file)?;
        output::print_result(&format!("{sha256}\n"))
    }
}
