//! Bytes that can be read at any offset: a file, or memory.

use crate::error::{Checked, Problem};
use bytes::Bytes;
use std::{fs::File, io, os::unix::fs::FileExt as _};

/// Bytes that can be read at any offset.
pub trait Source {
    /// The number of bytes.
    ///
    /// # Errors
    /// The system's error.
    fn size(&self) -> io::Result<u64>;

    /// Fills a buffer with the bytes from an offset on.
    ///
    /// # Errors
    /// The system's error, also if there are too few bytes.
    fn fill(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// The file with these bytes, if there is one. A large state then reads its values from it, so it must not change.
    fn file(&self) -> Option<&File> {
        None
    }
}

impl Source for File {
    fn file(&self) -> Option<&File> {
        Some(self)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn fill(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(buffer, offset)
    }
}

impl Source for Vec<u8> {
    fn size(&self) -> io::Result<u64> {
        Ok(self.len() as u64)
    }

    fn fill(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let rest = usize::try_from(offset).ok().and_then(|offset| self.get(offset..));
        let bytes = rest.and_then(|rest| rest.get(..buffer.len())).ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(bytes);
        Ok(())
    }
}

/// A source whose size is known, so that no length in it makes a buffer larger than the source.
#[derive(Clone, Copy)]
pub(crate) struct Window<'source> {
    pub(crate) source: &'source dyn Source,
    pub(crate) size: u64,
}

impl<'source> Window<'source> {
    pub(crate) fn new(source: &'source dyn Source) -> Checked<Self> {
        Ok(Self { source, size: source.size()? })
    }

    pub(crate) fn read(self, offset: u64, length: usize) -> Checked<Bytes> {
        let needed = offset.saturating_add(length as u64);
        if needed > self.size {
            return Err(Problem::Cut { found: self.size, needed });
        }

        let mut bytes = vec![0; length];
        self.source.fill(offset, &mut bytes)?;
        Ok(bytes.into())
    }
}
