use super::*;
use crate::testing::{PRIVATE_KEY, browser, decode};

#[test]
fn the_example_of_rfc_8291_is_reproduced() {
    let own = PrivateKey::from_private_key(&ECDH_P256, &decode(PRIVATE_KEY)).unwrap();
    let salt = decode("DGv6ra1nlYgDCS1FRnbzlw");
    let text = b"When I grow up, I want to be a watermelon".to_vec();
    let expected = "DGv6ra1nlYgDCS1FRnbzlwAAEABBBP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27ml\
                    mlMoZIIgDll6e3vCYLocInmYWAmS6TlzAC8wEqKK6PBru3jl7A_yl95bQpu6cVPT\
                    pK4Mqgkf1CXztLVBSt2Ks3oZwbuwXPXLWyouBWLVWGNWQexSgSxsj_Qulcy4a-fN";
    assert_eq!(
        encrypt_with(&own, &salt, &browser(), text),
        Ok(decode(expected))
    );
}

#[test]
fn a_point_outside_the_curve_is_refused() {
    let mut address = browser();
    address.p256dh[64] ^= 1;
    assert!(browser_key(&address).is_none());
}
