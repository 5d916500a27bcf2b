use std::sync::Arc;
use std::time::Duration;

use fanfare_host::Listener;
use fanfare_host::simulated::Network;
use object_store::client::HttpRequestBody;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use super::*;

const KEYS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", "id"),
    ("AWS_SECRET_ACCESS_KEY", "secret"),
];
const ADDRESS: &str = "127.0.0.1:8333";

fn read(variables: &[(&str, &str)], may_ask_instance: bool) -> Result<AmazonS3Builder, String> {
    let variables = variables
        .iter()
        .map(|(name, value)| (name.into(), value.into()));
    settings::read(variables, may_ask_instance)
}

#[test]
fn credentials_at_a_metadata_address_need_the_flag() {
    let of_instance: [&[(&str, &str)]; 5] = [
        &[],
        &[("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", " ")],
        &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/role")],
        &[("AWS_ROLE_ARN", "role")],
        &[("AWS_SKIP_SIGNATURE", "false")],
    ];
    for variables in of_instance {
        let why = read(variables, false).unwrap_err();
        assert!(why.contains("--instance-role"), "{variables:?}: {why}");
        assert!(read(variables, true).is_ok(), "{variables:?}");
    }
    assert!(read(&KEYS, false).is_ok());
    let identity = [
        ("AWS_ROLE_ARN", "role"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "token"),
    ];
    assert!(read(&identity, false).is_ok());
}

#[test]
fn a_bad_variable_or_location_is_refused() {
    for (name, value) in [
        ("AWS_ENDPOINT_URL", "minio:9000"),
        ("AWS_ENDPOINT_URL", "http://minio:9000/ # local"),
        ("AWS_REGION", "\"eu-west-1\""),
        ("AWS_ACCESS_KEY_ID", "id\nsecret"),
        ("AWS_SESSION_TOKEN", "wrapped\ntoken"),
    ] {
        let why = read(&[(name, value)], true).unwrap_err();
        assert!(why.starts_with(name) && !why.contains(value), "{why}");
    }
    assert_eq!(Location::parse("b/p/"), Location::parse("b/p"));
    assert_eq!(Location::parse("b/"), Location::parse("b"));
    for text in ["", "/p", "host:9000/b", "b/../p", "b/p//q"] {
        assert!(Location::parse(text).is_err(), "{text}");
    }
}

/// Returns a bucket on a network in memory, and the listener of its server.
fn bucket(allows_http: &str) -> (Bucket, Box<dyn Listener>) {
    let network = Network::new(Duration::ZERO);
    let listener = network.machine().listen(ADDRESS.parse().unwrap()).unwrap();
    let connector = Arc::new(network.machine());
    let transport = Transport {
        machine: Machine {
            connector: connector.clone(),
            ..Machine::real()
        },
        tls: connector,
    };
    let url = format!("http://{ADDRESS}");
    let others = [
        ("AWS_ENDPOINT_URL", url.as_str()),
        ("AWS_ALLOW_HTTP", allows_http),
    ];
    let settings = read(&[KEYS, others].concat(), false).unwrap();
    let location = Location::parse("backups/one").unwrap();
    (
        Bucket::with(location, settings, transport).unwrap(),
        listener,
    )
}

/// Responds on one connection with each status and body in turn. Returns the first line and the
/// length of each request.
async fn serve(listener: &dyn Listener, responses: &[(u16, &str)]) -> Vec<(String, usize)> {
    let mut stream = BufReader::new(listener.accept().await.unwrap().0);
    let mut requests = Vec::new();
    for (status, body) in responses {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(stream.read_line(&mut head).await.unwrap() > 0, "{head}");
        }
        assert!(head.contains(&format!("\r\nhost: {ADDRESS}\r\n")), "{head}");
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let length: usize = length.map_or(0, |length| length.parse().unwrap());
        stream.read_exact(&mut vec![0; length]).await.unwrap();
        let (line, _) = head.split_once(" HTTP/1.1").unwrap();
        requests.push((line.to_owned(), length));
        let length = body.len();
        let response =
            format!("HTTP/1.1 {status} X\r\netag: 1\r\ncontent-length: {length}\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).await.unwrap();
    }
    requests
}

async fn upload(bucket: &Bucket, length: usize) -> io::Result<()> {
    let mut upload = bucket.begin("tables/t").await?;
    upload.write(vec![7; length].into()).await?;
    upload.finish().await
}

#[tokio::test]
async fn a_request_that_the_server_fails_is_repeated() {
    let (bucket, listener) = bucket("true");
    let responses = [(503, ""), (200, "")];
    let (uploaded, requests) = tokio::join!(upload(&bucket, 3), serve(&*listener, &responses));
    uploaded.unwrap();
    assert_eq!(
        requests,
        vec![("PUT /backups/one/tables/t".to_owned(), 3); 2]
    );
}

#[tokio::test]
async fn a_large_file_is_sent_in_parts_which_are_discarded_after_a_refusal() {
    let (bucket, listener) = bucket("true");
    let begun =
        "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>";
    let responses = [(200, begun), (200, ""), (403, ""), (200, "")];
    let client = async {
        let uploaded = upload(&bucket, PART_BYTES + 1).await;
        bucket.discard_uploads().await;
        uploaded
    };
    let (uploaded, requests) = tokio::join!(client, serve(&*listener, &responses));
    assert!(uploaded.is_err());
    let lengths: Vec<usize> = requests.iter().map(|(_, length)| *length).collect();
    assert_eq!(lengths, [0, PART_BYTES, 1, 0]);
    assert_eq!(requests[3].0, "DELETE /backups/one/tables/t?uploadId=u");
}

#[test]
fn the_host_header_is_the_one_that_is_signed() {
    let request = http::Request::get("https://S3.example:443/b/k?list-type=2");
    let mut request = request.body(HttpRequestBody::empty()).unwrap();
    transport::to_origin_form(&mut request).unwrap();
    assert_eq!(request.headers()["host"], "s3.example");
    assert_eq!(request.uri().to_string(), "/b/k?list-type=2");
}

#[tokio::test]
async fn cleartext_needs_its_variable() {
    let (bucket, _listener) = bucket("");
    let why = bucket.length("tables/t").await.unwrap_err().to_string();
    assert!(why.contains("AWS_ALLOW_HTTP"), "{why}");
}
