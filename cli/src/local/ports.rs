//! The ports of a development cluster: the standard ones, or free ones.

use super::Exposure;
use super::layout::{NodePlan, Plan};
use anyhow::{Context, bail};
use std::net::{Ipv4Addr, TcpListener};
use tokio::net::TcpSocket;

/// Moves the cluster to the standard ports. A Kafka or REST port that is in use is replaced with a
/// free one.
pub fn standard(mut plan: Plan) -> anyhow::Result<Plan> {
    for node in &mut plan.nodes {
        [node.grpc_port, node.http_port, node.kafka_port, node.rest_port] = node.standard_ports();
    }
    check(&plan)?;
    let mut held = Vec::new();
    for node in &mut plan.nodes {
        for port in [&mut node.kafka_port, &mut node.rest_port] {
            let listener = bind(*port).or_else(|_| bind(0)).context("cannot find a free port")?;
            *port = listener.local_addr()?.port();
            held.push(listener);
        }
    }
    Ok(plan)
}

/// Gives the standard ports to outside clients. Nodes connect to each other on other, free ports,
/// because the advertised addresses may be unreachable from inside a container.
pub fn exposed(mut plan: Plan, exposure: Exposure) -> anyhow::Result<Plan> {
    let ports: Vec<_> = plan.nodes.iter().flat_map(NodePlan::standard_ports).collect();
    exposure.check(&ports)?;
    for address in ports.iter().map(|port| exposure.listen(*port)) {
        TcpListener::bind(address).with_context(|| format!("cannot listen on {address}"))?;
    }
    for node in &mut plan.nodes {
        for port in [&mut node.grpc_port, &mut node.kafka_port] {
            if ports.contains(port) {
                *port = 0;
            }
        }
    }
    Ok(Plan { exposure: Some(exposure), ..plan })
}

/// Keeps the cluster's ports, and replaces those that are unset or taken.
///
/// While the returned sockets are open, the kernel gives the ports to no other process, even if a
/// node is down. Nodes can still bind them, because the sockets do not listen.
pub(super) fn any(plan: &mut Plan) -> anyhow::Result<Vec<TcpSocket>> {
    let ports = plan.nodes.iter_mut().flat_map(|node| {
        [&mut node.grpc_port, &mut node.http_port, &mut node.kafka_port, &mut node.rest_port]
    });
    let (mut reserved, mut missing) = (Vec::new(), Vec::new());
    for port in ports {
        match reserve(*port) {
            Ok(socket) if *port > 0 => reserved.push(socket),
            _ => missing.push(port),
        }
    }
    for port in missing {
        let socket = reserve(0).context("cannot find a free port")?;
        *port = socket.local_addr()?.port();
        reserved.push(socket);
    }
    // Only Linux lets two sockets share a port in this way.
    Ok(if cfg!(target_os = "linux") { reserved } else { Vec::new() })
}

fn reserve(port: u16) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    Ok(socket)
}

fn check(plan: &Plan) -> anyhow::Result<()> {
    for NodePlan { node_id, grpc_port, http_port, .. } in &plan.nodes {
        for (what, port) in [("gRPC", *grpc_port), ("HTTP", *http_port)] {
            if let Err(error) = bind(port) {
                bail!(
                    "port {port} ({what} of node {node_id}): {error}; stop the process that uses \
                     it, or pass --any-port to choose free ports"
                );
            }
        }
    }
    Ok(())
}

fn bind(port: u16) -> std::io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_use_is_named_or_avoided() {
        let mut before = Plan::new("c".to_owned(), 2);
        let _reserved = any(&mut before).expect("free ports");
        let [first, second] = before.nodes.as_slice() else { panic!("two nodes") };
        let ports = [first.grpc_port, first.http_port, second.grpc_port, second.http_port];
        assert!((1..4).all(|n| !ports[..n].contains(&ports[n])), "{ports:?}");

        let _taken = bind(second.http_port).expect("free");
        let error = check(&before).expect_err("in use").to_string();
        assert!(error.contains(&format!("port {} (HTTP of node 2)", second.http_port)), "{error}");
        assert!(error.contains("--any-port"), "{error}");
        let mut after = before.clone();
        any(&mut after).expect("another port");
        assert_ne!(after.nodes[1].http_port, second.http_port);
        after.nodes[1].http_port = second.http_port;
        assert_eq!(after, before, "free ports are kept");
    }
}
