//! Finds all names of an address, as Go's `LookupAddr` does. The system's `getnameinfo` gives only the first, but a line of the
//! hosts file has aliases, and a pod of Kubernetes may have a PTR record for each of its services.

use crate::shared::{
    limits::{DNS_ANSWER_BYTES, DNS_NAME_PARTS, DNS_SERVERS, DNS_WAIT},
    rt,
};
use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket},
};

const DNS_PORT: u16 = 53;
const HEADER_BYTES: usize = 12;
/// The type PTR and the class IN (RFC 1035, section 3.2).
const POINTER_RECORD: [u8; 4] = [0, 12, 0, 1];

/// The lines of a file of the resolver, each as its first word and its other words.
fn entries(path: &str) -> Vec<(String, Vec<String>)> {
    let entry = |line: &str| {
        let mut words = line.split('#').next()?.split_whitespace().map(str::to_owned);
        Some((words.next()?, words.collect()))
    };
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).lines().filter_map(entry).collect()
}

pub(super) fn in_hosts_file(address: IpAddr) -> Vec<String> {
    let mut hosts = entries("/etc/hosts");
    hosts.retain(|(first, _)| first.parse().is_ok_and(|it: IpAddr| it.to_canonical() == address));
    hosts.into_iter().flat_map(|(_, names)| names).collect()
}

/// The names from the first name server that has an answer. This blocks.
pub(super) fn in_dns(address: IpAddr) -> Vec<String> {
    let servers = entries("/etc/resolv.conf").into_iter().filter(|(key, _)| key == "nameserver");
    let mut servers = servers.filter_map(|(_, values)| values.first()?.parse().ok()).take(DNS_SERVERS);
    servers.find_map(|server| ask(server, address)).unwrap_or_default()
}

fn question(address: IpAddr) -> Vec<u8> {
    let name = match address {
        IpAddr::V4(it) => format!("{}.in-addr.arpa.", Ipv4Addr::from_bits(it.to_bits().swap_bytes())),
        IpAddr::V6(it) => {
            let digits = format!("{:032x}", it.to_bits());
            String::from_iter(digits.chars().rev().flat_map(|digit| [digit, '.'])) + "ip6.arpa."
        }
    };
    let labels = name.split('.').flat_map(|label| [label.len() as u8].into_iter().chain(label.bytes()));
    labels.chain(POINTER_RECORD).collect()
}

fn ask(server: IpAddr, address: IpAddr) -> Option<Vec<String>> {
    let id = (rt::random() as u16).to_be_bytes();
    let question = question(address);
    // It asks for recursion, and has one question and the OPT record that allows a longer answer (RFC 6891).
    let header = [id[0], id[1], 1, 0, 0, 1, 0, 0, 0, 0, 0, 1];
    let query = [&header[..], &question, &[0, 0, 41], &DNS_ANSWER_BYTES.to_be_bytes(), &[0; 6]].concat();

    let own: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((own, 0)).ok()?;
    socket.set_read_timeout(Some(DNS_WAIT)).ok()?;
    socket.connect((server, DNS_PORT)).ok()?;
    socket.send(&query).ok()?;

    let mut answer = vec![0; DNS_ANSWER_BYTES.into()];
    let length = socket.recv(&mut answer).ok()?;
    pointers(answer.get(..length).filter(|it| it.starts_with(&id))?, &question)
}

/// The names in the PTR records of an answer. `None`: it is malformed, reports an error, or is for another question.
fn pointers(answer: &[u8], question: &[u8]) -> Option<Vec<String>> {
    let number = |at: usize| Some(usize::from(u16::from_be_bytes(*answer.get(at..)?.first_chunk()?)));
    let mut at = HEADER_BYTES + question.len();
    let is_success = number(2)? & 0x800f == 0x8000;
    if !is_success || !answer.get(HEADER_BYTES..at)?.eq_ignore_ascii_case(question) {
        return None;
    }

    let mut names = Vec::new();
    for _ in 0..number(6)? {
        // Its owner is followed by type, class, time to live, and the length of its data.
        let (_, fields) = name_at(answer, at)?;
        if answer.get(fields..)?.starts_with(&POINTER_RECORD) {
            names.push(name_at(answer, fields + 10)?.0);
        }
        at = fields + 10 + number(fields + 8)?;
    }
    Some(names)
}

/// Reads a name that may be compressed. Also returns the offset behind it.
fn name_at(message: &[u8], mut at: usize) -> Option<(String, usize)> {
    let mut labels = Vec::new();
    let mut end = None;

    for _ in 0..DNS_NAME_PARTS {
        match usize::from(*message.get(at)?) {
            0 => return Some((labels.join("."), end.unwrap_or(at + 1))),
            high @ 0xc0.. => {
                end.get_or_insert(at + 2);
                at = (high & 0x3f) << 8 | usize::from(*message.get(at + 1)?);
            }
            length => {
                let label = str::from_utf8(message.get(at + 1..=at + length)?).ok();
                labels.push(label.filter(|label| !label.contains('.'))?);
                at += 1 + length;
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_answer_to_the_question_has_names() {
        let asked = question([10, 0, 0, 7].into());
        let record =
            |data: &[u8]| [b"\xc0\x0c\0\x0c\0\x01\0\0\0\0\0", &[data.len() as u8][..], data].concat();
        let answer = |second: &[u8]| {
            [b"id\x81\x80\0\x01\0\x02\0\0\0\0", &asked[..], &record(b"\x01a\x04etcd\0"), &record(second)]
                .concat()
        };

        let complete = answer(b"\x01b\xc0\x35");
        assert_eq!(pointers(&complete, &asked).unwrap(), ["a.etcd", "b.etcd"]);
        assert!((0..complete.len()).all(|length| pointers(&complete[..length], &asked).is_none()));
        assert_eq!(pointers(&complete, &question([10, 0, 0, 8].into())), None);
        assert_eq!(pointers(&answer(b"\xc0\x47"), &asked), None, "the name points at itself");
    }
}
