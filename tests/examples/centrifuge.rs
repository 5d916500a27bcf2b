//! Drives tokio-centrifuge for tests/dialects: `centrifuge URL TOKEN CHANNEL` subscribes, publishes
//! one message, and prints each publication as a JSON line.

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};
use tokio_centrifuge::client::Client;
use tokio_centrifuge::config::Config;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().collect();
    let [_, url, token, channel] = args.as_slice() else {
        bail!("usage: centrifuge URL TOKEN CHANNEL");
    };
    let mut config = Config::new()
        .with_token(token)
        .with_read_timeout(std::time::Duration::from_secs(60))
        .use_json();
    if url.ends_with("format=protobuf") {
        config = config.use_protobuf();
    }
    let client = Client::new(url, config);
    let subscription = client.new_subscription(channel);
    subscription.on_publication(|publication| {
        let line = json!({
            "offset": publication.offset,
            "data": serde_json::from_slice::<Value>(&publication.data).unwrap(),
            "user": publication.info.map(|info| info.user),
        });
        println!("{line}");
    });
    ensure!(client.connect().await.is_ok(), "cannot connect");
    ensure!(subscription.subscribe().await.is_ok(), "cannot subscribe");
    subscription.publish(br#"{"from":"rust"}"#.to_vec()).await?;
    std::future::pending().await
}
