//! The text of the settings files that `init` and `join` write.

use super::{layout::Layout, network::listen_address};
use quorate_proto::v1 as pb;
use std::path::Path;

fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

fn quoted_path(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}

/// `top` has the settings that are in no table.
fn file(layout: &Layout, top: &str, tables: &str) -> String {
    format!(
        "# Run `quorate {} --help` to list all settings, and restart the process after a change.\n\n\
         {top}data_dir = {}\n\n[tls]\ndirectory = {}\n{tables}",
        layout.service.command.join(" "),
        quoted_path(&layout.data),
        quoted_path(layout.credentials.path())
    )
}

fn master(layout: &Layout, member: &pb::AddMember, top: &str, tables: &str) -> String {
    let [peer, client] = [&member.peer_address, &member.client_address].map(|it| listen_address(it));
    let listen = match peer == member.peer_address {
        true => String::new(),
        false => format!("\n[listen]\npeer = {}\nclient = {}\n", quoted(&peer), quoted(&client)),
    };

    let backup = format!("\n[backup]\nto = {}\n", quoted_path(&layout.backups));
    file(layout, &format!("node = {}\n{top}", member.id), &format!("{listen}{backup}{tables}"))
}

/// It has no `cluster_token`: a restore in place needs the same token on every master, and joining masters would lack it.
pub(super) fn first_master(layout: &Layout, member: &pb::AddMember, recipients: &[String]) -> String {
    let [peer, client] = [&member.peer_address, &member.client_address].map(|it| quoted(it));
    let members = format!("\n[members]\n{} = {{ peer = {peer}, client = {client} }}\n", member.id);
    let encryption = match recipients {
        [] => String::new(),
        keys => format!("recipients = {}\n", toml::Value::from(keys.to_vec())),
    };
    master(layout, member, "", &format!("{encryption}{members}"))
}

pub(super) fn joining_master(layout: &Layout, member: &pb::AddMember, endpoints: &[String]) -> String {
    let others =
        Vec::from_iter(endpoints.iter().filter(|it| **it != member.client_address).map(|it| quoted(it)));
    master(layout, member, &format!("join = [{}]\n", others.join(", ")), "")
}

pub(super) fn executor(layout: &Layout, name: &str, listen: &str, advertise: Option<&str>) -> String {
    let advertise = advertise.map(|it| format!("advertise = {}\n", quoted(it))).unwrap_or_default();
    file(layout, &format!("name = {}\nlisten = {}\n{advertise}", quoted(name), quoted(listen)), "")
}

pub(super) fn worker(layout: &Layout, name: &str) -> String {
    file(layout, &format!("name = {}\nshared_dir = {}\n", quoted(name), quoted_path(&layout.shared)), "")
}
