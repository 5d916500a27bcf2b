#[test]
fn the_decoders_survive_the_loss_of_any_byte() {
    for sample in [
        r#"{"event":"pusher:subscribe","data":{"channel":"presence-a..b","auth":"key:00","channel_data":"{\"user_id\":1}","fanfare":{"from":"7-41","was":["1.2"]}}}"#,
        r#"{"name":"a b","data":"{\"é\":1}","channels":["a","b"],"socket_id":"1.2","info":"cache"}"#,
        r##"{"batch":[{"name":"e","data":[1],"channel":"#server-to-user-a.b"}]}"##,
        r#"{"id":"a%b","user_id":7,"user_info":{"a":[1]},"watchlist":["b",2]}"#,
        "auth_key=key&auth_timestamp=1000&auth_version=1.0&body_md5=0&auth_signature=0&A=%2C",
        "https://eu.app.example:443",
    ] {
        for at in 0..sample.len() {
            let mut bytes = sample.as_bytes().to_vec();
            bytes.remove(at);
            super::fuzz(&bytes);
        }
    }
}
