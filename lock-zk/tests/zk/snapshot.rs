//! Writes a ZooKeeper snapshot. No request can set a node's sequence counter.

use std::path::Path;

/// The nodes that every server has. The root's path is empty.
const SYSTEM_NODES: [&str; 4] = ["", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];
/// The transaction that created all nodes.
const ZXID: i64 = 1;
const OPEN_ACL: i64 = -1;
/// Follows the nodes, and again the checksum.
const END: &str = "/";

/// Replaces a stopped server's data with these empty nodes, whose next child gets the number `sequence`.
pub(crate) fn replace_data(directory: &Path, paths: &[&str], sequence: i32) {
    let mut bytes = b"ZKSN".to_vec();
    bytes.extend(2_i32.to_be_bytes()); // format version
    bytes.extend((-1_i64).to_be_bytes()); // database ID
    bytes.extend(0_i32.to_be_bytes()); // sessions
    bytes.extend(0_i32.to_be_bytes()); // ACLs
    for path in SYSTEM_NODES {
        push_node(&mut bytes, path, 0);
    }
    for path in paths {
        push_node(&mut bytes, path, sequence);
    }
    push_text(&mut bytes, END);
    bytes.extend(adler32(&bytes).to_be_bytes());
    push_text(&mut bytes, END);

    std::fs::remove_dir_all(directory).unwrap();
    std::fs::create_dir(directory).unwrap();
    std::fs::write(directory.join(format!("snapshot.{ZXID:x}")), bytes).unwrap();
}

fn push_node(bytes: &mut Vec<u8>, path: &str, sequence: i32) {
    push_text(bytes, path);
    push_text(bytes, ""); // data
    bytes.extend(OPEN_ACL.to_be_bytes());
    bytes.extend([ZXID, ZXID, 0, 0].map(i64::to_be_bytes).concat()); // czxid, mzxid, ctime, mtime
    bytes.extend([0, sequence, 0].map(i32::to_be_bytes).concat()); // version, cversion, aversion
    bytes.extend([0, ZXID].map(i64::to_be_bytes).concat()); // ephemeralOwner, pzxid
}

fn push_text(bytes: &mut Vec<u8>, text: &str) {
    bytes.extend(i32::try_from(text.len()).unwrap().to_be_bytes());
    bytes.extend(text.as_bytes());
}

fn adler32(bytes: &[u8]) -> u64 {
    const MODULUS: u64 = 65_521;
    let mut low = 1;
    let mut high = 0;
    for byte in bytes {
        low = (low + u64::from(*byte)) % MODULUS;
        high = (high + low) % MODULUS;
    }
    (high << 16) | low
}
