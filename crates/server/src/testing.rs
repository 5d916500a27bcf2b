//! The configuration, dependencies and files of a node in a test.

use std::path::Path;

use fanfare_host::{RealDisk, replace_file};

use crate::config::Config;
use crate::deps::Deps;

/// Returns the configuration of an open node that listens on free ports.
pub(crate) fn config() -> Config {
    let mut config = Config {
        cluster: "test".to_owned(),
        name: "n1".to_owned(),
        data: "/data".into(),
        insecure_open: true,
        ..Config::default()
    };
    config.edge.listen.set_port(0);
    config.grpc.listen.set_port(0);
    config.peer.listen.set_port(0);
    config.ops.listen.set_port(0);
    config.log.segment = 1 << 20;
    config
}

/// Returns the real dependencies of such a node.
pub(crate) async fn deps() -> Deps {
    Deps::real(&config()).await.unwrap()
}

/// Creates or replaces a file.
pub(crate) fn write(path: &Path, bytes: impl AsRef<[u8]>) {
    replace_file(&RealDisk, path.parent().unwrap(), path, bytes.as_ref()).unwrap();
}
