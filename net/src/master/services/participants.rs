//! The services for the processes of a vector database, their tenants and their configuration.

use super::{Api, unary};
use quorate_proto::v1::{
    self as pb, configuration_server::Configuration, participants_server::Participants,
    tenants_server::Tenants,
};

#[tonic::async_trait]
impl Participants for Api {
    unary!(register, pb::RegisterParticipantRequest);
    unary!(get, pb::GetParticipantRequest);
    unary!(list, pb::ListParticipantsRequest);
    unary!(remove, pb::RemoveParticipantRequest);
    unary!(tick, pb::TickRequest);
    unary!(report_statistics, pb::ReportStatisticsRequest);
    unary!(get_statistics, pb::GetStatisticsRequest);
}

#[tonic::async_trait]
impl Tenants for Api {
    unary!(create, pb::CreateTenantRequest);
    unary!(get, pb::GetTenantRequest);
    unary!(list, pb::ListTenantsRequest);
    unary!(drop, pb::DropTenantRequest);
}

#[tonic::async_trait]
impl Configuration for Api {
    unary!(get, pb::GetConfigurationRequest);
    unary!(configure, pb::ConfigureRequest);
}
