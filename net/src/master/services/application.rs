//! The service `quorate.v2.Application`.

use super::{Api, unary};
use quorate_proto::v2::{self, application_server::Application};

impl Application for Api {
    unary!(v2 call, v2::CallApplicationRequest);
    unary!(v2 query, v2::QueryApplicationRequest);
    unary!(v2 status, v2::ApplicationStatusRequest);
}
