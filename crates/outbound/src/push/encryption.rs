//! Encrypts a Web Push message for one browser (RFC 8291), as one `aes128gcm` record (RFC 8188).

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::agreement::{ECDH_P256, ParsedPublicKey, PrivateKey, UnparsedPublicKey, agree};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use fanfare_core::push::device::WebAddress;

const RECORD_SIZE: u32 = 4_096;
const LAST_RECORD: u8 = 2;
const UNCOMPRESSED: u8 = 4;

/// Returns the browser's key, or `None` unless it is an uncompressed point on the curve.
pub(super) fn browser_key(address: &WebAddress) -> Option<ParsedPublicKey> {
    let parsed = UnparsedPublicKey::new(&ECDH_P256, address.p256dh).try_into();
    parsed.ok().filter(|_| address.p256dh[0] == UNCOMPRESSED)
}

/// Encrypts with a new key and salt.
pub(super) fn encrypt(address: &WebAddress, text: Vec<u8>) -> Result<Vec<u8>, Unspecified> {
    let mut salt = [0; 16];
    aws_lc_rs::rand::fill(&mut salt)?;
    encrypt_with(&PrivateKey::generate(&ECDH_P256)?, &salt, address, text)
}

fn encrypt_with(
    own: &PrivateKey,
    salt: &[u8],
    address: &WebAddress,
    mut record: Vec<u8>,
) -> Result<Vec<u8>, Unspecified> {
    let public = own.compute_public_key()?;
    let (public, browser) = (public.as_ref(), browser_key(address).ok_or(Unspecified)?);
    let secret = agree(own, browser, Unspecified, |shared| {
        hkdf(
            &address.auth,
            shared,
            &[b"WebPush: info\0", &address.p256dh, public],
        )
    })?;
    let key = hkdf(salt, &secret, &[b"Content-Encoding: aes128gcm\0"])?;
    let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, &key[..16])?);
    let nonce = hkdf(salt, &secret, &[b"Content-Encoding: nonce\0"])?;
    let nonce = Nonce::try_assume_unique_for_key(&nonce[..12])?;
    record.push(LAST_RECORD);
    key.seal_in_place_append_tag(nonce, Aad::empty(), &mut record)?;
    Ok([
        salt,
        &RECORD_SIZE.to_be_bytes(),
        &[public.len() as u8],
        public,
        &record,
    ]
    .concat())
}

/// A shorter output of HKDF is a prefix of this one.
fn hkdf(salt: &[u8], secret: &[u8], info: &[&[u8]]) -> Result<[u8; 32], Unspecified> {
    let (key, mut out) = (Salt::new(HKDF_SHA256, salt).extract(secret), [0; 32]);
    key.expand(info, HKDF_SHA256)?.fill(&mut out)?;
    Ok(out)
}

#[cfg(test)]
mod tests;
