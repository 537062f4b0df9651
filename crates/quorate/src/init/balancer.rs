//! The configuration of HAProxy, which gives the cluster one address.

use super::plan::{ADMIN_PORT, CLIENT_PORT, Machine, Plan};

/// Returns the text that the owner appends to the package's haproxy.cfg.
pub(super) fn configuration(plan: &Plan) -> String {
    let (name, bind) = (&plan.name, &plan.balancer);
    let bind = plan.bind(&bind.host, bind.port);
    let server = |it: &Machine| format!("    server node-{} {}\n", it.id, it.address(CLIENT_PORT));
    let servers = Vec::from_iter(plan.machines.iter().map(server)).concat();
    format!(
        "
# HAProxy for the cluster {name}. TLS passes through it.
defaults
    mode tcp
    option tcpka
    option redispatch 1
    timeout connect 1s
    timeout client 24h
    timeout server 24h

listen {name}
    bind {bind}
    # All connections go to one node, and stay there until it fails or stops. Some libraries rely on the order of
    # commands on different connections, which several nodes do not keep.
    balance first
    stick-table type integer size 8
    stick on int(1)
    # A stopping node turns unready, and then closes its connections itself, between two requests.
    option httpchk GET /readyz
    default-server check port {ADMIN_PORT} inter 500ms fall 2 rise 2
{servers}"
    )
}
