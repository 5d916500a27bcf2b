use super::*;

#[test]
fn sessions_per_address_are_limited_except_for_shared_addresses() {
    let counts = SessionCounts::new(2, 1, 0);
    let client = |address: &str, shared| Client::new(Some(address.parse().unwrap()), shared, None);
    let one = client("192.0.2.1", false);
    let _two = [(); 2].map(|()| counts.of_address(&one).unwrap());
    let refusal = counts.of_address(&one).map(drop).unwrap_err();
    assert_eq!(refusal.code, Code::RateLimited);
    assert!(refusal.detail.contains("2 sessions"), "{}", refusal.detail);
    assert!(counts.of_address(&client("192.0.2.2", false)).is_ok());
    for _ in 0..5 {
        let shared = counts.of_address(&client("192.0.2.1", true));
        assert!(shared.unwrap().is_none());
    }
}

#[test]
fn sessions_per_subject_are_limited_except_for_api_keys() {
    let counts = SessionCounts::new(0, 1, 0);
    let of = |name: &str| counts.of_subject(Some(&Arc::from(name)));
    let _anna = of("anna").unwrap();
    assert_eq!(of("anna").map(drop).unwrap_err().code, Code::RateLimited);
    assert!(of("bert").is_ok());
    assert!(of("$key.billing").unwrap().is_none() && of("$key.billing").is_ok());
    assert!(counts.of_subject(None).unwrap().is_none());
}

#[test]
fn sessions_per_api_key_have_their_own_limit() {
    let counts = SessionCounts::new(0, 0, 1);
    let of = |name: &str| counts.of_subject(Some(&Arc::from(name)));
    let _held = ["$key.billing", "$key.shop", "anna", "anna"].map(|name| of(name).unwrap());
    let refusal = of("$key.billing").map(drop).unwrap_err();
    assert_eq!(refusal.code, Code::RateLimited);
}

#[test]
fn new_sessions_are_admitted_at_their_rate_and_refusals_cost_nothing() {
    assert!(SessionRate::new(0).is_none());
    let rate = SessionRate::new(10).unwrap();
    let admitted = |ms: u64| {
        let now = Duration::from_millis(ms);
        (0..100).filter(|_| rate.admit(now).is_ok()).count()
    };
    assert_eq!([0, 99, 100, 600, 60_000].map(admitted), [10, 0, 1, 5, 10]);
    let refusal = rate.admit(Duration::from_secs(60)).unwrap_err();
    assert_eq!(refusal.code, Code::Overloaded);
    assert!(refusal.detail.contains("`edge.session_rate`"));
}
