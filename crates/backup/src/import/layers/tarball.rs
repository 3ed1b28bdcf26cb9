//! The one snapshot in a tar archive, which scripts often pack together with certificates and manifests.

use super::{HeadKind, Layer, LayerError, Unwrapping, head_of, kind_of};
use std::{
    cell::Cell,
    io::{self, Cursor, Read},
};

/// What may stand between two files. The library holds long names and attributes in memory, whatever size they claim.
const HEADERS_BYTES_MAX: u64 = 1 << 20;

/// How many files an error names, and how much of each name.
const NAMES_MAX: usize = 5;
const NAME_CHARS_MAX: usize = 100;

pub(super) fn is_tar(head: &[u8]) -> bool {
    head.get(257..262) == Some(b"ustar")
}

impl Unwrapping<'_> {
    /// Copies the database out of the archive, and reads on to be sure that it is the only one.
    pub(super) fn copy_from_tar(&mut self, mut input: impl Read) -> Result<(), LayerError> {
        self.layers.push(Layer::Tar);
        let damaged = |source| LayerError::Damaged { layer: Layer::Tar, source };
        let allowance = Cell::new(HEADERS_BYTES_MAX);
        let mut archive =
            tar::Archive::new(LimitedReader { input: &mut input, allowance: &allowance });
        let (mut copied, mut names) = (None, Vec::new());
        for entry in archive.entries().map_err(damaged)? {
            let mut entry = entry.map_err(damaged)?;
            allowance.set(u64::MAX);
            let name = String::from_utf8_lossy(&entry.path_bytes())
                .escape_debug()
                .take(NAME_CHARS_MAX)
                .collect::<String>();
            let head = head_of(&mut entry).map_err(damaged)?;
            if kind_of(&head) != HeadKind::Database {
                io::copy(&mut entry, &mut io::sink()).map_err(damaged)?;
                names.push(name);
                names.truncate(NAMES_MAX);
            } else if let Some(first) = copied {
                return Err(LayerError::SeveralInTar { first, second: name });
            } else {
                self.copy(Cursor::new(head).chain(entry))?;
                copied = Some(name);
            }
            allowance.set(HEADERS_BYTES_MAX);
        }
        // The checksum of the compression around the archive comes last.
        io::copy(&mut input, &mut io::sink()).map_err(damaged)?;
        copied.map(drop).ok_or(LayerError::NoneInTar { names })
    }
}

/// A reader whose limit can be changed while the archive borrows it.
struct LimitedReader<'a, R> {
    input: R,
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(buffer)?;
        let left = self.allowance.get().checked_sub(read as u64);
        self.allowance.set(left.ok_or_else(|| io::Error::other("a header is too large"))?);
        Ok(read)
    }
}
