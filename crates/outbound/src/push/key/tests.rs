use super::*;
use crate::testing::{PRIVATE_KEY, PUBLIC_KEY};

fn as_pem(tag: &str) -> String {
    let key = SigningKey::read(PRIVATE_KEY).unwrap();
    pem::encode(&pem::Pem::new(tag, key.private.as_bytes()))
}

#[test]
fn a_key_is_the_same_in_every_form() {
    let pem = as_pem("PRIVATE KEY");
    for text in [
        format!("{PRIVATE_KEY}=\r\n"),
        format!("# {PRIVATE_KEY}\rVAPID_PRIVATE_KEY='{PRIVATE_KEY}'"),
        format!("=====\n\nPublic Key:\n{PUBLIC_KEY}\n\nPrivate Key:\n{PRIVATE_KEY}\n\n=====\n"),
        format!(r#"{{"publicKey":"{PUBLIC_KEY}","privateKey":"{PRIVATE_KEY}"}}"#),
        pem.replace("\r\n", "\\n"),
        pem.replace("\r\n", "\n\n    "),
        as_pem("EC PARAMETERS") + &pem,
    ] {
        assert_eq!(SigningKey::read(&text).unwrap().public, PUBLIC_KEY);
    }
}

#[test]
fn an_error_names_the_mistake() {
    for (text, cause) in [
        ("", "no private key"),
        (&PRIVATE_KEY[1..], "no private key"),
        (PUBLIC_KEY, "a public key"),
        (&as_pem("PUBLIC KEY"), "a public key"),
        (&as_pem("ENCRYPTED PRIVATE KEY"), "passphrase"),
        (&as_pem("PRIVATE KEY")[..100], "incomplete"),
        (&as_pem("PRIVATE KEY").repeat(2), "several"),
        (&"A".repeat(43), "P-256"),
    ] {
        let why = SigningKey::read(text).err().unwrap();
        assert!(why.contains(cause), "{text}: {why}");
    }
}
