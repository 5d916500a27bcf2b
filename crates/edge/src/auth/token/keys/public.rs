//! Reads the public keys of issuers: one key in PEM, or a JSON Web Key Set (RFC 7517).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::DecodingKey;
use serde_json::Value;

use super::{Algorithms, BadKey, Key, Keys, bad};

/// The minimum size of an RSA modulus, in bytes.
const MIN_MODULUS_BYTES: usize = 256;
/// The minimum size of such an RSA key in DER.
const MIN_RSA_DER_BYTES: usize = MIN_MODULUS_BYTES + 12;

const RSA: Algorithms = &["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"];
/// RFC 9864 defines the second name for the same algorithm.
const ED25519: Algorithms = &["EdDSA", "Ed25519"];

struct Curve {
    name: &'static str,
    coordinate_bytes: usize,
    algorithms: Algorithms,
}

const CURVES: [Curve; 3] = [
    Curve {
        name: "P-256",
        coordinate_bytes: 32,
        algorithms: &["ES256"],
    },
    Curve {
        name: "P-384",
        coordinate_bytes: 48,
        algorithms: &["ES384"],
    },
    Curve {
        name: "P-521",
        coordinate_bytes: 66,
        algorithms: &["ES512"],
    },
];

/// Returns true for the asymmetric algorithms, which issuers sign with.
pub(super) fn is_public(algorithm: &str) -> bool {
    let curves = CURVES.iter().map(|curve| curve.algorithms);
    let mut families = curves.chain([RSA, ED25519]);
    families.any(|family| family.contains(&algorithm))
}

impl Keys {
    /// Reads an issuer's public key in PEM: RSA, P-256, P-384, P-521 or Ed25519.
    pub fn public(pem: &str) -> Result<Self, BadKey> {
        if pem.contains("PRIVATE KEY") {
            let why = "it is a private key, which only the issuer should have: `openssl pkey -pubout` \
                       extracts the public key";
            return Err(bad(why));
        }
        if pem.matches("-----BEGIN ").count() > 1 {
            let why =
                "it has several keys, and only one is allowed: use `auth.jwks_file` for a set";
            return Err(bad(why));
        }
        let pem = pem.as_bytes();
        let size = |key: &DecodingKey| key.try_get_as_bytes().map_or(0, <[u8]>::len);
        let (algorithms, key) = if let Ok(key) = DecodingKey::from_rsa_pem(pem) {
            if size(&key) < MIN_RSA_DER_BYTES {
                return Err(bad("an RSA key must have at least 2048 bits"));
            }
            (RSA, key)
        } else if let Ok(key) = DecodingKey::from_ec_pem(pem) {
            let fits = |curve: &&Curve| size(&key) == 1 + 2 * curve.coordinate_bytes;
            let curve = CURVES.iter().find(fits);
            let why = "the supported elliptic curves are P-256, P-384 and P-521";
            (curve.ok_or_else(|| bad(why))?.algorithms, key)
        } else if let Ok(key) = DecodingKey::from_ed_pem(pem) {
            (ED25519, key)
        } else {
            let why = "it is not a public key in PEM format (`-----BEGIN PUBLIC KEY-----`) of type RSA, EC \
                       or Ed25519";
            return Err(bad(why));
        };
        Ok(vec![Key::new(None, algorithms, key)].into())
    }

    /// Reads a JSON Web Key Set. Also returns a message for each key that was skipped.
    ///
    /// A set without a usable key is valid, because that is how an issuer withdraws its last one.
    pub fn set(json: &str) -> Result<(Self, Vec<String>), BadKey> {
        let not_a_set = |why: String| bad(format!("it is not a JSON Web Key Set: {why}"));
        let set: Value = serde_json::from_str(json).map_err(|why| match why.is_eof() {
            true => not_a_set("it is empty, or was cut off".to_owned()),
            false => not_a_set(why.to_string()),
        })?;
        let rows = set.get("keys").and_then(Value::as_array);
        let rows = rows.ok_or_else(|| not_a_set(describe_wrong_document(&set)))?;
        if rows.len() > Self::MAX_KEYS {
            let (many, max_keys) = (rows.len(), Self::MAX_KEYS);
            return Err(bad(format!("it has {many} keys; the limit is {max_keys}")));
        }
        let (mut keys, mut skipped) = (Vec::new(), Vec::new());
        for (at, row) in rows.iter().enumerate() {
            match Jwk(row).key() {
                Ok(key) => keys.push(key),
                Err(why) => {
                    let id = Jwk(row).text("kid");
                    let name = id.map_or_else(|| format!("{}", at + 1), str::to_owned);
                    skipped.push(format!("key {}: {why}", name.escape_debug()));
                }
            }
        }
        Ok((keys.into(), skipped))
    }
}

/// Recognizes the documents that are commonly mistaken for a key set.
fn describe_wrong_document(json: &Value) -> String {
    let is_certificate = |value: &Value| {
        let text = value.as_str();
        text.is_some_and(|text| text.starts_with("-----BEGIN CERTIFICATE"))
    };
    let mut members = json.as_object().into_iter().flat_map(|all| all.values());
    if let Some(url) = json.get("jwks_uri").and_then(Value::as_str) {
        format!(
            "it is the issuer's discovery document; the keys are at its `jwks_uri`, {url:.300?}"
        )
    } else if members.any(is_certificate) {
        "it is a map of certificates; the key set of Firebase is at \
         https://www.googleapis.com/service_accounts/v1/jwk/securetoken@system.gserviceaccount.com, and that of \
         Google at https://www.googleapis.com/oauth2/v3/certs"
            .to_owned()
    } else if json.get("kty").is_some() {
        r#"it is a single key; put it into {"keys": […]}"#.to_owned()
    } else {
        "the list `keys` is missing".to_owned()
    }
}

/// One key of a set.
struct Jwk<'a>(&'a Value);

impl<'a> Jwk<'a> {
    fn text(&self, name: &str) -> Option<&'a str> {
        self.0.get(name)?.as_str()
    }

    fn required(&self, name: &str) -> Result<&'a str, String> {
        self.text(name).ok_or(format!("`{name}` is missing"))
    }

    /// RFC 7518 asks for base64url without padding, but some issuers publish ordinary base64.
    fn bytes(&self, name: &str) -> Result<Vec<u8>, String> {
        let text = self.required(name)?.trim_end_matches('=');
        let bytes = URL_SAFE_NO_PAD.decode(text.replace('+', "-").replace('/', "_"));
        bytes.map_err(|_| format!("`{name}` is not base64url"))
    }

    /// Reads a big-endian number, without the leading zeros that some issuers add.
    fn number(&self, name: &str) -> Result<Vec<u8>, String> {
        let bytes = self.bytes(name)?.into_iter();
        Ok(bytes.skip_while(|byte| *byte == 0).collect())
    }

    fn point(&self, curve: &Curve) -> Result<DecodingKey, String> {
        const UNCOMPRESSED: u8 = 4;
        let mut point = vec![UNCOMPRESSED];
        for name in ["x", "y"] {
            let coordinate = self.number(name)?;
            let zeros = curve.coordinate_bytes.checked_sub(coordinate.len());
            let zeros = zeros.ok_or(format!("`{name}` is too long for {}", curve.name))?;
            point.resize(point.len() + zeros, 0);
            point.extend(coordinate);
        }
        Ok(DecodingKey::from_ec_der(&point))
    }

    fn check_purpose(&self) -> Result<(), String> {
        if let Some(other) = self.text("use").filter(|used| *used != "sig") {
            return Err(format!("its use is {other:?}"));
        }
        // Some issuers copy `sign` from the private key. It is a key for signatures all the same.
        let is_for_signatures = |operation: &Value| operation == "verify" || operation == "sign";
        match self.0.get("key_ops").and_then(Value::as_array) {
            Some(operations) if !operations.iter().any(is_for_signatures) => {
                Err("its `key_ops` do not include \"verify\"".to_owned())
            }
            Some(_) | None => Ok(()),
        }
    }

    fn key(&self) -> Result<Key, String> {
        self.check_purpose()?;
        let (kind, curve_name) = (self.required("kty")?, self.text("crv"));
        let curve = CURVES.iter().find(|curve| Some(curve.name) == curve_name);
        let (family, key) = match (kind, curve) {
            ("RSA", _) => {
                let (modulus, exponent) = (self.number("n")?, self.number("e")?);
                if modulus.len() < MIN_MODULUS_BYTES {
                    return Err("RSA keys must have at least 2048 bits".to_owned());
                }
                let key = DecodingKey::from_rsa_raw_components(&modulus, &exponent);
                (RSA, key)
            }
            ("EC", Some(curve)) => (curve.algorithms, self.point(curve)?),
            ("OKP", _) if curve_name == Some("Ed25519") => {
                (ED25519, DecodingKey::from_ed_der(&self.bytes("x")?))
            }
            // This includes `oct`: a secret that everybody can fetch must not sign anything.
            _ => {
                let curve = curve_name.map_or_else(String::new, |curve| format!(" {curve:?}"));
                return Err(format!("{kind:?}{curve} is not supported"));
            }
        };
        let algorithms = match self.text("alg") {
            None => family,
            Some(named) => match family.iter().find(|one| **one == named) {
                Some(one) if family == RSA => std::slice::from_ref(one),
                Some(_) => family,
                None => return Err(format!("{named:?} is not supported for this key")),
            },
        };
        let id = self.text("kid").map(str::to_owned);
        Ok(Key::new(id, algorithms, key))
    }
}
