use super::*;

#[test]
fn the_urls_of_providers_and_frameworks_are_accepted_with_tls() {
    for raw in [
        "postgres://app:p%40s+s#?@db.example/shop",
        " 'postgresql://app:p@s+s#?@db.example:5432/shop?sslmode=require&channel_binding=require'\r\n",
        "postgres://app:p@s+s#?@db.example/shop?pgbouncer=true&connection_limit=1&supa=base-pooler.x",
        "postgres://app:p@s+s#?@db.example/shop?sslmode=verify-full&sslrootcert=system",
        "postgresql+asyncpg://app:p@s+s#?@db.example/shop?serverVersion=16&charset=utf8&",
        "jdbc:postgresql://db.example/shop?user=app&password=p@s+s%23?&ssl=true",
    ] {
        let url: DatabaseUrl = raw.parse().unwrap();
        assert_eq!((&*url.host, url.port), ("db.example", 5432), "{raw}");
        assert_eq!(url.config.get_user(), Some("app"));
        assert_eq!(url.config.get_password(), Some(&b"p@s+s#?"[..]));
        assert_eq!(url.config.get_dbname(), Some("shop"));
        assert_eq!(url.config.get_ssl_mode(), SslMode::Require);
        assert_eq!(url.ca_file, None);
    }
}

#[test]
fn only_verify_ca_with_its_own_authority_skips_the_name() {
    let checks = |query: &str| {
        let url = format!("postgres://a@db/shop?{query}");
        url.parse::<DatabaseUrl>().unwrap().checks_name()
    };
    assert!(!checks("sslmode=verify-ca&sslrootcert=ca.pem"));
    assert!(checks("sslmode=verify-ca") && checks("sslmode=verify-ca&sslrootcert=system"));
    assert!(checks("sslmode=require&sslrootcert=ca.pem"));
    assert!(checks(
        "sslmode=verify-ca&sslmode=verify-full&sslrootcert=ca.pem"
    ));
}

#[test]
fn parameters_are_decoded() {
    let raw = "postgres://a@[::1]:6432?sslmode=disable&schema=shop&options=endpoint%3Dep-1";
    let url: DatabaseUrl = raw.parse().unwrap();
    assert_eq!((&*url.host, url.port), ("[::1]", 6432));
    assert_eq!(url.schema.as_deref(), Some("shop"));
    assert_eq!(url.config.get_options(), Some("endpoint=ep-1"));
    assert_eq!(url.config.get_ssl_mode(), SslMode::Disable);
}

#[test]
fn an_error_names_the_cause_and_never_the_password() {
    for (raw, cause) in [
        ("mysql://a:hunter@db/shop", "postgres://"),
        ("host=db password=hunter", "postgres://"),
        ("postgres://a:12/hunter@db/shop", "%2F"),
        ("postgres://a:12/?hunter=2@db/shop", "%2F"),
        ("postgres://a:hunter@db1,db2/shop", "one host"),
        ("postgres://a:hunter@/shop?host=/run", "Unix socket"),
        ("postgres://db/shop", "no user name"),
        ("postgres://a:hunter@db/shop?sslmode=prefer", "`disable`"),
        ("postgres://a:hunter@db/shop?sslkey=hunter", "`sslkey`"),
    ] {
        let error = raw.parse::<DatabaseUrl>().err().unwrap();
        assert!(
            error.contains(cause) && !error.contains("hunter"),
            "{error}"
        );
    }
}
