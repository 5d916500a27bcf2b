use super::*;

#[test]
fn a_tenant_is_one_prefix_below_which_a_topic_fits() {
    let acme: TenantName = "t.acme".parse().unwrap();
    assert_eq!(acme.topics().as_str(), "t.acme.>");
    assert_eq!(acme.events().unwrap().as_str(), "$events.t.acme.>");
    let longest: TenantName = "x".repeat(253).parse().unwrap();
    assert_eq!(longest.events(), None);
    let too_long = "x".repeat(254);
    for bad in [
        "",
        "t.",
        "t.*",
        "t.acme.>",
        "t..a",
        "t a",
        "$events",
        too_long.as_str(),
    ] {
        assert!(bad.parse::<TenantName>().is_err(), "{bad}");
    }
}

#[test]
fn only_the_subject_of_a_tenant_leads_back_to_it() {
    let acme: TenantName = "t.acme".parse().unwrap();
    assert_eq!(acme.subject(), "$tenant.t.acme");
    assert_eq!(TenantName::from_subject(&acme.subject()), Some(acme));
    for other in ["t.acme", "$key.t.acme", "$tenant.", "$tenant.t.*"] {
        assert_eq!(TenantName::from_subject(other), None);
    }
}
