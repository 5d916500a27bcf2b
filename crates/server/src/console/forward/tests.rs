use axum::body::Body;

use super::*;

fn request(headers: &[(&str, &str)]) -> Request {
    let mut request = Request::get("/console/api/v1/history?topic=a%2Bb");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(Body::empty()).unwrap()
}

#[test]
fn the_gateway_gets_the_admin_credential_and_no_other() {
    let others = [("authorization", "Bearer ops"), ("cookie", "fanfare=user")];
    let inner = rewrite("/v1/history", request(&others)).unwrap();
    assert_eq!(inner.uri(), "/v1/history?topic=a%2Bb");
    assert!(inner.headers().is_empty());

    let both = [others[0], (ADMIN_AUTHORIZATION, "Bearer admin")];
    let inner = rewrite("/v1/history", request(&both)).unwrap();
    assert_eq!(inner.headers()[header::AUTHORIZATION], "Bearer admin");
}
