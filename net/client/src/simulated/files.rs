//! Stands in for the files of certificates. All simulated machines see the same ones.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    io::{self, Cursor},
    path::{Path, PathBuf},
};

thread_local! {
    /// A simulation has a thread of its own.
    static FILES: RefCell<BTreeMap<PathBuf, Vec<u8>>> = const { RefCell::new(BTreeMap::new()) };
}

/// Creates or replaces a file.
pub fn write_file(path: &Path, bytes: &[u8]) {
    FILES.with_borrow_mut(|files| files.insert(path.to_owned(), bytes.to_vec()));
}

#[cfg_attr(not(feature = "simulated-tls"), expect(dead_code, reason = "only TLS reads files"))]
pub(crate) fn open(path: &Path) -> io::Result<Cursor<Vec<u8>>> {
    let bytes = FILES.with_borrow(|files| files.get(path).cloned());
    bytes.map(Cursor::new).ok_or_else(|| io::ErrorKind::NotFound.into())
}
