//! The configuration of HAProxy, which gives the cluster one address.
//!
//! The text suits HAProxy 2.4 and later. Each of its names contains the cluster's name, so one
//! HAProxy can serve several clusters.
//!
//! HAProxy has one check for each server, and can close connections only when that check fails. An
//! unready node must keep its connections, and a silent node must lose them. So the servers that
//! carry connections check `/healthz`, and a further backend for each node checks `/readyz`.

use std::net::IpAddr;

use server::config::Address;

use super::plan::Machine;

/// Begins every file of this module.
pub(crate) const HEAD: &str = "\n# HAProxy for the cluster ";

/// A balancer and its machines. The id of a machine is the number of its servers.
pub(crate) struct Balancer<'a> {
    pub(crate) name: &'a str,
    pub(crate) bind: Address,
    pub(crate) machines: &'a [Machine],
    pub(crate) client_port: u16,
    pub(crate) admin_port: u16,
}

/// The number of a name's addresses in DNS that the balancer tries.
const DNS_ADDRESSES: usize = 3;

/// A connection ends if its machine acknowledges nothing for this long. That covers a sent request,
/// during which no keepalive runs. It exceeds the time for which a slow script can stop a node's reads.
const DEAD_SECONDS: u32 = 12;

/// A way to find a machine's address. Each way has its own servers.
///
/// HAProxy asks the system's resolver only at its start, and takes one address. Its own resolver
/// follows changes, but knows neither /etc/hosts nor search domains, and disables a server whose
/// name it does not find. So one server cannot use both.
#[derive(Clone, Copy)]
enum Lookup {
    /// A name's first IPv4 address, because a node may listen on no other. A literal address stays.
    Preferred,
    /// The system's first address of any family.
    System,
    Dns,
}

impl Lookup {
    /// HAProxy retries a refused connection at the first other server. The servers are listed in
    /// this order, so that server belongs to another node.
    const ALL: [Lookup; 3] = [Lookup::Preferred, Lookup::System, Lookup::Dns];

    /// Returns the line of a machine's servers, or `None` if this way does not apply.
    fn servers(self, plan: &Balancer, machine: &Machine) -> Option<String> {
        let (cluster, id, address) = (plan.name, machine.id, machine.address(plan.client_port));
        let line = match (self, has_name(machine)) {
            (Lookup::Preferred, false) => format!("server node-{id} {address}"),
            (Lookup::Preferred, true) => format!("server node-{id} ipv4@{address}"),
            (Lookup::System, true) => format!("server node-{id}-any {address}"),
            (Lookup::Dns, true) => format!(
                "server-template node-{id}-dns {DNS_ADDRESSES} {address} \
                 resolvers {cluster} resolve-prefer ipv4 init-addr none"
            ),
            (Lookup::System | Lookup::Dns, false) => return None,
        };
        // HAProxy ignores this option in `default-server`.
        Some(format!("    {line} tcp-ut {DEAD_SECONDS}s\n"))
    }
}

fn has_name(machine: &Machine) -> bool {
    machine.host.parse::<IpAddr>().is_err()
}

/// Returns the text that the owner appends to the package's haproxy.cfg.
pub(crate) fn configuration(plan: &Balancer) -> String {
    let (name, admin_port) = (plan.name, plan.admin_port);
    let (resolvers, listener) = (resolvers(plan), listener(plan));
    let backends = String::from_iter(plan.machines.iter().map(|it| readiness(plan, it)));
    format!(
        r#"{HEAD}{name}. TLS passes through it.
defaults
    mode tcp
    option tcpka
    option redispatch 1
    timeout connect 1s
    timeout client 24h
    timeout server 24h
    # Connections from before a reload have no checks. They notice a dead machine by keepalives and tcp-ut.
    srvtcpka-idle 4s
    srvtcpka-intvl 1s
    srvtcpka-cnt 4
    default-server check port {admin_port} init-addr last,libc,none

# At a reload, the old process tells the new one which node it has chosen.
peers {name}
    peer "$HAPROXY_LOCALPEER" abns@quorate:{name}
{resolvers}{listener}
# These backends carry no connections. They only find out which nodes are ready.{backends}# End of the cluster {name}.
"#
    )
}

/// Returns a section that spreads connections over the machines. It needs the defaults of
/// [`configuration`].
pub(crate) fn spreading(plan: &Balancer) -> String {
    let (name, bind) = (plan.name, &plan.bind);
    let servers = String::from_iter(plan.machines.iter().map(|it| {
        let family = if has_name(it) { "ipv4@" } else { "" };
        let (id, address) = (it.id, it.address(plan.client_port));
        format!("    server node-{id} {family}{address} tcp-ut {DEAD_SECONDS}s\n")
    }));
    format!(
        "{HEAD}{name}, over all shards. It must follow the cluster's other text.
listen {name}-spread
    bind {bind}
    balance leastconn
    # An unready node gets no new connections. A node that is silent for five seconds also loses its open ones.
    option httpchk GET /readyz?busy=ok
    http-check expect error-status L7OKC status 200
    timeout check 1s
    default-server inter 500ms fastinter 100ms fall 5 rise 2 on-marked-down shutdown-sessions
{servers}# End of the cluster {name}, over all shards.
"
    )
}

/// Returns the address and the machines in a text of [`configuration`].
pub(crate) fn parse(text: &str) -> Option<(Address, Vec<Machine>)> {
    let lines = || text.lines().map(str::trim);
    let bind = lines().find_map(|it| it.strip_prefix("bind ")?.parse().ok())?;
    let machines = lines().filter_map(|line| {
        let mut words = line.strip_prefix("server node-")?.split(' ');
        let id = words.next()?.parse().ok()?;
        let address: Address = words.next()?.trim_start_matches("ipv4@").parse().ok()?;
        let (host, zone) = (address.host, None);
        Some(Machine { id, host, zone })
    });
    Some((bind, machines.collect()))
}

fn resolvers(plan: &Balancer) -> String {
    if !plan.machines.iter().any(has_name) {
        return String::new();
    }
    let name = &plan.name;
    format!(
        "
# The servers node-N-dns follow the names in DNS, and keep their addresses while DNS fails.
# The other servers have the addresses that the system gave at the last start or reload.
resolvers {name}
    parse-resolv-conf
    timeout resolve 2s
    hold nx 20d
    hold refused 20d
    hold timeout 20d
    hold other 20d
"
    )
}

fn listener(plan: &Balancer) -> String {
    let (name, machines) = (plan.name, plan.machines);
    let bind = &plan.bind;
    let choices = String::from_iter(machines.iter().map(|Machine { id, .. }| {
        format!(
            "    tcp-request content sc-set-gpt0(0) {id} \
             if !chosen_is_ready {{ nbsrv({name}:node-{id}) gt 0 }}\n"
        )
    }));
    let arrivals = String::from_iter(machines.iter().map(|Machine { id, .. }| {
        format!(
            "    tcp-response content sc-set-gpt0(0) {id} if {{ srv_name -m reg ^node-{id}(-|$) }}\n"
        )
    }));
    let mut endings = vec![String::new()];
    if machines.iter().any(has_name) {
        endings.push("-any".to_owned());
        endings.extend((1..=DNS_ADDRESSES).map(|number| format!("-dns{number}")));
    }
    let route = |ending| format!("    use-server node-%[sc_get_gpt0(0)]{ending} if TRUE\n");
    let routes = String::from_iter(endings.iter().map(route));
    let servers =
        Lookup::ALL.map(|way| machines.iter().filter_map(move |it| way.servers(plan, it)));
    let servers = String::from_iter(servers.into_iter().flatten());
    format!(
        "
listen {name}
    bind {bind}
    # All connections go to one node, until it fails or stops. Some libraries rely on the order of
    # commands on different connections, which several nodes do not keep. The table holds that
    # node's number. While it is empty, a connection waits for the number from before a reload.
    stick-table type integer size 8 store gpt0 peers {name}
    tcp-request inspect-delay 500ms
    tcp-request content track-sc0 int(1) if {{ table_cnt gt 0 }} || WAIT_END
    acl chosen_is_ready sc_get_gpt0(0),regsub(^,{name}:node-),nbsrv gt 0
{choices}{routes}    balance first
    # A connection that the chosen node refuses goes to another, which is then the chosen one.
{arrivals}    # A node that is silent for five seconds loses its connections. An unready node keeps them,
    # and closes them itself, between two requests.
    option httpchk GET /healthz
    timeout check 1s
    default-server inter 1s fastinter 100ms downinter 500ms fall 4 rise 1 on-marked-down shutdown-sessions
{servers}"
    )
}

/// All nodes run a slow script at once, so `busy=ok` keeps the choice of a node meanwhile.
fn readiness(plan: &Balancer, machine: &Machine) -> String {
    let cluster = plan.name;
    let servers = Lookup::ALL.map(|way| way.servers(plan, machine));
    let (id, servers) = (machine.id, String::from_iter(servers.into_iter().flatten()));
    format!(
        "
backend {cluster}:node-{id}
    option httpchk GET /readyz?busy=ok
    timeout check 1500ms
    default-server inter 500ms fall 2 rise 2
{servers}"
    )
}
