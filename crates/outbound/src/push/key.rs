//! Reads the private keys of push accounts, and signs tokens with P-256 keys.

use aws_lc_rs::agreement::{ECDH_P256, PrivateKey};
use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::Value;

const NOT_P256: &str = "the key must be an elliptic-curve key on P-256 (prime256v1)";
const ONLY_PUBLIC: &str = "it has a public key or a certificate, but the private key is needed";
const SEVERAL: &str = "it has several private keys: keep only one";

/// A P-256 key, for VAPID or APNs.
pub struct SigningKey {
    private: EncodingKey,
    /// The uncompressed point, as base64url.
    pub(super) public: String,
}

impl SigningKey {
    /// Returns a new key as PEM, or `None` if the system has no source of randomness.
    pub fn generate_pem() -> Option<String> {
        let der = pkcs8(&PrivateKey::generate(&ECDH_P256).ok()?)?;
        Some(pem::encode(&pem::Pem::new("PRIVATE KEY", der)))
    }

    /// Reads PEM, or base64url: alone, or in the output of `web-push generate-vapid-keys`.
    pub fn read(text: &str) -> Result<Self, &'static str> {
        let key = match text.contains("-----") {
            true => PrivateKey::from_private_key_der(&ECDH_P256, &private_der(text)?),
            false => PrivateKey::from_private_key(&ECDH_P256, &scalar(text)?),
        };
        let key = key.map_err(|_| NOT_P256)?;
        Ok(Self {
            private: EncodingKey::from_ec_der(&pkcs8(&key).ok_or(NOT_P256)?),
            public: URL_SAFE_NO_PAD.encode(key.compute_public_key().map_err(|_| NOT_P256)?),
        })
    }

    pub(super) fn sign(
        &self,
        key_id: Option<&str>,
        claims: &Value,
    ) -> Result<String, &'static str> {
        sign(&self.private, Algorithm::ES256, key_id, claims)
    }
}

/// Returns a JSON Web Token.
pub(super) fn sign(
    key: &EncodingKey,
    algorithm: Algorithm,
    key_id: Option<&str>,
    claims: &Value,
) -> Result<String, &'static str> {
    let mut header = Header::new(algorithm);
    header.kid = key_id.map(str::to_owned);
    jsonwebtoken::encode(&header, claims, key).map_err(|_| "the private key cannot sign tokens")
}

fn pkcs8(key: &PrivateKey) -> Option<Vec<u8>> {
    let der = AsDer::<Pkcs8V1Der<'static>>::as_der(key).ok()?;
    Some(der.as_ref().to_vec())
}

/// Returns the only private key among the blocks of a PEM file.
pub(super) fn private_der(text: &str) -> Result<Vec<u8>, &'static str> {
    const DAMAGED: &str =
        "the PEM text is damaged or incomplete: copy it again, with its BEGIN and END lines";
    if text.contains("ENCRYPTED") {
        return Err(
            "the key has a passphrase: remove it with `openssl pkey -in FILE -out key.pem`",
        );
    }
    // A key that has passed through a variable or YAML may have escaped newlines or indentation.
    let text = text.replace("\\n", "\n");
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    let blocks = pem::parse_many(text).map_err(|_| DAMAGED)?;
    let mut keys = blocks
        .iter()
        .filter(|block| block.tag().ends_with("PRIVATE KEY"));
    match (keys.next(), keys.next()) {
        (Some(key), None) => Ok(key.contents().to_vec()),
        (Some(_), Some(_)) => Err(SEVERAL),
        (None, _) if blocks.is_empty() => Err(DAMAGED),
        (None, _) => Err(ONLY_PUBLIC),
    }
}

/// Returns the only word outside comments that encodes 32 bytes.
fn scalar(text: &str) -> Result<Vec<u8>, &'static str> {
    let lines = text
        .split(['\r', '\n'])
        .filter(|line| !line.trim_start().starts_with('#'));
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"-_+/".contains(letter);
    let decode = |word| {
        URL_SAFE_NO_PAD
            .decode(word)
            .or_else(|_| STANDARD_NO_PAD.decode(word))
            .ok()
    };
    let words = Vec::from_iter(
        lines
            .flat_map(|line| line.split(is_separator))
            .filter_map(decode),
    );
    let mut keys = words.iter().filter(|bytes| bytes.len() == 32);
    match (keys.next(), keys.next()) {
        (Some(key), None) => Ok(key.clone()),
        (Some(_), Some(_)) => Err(SEVERAL),
        (None, _) if words.iter().any(|bytes| bytes.len() == 65) => Err(ONLY_PUBLIC),
        (None, _) => Err("it has no private key: expected PEM, or 43 characters of base64url"),
    }
}

#[cfg(test)]
mod tests;
