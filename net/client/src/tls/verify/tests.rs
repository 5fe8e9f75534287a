//! Which issuers may vouch for a client or a server.

use super::*;
use crate::tls::{issuers::is_renewal, words};
use der::{Any, Decode as _, Encode as _};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose as Usage,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, date_time_ymd,
};
use std::time::Duration;

const HOST: &str = "host.example";
/// The year in which chains are checked.
const NOW: i32 = 2030;

type Change = fn(&mut CertificateParams);

struct Made {
    params: CertificateParams,
    key: Arc<KeyPair>,
    der: CertificateDer<'static>,
}

impl Made {
    /// An authority, unless `change` says otherwise. `by`: `None` if it signs itself.
    fn new(name: &str, by: Option<&Self>, change: Change) -> Self {
        Self::with_key(name, KeyPair::generate().unwrap().into(), by, change)
    }

    fn with_key(name: &str, key: Arc<KeyPair>, by: Option<&Self>, change: Change) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);

        let (by, by_key) = by.map_or((&params, &*key), |by| (&by.params, &*by.key));
        let der = params.signed_by(&*key, &Issuer::from_params(by, by_key)).unwrap().der().clone();
        Self { params, key, der }
    }

    fn user(&self) -> Self {
        Self::new("user", Some(self), for_host)
    }

    /// A self-signed certificate with the same name and key.
    fn renewed(&self, change: Change) -> Self {
        Self::with_key("root", Arc::clone(&self.key), None, change)
    }
}

fn for_host(params: &mut CertificateParams) {
    params.is_ca = IsCa::ExplicitNoCa;
    params.subject_alt_names = CertificateParams::new([HOST.to_owned()]).unwrap().subject_alt_names;
}

fn expired(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(NOW - 1, 1, 1);
}

fn early(params: &mut CertificateParams) {
    params.not_before = date_time_ymd(NOW + 1, 1, 1);
}

fn permit(params: &mut CertificateParams, domain: &str) {
    let permitted_subtrees = vec![GeneralSubtree::DnsName(domain.to_owned())];
    params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
}

fn extend(params: &mut CertificateParams, oid: &[u64], content: &[u8], is_critical: bool) {
    let mut extension = CustomExtension::from_oid_content(oid, content.to_vec());
    extension.set_criticality(is_critical);
    params.custom_extensions.push(extension);
}

fn verifier(trusted: &[&Made]) -> Verifier {
    let authorities = Authorities::new(trusted.iter().map(|it| it.der.clone()).collect());
    Verifier::new(authorities.unwrap(), Revoked::default())
}

/// The verdicts on a chain as that of a client, and as that of a server.
fn verdicts(verifier: &Verifier, chain: &[&Made], year: i32) -> [Result<(), Error>; 2] {
    let seconds = date_time_ymd(year, 1, 1).unix_timestamp().cast_unsigned();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    let rest = Vec::from_iter(chain[1..].iter().map(|it| it.der.clone()));

    [
        verifier.verify_client_cert(&chain[0].der, &rest, now).map(drop),
        verifier.verify_server_cert(&chain[0].der, &rest, &HOST.try_into().unwrap(), &[], now).map(drop),
    ]
}

/// The verdicts of [`verdicts`] in the words of the log.
fn said(trusted: &[&Made], chain: &[&Made]) -> [String; 2] {
    verdicts(&verifier(trusted), chain, NOW).map(|verdict| match verdict {
        Ok(()) => "taken".to_owned(),
        Err(Error::InvalidCertificate(reason)) => words::of_certificate(&reason),
        Err(error) => error.to_string(),
    })
}

#[track_caller]
fn assert_both(trusted: &[&Made], chain: &[&Made], beginning: &str) {
    let said = said(trusted, chain);
    assert!(said.iter().all(|it| it.starts_with(beginning)), "{said:?} instead of {beginning:?}");
}

#[test]
fn an_unfit_issuer_is_refused_and_named_wherever_it_is_in_the_chain() {
    let faults: [(Change, &str); 10] = [
        (|it| it.is_ca = IsCa::ExplicitNoCa, "is no authority"),
        (|it| it.is_ca = IsCa::NoCa, "is no authority"),
        (expired, "has expired on Jan  1 00:00:00 2029"),
        (early, "is valid only from Jan  1 00:00:00 2031"),
        (|it| it.key_usages = vec![KeyUsagePurpose::CrlSign], "may not sign certificates"),
        (|it| it.extended_key_usages = vec![Usage::CodeSigning], "lacks the extended key usage"),
        (|it| extend(it, &[2, 5, 29, 15], &[5, 0], false), "has the damaged extension 2.5.29.15"),
        (|it| extend(it, &[1, 2, 3], &[5, 0], true), "has the critical extension 1.2.3"),
        (|it| permit(it, "other.example"), "limits the names that it may sign"),
        (
            |it| extend(it, &[2, 5, 29, 30], PERMITS_A_REGISTERED_ID, true),
            "has the critical extension 2.5.29.30",
        ),
    ];
    let root = Made::new("root", None, |_| {});

    for (fault, why) in faults {
        let why = format!("has the issuer \"CN=unfit\", which {why}");
        let trusted = Made::new("unfit", None, fault);
        let below = Made::new("below", Some(&trusted), |_| {});
        assert_both(&[&root, &trusted], &[&trusted.user()], &why);
        assert_both(&[&root, &trusted], &[&trusted.user(), &trusted], &why);
        assert_both(&[&root, &trusted], &[&below.user(), &below], &why);

        let intermediate = Made::new("unfit", Some(&root), fault);
        assert_both(&[&root], &[&intermediate.user(), &intermediate], &why);
    }
}

/// Name constraints for a kind of names that Go cannot check.
const PERMITS_A_REGISTERED_ID: &[u8] = &[0x30, 7, 0xa0, 5, 0x30, 3, 0x88, 1, 42];

#[test]
fn limits_that_a_chain_keeps_do_no_harm() {
    let limits: [Change; 6] = [
        |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)),
        |it| it.key_usages = vec![KeyUsagePurpose::KeyCertSign],
        |it| it.extended_key_usages = vec![Usage::Any],
        |it| permit(it, "example"),
        |it| extend(it, &[1, 2, 3], &[5, 0], false),
        // A critical list of policies.
        |it| extend(it, &[2, 5, 29, 32], &[0x30, 5, 0x30, 3, 6, 1, 42], true),
    ];

    for limit in limits {
        let root = Made::new("root", None, limit);
        assert_both(&[&root], &[&root.user(), &root], "taken");
    }
}

#[test]
fn an_authority_for_one_side_does_not_vouch_for_the_other() {
    let of_clients = Made::new("root", None, |it| it.extended_key_usages = vec![Usage::ClientAuth]);
    let of_servers = Made::new("root", None, |it| it.extended_key_usages = vec![Usage::ServerAuth]);
    let taken = |root: &Made| said(&[root], &[&root.user()]).map(|it| it == "taken");

    assert_eq!([taken(&of_clients), taken(&of_servers)], [[true, false], [false, true]]);
}

#[test]
fn a_path_length_counts_the_authorities_below() {
    let top = Made::new("top", None, |_| {});
    let one = Made::new("one", Some(&top), |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(1)));
    let first = Made::new("first", Some(&one), |_| {});
    let second = Made::new("second", Some(&first), |_| {});

    for trusted in [&top, &one] {
        assert_both(&[trusted], &[&first.user(), &first, &one], "taken");
        let why = "has the issuer \"CN=one\", which allows 1 authorities below itself";
        assert_both(&[trusted], &[&second.user(), &second, &first, &one], why);
    }
}

#[test]
fn a_trusted_certificate_of_version_1_is_an_authority_until_it_expires() {
    let of_version_1 = |change| {
        let mut root = Made::new("root", None, change);
        let mut parts = Vec::<Any>::from_der(&root.der).unwrap();
        let fields: Vec<Any> = parts[0].decode_as().unwrap();

        // The first field is the version, and the last has the extensions.
        parts[0] = Any::encode_from(&fields[1..fields.len() - 1].to_vec()).unwrap();
        root.der = parts.to_der().unwrap().into();
        root
    };

    let valid = of_version_1((|_| {}) as Change);
    assert_both(&[&valid], &[&valid.user()], "taken");

    let old = of_version_1(expired);
    assert_both(&[&old], &[&old.user()], "has the issuer \"CN=root\", which has expired");
}

#[test]
fn a_trusted_certificate_that_is_no_authority_vouches_only_for_itself() {
    let pinned = Made::new("root", None, for_host);
    assert_both(&[&pinned], &[&pinned], "taken");

    let namesake = Made::new("root", Some(&pinned), for_host);
    assert_both(&[&pinned], &[&namesake], "has the issuer \"CN=root\", which is no authority");

    let promoted = pinned.renewed(|_| {});
    assert_both(
        &[&pinned],
        &[&pinned.user(), &promoted],
        "has the issuer \"CN=root\", which is no authority",
    );
}

#[test]
fn a_renewed_authority_works_beside_its_expired_certificate_but_only_from_the_file() {
    let old = Made::new("root", None, expired);
    let new = old.renewed(|_| {});
    let user = old.user();

    assert_both(&[&old, &new], &[&user], "taken");
    assert_both(&[&new, &old], &[&user, &old], "taken");
    assert_both(&[&old], &[&user, &new], "has the issuer \"CN=root\", which has expired");
}

#[test]
fn an_authority_expires_while_its_verifier_is_in_use() {
    let root = Made::new("root", None, expired);
    let user = root.user();
    let verifier = verifier(&[&root]);

    let taken = |year| verdicts(&verifier, &[&user], year).map(|it| it.is_ok());
    assert_eq!([taken(NOW - 2), taken(NOW)], [[true; 2], [false; 2]]);
}

#[test]
fn only_a_newer_trusted_certificate_counts_as_a_renewal() {
    let renewal = |trusted: &[&Made], chain: &[&Made]| {
        verdicts(&verifier(trusted), chain, NOW).map(|it| is_renewal(&it.unwrap_err()))
    };
    let old = Made::new("root", None, expired);
    let new = old.renewed(early);
    assert_eq!(renewal(&[&old, &new], &[&old.user()]), [true; 2]);
    assert_eq!(renewal(&[&old], &[&old.user()]), [false; 2]);

    // Otherwise a connection could outlive the removal of its authority, by showing such a certificate.
    let shown = Made::new("shown", Some(&Made::new("removed", None, |_| {})), early);
    assert_eq!(renewal(&[&new], &[&shown.user(), &shown]), [false; 2]);
}

#[test]
fn no_issuer_is_blamed_for_the_faults_of_others() {
    let root = Made::new("root", None, |_| {});
    let unfit = Made::new("unfit", Some(&root), expired);
    assert_both(&[&root], &[&Made::new("user", Some(&unfit), early), &unfit], "is valid only from");

    let namesake = Made::new("unfit", None, |_| {});
    assert_both(&[&unfit], &[&namesake.user()], "is of another authority");
}
