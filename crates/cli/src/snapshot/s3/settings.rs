//! Reads the `AWS_` variables, and decides where the credentials may come from.

use std::ffi::OsString;

use http::Uri;
use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use url::Url;

const NO_CREDENTIALS: &str = "there are no credentials for S3: set AWS_ACCESS_KEY_ID and \
    AWS_SECRET_ACCESS_KEY, or add --instance-role to use the role of this machine or container";

/// Returns true for the values that `object_store` reads as true.
pub fn is_on(value: Option<String>) -> bool {
    let words = ["1", "true", "on", "yes", "y"];
    value.is_some_and(|value| words.contains(&value.to_ascii_lowercase().as_str()))
}

/// Returns the settings in these variables. Without `may_ask_instance`, it fails rather than let
/// `object_store` fall back on a metadata address, which would use a role that nobody has chosen.
pub fn read(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
    may_ask_instance: bool,
) -> Result<AmazonS3Builder, String> {
    let mut settings = AmazonS3Builder::new();
    for (name, value) in variables {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        // A deployment leaves a variable empty to unset it, and a secret often ends in a line feed.
        let value = value.trim();
        if name.starts_with("AWS_")
            && !value.is_empty()
            && let Ok(key) = name.to_ascii_lowercase().parse::<Key>()
        {
            settings = settings.with_config(key, value);
        }
    }
    let get = |key: Key| settings.get_config_value(&key);
    if get(Key::Client(ClientConfigKey::ProxyUrl)).is_some() {
        return Err("AWS_PROXY_URL is not supported: set HTTPS_PROXY".to_owned());
    }
    if is_on(get(Key::Client(ClientConfigKey::AllowInvalidCertificates))) {
        let why = "AWS_ALLOW_INVALID_CERTIFICATES is not supported: set SSL_CERT_FILE to the \
                   certificate of the server's authority";
        return Err(why.to_owned());
    }
    if let Some(endpoint) = get(Key::S3Endpoint).or_else(|| get(Key::Endpoint)) {
        check_endpoint(&endpoint)?;
    }
    // `object_store` panics at a value that does not fit into a URL or a header.
    let is_of_region = |letter: char| letter.is_ascii_alphanumeric() || "-._".contains(letter);
    if get(Key::Region).is_some_and(|region| !region.chars().all(is_of_region)) {
        return Err("AWS_REGION must be a name such as eu-west-1, without quotes".to_owned());
    }
    for (key, name) in [
        (Key::AccessKeyId, "AWS_ACCESS_KEY_ID"),
        (Key::Token, "AWS_SESSION_TOKEN"),
    ] {
        if get(key).is_some_and(|value| value.contains(char::is_control) || !value.is_ascii()) {
            return Err(format!("{name} must be one line of ASCII"));
        }
    }
    // `object_store` prefers either of these to every source at a metadata address.
    let has_key = get(Key::AccessKeyId).is_some() || get(Key::SecretAccessKey).is_some();
    let has_identity = get(Key::WebIdentityTokenFile).is_some() && get(Key::RoleArn).is_some();
    if has_key || has_identity || may_ask_instance {
        Ok(settings)
    } else if is_on(get(Key::SkipSignature)) {
        Ok(settings.with_access_key_id("").with_secret_access_key(""))
    } else {
        Err(NO_CREDENTIALS.to_owned())
    }
}

/// Fails unless an endpoint is a URL, because signing a request for anything else would panic.
fn check_endpoint(endpoint: &str) -> Result<(), String> {
    let url = Url::parse(endpoint).ok();
    let url = url.filter(|_| endpoint.parse::<Uri>().is_ok());
    if url.is_some_and(|url| matches!(url.scheme(), "http" | "https") && url.username().is_empty())
    {
        return Ok(());
    }
    Err("AWS_ENDPOINT_URL must be a URL such as https://s3.example:9000".to_owned())
}
