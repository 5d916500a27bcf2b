//! Tells the path in a setting that names a file from a secret that was put there by mistake.

use std::path::Path;

/// What messages say instead of a value that may be a secret.
const HIDDEN: &str = "not shown, because it may be a secret: the path of a file is expected";

/// Returns true if a key's value is the path of a key, a secret or a certificate.
pub(super) fn names_file(key: &str) -> bool {
    key.ends_with("_file") || key.contains(".tls.")
}

/// Returns the text with which a message names a file of keys or secrets.
pub fn shown_path(path: &Path) -> String {
    let text = path.display().to_string();
    if may_be_secret(&text) {
        HIDDEN.to_owned()
    } else {
        text
    }
}

/// Returns true unless a value names a file that exists, or is plainly a path. A secret can be any
/// text, so in doubt the value is hidden.
pub(super) fn may_be_secret(text: &str) -> bool {
    !text.is_empty() && !looks_like_path(text) && !Path::new(text).exists()
}

/// Returns true if a value has the form of a path, whether or not the file exists.
pub(super) fn looks_like_path(text: &str) -> bool {
    let is_usual = |c: char| c.is_alphanumeric() || "/\\._-~: ".contains(c);
    if !text.chars().all(is_usual) || text.contains("-----") || text.contains("://") {
        return false;
    }
    let is_word = |word: &str, max: usize| {
        (1..=max).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_lowercase())
    };
    let name = text.rsplit(['/', '\\']).next().unwrap_or(text);
    let extension = name.rsplit_once('.').map(|(_, extension)| extension);
    if extension.is_some_and(|extension| extension == "p8" || is_word(extension, 4)) {
        return true;
    }
    // Base64 has slashes too, but no other punctuation of paths, and practically always letters of both cases.
    let has_both_cases = text.contains(char::is_uppercase) && text.contains(char::is_lowercase);
    let may_be_base64 = has_both_cases && !text.contains(['.', '-', '_']);
    (name != text && !may_be_base64 && name.len() < 32) || is_word(text, "secrets".len())
}

#[cfg(test)]
mod tests;
