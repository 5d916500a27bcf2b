use proptest::prelude::*;

use super::*;

const SAMPLES: [&str; 9] = [
    "topic=/a/{id}&match=b&match_urlpattern=/c/:id&lastEventID=%237-1",
    "topic=/a/1&topic=b&private=on&id=urn:1&type=paid&retry=5&data=a%0D%0Ab",
    "topic: /a/1\nprivate: on\nid: urn:1\ntype: paid\nretry: 5\n\ndata",
    "/a{/b*}/x{.c:2}{;d}{?e,f}{#g}\n/a/1/x.2;d?f=3#4",
    "http{s}?://u:p@*.a.example:80/:b(\\d+)/:c*\\?d#e\nhttps://u:p@x.a.example:80/1/2?d#e",
    "http://[\\:\\:1]:81/([ab]){.:c}?\nhttp://[::1]:81/a",
    "urlpattern/%2Fa%2F%3Aid/urn%3Auuid%3A1",
    r#"{"mercure":{"subscribe":["/a/{id}"],"payload":{"a":1}}}"#,
    r#"{"iss":"app","aud":["hub"],"exp":1,"authorization_details":[{"type":"https://mercure.rocks/authorization-detail","actions":["subscribe"],"topics":[{"match":"/a/:id","match_type":"urlpattern"}]}]}"#,
];

proptest! {
    #[test]
    fn damaged_samples_are_decoded_or_refused(
        sample in prop::sample::select(&SAMPLES[..]),
        at in any::<prop::sample::Index>(),
        noise in r"[(){}\[\]\\:*?+/.#@%,é😀a1\r\n]{0,6}",
    ) {
        let (before, after) = sample.split_at(at.index(sample.len()));
        for parts in [[before, &noise, after], [before, &noise, ""]] {
            fuzz(parts.concat().as_bytes());
        }
    }
}
