//! `quorate kv txn`: several changes in one revision, on a condition.

use super::{bytes, change, print_items, range::plain};
use crate::{
    cluster::Client,
    config::values::{one_of, parse_lease_id},
    failure::Failure,
    output::{self, Format, records},
};
use clap::Args;
use quorate_proto::etcd::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    response_op::Response,
};
use serde_json::json;
use std::ffi::OsString;

/// Each option may be given several times. Reads come after the changes.
#[derive(Debug, Args)]
pub(crate) struct TxnArgs {
    /// A condition on a key. FIELD is value, version, create (the revision that created the key), mod (the revision that last changed it) or lease. TEST is `=`, `!=`, `'<'` or `'>'`. If the key does not exist, its numeric fields are 0
    #[arg(long = "if", num_args = 4, value_names = ["KEY", "FIELD", "TEST", "OPERAND"], allow_hyphen_values = true)]
    conditions: Vec<OsString>,
    /// Set a key if all conditions are true
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_hyphen_values = true)]
    put: Vec<OsString>,
    /// Delete a key if all conditions are true
    #[arg(long, value_name = "KEY")]
    delete: Vec<OsString>,
    /// Read a key if all conditions are true
    #[arg(long, value_name = "KEY")]
    get: Vec<OsString>,
    /// Set a key if any condition is false
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_hyphen_values = true)]
    else_put: Vec<OsString>,
    /// Delete a key if any condition is false
    #[arg(long, value_name = "KEY")]
    else_delete: Vec<OsString>,
    /// Read a key if any condition is false
    #[arg(long, value_name = "KEY")]
    else_get: Vec<OsString>,
}

fn condition([key, field, test, operand]: &[OsString; 4]) -> Result<Compare, String> {
    use CompareResult::{Equal, Greater, Less, NotEqual};
    use CompareTarget::{Create, Lease, Mod, Value, Version};
    let fields = [("value", Value), ("version", Version), ("create", Create), ("mod", Mod), ("lease", Lease)];

    let text = operand.to_string_lossy();
    let number = || text.parse().map_err(|_| format!("`{text}` is no whole number"));
    let operand = match one_of(&field.to_string_lossy(), "field", &fields)? {
        Value => TargetUnion::Value(bytes(operand.clone())),
        Version => TargetUnion::Version(number()?),
        Create => TargetUnion::CreateRevision(number()?),
        Mod => TargetUnion::ModRevision(number()?),
        Lease => TargetUnion::Lease(parse_lease_id(&text)?),
    };

    let test = one_of(
        &test.to_string_lossy(),
        "test",
        &[("=", Equal), ("!=", NotEqual), ("<", Less), (">", Greater)],
    )?;
    Ok(Compare::of(bytes(key.clone()), test, operand))
}

/// The operations of one branch. `puts` has keys and values in turn.
fn branch(puts: &[OsString], deletes: Vec<OsString>, gets: Vec<OsString>) -> Vec<RequestOp> {
    let puts = puts
        .as_chunks()
        .0
        .iter()
        .cloned()
        .map(|[key, value]| PutRequest::of(bytes(key), bytes(value)).into());
    let deletes = deletes.into_iter().map(|key| DeleteRangeRequest::of(bytes(key)).into());
    puts.chain(deletes).chain(gets.into_iter().map(|key| RangeRequest::of(bytes(key)).into())).collect()
}

impl TxnArgs {
    pub(super) async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let compare: Result<_, _> = self.conditions.as_chunks().0.iter().map(condition).collect();
        let txn = TxnRequest {
            compare: compare.map_err(|why| Failure::usage(format!("--if: {why}")))?,
            success: branch(&self.put, self.delete, self.get),
            failure: branch(&self.else_put, self.else_delete, self.else_get),
        };
        if txn == TxnRequest::default() {
            return Err(
                Failure::usage("the transaction is empty").with_next("give --if, --put, --delete or --get")
            );
        }

        let reply = change(cluster, txn).await?;
        let revision = reply.revision;
        let cut = reply.cut;
        let done = reply.into_txn();
        let read = done.responses.into_iter().flat_map(|it| match it.response {
            Some(Response::ResponseRange(range)) => range.kvs,
            _ => Vec::new(),
        });
        let items: Vec<_> = read.map(plain).collect();

        if format == Format::Json {
            let items: Vec<_> = items.iter().map(|item| records::key_value(item, false)).collect();
            output::json(
                &json!({ "revision": revision, "succeeded": done.succeeded, "items": items, "complete": !cut }),
            )?;
        } else {
            output::line(&format!("revision {revision}"))?;
            if !items.is_empty() {
                print_items(&items, format)?;
            }
        }

        if cut {
            output::note(&format!(
                "some values are too large for this answer: `quorate kv get KEY --revision {revision}` has them"
            ));
        }
        if done.succeeded { Ok(()) } else { Err(Failure::refused("a condition does not hold")) }
    }
}
