//! `fanfare doctor`: diagnoses a stopped node's data directory, or the network path to a node.

mod advice;
mod disk;
mod edge;
mod idle_timeout;
mod report;
mod streams;

use std::path::Path;

use crate::args::Doctor;
use crate::failure::Failure;

pub fn run(args: &Doctor) -> Result<(), Failure> {
    if args.target.contains("://") {
        return edge::run(args);
    }
    if args.grpc.is_some() || args.patience.is_some() {
        let text = "--grpc and --patience need a URL, such as http://127.0.0.1:8080";
        return Err(Failure::Usage(text.to_owned()));
    }
    let target = Path::new(&args.target);
    let port = args.target.rsplit_once(':').map(|(_, port)| port);
    if port.is_some_and(|port| port.parse::<u16>().is_ok()) && !target.exists() {
        let text = format!(
            "to check the connection to a node, write `http://{}`, or `https://`",
            args.target
        );
        return Err(Failure::Usage(text));
    }
    disk::run(args)
}
