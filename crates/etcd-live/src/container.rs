//! Resolves `NAME.docker.alt` to the current address of a local Docker container.
//!
//! A container gets a new address when it is recreated. The daemon must not have Docker's socket,
//! which is equivalent to root, so this reads Docker's state files.

use serde_json::Value;
use std::{fs, io, net::SocketAddr, path::Path};

/// Follows a container's name in an endpoint. RFC 9476 reserves `.alt` for names outside DNS.
pub const CONTAINER_SUFFIX: &str = ".docker.alt";

pub(crate) fn resolve(name: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let read = |path: &Path| serde_json::from_slice::<Value>(&fs::read(path).ok()?).ok();
    let settings = read(Path::new("/etc/docker/daemon.json")).unwrap_or_default();
    let root = Path::new(settings["data-root"].as_str().unwrap_or("/var/lib/docker"));
    let entries = fs::read_dir(root.join("containers")).map_err(|error| {
        let root = root.display();
        io::Error::other(format!("cannot read {root}: {error}; run as root, or publish the port"))
    })?;
    let mut all = entries.flatten().filter_map(|entry| read(&entry.path().join("config.v2.json")));
    let found = all.find(|it| it["Name"] == format!("/{name}") && it["State"]["Running"] == true);
    let networks = found.iter().filter_map(|it| it["NetworkSettings"]["Networks"].as_object());
    let ips = networks.flatten().filter_map(|(_, it)| it["IPAddress"].as_str()?.parse().ok());
    match Vec::from_iter(ips.map(|ip| SocketAddr::new(ip, port))) {
        none if none.is_empty() => Err(io::Error::new(
            io::ErrorKind::ConnectionRefused,
            "the container is not running, or has no address",
        )),
        addresses => Ok(addresses),
    }
}
