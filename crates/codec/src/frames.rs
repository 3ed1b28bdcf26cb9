//! zstd in independent frames of 4 MiB, so that several cores can compress at once.
//!
//! Our frames carry their content size and a checksum. `zstd -d` reads them as it reads any file, and the library's own decoder reads
//! them here, on a thread beside the one that digests and writes the content.
//!
//! * Any input is safe: a frame that needs a window above [`WINDOW_LOG_MAX`] is refused.
//! * Nothing at all is no zstd file: even an empty content has a frame.
//!
//! Each frame starts anew, which costs little at 4 MiB: the window of level 3 is 2 MiB.

use super::ordered::{self, ConsumerStopped, OrderedFeed};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::{panic, sync::mpsc, thread};
use zstd::zstd_safe::{
    self, CCtx, CParameter, DCtx, DParameter, ErrorCode, InBuffer, OutBuffer,
    zstd_sys::ZSTD_ErrorCode,
};

/// Content of each frame that we write, but for the last.
pub const FRAME_BYTES: usize = 4 << 20;

/// The largest window, as a power of two: `zstd` up to level 19 needs no larger one.
const WINDOW_LOG_MAX: u32 = 23;

/// How much content the decoder hands on at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// How far the decoder may run ahead of the writer.
const CHUNKS_WAITING_MAX: usize = 4;

/// Why bytes are not zstd frames. Offsets count compressed bytes.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum FrameError {
    /// Something else begins where a frame should.
    #[error("no zstd frame at offset {offset}")]
    NotZstd { offset: u64 },
    /// It ends in the middle.
    #[error("the zstd frame at offset {offset} is truncated at offset {end}")]
    CutShort { offset: u64, end: u64 },
    /// It needs more memory than we give.
    #[error("the zstd frame at offset {offset} needs a window of more than {max} bytes", max = 1 << WINDOW_LOG_MAX)]
    Window { offset: u64 },
    /// It needs a dictionary.
    #[error("the zstd frame at offset {offset} needs a dictionary")]
    Dictionary { offset: u64 },
    /// Its content or its checksum is wrong.
    #[error("the zstd frame at offset {offset} is damaged: {reason}")]
    Damaged { offset: u64, reason: &'static str },
}

/// What stops a pass over data: the data, or one of its ends.
#[derive(Debug, thiserror::Error)]
pub(super) enum PassError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("cannot read")]
    Read(#[source] io::Error),
    #[error("cannot write")]
    Write(#[source] io::Error),
    #[error("cannot compress: {0}")]
    Compress(&'static str),
    #[error("cannot start a thread")]
    Thread(#[from] io::Error),
    /// Only ever replaced by what the other side says.
    #[error("stopped")]
    Stopped,
}

impl From<ConsumerStopped> for PassError {
    fn from(ConsumerStopped: ConsumerStopped) -> Self {
        Self::Stopped
    }
}

/// Compresses all of `input`. `progress` is called with the bytes of content that were written so far.
pub(super) fn compress(
    input: &mut (impl Read + Send),
    output: &mut impl Write,
    level: i32,
    workers: usize,
    progress: &dyn Fn(u64),
) -> Result<(), PassError> {
    struct Compressed {
        frame: Result<Vec<u8>, ErrorCode>,
        content_bytes: u64,
    }
    let produce = |feed: &mut dyn OrderedFeed<Vec<u8>>| {
        let mut first = true;
        loop {
            let block = read_block(input).map_err(PassError::Read)?;
            let last = block.len() < FRAME_BYTES;
            if first || !block.is_empty() {
                feed.push(block)?;
            }
            if last {
                return Ok(());
            }
            first = false;
        }
    };
    let worker = || {
        let mut context = create_compressor(level);
        move |block: Vec<u8>| Compressed {
            frame: match &mut context {
                Ok(context) => compress_block(context, &block),
                Err(code) => Err(*code),
            },
            content_bytes: block.len() as u64,
        }
    };
    let mut done = 0;
    ordered::map_in_order(workers, produce, worker, |compressed| {
        let frame = compressed
            .frame
            .map_err(|code| PassError::Compress(zstd_safe::get_error_name(code)))?;
        output.write_all(&frame).map_err(PassError::Write)?;
        done += compressed.content_bytes;
        progress(done);
        Ok(())
    })
}

/// [`FRAME_BYTES`], or what is left.
fn read_block(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut block = Vec::with_capacity(FRAME_BYTES);
    input.take(FRAME_BYTES as u64).read_to_end(&mut block)?;
    Ok(block)
}

fn create_compressor(level: i32) -> Result<CCtx<'static>, ErrorCode> {
    let mut context = CCtx::create();
    context.set_parameter(CParameter::CompressionLevel(level))?;
    context.set_parameter(CParameter::ChecksumFlag(true))?;
    context.set_parameter(CParameter::ContentSizeFlag(true))?;
    Ok(context)
}

fn compress_block(context: &mut CCtx<'_>, block: &[u8]) -> Result<Vec<u8>, ErrorCode> {
    let mut frame = Vec::with_capacity(zstd_safe::compress_bound(block.len()));
    context.compress2(&mut frame, block)?;
    // Some may wait for a slow store: they need not hold what they could have grown to.
    frame.shrink_to_fit();
    Ok(frame)
}

/// Decompresses all of `input`. `progress` is called with the bytes of content that were written so far.
pub(super) fn decompress(
    input: &mut (impl Read + Send),
    output: &mut impl Write,
    workers: usize,
    progress: &dyn Fn(u64),
) -> Result<(), PassError> {
    let mut done = 0;
    let write = |chunk: Vec<u8>| {
        output.write_all(&chunk).map_err(PassError::Write)?;
        done += chunk.len() as u64;
        progress(done);
        Ok(())
    };
    if workers <= 1 {
        return decode_chunks(input, write);
    }
    let (sender, chunks) = mpsc::sync_channel(CHUNKS_WAITING_MAX);
    let send = move |chunk| sender.send(chunk).map_err(|_| PassError::Stopped);
    thread::scope(|scope| {
        let decoder = thread::Builder::new().name("codec-input".to_owned());
        let decoder = decoder.spawn_scoped(scope, || decode_chunks(input, send))?;
        // The receiver is gone after this statement, which stops the decoder if writing has failed.
        let written = chunks.into_iter().try_for_each(write);
        written.and(decoder.join().unwrap_or_else(|panic| panic::resume_unwind(panic)))
    })
}

fn decode_chunks(
    input: impl Read,
    mut hand_on: impl FnMut(Vec<u8>) -> Result<(), PassError>,
) -> Result<(), PassError> {
    let mut input = BufReader::with_capacity(CHUNK_BYTES, input);
    let mut context = DCtx::create();
    context
        .set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX))
        .expect("zstd knows this window");
    let (mut frame_start, mut offset) = (0, 0);
    loop {
        // zstd leaves the last byte of a frame unread until all of its content is out, so nothing is held back at the end of the input.
        let mut stored = match input.fill_buf() {
            Ok([]) if offset > 0 && offset == frame_start => return Ok(()),
            Ok([]) => return Err(FrameError::CutShort { offset: frame_start, end: offset }.into()),
            Ok(bytes) => InBuffer::around(bytes),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(PassError::Read(error)),
        };
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let wanted = context.decompress_stream(&mut OutBuffer::around(&mut chunk), &mut stored);
        let wanted = wanted.map_err(|code| explain_error(code, frame_start))?;
        let read = stored.pos();
        input.consume(read);
        offset += read as u64;
        if wanted == 0 {
            frame_start = offset;
        }
        if !chunk.is_empty() {
            hand_on(chunk)?;
        }
    }
}

fn explain_error(code: ErrorCode, offset: u64) -> FrameError {
    // zstd's functions return the number of an error negated.
    let is = |known: ZSTD_ErrorCode| code.wrapping_neg() == known as usize;
    if is(ZSTD_ErrorCode::ZSTD_error_prefix_unknown) {
        FrameError::NotZstd { offset }
    } else if is(ZSTD_ErrorCode::ZSTD_error_frameParameter_windowTooLarge) {
        FrameError::Window { offset }
    } else if is(ZSTD_ErrorCode::ZSTD_error_dictionary_wrong) {
        FrameError::Dictionary { offset }
    } else {
        FrameError::Damaged { offset, reason: zstd_safe::get_error_name(code) }
    }
}

#[cfg(test)]
mod tests;
