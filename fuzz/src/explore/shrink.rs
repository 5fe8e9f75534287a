//! Makes a failing input smaller.

use std::time::{Duration, Instant};

/// After this time, the smallest input so far is the result.
const PATIENCE: Duration = Duration::from_secs(30);
/// Runs of each length up to this one are removed at each offset: a choice with its arguments has about as many bytes.
const SHORT_RUN: usize = 8;

/// Removes bytes and sets others to 0, for as long as the input `fails`.
pub(super) fn smallest(input: &[u8], fails: impl Fn(&[u8]) -> bool) -> Vec<u8> {
    let begin = Instant::now();
    let fails = |bytes: &[u8]| begin.elapsed() < PATIENCE && fails(bytes);
    let mut bytes = input.to_vec();

    loop {
        let before = bytes.clone();

        let mut length = bytes.len();
        while length > 0 {
            remove_runs(&mut bytes, length, fails);
            length = if length > 2 * SHORT_RUN { length / 2 } else { SHORT_RUN.min(length - 1) };
        }
        clear_bytes(&mut bytes, fails);

        if bytes == before {
            return bytes;
        }
    }
}

fn remove_runs(bytes: &mut Vec<u8>, length: usize, fails: impl Fn(&[u8]) -> bool) {
    let stride = if length > SHORT_RUN { length / 2 } else { 1 };
    let mut at = 0;

    while at + length <= bytes.len() {
        let shorter = [&bytes[..at], &bytes[at + length..]].concat();
        if fails(&shorter) {
            *bytes = shorter;
        } else {
            at += stride;
        }
    }
}

/// A 0 is the first of any choices, so the bytes that stay are those that matter.
fn clear_bytes(bytes: &mut [u8], fails: impl Fn(&[u8]) -> bool) {
    for at in 0..bytes.len() {
        let byte = std::mem::take(&mut bytes[at]);
        if byte != 0 && !fails(bytes) {
            bytes[at] = byte;
        }
    }
}
