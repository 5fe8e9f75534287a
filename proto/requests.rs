//! Part of the build script. It derives the routine code of each `quorate.v2` request from the schema, so a
//! new request needs only a case in `calls.proto`.

use heck::ToUpperCamelCase as _;
use protox::prost_reflect::{DescriptorPool, FieldDescriptor, prost_types::FileDescriptorSet};
use quote::{format_ident, quote};
use syn::Ident;

/// Messages whose released names only say when they were written, with the names of their Rust types.
/// `src/released.rs` keeps the former Rust names, and reflection keeps reporting the released names.
const RUST_NAMES: [(&str, &str); 4] = [
    ("AddedRequest", "Request"),
    ("FullReply", "Reply"),
    ("FullRequest", "AnyRequest"),
    ("NumberedAddedRequest", "NumberedRequest"),
];

/// Applies [`RUST_NAMES`] to the descriptors from which the types are generated.
pub(crate) fn rename(descriptors: &mut FileDescriptorSet) {
    let files = descriptors.file.iter_mut().filter(|file| file.package() == "quorate.v2");

    for message in files.flat_map(|file| &mut file.message_type) {
        for (released, name) in RUST_NAMES {
            if message.name() == released {
                message.name = Some(name.to_owned());
            }

            let full_name = format!(".quorate.v2.{released}");
            for field in message.field.iter_mut().filter(|field| field.type_name() == full_name) {
                field.type_name = Some(format!(".quorate.v2.{name}"));
            }
        }
    }
}

/// One case of `Request`.
struct Case {
    variant: Ident,
    message: Ident,
    has_request_id: bool,
    /// Whether a service method takes this request and returns `Done`.
    returns_done: bool,
}

impl Case {
    fn of(field: &FieldDescriptor) -> Self {
        let kind = field.kind();
        let message = kind.as_message().expect("each case of a request is a message");
        let returns_done = field.parent_pool().services().any(|service| {
            service.methods().any(|it| it.input() == *message && it.output().full_name() == "quorate.v2.Done")
        });

        Self {
            variant: format_ident!("{}", field.name().to_upper_camel_case()),
            message: format_ident!("{}", message.name()),
            has_request_id: message.get_field_by_name("request_id").is_some(),
            returns_done,
        }
    }
}

/// The code to append to the module `v2`.
pub(crate) fn generate(pool: &DescriptorPool) -> String {
    let request = pool.get_message_by_name("quorate.v2.AddedRequest").expect("calls.proto declares it");
    let cases = Vec::from_iter(request.fields().map(|field| Case::of(&field)));

    let variants = cases.iter().map(|case| &case.variant);
    let messages = cases.iter().map(|case| &case.message);
    let with_id = Vec::from_iter(cases.iter().filter(|case| case.has_request_id).map(|case| &case.variant));
    let with_done = cases.iter().filter(|case| case.returns_done).map(|case| &case.message);

    let code = quote! {
        #(impl From<#messages> for Request {
            fn from(request: #messages) -> Self {
                Self { body: Some(request::Body::#variants(request)) }
            }
        })*

        #(impl crate::calls::CallV2 for #with_done {
            type Reply = Done;

            fn reply(reply: Reply) -> Option<Done> {
                reply.into_done()
            }
        })*

        impl Request {
            /// The field `request_id` of a change. `None` for requests without that field.
            #[must_use]
            pub fn id_field(&self) -> Option<&Option<super::v1::RequestId>> {
                match self.body.as_ref()? {
                    #(request::Body::#with_id(request) => Some(&request.request_id),)*
                    _ => None,
                }
            }

            /// Like [`id_field`](Self::id_field), for setting the id.
            pub fn id_field_mut(&mut self) -> Option<&mut Option<super::v1::RequestId>> {
                match self.body.as_mut()? {
                    #(request::Body::#with_id(request) => Some(&mut request.request_id),)*
                    _ => None,
                }
            }
        }
    };
    code.to_string()
}
