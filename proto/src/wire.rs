//! Encoding and decoding that is compiled only once.

use bytes::Bytes;
use prost::DecodeError;

/// The protobuf encoding of this crate's top-level messages, with the same results as [`prost::Message`].
///
/// Prost's methods are generic over their buffer, so every calling crate compiles them again, for the message
/// and for all messages inside it. These methods are compiled here. They have the same names, so import only
/// one of the two traits.
pub trait Wire: Sized {
    /// The number of bytes in the encoded message.
    fn encoded_len(&self) -> usize;

    /// Appends the encoded message to `buffer`.
    fn append_to(&self, buffer: &mut Vec<u8>);

    /// Decodes a message. Its `bytes` fields share the memory of the input.
    ///
    /// # Errors
    /// The input is not a valid message of this type.
    fn decode(bytes: Bytes) -> Result<Self, DecodeError>;

    /// Encodes the message into a new vector of exactly its size.
    fn encode_to_vec(&self) -> Vec<u8> {
        let mut buffer = Vec::with_capacity(self.encoded_len());
        self.append_to(&mut buffer);
        buffer
    }
}

impl<M: Wire> Wire for Box<M> {
    fn encoded_len(&self) -> usize {
        M::encoded_len(self)
    }

    fn append_to(&self, buffer: &mut Vec<u8>) {
        M::append_to(self, buffer);
    }

    fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        M::decode(bytes).map(Self::new)
    }
}

/// Implements [`Wire`]. The build script adds a call for each generated message.
macro_rules! implement_wire {
    ($message:ty) => {
        impl crate::wire::Wire for $message {
            fn encoded_len(&self) -> usize {
                prost::Message::encoded_len(self)
            }

            fn append_to(&self, buffer: &mut Vec<u8>) {
                prost::Message::encode_raw(self, buffer);
            }

            fn decode(bytes: prost::bytes::Bytes) -> Result<Self, prost::DecodeError> {
                prost::Message::decode(bytes)
            }
        }
    };
}
pub(crate) use implement_wire;

// Prost's type for a message without fields.
implement_wire!(());
