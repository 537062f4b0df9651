//! The contents of a setup. The paths in them are those of the Debian package.

use std::fmt::Display;

use server::config::value::Value as _;
use sha2::{Digest as _, Sha256};

use super::{
    balancer,
    plan::{ADMIN_PORT, CLIENT_PORT, Machine, PEER_PORT, Plan, SENTINEL_PORT},
};
use crate::{cert::issue, failure::Failure};

pub(super) const BALANCER: &str = "balancer/haproxy.cfg";
pub(super) const APPLICATION: &str = "application/environment";

/// The package has already founded a cluster of one in /var/lib/quorate/data.
pub(super) const DATA_DIR: &str = "/var/lib/quorate/cluster";

/// The only place for an archive to which the package's service may write.
const ARCHIVE_DIR: &str = "/var/lib/quorate-archive";

/// The rights of the application, with the commands of `@dangerous` that ordinary libraries send.
///
/// Caches clear themselves with FLUSHDB. FLUSHALL stays out: it would also delete the queues and
/// sessions in other databases. CONFIG GET shows this user no password.
const USER_RULES: &str = "~* &* +@all -@dangerous +info +role +keys +sort +sort_ro +flushdb \
    +client|list +config|get +module|list";

/// A file below the setup's folder.
pub(super) struct NewFile {
    pub(super) path: String,
    pub(super) text: String,
    pub(super) is_secret: bool,
}

impl NewFile {
    fn public(path: impl Into<String>, text: impl Into<String>) -> NewFile {
        NewFile {
            path: path.into(),
            text: text.into(),
            is_secret: false,
        }
    }

    fn secret(path: impl Into<String>, text: impl Into<String>) -> NewFile {
        NewFile {
            is_secret: true,
            ..NewFile::public(path, text)
        }
    }
}

/// Makes the keys and passwords, and returns all files.
pub(super) fn all(plan: &Plan) -> Result<Vec<NewFile>, Failure> {
    let (authority, issuer) = issue::authority()?;
    let (admin_password, user_password) = (issue::password()?, issue::password()?);
    let mut files = vec![
        NewFile::public("README", readme(plan)),
        NewFile::public("authority/ca.crt", &authority.cert),
        NewFile::secret("authority/ca.key", &authority.key),
        NewFile::public(BALANCER, balancer::configuration(plan)),
        NewFile::public("application/ca.crt", &authority.cert),
        NewFile::secret(APPLICATION, application(plan, &user_password)),
    ];
    for machine in &plan.machines {
        let (folder, name) = (machine.folder(), format!("node-{}", machine.id));
        let hosts = [machine.host.as_str(), plan.balancer.host.as_str()];
        let own = issue::node(&issuer, &name, hosts, issue::NODE_DAYS)?;
        files.extend([
            NewFile::public(format!("{folder}/quorate.toml"), settings(plan, machine)),
            NewFile::public(format!("{folder}/ca.crt"), &authority.cert),
            NewFile::public(format!("{folder}/{name}.crt"), own.cert),
            NewFile::secret(format!("{folder}/{name}.key"), own.key),
            NewFile::secret(format!("{folder}/password"), format!("{admin_password}\n")),
            NewFile::secret(format!("{folder}/users.acl"), users(plan, &user_password)),
        ]);
    }
    Ok(files)
}

fn settings(plan: &Plan, machine: &Machine) -> String {
    let (id, name, members) = (machine.id, &plan.name, members(plan));
    let zone = machine.zone.as_ref();
    let zone = zone.map_or(String::new(), |it| format!("zone = \"{it}\"\n"));
    let [clients, peers, sentinels, admin] = [CLIENT_PORT, PEER_PORT, SENTINEL_PORT, ADMIN_PORT]
        .map(|port| plan.bind(&machine.host, port));
    let (hosts, user) = (list(plan, |it| it.host.clone()), &plan.user);
    let archive = match plan.archive.as_ref().and_then(|it| it.print()) {
        Some(address) => format!("archive = {address}"),
        None => "# archive = \"s3://BUCKET/PREFIX\"".to_owned(),
    };
    format!(
        r#"# Settings of one node. /usr/share/quorate/quorate.toml lists all settings with their defaults.
node-id = {id}
{zone}cluster-name = "{name}"
cluster = "{members}"
data-dir = "{DATA_DIR}"

bind = "{clients}"
peer-bind = "{peers}"
sentinel-bind = "{sentinels}"
# The status page, the metrics, and the balancer's checks. This port has no login.
admin-bind = "{admin}"

# Each node looks like one ordinary Redis master.
redis-mode = "plain"
# The limit for the data. The rest of the machine's memory serves snapshots and clients.
maxmemory = "60%"
# A planned stop delays each client's last request by 250 ms or more, so that it cuts no pipeline.
drain-hold = "all"
# A node that cannot serve closes its clients, once the balancer sends new ones to another node.
unready-client-timeout = "2s"
# Spring's indexed sessions need these events, and the application may not turn them on itself.
notify-keyspace-events = "Egx"

# TLS for clients and peers. Only a certificate with one of these names can act as a node.
certs-dir = "/etc/quorate"
peer-tls-allowed-names = "{hosts}"
# The password of the administrator, whose user is `default`, and the other users.
requirepass-file = "/etc/quorate/password"
acl-file = "/etc/quorate/users.acl"
# The application may leave its user's name out, and log in with its password alone.
password-only-user = "{user}"
# Logins, refusals and administrative changes go to standard output, and so to the journal.
audit-log = "-"

# Point-in-time recovery. Credentials for S3 belong in /etc/quorate/environment.
{archive}
"#
    )
}

fn users(plan: &Plan, password: &str) -> String {
    let digest = Sha256::digest(password);
    let digest = Vec::from_iter(digest.iter().map(|byte| format!("{byte:02x}"))).concat();
    format!("user {} on #{digest} {USER_RULES}\n", plan.user)
}

/// Returns variables in the form that a shell, systemd and Docker read.
fn application(plan: &Plan, password: &str) -> String {
    let (user, balancer) = (&plan.user, &plan.balancer);
    let sentinels = list(plan, |it| it.address(SENTINEL_PORT));
    format!(
        "\
# The balancer's address, with the application's login. The client must trust ca.crt.
REDIS_URL=rediss://{user}:{password}@{balancer}
# A client that cannot send a user's name needs only the password.
REDIS_USER={user}
REDIS_PASSWORD={password}
# A client that supports Sentinel needs no balancer. The Sentinels take TLS too, and no password.
REDIS_SENTINELS={sentinels}
REDIS_SENTINEL_MASTER=mymaster
"
    )
}

fn readme(plan: &Plan) -> String {
    let (name, steps, balancer) = (&plan.name, steps(plan), &plan.balancer.host);
    let (members, days) = (members(plan), issue::NODE_DAYS);
    format!(
        "\
The setup of the Quorate cluster {name}. Run the commands in this folder.

{steps}
The nodes' certificates last {days} days. This command renews them:
     quorate cert --renew --certs-dir authority --host '{balancer}' --cluster '{members}'
Then install authority/node-ID.* on each machine, as in step 1. The nodes need no restart.
"
    )
}

/// Returns the steps from the written folder to a running application.
pub(super) fn steps(plan: &Plan) -> String {
    let first = &plan.machines[0];
    let (host, folder) = (&first.host, first.folder());
    let target = match host.contains(':') {
        true => format!("[{host}]"),
        false => host.clone(),
    };
    let archive = match plan.archive.as_ref().map(bucket::Address::directory) {
        Some(None) => {
            "   Before the restart, put the credentials of the archive into /etc/quorate/environment.\n"
        }
        Some(Some(path)) if !path.starts_with(ARCHIVE_DIR) => {
            "   Before the restart, let the service write to the archive: see \"Disks\" in /usr/share/doc/quorate/install.md.\n"
        }
        Some(Some(_)) => {
            "   Before the restart, mount the archive, and give it to the user quorate.\n"
        }
        None => "",
    };
    let balancer = match plan.balancer.is_loopback() {
        true => "each machine of the application",
        false => &plan.balancer.host,
    };
    format!(
        "\
1. Copy each machine's folder to it:
     scp -rp {folder} root@{target}:quorate-setup
   There, install the package, and run as root:
     install -g quorate -m 640 quorate-setup/* /etc/quorate
     systemctl restart quorate
{archive}
2. Open the ports {CLIENT_PORT} and {SENTINEL_PORT} to the clients, {CLIENT_PORT} and {PEER_PORT} to the other nodes, and {ADMIN_PORT} only to
   the balancer and your monitoring. The cluster starts when all nodes run. Check it on any machine:
     quorate status --wait caught-up

3. On {balancer}, append {BALANCER} to /etc/haproxy/haproxy.cfg, and reload HAProxy.

4. Give the application the folder application/. It has the URL with the login, and ca.crt.

Keep authority/ca.key in a safe place. No node needs it, and its owner can act as a node.
"
    )
}

fn members(plan: &Plan) -> String {
    list(plan, |it| format!("{}={}", it.id, it.address(PEER_PORT)))
}

/// Joins one item of each machine with commas.
fn list<T: Display>(plan: &Plan, item: impl Fn(&Machine) -> T) -> String {
    Vec::from_iter(plan.machines.iter().map(|it| item(it).to_string())).join(",")
}
