//! Counts the elements of a request's repeated fields, without decoding it.
//!
//! An empty element takes two bytes on the wire and about a hundred once decoded, so the size limit of a message does
//! not bound its memory. The descriptors drive the count, so it covers every method and field of the API.

use crate::errors::CallError;
use anabranch_proto::PUBLIC_DESCRIPTORS;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tonic::Status;

/// The most elements in all repeated fields of one message. The largest valid request has 5,000, and a method
/// reports its own limit up to this number.
const ELEMENTS_MAX: usize = 10_000;
/// The nesting limit, as in prost.
const DEPTH_MAX: usize = 100;

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::load);

struct Schema {
    /// The fields of each message type.
    messages: Vec<Vec<Field>>,
    /// The request type of each method, by its path.
    requests: BTreeMap<String, RequestType>,
}

struct Field {
    descriptor: FieldDescriptorProto,
    /// The index of its type, if that is a message.
    message: Option<usize>,
}

impl Schema {
    fn load() -> Self {
        let set = FileDescriptorSet::decode(PUBLIC_DESCRIPTORS).expect("the compiled-in descriptors are valid");
        let mut types = Vec::new();
        for file in &set.file {
            collect(&format!(".{}", file.package()), &file.message_type, &mut types);
        }
        let index = |name: &str| types.iter().position(|(full_name, _)| full_name == name);
        let field =
            |field: &FieldDescriptorProto| Field { descriptor: field.clone(), message: index(field.type_name()) };
        let messages = types.iter().map(|(_, message)| message.field.iter().map(field).collect()).collect();
        let mut requests = BTreeMap::new();
        for (file, service) in set.file.iter().flat_map(|file| file.service.iter().map(move |it| (file, it))) {
            for method in &service.method {
                let request = RequestType(index(method.input_type()).expect("the descriptors include their imports"));
                requests.insert(format!("/{}.{}/{}", file.package(), service.name(), method.name()), request);
            }
        }
        Schema { messages, requests }
    }
}

/// Lists `messages` and their nested types with their full names.
fn collect<'a>(scope: &str, messages: &'a [DescriptorProto], types: &mut Vec<(String, &'a DescriptorProto)>) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        collect(&name, &message.nested_type, types);
        types.push((name, message));
    }
}

/// The message type of a method's requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestType(usize);

impl RequestType {
    /// Returns `None` for a method that is not ours. Reflection requests have no repeated fields.
    pub fn of(path: &str) -> Option<Self> {
        SCHEMA.requests.get(path).copied()
    }

    /// Returns the number of elements in all repeated fields of an encoded request, at any depth.
    ///
    /// # Errors
    /// INVALID_ARGUMENT names the field that passes the limit. A malformed message gets INTERNAL, as from any gRPC
    /// server.
    pub fn count_elements(self, encoded: &[u8]) -> Result<usize, Status> {
        let mut elements = 0;
        count(&SCHEMA.messages[self.0], encoded, 0, &mut elements).map_err(|stop| match stop {
            Stop::Malformed => Status::internal("The request is not a valid protobuf message."),
            Stop::TooMany(field) => {
                let rule = format!("has too many elements. A message may have {ELEMENTS_MAX} in all repeated fields");
                CallError::field(field, &rule).to_status()
            }
        })?;
        Ok(elements)
    }
}

enum Stop {
    Malformed,
    /// The path of the field that passes the limit.
    TooMany(String),
}

impl From<prost::DecodeError> for Stop {
    fn from(_: prost::DecodeError) -> Self {
        Stop::Malformed
    }
}

fn count(fields: &[Field], mut encoded: &[u8], depth: usize, elements: &mut usize) -> Result<(), Stop> {
    if depth > DEPTH_MAX {
        return Err(Stop::Malformed);
    }
    while !encoded.is_empty() {
        let (number, wire_type) = decode_key(&mut encoded)?;
        let content = if wire_type == WireType::LengthDelimited {
            let length = usize::try_from(decode_varint(&mut encoded)?).unwrap_or(usize::MAX);
            Some(encoded.split_off(..length).ok_or(Stop::Malformed)?)
        } else {
            skip_field(wire_type, number, &mut encoded, DecodeContext::default())?;
            None
        };
        // The decoder drops unknown fields.
        let Some(Field { descriptor, message }) = fields.iter().find(|it| it.descriptor.number() == number as i32)
        else {
            continue;
        };
        if descriptor.label() == Label::Repeated {
            *elements += content.map_or(1, |content| elements_in(descriptor.r#type(), content));
            if *elements > ELEMENTS_MAX {
                return Err(Stop::TooMany(descriptor.name().to_owned()));
            }
        }
        if let (Some(message), Some(content)) = (message, content) {
            count(&SCHEMA.messages[*message], content, depth + 1, elements).map_err(|stop| match stop {
                Stop::TooMany(inner) => Stop::TooMany(format!("{}.{inner}", descriptor.name())),
                Stop::Malformed => Stop::Malformed,
            })?;
        }
    }
    Ok(())
}

/// The elements in one length-delimited value of a repeated field. Numbers are packed, many to a value.
fn elements_in(element: Type, content: &[u8]) -> usize {
    match element {
        Type::String | Type::Bytes | Type::Message | Type::Group => 1,
        Type::Fixed32 | Type::Sfixed32 | Type::Float => content.len() / 4,
        Type::Fixed64 | Type::Sfixed64 | Type::Double => content.len() / 8,
        Type::Bool
        | Type::Enum
        | Type::Int32
        | Type::Int64
        | Type::Sint32
        | Type::Sint64
        | Type::Uint32
        | Type::Uint64 => content.iter().filter(|byte| **byte < 0x80).count(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_proto::v1::{EnableEnhancedMonitoringRequest, PutEntry, PutRecordsRequest};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use prost::encoding::bytes::encode;

    fn delimited(field: &Field, content: Vec<u8>) -> Vec<u8> {
        let mut encoded = Vec::new();
        encode(field.descriptor.number() as u32, &content, &mut encoded);
        encoded
    }

    /// For each repeated field that `message` can reach: its path, and a message with one element in it.
    fn samples(message: usize) -> Vec<(String, Vec<u8>)> {
        let mut found = Vec::new();
        for field in &SCHEMA.messages[message] {
            let name = field.descriptor.name();
            if field.descriptor.label() == Label::Repeated {
                let content = if field.message.is_some() { Vec::new() } else { vec![1] };
                found.push((name.to_owned(), delimited(field, content)));
            } else if let Some(inner) = field.message {
                found.extend(
                    samples(inner).into_iter().map(|(path, it)| (format!("{name}.{path}"), delimited(field, it))),
                );
            }
        }
        found
    }

    #[test]
    fn every_repeated_field_of_every_method_is_limited() {
        let mut paths = Vec::new();
        for request in SCHEMA.requests.values() {
            // Concatenated messages merge, so each copy adds an element.
            for (path, one) in samples(request.0) {
                assert_eq!(request.count_elements(&one.repeat(ELEMENTS_MAX)).ok(), Some(ELEMENTS_MAX), "{path}");
                let status = request.count_elements(&one.repeat(ELEMENTS_MAX + 1)).expect_err("one too many");
                assert!(status.message().starts_with(&format!("{path} has too many elements")), "{status}");
                paths.push(path);
            }
        }
        for expected in ["entries", "batch.records", "tags", "tag_keys", "metrics"] {
            assert!(paths.iter().any(|path| path == expected), "{expected} is not in {paths:?}");
        }
    }

    #[test]
    fn packed_numbers_count_one_by_one() {
        let request = EnableEnhancedMonitoringRequest { stream: None, metrics: vec![1, 300, -1] };
        let method = RequestType::of("/anabranch.v1.Streams/EnableEnhancedMonitoring").expect("a method");
        assert_eq!(method.count_elements(&request.encode_to_vec()).ok(), Some(3));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 512, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn the_count_agrees_with_the_decoder_on_corrupted_messages(
            data in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..4), 1..6),
            changes in prop::collection::vec((any::<prop::sample::Index>(), 0..40_u8), 0..3),
        ) {
            let entries = data.into_iter().map(|data| PutEntry { data: data.into(), ..PutEntry::default() }).collect();
            let mut encoded = PutRecordsRequest { stream: None, entries }.encode_to_vec();
            for (at, byte) in changes {
                *at.get_mut(&mut encoded) = byte;
            }
            let counted = RequestType::of("/anabranch.v1.Records/PutRecords").expect("a method").count_elements(&encoded);
            if let Ok(decoded) = PutRecordsRequest::decode(&encoded[..]) {
                prop_assert_eq!(counted.ok(), Some(decoded.entries.len()));
            }
        }
    }
}
