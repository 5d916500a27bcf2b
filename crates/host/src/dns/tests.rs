use std::sync::mpsc;
use std::time::Duration;

use super::*;
use crate::{Connector as _, Listener as _, TcpConnector, TcpListener};

#[test]
fn a_name_is_resolved_while_all_blocking_threads_are_stalled() -> io::Result<()> {
    let mut builder = Builder::new_current_thread();
    let runtime = builder.enable_all().max_blocking_threads(1).build()?;
    let (_release, stalled) = mpsc::channel::<()>();
    runtime.spawn_blocking(move || stalled.recv());
    runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = format!("localhost:{}", listener.local_addr()?.port());
        let connecting = TcpConnector.connect(&address);
        let connected = tokio::time::timeout(Duration::from_secs(30), connecting).await;
        connected.expect("the lookup does not wait").map(drop)
    })
}
