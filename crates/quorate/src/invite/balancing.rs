//! The balancers' files and the sidecars' addresses for the machines that a cluster will have.

use std::fs;

use server::config::Address;
use sha2::{Digest as _, Sha256};

use super::{InviteArguments, Outcome, Task, refusal, template::Template};
use crate::{
    failure::Failure,
    init::{
        balancer::{self, Balancer},
        plan::{self, CLIENT_PORT, Machine},
    },
};

/// The servers of later machines have numbers from here on, above all that `init` gives.
const LATER_NUMBER_MIN: usize = 1_000;
const LATER_NUMBER_COUNT: usize = 9_000;

/// The cluster's balancer.
pub(super) struct Proxy {
    /// The address from `--balancer`.
    given: Option<Address>,
    /// The address on which it listens, according to the setup.
    bind: Option<Address>,
    /// The machines of `init`, with their servers' numbers.
    first_machines: Vec<Machine>,
}

impl Proxy {
    pub(super) fn find(
        arguments: &InviteArguments,
        template: &Template,
        machines: &[Machine],
    ) -> Result<Proxy, Failure> {
        let given = arguments
            .balancer
            .as_deref()
            .map(|it| plan::balancer(it, machines));
        let file = template
            .setup
            .as_ref()
            .map(|it| it.join("balancer/haproxy.cfg"));
        let text = file.and_then(|it| fs::read_to_string(it).ok());
        let (bind, first_machines) = text.as_deref().and_then(balancer::parse).unzip();
        Ok(Proxy {
            given: given
                .transpose()
                .map_err(|it| refusal(format!("--balancer: {it}")))?,
            bind,
            first_machines: first_machines.unwrap_or_default(),
        })
    }

    /// Returns a name that the new certificates need in addition.
    pub(super) fn host(&self) -> Option<&str> {
        self.given.as_ref().map(|it| it.host.as_str())
    }

    /// Gives each machine a number that depends only on its host, so that a reload keeps the chosen node.
    fn numbered(&self, mut machines: Vec<Machine>) -> Vec<Machine> {
        machines.sort_by(|one, other| one.host.cmp(&other.host));
        machines.dedup_by(|one, other| one.host == other.host);
        let mut used = Vec::new();
        for machine in &mut machines {
            let first = self
                .first_machines
                .iter()
                .find(|it| it.host == machine.host);
            let digest = Sha256::digest(&machine.host);
            let hash = usize::from(u16::from_be_bytes([digest[0], digest[1]]));
            machine.id = first.map_or(LATER_NUMBER_MIN + hash % LATER_NUMBER_COUNT, |it| it.id);
            while used.contains(&machine.id) {
                machine.id += 1;
            }
            used.push(machine.id);
        }
        machines.sort_by_key(|it| it.id);
        machines
    }
}

impl Task<'_> {
    /// Adds the file of the main balancer.
    pub(super) fn balance(&self, machines: Vec<Machine>, outcome: &mut Outcome) {
        self.balance_named(&self.template.config.cluster_name, machines, outcome);
    }

    pub(super) fn balance_named(&self, name: &str, machines: Vec<Machine>, outcome: &mut Outcome) {
        outcome.steps.push(self.sidecar_step(&machines));
        self.add_file("haproxy.cfg", (name, machines), balancer::configuration, outcome, |file| {
            format!("Put {file} in the place of the cluster's text in the balancer's /etc/haproxy/haproxy.cfg, and reload HAProxy. If the old text is from the init of 0.7.0, restart it instead.")
        });
    }

    /// Adds the file of a balancer in the standbys' region.
    pub(super) fn balance_region(
        &self,
        region: &str,
        machines: Vec<Machine>,
        outcome: &mut Outcome,
    ) {
        outcome.steps.push(format!(
            "Running sidecars find the standbys by themselves. So that they can start after a failover too, add {} to `cluster` in their sidecar.toml.",
            self.client_addresses(&machines)
        ));
        let name = format!("haproxy-{}.cfg", region.replace('/', "-"));
        let cluster = (self.template.config.cluster_name.as_str(), machines);
        self.add_file(&name, cluster, balancer::configuration, outcome, |file| {
            format!("The voters' balancer needs no change. Give {file} to the balancer that applications use after a failover to {region}.")
        });
    }

    /// Adds the section that spreads connections over all shards, on the balancer's next port.
    pub(super) fn spread(&self, name: &str, machines: Vec<Machine>, outcome: &mut Outcome) {
        let port = self.bind().port.saturating_add(1);
        let write = |plan: &Balancer| {
            let bind = Address::new(&plan.bind.host, port);
            balancer::spreading(&Balancer { bind, ..*plan })
        };
        self.add_file("haproxy-spread.cfg", (name, machines), write, outcome, |file| {
            format!("Optional: to spread connections over all shards at port {port}, put {file} after the cluster's text in the balancer's file, in the place of an earlier one, and reload HAProxy.")
        });
    }

    /// Says what the sidecars need. Their settings name the machines of `init`, unless somebody has changed them.
    fn sidecar_step(&self, machines: &[Machine]) -> String {
        let first = &self.proxy.first_machines;
        let stays = |it: &Machine| machines.iter().any(|other| other.host == it.host);
        let setting = format!(
            "set cluster = \"{}\" in their sidecar.toml",
            self.client_addresses(machines)
        );
        if self.arguments.restore.is_given() {
            format!(
                "Sidecars find the restored cluster only at an address that they know. If the machines have changed, {setting}, and restart them."
            )
        } else if !first.is_empty() && first.iter().all(stays) {
            "Sidecars need no change, because they find the members by themselves.".to_owned()
        } else {
            format!(
                "Running sidecars find the members by themselves, but a start needs a living address. So {setting}; they need no restart."
            )
        }
    }

    fn client_addresses(&self, machines: &[Machine]) -> String {
        let port = self.template.config.client_address().port;
        Vec::from_iter(machines.iter().map(|it| it.address(port).to_string())).join(",")
    }

    /// Adds a file and its step, unless the nodes have no port for the balancer's checks.
    fn add_file(
        &self,
        file: &str,
        (name, machines): (&str, Vec<Machine>),
        write: impl Fn(&Balancer) -> String,
        outcome: &mut Outcome,
        step: impl Fn(&str) -> String,
    ) {
        let (config, bind) = (&self.template.config, self.bind());
        let Some(admin) = &config.admin_bind else {
            return;
        };
        if outcome.proxies.is_empty() && self.proxy.given.is_none() && self.proxy.bind.is_none() {
            outcome.warnings.push(format!(
                "the setup's folder is not here, so {file} guesses that the balancer listens on {bind}: correct that with --balancer"
            ));
        }
        if config.admin_tls {
            outcome.warnings.push(format!(
                "admin-tls is on, so add check-ssl and ca-file to the servers in {file}"
            ));
        }
        let text = write(&Balancer {
            name,
            bind,
            machines: &self.proxy.numbered(machines),
            client_port: config.client_address().port,
            admin_port: admin.port,
        });
        outcome.proxies.push((file.to_owned(), text));
        outcome.steps.push(step(&self.path(file)));
    }

    /// The guess is the address that exposes least.
    fn bind(&self) -> Address {
        let has_ipv6 = self.template.config.reached_at().host.contains(':');
        let given = self
            .proxy
            .given
            .as_ref()
            .map(|it| plan::bind(&it.host, it.port, has_ipv6));
        (given.or(self.proxy.bind.clone())).unwrap_or(Address::new("127.0.0.1", CLIENT_PORT))
    }
}
