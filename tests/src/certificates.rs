//! Certificates for test nodes, generated with the command that operators use.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::process::{Process, binary};

/// A directory with a CA and node certificates for the cluster `tests`.
pub struct Certificates(PathBuf);

impl Certificates {
    /// Creates the directory and the certificates.
    pub fn make(dir: &Path, nodes: &[&str]) -> Result<Self> {
        let mut command = Command::new(binary()?);
        command.args(["cluster", "cert", "--cluster", "tests"]);
        let made = command.args(nodes).arg("--dir").arg(dir).output()?;
        let error_text = String::from_utf8_lossy(&made.stderr);
        ensure!(made.status.success(), "no certificates: {error_text}");
        Ok(Self(dir.to_owned()))
    }

    /// Returns the path of the CA certificate that clients must trust.
    pub fn ca(&self) -> PathBuf {
        self.0.join("ca.pem")
    }

    /// Returns the path of a node's certificate.
    pub fn cert(&self, node: &str) -> PathBuf {
        self.0.join(format!("{node}.pem"))
    }

    /// Returns the path of a node's private key.
    pub fn key(&self, node: &str) -> PathBuf {
        self.0.join(format!("{node}.key"))
    }

    /// Returns the settings that enable TLS on a node's port (`EDGE`, `GRPC` or `OPS`).
    pub fn port(&self, port: &str, node: &str) -> [(String, PathBuf); 2] {
        [
            (format!("FANFARE_{port}__TLS__CERT"), self.cert(node)),
            (format!("FANFARE_{port}__TLS__KEY"), self.key(node)),
        ]
    }

    /// Enables TLS on every port of a node except `ops`.
    pub fn secure(&self, node: &mut Process) {
        node.envs(self.port("EDGE", &node.name));
        node.envs(self.port("GRPC", &node.name));
        node.envs(self.peer(&node.name));
    }

    /// Returns the settings that enable mutual TLS between nodes.
    pub fn peer(&self, node: &str) -> [(String, PathBuf); 3] {
        let [cert, key] = self.port("PEER", node);
        [cert, key, ("FANFARE_PEER__TLS__CA".to_owned(), self.ca())]
    }
}
