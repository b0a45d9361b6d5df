//! Finds advertised addresses with which clients cannot reach every node.

use ottla_metadata::records::Addresses;
use ottla_proto::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Returns a sentence for each port that some nodes lack, and for each shared address.
pub(super) fn problems<'a, L: IntoIterator<Item = (&'a str, Addresses)>>(
    nodes: impl IntoIterator<Item = (NodeId, L)>,
) -> Vec<String> {
    let mut all = BTreeSet::new();
    let mut by_port: BTreeMap<_, BTreeSet<NodeId>> = BTreeMap::new();
    let mut by_address: BTreeMap<_, BTreeSet<NodeId>> = BTreeMap::new();
    for (node, listeners) in nodes {
        all.insert(node);
        for (name, Addresses { grpc, kafka }) in listeners {
            for (protocol, address) in [("gRPC", grpc), ("Kafka", kafka)] {
                let Some((host, port)) = address else { continue };
                by_port.entry((name, protocol)).or_default().insert(node);
                by_address.entry((host.to_ascii_lowercase(), port)).or_default().insert(node);
            }
        }
    }
    let list =
        |nodes: &BTreeSet<NodeId>| Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", ");
    let missing = by_port.iter().filter(|(_, nodes)| **nodes != all);
    let missing = missing.map(|((name, protocol), nodes)| {
        format!(
            "nodes without a {protocol} address on listener `{name}`: {}",
            list(&(&all - nodes))
        )
    });
    let shared = by_address.iter().filter(|(_, nodes)| nodes.len() > 1);
    let shared = shared.map(|((host, port), nodes)| {
        format!("nodes that all advertise {host}:{port}: {}", list(nodes))
    });
    missing.chain(shared).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_missing_and_shared_addresses() {
        let node = |id: u16, kafka: Option<&str>| {
            let grpc = Some(("host".to_owned(), 7400 + id));
            let kafka = kafka.map(|host| (host.to_owned(), 9092));
            (NodeId(id.into()), [("external", Addresses { grpc, kafka })])
        };
        assert_eq!(problems([node(1, Some("a")), node(2, Some("b"))]), [""; 0]);
        assert_eq!(problems([node(1, None), node(2, None)]), [""; 0]);
        assert_eq!(
            problems([node(1, Some("a")), node(2, None), node(3, Some("A"))]),
            [
                "nodes without a Kafka address on listener `external`: 2",
                "nodes that all advertise a:9092: 1, 3"
            ]
        );
    }
}
