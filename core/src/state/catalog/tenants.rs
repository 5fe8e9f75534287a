//! The tenants of a vector database: kept for its processes, and as a bound on the query nodes of their collections.

use super::{Tables, Txn, places};
use crate::{
    limits::TENANTS,
    refuse::{already_exists, exhausted, not_found},
    state::{
        boxed::BoxedMap,
        feature::Outcome,
        page::Page,
        records::{Record, require_own_id},
    },
    types::Timestamp,
};
use core::ops::Bound::{Excluded, Unbounded};
use pb::client_reply::Body;
use quorate_proto::v1 as pb;
use std::sync::Arc;

/// Tenants by their names.
pub(crate) type Table = BoxedMap<String, Arc<pb::Tenant>>;

impl Record for pb::Tenant {
    type Tables = Tables;

    fn changed(tables: &mut Tables, name: &String, new: Option<Self>) {
        match new {
            Some(tenant) => tables.tenants.insert(name.clone(), Arc::new(tenant)),
            None => tables.tenants.remove(name),
        };
    }

    fn stored(tables: &Tables, name: &String) -> Option<Self> {
        named(tables, name).ok()
    }

    fn validate(&self, _: &Tables, name: &String) -> Result<(), String> {
        require_own_id(self.name == *name)
    }
}

fn named(tables: &Tables, name: &str) -> Result<pb::Tenant, pb::Refusal> {
    let found = tables.tenants.get(name).map(|tenant| tenant.as_ref().clone());
    found.ok_or_else(|| not_found(format!("tenant {name}: there is none; it never was, or it is dropped")))
}

pub(crate) fn create(txn: &mut Txn<'_>, request: pb::CreateTenantRequest, at: Timestamp) -> Outcome {
    let pb::CreateTenantRequest { name, query_nodes, insert_channels, query_channel, .. } = request;
    let tenants = &txn.tables().tenants;
    if tenants.contains_key(&name) {
        return Err(already_exists(format!(
            "tenant {name}: there is one of this name; choose another, or drop it"
        )));
    }
    if tenants.len() >= TENANTS {
        return Err(exhausted(format!("{TENANTS} tenants are kept: that is the limit; drop some")));
    }

    let tenant =
        pb::Tenant { id: txn.index.0, name, query_nodes, insert_channels, query_channel, created: at.0 };
    txn.put(&tenant.name, tenant.clone());
    Ok(Body::Tenant(tenant))
}

pub(crate) fn drop(txn: &mut Txn<'_>, name: String) -> Outcome {
    let tenant = named(txn.tables(), &name)?;
    places::drop_tenant(txn, &name)?;
    txn.delete::<pb::Tenant>(&name);
    Ok(Body::Tenant(tenant))
}

impl Tables {
    pub(super) fn get_tenant(&self, request: &pb::GetTenantRequest) -> Outcome {
        named(self, &request.name).map(Body::Tenant)
    }

    pub(super) fn list_tenants(&self, request: &pb::ListTenantsRequest) -> Outcome {
        let after = self.tenants.range((Excluded(request.after.clone()), Unbounded));
        let (tenants, more) = Page::new(request.limit)?.fill(after.map(|(_, tenant)| tenant.as_ref()));
        Ok(Body::ListTenants(pb::ListTenantsReply { tenants, more }))
    }
}
