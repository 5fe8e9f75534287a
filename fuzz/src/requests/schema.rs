//! Any request of `quorate.v2`, with values that are drawn from its schema.
//!
//! A new request is fuzzed without further code. It needs a generator of its own only if the state must be
//! prepared before it is accepted, or if its fields must agree with each other.

use super::{KindV2, Variant};
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use quorate_core::{random::Rng, state::State};
use quorate_proto::{FILE_DESCRIPTOR_SET, v2};
use std::sync::LazyLock;

pub(super) const KINDS: &[KindV2] = &[("from-schema", request)];

/// Messages below this depth stay empty, because some contain themselves.
const DEPTH: u32 = 4;
/// The names that the other generators give to things, and some that are invalid.
const TEXTS: [&str; 6] = ["a", "b", "a", "b", "a/b", "\u{0}"];
/// The ids that a state issues first, and the boundaries of the integer types.
const NUMBERS: [u64; 8] = [1, 2, 3, 1, 2, 1_000, u32::MAX as u64, u64::MAX];

pub(crate) static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(FILE_DESCRIPTOR_SET).expect("the build has compiled them"));

fn schema() -> MessageDescriptor {
    POOL.get_message_by_name("quorate.v2.AddedRequest").expect("calls.proto declares it")
}

/// The number of requests. The variants below it make each request once, with its plainest values.
pub(crate) fn count() -> usize {
    schema().fields().len()
}

fn request(_: &State, variant: &mut Variant) -> v2::Request {
    let case = variant.of(schema().fields()).expect("there are requests");
    let mut draws = Draws((variant.0 > 0).then(|| Rng::new(variant.0, 0)));

    let mut request = DynamicMessage::new(schema());
    request.set_field(&case, draws.value(&case.kind(), 0));
    request.transcode_to().expect("it follows the schema")
}

/// Without a generator, every choice is the first one.
struct Draws(Option<Rng>);

impl Draws {
    fn among<T: Clone>(&mut self, items: &[T]) -> T {
        let index = self.0.as_mut().map_or(0, |random| random.range(0, items.len() as u64 - 1));
        items[index as usize].clone()
    }

    fn message(&mut self, schema: &MessageDescriptor, depth: u32) -> DynamicMessage {
        let mut message = DynamicMessage::new(schema.clone());
        if depth < DEPTH {
            for field in schema.fields() {
                if let Some(value) = self.field(&field, depth + 1) {
                    message.set_field(&field, value);
                }
            }
        }
        message
    }

    fn field(&mut self, field: &FieldDescriptor, depth: u32) -> Option<Value> {
        assert!(!field.is_map(), "{} is a map, which no request has had so far", field.full_name());

        let count = self.among(&[1, 1, 0, 2]);
        let mut values = (0..count).map(|_| self.value(&field.kind(), depth));
        if field.is_list() { Some(Value::List(values.collect())) } else { values.next() }
    }

    fn value(&mut self, kind: &Kind, depth: u32) -> Value {
        let number = self.among(&NUMBERS);

        match kind {
            Kind::Message(schema) => Value::Message(self.message(schema, depth)),
            Kind::Enum(_) => Value::EnumNumber(self.among(&[1, 2, 3, 4, 99])),
            Kind::String => Value::String(self.among(&TEXTS).to_owned()),
            Kind::Bytes => Value::Bytes(self.among(&TEXTS).into()),
            Kind::Bool => Value::Bool(self.among(&[false, true])),
            Kind::Uint64 | Kind::Fixed64 => Value::U64(number),
            Kind::Uint32 | Kind::Fixed32 => Value::U32(number as u32),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(number as i64),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(number as i32),
            Kind::Double => Value::F64(number as f64),
            Kind::Float => Value::F32(number as f32),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{collections::HashSet, mem::discriminant};

    #[test]
    fn the_first_variants_make_every_request_and_later_ones_vary_their_fields() {
        let made = |variant: usize| request(&State::default(), &mut Variant(variant as u64)).body.unwrap();

        let cases = HashSet::<_>::from_iter((0..count()).map(|variant| discriminant(&made(variant))));
        assert_eq!(cases.len(), count());

        let jobs = HashSet::<_>::from_iter((0..20).map(|round| format!("{:?}", made(round * count()))));
        assert_eq!(jobs.len(), 20);
    }
}
