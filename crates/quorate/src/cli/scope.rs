//! Tells the commands about the whole cluster from those about one node, such as PING, INFO and SHUTDOWN.

use kv::{CommandFlags, Setting};

/// The commands about the cluster that are neither reads nor writes of keys.
const OF_CLUSTER: [&str; 14] = [
    "acl|deluser",
    "acl|dryrun",
    "acl|genpass",
    "acl|getuser",
    "acl|list",
    "acl|setuser",
    "acl|users",
    "eval",
    "evalsha",
    "fcall",
    "function|list",
    "psubscribe",
    "publish",
    "subscribe",
];

/// Returns true if a request has the same effect at every member.
pub(super) fn is_of_cluster(args: &[&[u8]]) -> bool {
    let Some(spec) = gateway::COMMANDS.lookup_request(args) else {
        return false;
    };
    let is_shared = |name: &&[u8]| Setting::named(name).is_some();
    match &*spec.full_name().to_string() {
        "config|get" => args.iter().skip(2).all(is_shared),
        "config|set" => args.iter().skip(2).step_by(2).all(is_shared),
        name if OF_CLUSTER.contains(&name) => true,
        _ if spec.flags.contains(CommandFlags::ADMIN) => false,
        _ => spec
            .flags
            .intersects(CommandFlags::WRITE | CommandFlags::READONLY),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_about_one_node_goes_to_another() {
        let judge = |line: &str| is_of_cluster(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
        let shared = "GET k,del k,ACL SETUSER app on,acl genpass,config set spill yes maxmemory 0";
        for line in shared.split(',') {
            assert!(judge(line), "{line}");
        }
        let own = "ping,info,role,shutdown,save,acl load,acl log,client unpause,config get *,\
                   config set spill yes timeout 1,cluster failover,script kill,config,nonsense";
        for line in own.split(',') {
            assert!(!judge(line), "{line}");
        }
    }
}
