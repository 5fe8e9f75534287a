//! The descriptors of the API's messages, for code that must cover every field, including future ones.

use bytes::{Buf as _, Bytes};
use prost::{
    Message as _,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use std::{collections::BTreeMap, sync::LazyLock};

/// The messages that hold any request of a package.
pub(crate) const V1_REQUEST: &str = ".quorate.v1.ClientRequest";
pub(crate) const V2_REQUEST: &str = ".quorate.v2.AddedRequest";

/// Messages and enums by their full names.
#[derive(Default)]
struct Schema {
    messages: BTreeMap<String, DescriptorProto>,
    /// The number of values of each enum that is not nested in a message.
    enums: BTreeMap<String, usize>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let files =
        FileDescriptorSet::decode(quorate_proto::FILE_DESCRIPTOR_SET).expect("the build has encoded it");
    let mut schema = Schema::default();
    let mut open = Vec::new();

    for file in files.file {
        let package = format!(".{}", file.package());
        schema
            .enums
            .extend(file.enum_type.iter().map(|it| (format!("{package}.{}", it.name()), it.value.len())));
        open.extend(file.message_type.into_iter().map(|message| (package.clone(), message)));
    }
    while let Some((outer, message)) = open.pop() {
        let name = format!("{outer}.{}", message.name());
        open.extend(message.nested_type.iter().map(|nested| (name.clone(), nested.clone())));
        schema.messages.insert(name, message);
    }
    schema
});

pub(crate) fn fields_of(message: &str) -> &'static [FieldDescriptorProto] {
    &SCHEMA.messages[message].field
}

pub(crate) fn values_of(enumeration: &str) -> usize {
    SCHEMA.enums[enumeration]
}

/// One occurrence of a field in an encoded message.
pub(crate) struct EncodedField {
    pub(crate) number: u32,
    pub(crate) wire_type: WireType,
    /// Without the length, if it has one.
    pub(crate) value: Bytes,
}

/// Splits a message that prost has encoded.
pub(crate) fn split(mut bytes: Bytes) -> Vec<EncodedField> {
    let mut fields = Vec::new();

    while bytes.has_remaining() {
        let (number, wire_type) = decode_key(&mut bytes).expect("prost has encoded it");
        let length = if wire_type == WireType::LengthDelimited {
            decode_varint(&mut bytes).expect("prost has encoded it") as usize
        } else {
            let mut rest = bytes.clone();
            skip_field(wire_type, number, &mut rest, DecodeContext::default()).expect("prost has encoded it");
            bytes.len() - rest.len()
        };
        fields.push(EncodedField { number, wire_type, value: bytes.split_to(length) });
    }
    fields
}
