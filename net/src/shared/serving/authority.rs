//! Makes the `:authority` of older etcd clients valid, before the HTTP/2 library refuses their calls for it.
//!
//! etcd's client 3.4 sends a whole URL as the authority when it asks one member, and 3.5.0 sends `#initially=[…]` with every
//! call. Over a Unix socket, Go's clients send its path. Go's server ignores the authority. So the rest of a value that begins like
//! these is overwritten with `X` as it is read.
//! Frames keep their lengths, and the new value decodes to no more bytes than the old one, so the client's indexes into the
//! header table stay right (RFC 7541, sections 4.4 and 6).
//!
//! Other authorities stay as they are, because the `Origin` of a request is compared with them. The exception is a host whose
//! name begins with `http`: a byte that was passed on cannot be taken back.

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
/// The flags with which other bytes come before the first field. These clients set neither.
const PADDED_OR_PRIORITY: u8 = 0x28;
/// `X` in Huffman's code, which takes exactly one byte.
const HUFFMAN_X: u8 = 0xfc;
/// After 0xff, the byte that completes `+a` in Huffman's code. An authority may begin so.
const END_OF_PLUS_A: u8 = 0x63;

/// What the next byte of a frame is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Next {
    /// The rest of the frame is of no interest.
    #[default]
    Rest,
    /// The first byte of a header field.
    Field,
    /// This many bytes remain before the next field.
    Skip(usize),
    /// The length of the value of `:path`.
    PathLength,
    /// The length of the value of `:authority`.
    Length,
    /// The second byte of the authority's length.
    LongLength { huffman: bool },
    /// The first byte of the authority.
    Value { huffman: bool, length: usize },
    /// The second byte of an authority in Huffman's code, after one that may begin `#`. `left` counts this byte too.
    Hash { left: usize },
    /// The same after a byte that may begin `htt`.
    Htt { left: usize },
    /// The third byte, after `htt`.
    Scheme { left: usize },
    /// A byte of an authority that is being overwritten.
    Overwritten { with: u8, left: usize },
}

impl Next {
    /// Consumes one byte, overwrites it if needed, and returns the state for the byte after it. The frame has `in_frame` bytes
    /// from this one on.
    const fn take(self, byte: &mut u8, in_frame: usize) -> Self {
        let high = *byte >= 0x80;
        let low = (*byte & 0x7f) as usize;

        match (self, *byte) {
            // An index of two bytes, one of one byte, and literals with the names `:authority` and `:path`.
            (Self::Field, 0xff) => Self::Skip(1),
            (Self::Field, 0x80..) | (Self::Skip(1), _) => Self::Field,
            (Self::Field, 0x41) => Self::Length,
            (Self::Field, 0x44 | 0x45) => Self::PathLength,
            (Self::PathLength, _) if low < 0x7f => Self::Skip(low),
            (Self::Skip(left @ 2..), _) => Self::Skip(left - 1),
            (Self::Length, _) if low < 0x7f => Self::Value { huffman: high, length: low },
            (Self::Length, _) => Self::LongLength { huffman: high },
            (Self::LongLength { huffman }, ..0x80) => Self::Value { huffman, length: 0x7f + low },
            // A value that goes on in the next frame would be overwritten only in part.
            (Self::Value { length, .. }, _) if length > in_frame => Self::Rest,
            (Self::Value { huffman: true, length: length @ 2.. }, 0xff) => Self::Hash { left: length - 1 },
            (Self::Hash { left }, 0xa0..=0xaf) => {
                *byte = END_OF_PLUS_A;
                Self::Overwritten { with: HUFFMAN_X, left: left - 1 }
            }
            (Self::Value { huffman: true, length: length @ 3.. }, 0x9d) => Self::Htt { left: length - 1 },
            (Self::Htt { left }, 0x29) => Self::Scheme { left: left - 1 },
            // `p`, and the first bits of `s` or of `:`.
            (Self::Scheme { left }, 0xad | 0xae) => {
                Self::Overwritten { with: HUFFMAN_X, left }.take(byte, in_frame)
            }
            // All these bytes begin with `/`.
            (Self::Value { huffman: true, length }, 0x60..=0x63) => {
                Self::Overwritten { with: HUFFMAN_X, left: length }.take(byte, in_frame)
            }
            (Self::Value { huffman: false, length }, b'#' | b'/') => {
                Self::Overwritten { with: b'X', left: length }.take(byte, in_frame)
            }
            (Self::Overwritten { with, left: left @ 1.. }, _) => {
                *byte = with;
                Self::Overwritten { with, left: left - 1 }
            }
            _ => Self::Rest,
        }
    }
}

/// Parses the frames that one connection reads, and rewrites invalid authorities in place.
#[derive(Debug, Default)]
pub(crate) struct AuthorityRewriter {
    /// How many bytes of the preface have arrived.
    greeted: usize,
    /// The part of the next frame's header that has arrived.
    head: Vec<u8>,
    /// The bytes that remain of the present frame. An HTTP/1 connection counts as one endless frame.
    left: usize,
    next: Next,
}

impl AuthorityRewriter {
    pub(crate) fn mend(&mut self, mut bytes: &mut [u8]) {
        while let Some(&first) = bytes.first() {
            let taken = self.left.clamp(1, bytes.len());
            if self.left > 0 {
                for (place, byte) in bytes[..taken].iter_mut().enumerate() {
                    self.next = self.next.take(byte, self.left - place);
                    if self.next == Next::Rest {
                        break;
                    }
                }
                self.left -= taken;
            } else if let Some(&expected) = PREFACE.get(self.greeted) {
                self.greeted += 1;
                self.left = if first == expected { 0 } else { usize::MAX };
            } else {
                self.head.push(first);
                if let Ok([high, middle, low, kind, flags, ..]) =
                    <[u8; FRAME_HEAD_BYTES]>::try_from(&self.head[..])
                {
                    self.left = u32::from_be_bytes([0, high, middle, low]) as usize;
                    self.next = if kind == HEADERS && flags & PADDED_OR_PRIORITY == 0 {
                        Next::Field
                    } else {
                        Next::Rest
                    };
                    self.head.clear();
                }
            }

            bytes = &mut bytes[taken..];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, authority: &[u8]) -> Vec<u8> {
        let fields = [b"\x83\xff\x02\x45\x03A\x01#\x41", authority, b"\x41\x01#"].concat();
        [&[0, 0, fields.len() as u8, kind, 4, 0, 0, 0, 1], &fields[..]].concat()
    }

    #[test]
    fn only_a_wrong_authority_changes_however_the_bytes_arrive() {
        let connection = |preface: &[u8], url: &[u8], list: u8| {
            let list = [&[0x7f, 3][..], &[list; 130]].concat();
            [
                preface,
                &frame(0, b"\x01#"),
                &frame(HEADERS, url),
                &frame(HEADERS, b"\x03a:1"),
                &frame(HEADERS, &list),
            ]
            .concat()
        };
        let sent = |preface| connection(preface, b"\x84\x9d\x29\xae\xe3", b'#');
        let http_1 = b"POST /v3/kv/x HTTP/1.1\r\n";
        for (sent, read) in [
            (sent(PREFACE), connection(PREFACE, b"\x84\x9d\x29\xfc\xfc", b'X')),
            (sent(http_1), sent(http_1)),
        ] {
            for piece in 1..=sent.len() {
                let mut bytes = sent.clone();
                let mut mender = AuthorityRewriter::default();
                bytes.chunks_mut(piece).for_each(|piece| mender.mend(piece));
                assert_eq!(bytes, read, "in pieces of {piece}");
            }
        }
    }

    fn mended(frame: &[u8]) -> Vec<u8> {
        let mut bytes = [PREFACE, frame].concat();
        AuthorityRewriter::default().mend(&mut bytes);
        bytes.split_off(PREFACE.len())
    }

    #[test]
    fn in_huffmans_code_a_hash_is_overwritten_and_what_only_begins_like_it_or_a_url_is_not() {
        assert_eq!(mended(&frame(HEADERS, b"\x83\xff\xa3\x57")), frame(HEADERS, b"\x83\xff\x63\xfc"));

        // `[::1]` and `hs-1`.
        for valid in [&b"\x86\xff\xdd\xcb\x81\xff\xe7"[..], b"\x83\x9d\x0b\x07"] {
            assert_eq!(mended(&frame(HEADERS, valid)), frame(HEADERS, valid));
        }
    }

    #[test]
    fn an_authority_that_goes_on_in_the_next_frame_stays() {
        let first = [0, 0, 5, HEADERS, 0, 0, 0, 0, 1, 0x41, 0x84, 0x9d, 0x29, 0xae];
        assert_eq!(mended(&first), first);
    }
}
