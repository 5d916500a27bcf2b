//! A short number by which nodes see whether they let in the same clients.

use aws_lc_rs::digest::{Context, SHA256};

use super::keys::Keys;

impl Keys {
    /// Differs between nodes that have other keys or `settings`, but for one chance in 65,535; never 0. Whoever hears it
    /// can rule out most guesses at a secret that was made up, and no useful part of those at a random one.
    /// `with_public`: unless nodes fetch public keys, which they do one after the other.
    pub fn fingerprint(&self, settings: &str, with_public: bool) -> u32 {
        let mut keys: Vec<Vec<u8>> = self.bytes_of_keys(with_public).collect();
        keys.sort_unstable();
        keys.dedup();
        let mut all = Context::new(&SHA256);
        for part in keys.iter().map(Vec::as_slice).chain([settings.as_bytes()]) {
            all.update(&(part.len() as u64).to_be_bytes());
            all.update(part);
        }
        let digest = all.finish();
        let few = digest.as_ref().iter().take(2);
        few.fold(0, |number, byte| number << 8 | u32::from(*byte))
            .max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_takes_the_same_tokens_has_the_same_fingerprint() {
        let (a, b) = ("a".repeat(32), "b".repeat(32));
        let of = |text: &str, settings| Keys::secrets(text).unwrap().fingerprint(settings, true);
        let both = of(&format!("{a}\n{b}"), "open");
        // In any order, and said twice.
        assert_eq!(both, of(&format!("# new\n{b}\n{a}\n{b}"), "open"));
        assert_ne!(both, of(&a, "open"));
        assert_ne!(both, of(&format!("{a}\n{b}"), ""));
        let none = Keys::default().fingerprint("", true);
        assert!(none != 0 && none != both && none != of(&a, ""));
    }
}
