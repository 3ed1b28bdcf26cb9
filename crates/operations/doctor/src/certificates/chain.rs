//! Judges certificates as Go does. In doubt, a certificate is accepted.

use std::net::IpAddr;
use userfile::tls::crypto_provider;
use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, ParsedExtension},
    parse_x509_certificate,
};

/// Bounds the search for a chain.
const INTERMEDIATES_MAX: usize = 6;

pub(super) fn parse(all: &[Vec<u8>]) -> Vec<X509Certificate<'_>> {
    all.iter().filter_map(|der| Some(parse_x509_certificate(der).ok()?.1)).collect()
}

/// Whether `--auto-tls` created it. Nobody verifies such a certificate.
pub(super) fn is_automatic(certificate: &X509Certificate<'_>) -> bool {
    certificate.issuer() == certificate.subject() && certificate.subject().to_string() == "O=etcd"
}

/// The issuers of `chain[0]`, ending with one of `roots`. Of several paths, this is the valid one
/// that lasts longest, so an expired CA next to its successor does not count.
pub(super) fn find_issuers<'a>(
    chain: &[X509Certificate<'a>],
    roots: &[X509Certificate<'a>],
    now: i64,
) -> Option<Vec<X509Certificate<'a>>> {
    let (leaf, others) = chain.split_first()?;
    if roots.iter().any(|root| root.as_raw() == leaf.as_raw()) {
        return Some(Vec::new());
    }
    let others = &others[..others.len().min(INTERMEDIATES_MAX)];
    let direct = roots.iter().filter(|root| has_signed(root, leaf)).map(|root| vec![root.clone()]);
    let indirect = (0..others.len()).filter(|at| has_signed(&others[*at], leaf)).filter_map(|at| {
        let mut rest = others.to_vec();
        rest.swap(0, at);
        Some([vec![others[at].clone()], find_issuers(&rest, roots, now)?].concat())
    });
    let end = |link: &X509Certificate<'_>| {
        let validity = link.validity();
        (validity.not_before.timestamp() <= now).then(|| validity.not_after.timestamp())
    };
    // Of equal paths the last one wins, which is the direct one.
    indirect.chain(direct).max_by_key(|path| path.iter().map(end).min())
}

/// A CA that was created again has the same name and another key ID. So may a CA that was renewed
/// with its key, which only the signature shows; but not every type of signature can be verified.
fn has_signed(issuer: &X509Certificate<'_>, subject: &X509Certificate<'_>) -> bool {
    let own_id = issuer.extensions().iter().find_map(|it| match it.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    });
    let wanted_id = subject.extensions().iter().find_map(|it| match it.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0),
        _ => None,
    });
    let is_verified = || {
        let key = &issuer.public_key().subject_public_key.data;
        let (signed, signature) = (subject.tbs_certificate.as_ref(), &subject.signature_value.data);
        let mut algorithms = crypto_provider().signature_verification_algorithms.all.iter();
        algorithms.any(|algorithm| algorithm.verify_signature(key, signed, signature).is_ok())
    };
    issuer.subject().as_raw() == subject.issuer().as_raw()
        && (own_id.zip(wanted_id).is_none_or(|(own, wanted)| own == wanted) || is_verified())
}

/// Its host names and IP addresses.
pub(super) fn list_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|it| &it.value.general_names);
    let text = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            Some(address.ok()?.to_canonical().to_string())
        }
        _ => None,
    };
    names.filter_map(text).collect()
}

/// Whether one of the names is valid for the host of a URL. A wildcard stands for one label.
pub(super) fn covers(names: &[String], url: &str) -> bool {
    let url = format!("https://{}", url.trim_start_matches("https://"));
    let Some(host) = hosts::discover::host_of_url(&url) else { return true };
    let host = host.trim_end_matches('.');
    let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
    let mut names = names.iter().map(|name| name.trim_end_matches('.'));
    names.any(|name| name == host || Some(name) == wildcard.as_deref())
}
