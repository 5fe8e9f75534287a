//! The messages of Quorate, and, with the feature `grpc`, its services. The feature `grpc-client` has only their clients.
//!
//! The messages are generated from the files in `proto/`, with the comments there as documentation. [`calls`] pairs each request with
//! its reply. The types of [`v1`] are released, and never change; what is new goes into [`v2`]. [`etcd`] has the messages of etcd's API.

pub mod calls;
pub mod etcd;
mod jobs;
mod released;
#[cfg(feature = "grpc-client")]
mod rpc;
mod sources;
pub mod wire;

/// A message with these fields, written like a literal. All other fields have their defaults. It is for the messages of [`v2`], which
/// can grow and so have no literals outside this crate.
///
/// ```
/// use quorate_proto::{message, v2};
///
/// let request = message!(v2::GetSegmentRequest { id: 7 });
/// assert_eq!(request.id, 7);
/// ```
#[macro_export]
macro_rules! message {
    ($kind:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$kind>::default();
        $(message.$field = $value;)*
        message
    }};
}

macro_rules! package {
    ($name:literal) => {
        #[cfg(feature = "grpc-client")]
        tonic::include_proto!($name);
        #[cfg(not(feature = "grpc-client"))]
        include!(concat!(env!("OUT_DIR"), "/", $name, ".rs"));
    };
}

// Packages that use each other must be nested as their names are.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::nursery,
    clippy::restriction
)]
mod generated {
    pub mod quorate {
        /// Version 1 of the API, of the records and of what masters say to each other.
        pub mod v1 {
            package!("quorate.v1");
        }
        /// The part of the API whose types can grow. They are `#[non_exhaustive]`: begin with `default()`, and set the fields.
        pub mod v2 {
            package!("quorate.v2");

            #[doc(no_inline)]
            pub use crate::released::{
                AddedRequest, FullReply, FullRequest, NumberedAddedRequest, added_request, full_request,
            };
        }
    }
    /// gRPC's own service for load balancers and probes.
    pub mod health {
        package!("grpc.health.v1");
    }
    pub mod authpb {
        package!("authpb");
    }
    pub mod mvccpb {
        package!("mvccpb");
    }
    pub mod etcdserverpb {
        package!("etcdserverpb");
    }
    pub mod v3lockpb {
        package!("v3lockpb");
    }
    pub mod v3electionpb {
        package!("v3electionpb");
    }
}

pub use generated::{
    health,
    quorate::{v1, v2},
};

/// The compiled descriptors of all files, as an encoded `FileDescriptorSet`.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/quorate.bin"));
