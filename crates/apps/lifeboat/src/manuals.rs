//! `man-pages`: the command line, described for `man`.

use crate::report::{Exit, Failure};
use clap::Command;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Write a man page for each command
///
/// Example:
///   lifeboat man-pages /usr/local/share/man/man1
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ManPagesArgs {
    /// Output directory
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

impl ManPagesArgs {
    pub(crate) fn run(self, commands: Command) -> Result<(), Failure> {
        let mut commands = commands.disable_help_subcommand(true);
        commands.build();
        fs::create_dir_all(&self.folder)
            .and_then(|()| write_pages(&commands, &self.folder))
            .map_err(|error| {
                let message = format!("cannot write the man pages to {}", self.folder.display());
                Failure::caused(Exit::Failed, message, &error, "specify a writable directory")
            })
    }
}

/// Writes the page of a command that is built, and those of the commands below it.
fn write_pages(command: &Command, folder: &Path) -> io::Result<()> {
    let page = clap_mangen::Man::new(command.clone())
        .source(concat!("lifeboat ", env!("CARGO_PKG_VERSION")))
        .manual("Lifeboat");
    let mut roff = Vec::new();
    page.render(&mut roff)?;
    // Examples keep their lines, so that they can be copied.
    let roff = String::from_utf8_lossy(&roff).replace("\n.PP\nExample:\n", "\n.SH EXAMPLE\n.nf\n");
    fs::write(folder.join(page.get_filename()), roff)?;
    let mut visible = command.get_subcommands().filter(|below| !below.is_hide_set());
    visible.try_for_each(|below| write_pages(below, folder))
}
