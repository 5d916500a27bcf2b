//! Verifies server certificates. It accepts a certificate signed by a trusted CA, and also a
//! trusted CA certificate that the server presents as its own, which is what `openssl req -x509`
//! generates.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};

use super::certificate::provider;

#[derive(Debug)]
pub(super) struct ServerVerifier {
    signed: Arc<WebPkiServerVerifier>,
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
    checks_name: bool,
}

impl ServerVerifier {
    pub(super) fn new(roots: Arc<RootCertStore>, checks_name: bool) -> io::Result<Self> {
        let signed = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider());
        let signed = signed.build().map_err(io::Error::other)?;
        Ok(Self {
            signed,
            roots,
            algorithms: provider().signature_verification_algorithms,
            checks_name,
        })
    }

    /// Returns true if the certificate has the public key of a trusted CA. Accepting it is safe,
    /// because the holder of that key could sign a certificate for any name.
    fn is_root(&self, certificate: &ParsedCertificate<'_>) -> bool {
        let key = certificate.subject_public_key_info();
        let mut roots = self.roots.roots.iter();
        roots.any(|root| {
            let known = root.subject_public_key_info.as_ref();
            // A trust anchor stores its key without the DER tag and length. Skip exactly that
            // header instead of comparing suffixes, because an attacker could craft a key with the
            // same suffix.
            let header_len = match known.len() {
                0..0x80 => 2,
                0x80..0x100 => 3,
                _ => 4,
            };
            root.name_constraints.is_none() && key.as_ref().get(header_len..) == Some(known)
        })
    }
}

/// The names of webpki's errors for a certificate with `CA:TRUE`, and for one of X.509 version 1.
pub(super) const IS_AUTHORITY: &str = "CaUsedAsEndEntity";
pub(super) const OLD_VERSION: &str = "UnsupportedCertVersion";

/// Returns true for the error of webpki with this name, for which rustls has no variant.
pub(super) fn is_named(error: &Error, name: &str) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::Other(OtherError(why))) if format!("{why:?}") == name)
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            issuers,
            now,
            algorithms,
        ) {
            // webpki checks the dates before the CA flag, so this error implies valid dates.
            Err(why) if is_named(&why, IS_AUTHORITY) && self.is_root(&parsed) => {}
            verified => verified?,
        }
        if self.checks_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}
