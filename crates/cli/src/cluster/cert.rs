//! `fanfare cluster cert`: creates a cluster's certificate authority (CA) and node certificates.

use std::fs;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fanfare_host::{Certificate, Clock as _, Credentials, RealClock, Rng as _, SystemRng, system};
use fanfare_server::tls::{Names, is_label};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SerialNumber, date_time_ymd,
};
use serde_json::json;

use crate::args::Cert;
use crate::failure::Failure;
use crate::{output, text};

/// Lifetime of the CA certificate.
const CA_LIFETIME: Duration = Duration::from_secs(20 * 365 * 86_400);
/// Minimum lifetime of a node certificate. Distributing the files takes time, and nodes take up to
/// a minute to reload them.
const MIN_LIFETIME: Duration = Duration::from_secs(3_600);
/// Prefix of the line that records a certificate's additional host names, so that a renewal keeps
/// them.
const HOSTS_PREFIX: &str = "Hosts: ";
/// Certificates are backdated by this much, because node clocks may be behind.
const BACKDATE: Duration = Duration::from_secs(86_400);
/// The common name of the CA. Nodes may trust two CAs at the same time.
const CA_NAME: &str = "authority of fanfare nodes";

pub fn run(args: &Cert) -> Result<(), Failure> {
    for name in std::iter::once(&args.cluster).chain(&args.nodes) {
        if !is_label(name) {
            let why = "a name in a certificate has at most 63 characters of a-z, A-Z, 0-9, `-`, `_`, and no `-` at \
                       either end";
            return Err(Failure::Usage(format!("`{name}`: {why}")));
        }
    }
    if args
        .nodes
        .iter()
        .any(|node| node.eq_ignore_ascii_case("ca"))
    {
        let why =
            "`ca.pem` and `ca.key` are the files of the authority: no node can be called `ca` here";
        return Err(Failure::Usage(why.to_owned()));
    }
    for host in &args.host {
        let name = host.strip_prefix("*.").unwrap_or(host);
        if host.parse::<IpAddr>().is_err() && !name.split('.').all(is_label) {
            let why = "is neither a host name nor an IP address: leave out `https://` and the port";
            return Err(Failure::Usage(format!("--host {host:?} {why}")));
        }
    }
    if !(MIN_LIFETIME..=CA_LIFETIME).contains(&args.expires) {
        let why = "--expires: must be between 1 hour and 20 years, the lifetime of the authority";
        return Err(Failure::Usage(why.to_owned()));
    }
    // A new CA would issue certificates that no other node trusts.
    let there = ["ca.pem", "ca.key"].map(|name| file(args, name).exists());
    if args.renew && there != [true; 2] {
        let dir = args.dir.display();
        return Err(Failure::Usage(format!(
            "{dir} does not hold both files of the existing authority, ca.pem and ca.key: give their directory with \
             --dir"
        )));
    }
    // Check all nodes before writing anything, so that a conflict leaves no partial result.
    for node in &args.nodes {
        let at = file(args, &format!("{node}.pem"));
        if !args.renew && at.exists() {
            let why = "already exists; --renew issues a new certificate for the same key";
            return Err(Failure::Usage(format!("{} {why}", at.display())));
        }
    }
    make_dir(&args.dir)?;
    let (authority, issuer) = authority(args)?;
    for node in &args.nodes {
        let names = Names::of(&args.cluster, node);
        let at = file(args, &format!("{node}.pem"));
        let hosts = hosts(args, &at);
        let (mut cert, key) = certificate(args, node, &names, &hosts, &issuer)?;
        let good = Certificate::read(&cert, &key.serialize_pem()).and_then(|certificate| {
            let both = (&*names.cluster, &*names.node);
            Credentials::new(certificate, &authority, both, Arc::new(RealClock::new()))
        });
        good.map_err(|why| {
            let ca = file(args, "ca.pem");
            let why = format!(
                "{}: it was not created by this command ({why})",
                ca.display()
            );
            Failure::Usage(why)
        })?;
        if !hosts.is_empty() {
            cert.insert_str(0, &format!("{HOSTS_PREFIX}{}\n", hosts.join(",")));
        }
        replace(&at, &cert)?;
        let key = file(args, &format!("{node}.key"));
        // The JSON is built only on request, because it cannot hold a path that is not UTF-8.
        output::line(&match args.json {
            true => json!({ "node": node, "cert": at, "key": key, "ca": file(args, "ca.pem") })
                .to_string(),
            false => format!("{node}: {}, {}", at.display(), key.display()),
        })?;
    }
    output::note(&format!(
        "copy to each node its two files and {}; keep {} secret, and off the nodes",
        file(args, "ca.pem").display(),
        file(args, "ca.key").display(),
    ));
    Ok(())
}

fn file(args: &Cert, name: &str) -> PathBuf {
    args.dir.join(name)
}

/// Returns the additional host names: those of `--host`, or else those of the existing certificate.
fn hosts(args: &Cert, old: &Path) -> Vec<String> {
    if !args.host.is_empty() || !old.exists() {
        return args.host.clone();
    }
    let old = read(old).unwrap_or_default();
    let known = old.lines().find_map(|line| line.strip_prefix(HOSTS_PREFIX));
    known.map_or_else(Vec::new, |all| all.split(',').map(str::to_owned).collect())
}

/// Returns the CA certificate and its issuer, creating the CA if it does not exist.
fn authority(args: &Cert) -> Result<(String, Issuer<'static, KeyPair>), Failure> {
    let (cert, key) = (file(args, "ca.pem"), file(args, "ca.key"));
    let mut params = subject(CA_NAME, CA_LIFETIME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    if cert.exists() {
        let both = read(&cert).and_then(|cert| Ok((cert, read(&key)?)));
        let (cert, secret) = both.map_err(|why| {
            Failure::Usage(format!(
                "{why}: run this where both files of the authority are"
            ))
        })?;
        let pair = KeyPair::from_pem(&secret).map_err(|why| file_error(&key, &why))?;
        return Ok((cert, Issuer::new(params, pair)));
    }
    // An interrupted run may have left the key, which is then reused.
    let pair = pair(&key)?;
    let made = params
        .self_signed(&pair)
        .map_err(|why| file_error(&cert, &why))?;
    replace(&cert, &made.pem())?;
    Ok((made.pem(), Issuer::new(params, pair)))
}

/// Issues a node certificate. An existing key is reused, so the two files match at every moment of
/// a renewal.
fn certificate(
    args: &Cert,
    node: &str,
    names: &Names,
    hosts: &[String],
    issuer: &Issuer<'static, KeyPair>,
) -> Result<(String, KeyPair), Failure> {
    let at = file(args, &format!("{node}.key"));
    let pair = pair(&at)?;
    let own = [
        &names.cluster,
        &names.node,
        node,
        "localhost",
        "127.0.0.1",
        "::1",
    ];
    let mut all: Vec<String> = own.iter().map(ToString::to_string).collect();
    all.extend(hosts.iter().cloned());
    let named =
        CertificateParams::new(all).map_err(|why| Failure::Usage(format!("--host: {why}")))?;
    let mut params = subject(node, args.expires);
    params.subject_alt_names = named.subject_alt_names;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params.use_authority_key_identifier_extension = true;
    let signed = params.signed_by(&pair, issuer);
    Ok((signed.map_err(|why| file_error(&at, &why))?.pem(), pair))
}

/// Loads the key at `at`, or generates it if the file does not exist.
fn pair(at: &Path) -> Result<KeyPair, Failure> {
    if at.exists() {
        let secret = read(at).map_err(Failure::Usage)?;
        return KeyPair::from_pem(&secret).map_err(|why| file_error(at, &why));
    }
    // P-256 signs and verifies several times faster than rcgen's default, P-384. That matters when
    // a node stops and all of its clients handshake with the other nodes at once.
    let pair =
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|why| file_error(at, &why))?;
    create(at, &pair.serialize_pem())?;
    Ok(pair)
}

fn subject(name: &str, life: Duration) -> CertificateParams {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(RealClock::new().wall_ms());
    let mut params = CertificateParams::default();
    // The default serial number is derived from the key, and browsers reject two certificates with
    // the same number.
    let serial = (SystemRng.next_u128() >> 1).to_be_bytes();
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = now - BACKDATE;
    params.not_after = now + life;
    params
}

fn read(path: &Path) -> Result<String, String> {
    text::file(path).map_err(|why| format!("{}: {why}", path.display()))
}

fn file_error(path: &Path, why: &dyn std::fmt::Display) -> Failure {
    Failure::Usage(format!("{}: {why}", path.display()))
}

#[expect(clippy::disallowed_methods, reason = "not node storage")]
fn make_dir(path: &Path) -> Result<(), Failure> {
    fs::create_dir_all(path).map_err(|why| file_error(path, &why))
}

/// Writes a new key file that only its owner can read.
fn create(path: &Path, text: &str) -> Result<(), Failure> {
    let mut options = system::options_with_mode(0o600);
    let written = options.write(true).create_new(true).open(path);
    let written = written.and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        file.sync_all()
    });
    written.map_err(|why| file_error(path, &why))
}

/// Replaces a file atomically, so that a concurrent reader sees either the old or the new contents.
#[expect(clippy::disallowed_methods, reason = "not node storage")]
fn replace(path: &Path, text: &str) -> Result<(), Failure> {
    let temporary = path.with_extension("pem.new");
    let replaced = || -> io::Result<()> {
        let mut file = fs::File::create(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    };
    replaced().map_err(|why| file_error(path, &why))
}

#[cfg(test)]
mod tests;
