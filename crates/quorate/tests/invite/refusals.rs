//! Mistakes that are refused before they change anything.

use std::{fs, net::TcpListener, thread};

use super::{Site, at, join};

#[test]
fn invite_refuses_a_mistake_and_writes_nothing() {
    let mut site = Site::running(1);
    site.ok("init @1=a --dir ../other");
    for (words, reason) in [
        ("@1=z1", "@1 is a member, and runs"),
        ("@1=z1 --new-shard", "@1 is a member of orders"),
        ("@2", "@2 has no zone"),
        ("@2=a @2=b", "named twice"),
        ("db2=a", "loopback addresses cannot be mixed"),
        ("@2=a --replace @9", "@9 is not a member"),
        ("@2=a @3=b --replace @1", "takes one new machine"),
        ("@2=a --replace @1 --region west", "keeps the region"),
        ("@2=a --region Main", "the voters' region is spelled main"),
        ("@2=a --authority ../other", "does not trust the authority"),
        ("@2=a --authority ../absent", "name the folder with ca.crt"),
        (
            "@2=a --restore-from x --restore-time noon",
            "a date and a zone",
        ),
    ] {
        site.refuses(&at(1, &format!("invite {words}")), reason, "setup");
    }
    fs::write(site.path("setup/haproxy.cfg"), "global\n").expect("written");
    site.refuses(&at(1, "invite @2=a"), "not a file of this command", "setup");
    site.refuses(&at(2, "invite @2=a"), "on a member of a cluster", "setup");
    site.nodes.clear();
    site.refuses(&at(1, "invite @2=a"), "add --restore-from", "setup");
}

#[test]
fn join_refuses_a_mistake_and_changes_nothing() {
    let mut site = Site::running(1);
    site.at(1, "invite @2=b");
    let text = site.read("setup/@2.invite");
    fs::write(site.path("setup/short"), &text[..text.len() / 2]).expect("written");
    // This address is reserved for examples. The check only tries to listen on it.
    site.ok("init 192.0.2.1 --dir ../far");
    site.ok("init @1=z1 @2=b --name orders --dir ../other");
    site.ok("init @1=z1 --name orders --dir ../twin");
    for (file, machine, reason) in [
        ("short", "2", "it is incomplete"),
        ("README", "2", "it is no invitation"),
        ("absent", "2", "No such file"),
        (
            "../far/192.0.2.1.invite",
            "2",
            "does not lead to this machine",
        ),
        ("../other/@2.invite", "2", "the invitations of one run"),
        ("../twin/@1.invite", "1", "this machine runs a node"),
        ("@2.invite", "1", "this machine runs a node"),
    ] {
        site.refuses(
            &format!("join {file} --config-dir ../{machine}"),
            reason,
            machine,
        );
    }
    site.refuses(
        &format!("{} --data-dir ../1/data", join(2)),
        "has the data of an earlier node",
        "2",
    );
    let line = format!("{} --data-dir ../1/data --set-data-aside", join(2));
    site.refuses(&line, "stop it first", "1");
    let taken = TcpListener::bind((site.host(2), 26379)).expect("a free port");
    site.refuses(&join(2), "another program listens on @2:26379", "2");
    drop(taken);
    assert_eq!(site.members(1, "learner"), [0; 0]);

    site.nodes.clear();
    site.refuses(&join(2), "no member answers", "2");
    site.refuses(
        "join @2.invite --config-dir ../1",
        "has the settings of @1",
        "1",
    );
    let settings = site.read("1/quorate.toml");
    let narrow = settings.replace("node.orders.internal", &site.host(1));
    fs::write(site.path("1/quorate.toml"), narrow).expect("written");
    site.start(1);
    site.at(1, "status --wait ready");
    site.refuses(&join(2), "refuses the certificate of this node", "2");

    site.at(1, "invite @2=b");
    site.at(1, "backup ../saved");
    site.at(1, "invite @1=z1 --restore-from ../saved");
    site.nodes.clear();
    site.ok(&format!("{} --set-data-aside", join(1)));
    site.join_all(&[1]);
    site.refuses(&join(2), "now belongs to another cluster", "2");
}

#[test]
fn an_invitation_with_a_retired_password_is_outdated() {
    let site = Site::running(1);
    site.at(1, "invite @2=b");
    site.at(1, "cli acl setuser default resetpass >new");
    let reason = "refuses its administrator's password: run `quorate invite` for @2 again; nothing was changed";
    site.refuses(&join(2), reason, "2");
}

#[test]
fn only_one_join_at_a_time_restarts_its_node() {
    let mut site = Site::older();
    site.at(1, "invite @2=z2 @3=z3");
    site.join_all(&[2, 3]);
    site.at(1, "invite @4=w --region west");
    site.at(1, "status --wait caught-up");
    let mut winners = thread::scope(|scope| {
        let site = &site;
        let joins = [1, 2, 3].map(|it| (it, scope.spawn(move || site.run(&join(it)))));
        let results = joins.map(|(it, join)| (it, join.join().expect("a result")));
        Vec::from_iter(results.into_iter().filter(|it| it.1.code == 0))
    });
    assert_eq!(winners.len(), 1, "{winners:?}");
    let (first, _) = winners.remove(0);
    let (second, third) = (first % 3 + 1, (first + 1) % 3 + 1);

    // The turn outlasts the command that has taken it, and the restart of each node.
    for machine in [third, first] {
        site.start(machine);
        site.at(second, "status --wait caught-up");
        site.refuses(&join(second), "is restarting node", &second.to_string());
    }
    assert_eq!(site.at(1, "cli keys *"), site.at(1, "cli keys k"));
    site.await_state(first, "ready");

    // A refused `join` leaves no turn behind.
    site.nodes.remove(&third);
    let refused = site.run(&join(second));
    assert!(refused.stderr.contains("is down"), "{refused:?}");
    site.start(third);
    site.at(1, "status --wait caught-up");
    assert!(site.ok(&join(third)).contains("now has the setting region"));
}

#[test]
fn join_restarts_no_node_during_an_upgrade() {
    let site = Site::older_with("feature-level-max = 10\n");
    site.at(1, "invite @2=w --region west");
    site.refuses(&join(1), "first run `quorate finish-upgrade`", "1");
}

#[test]
fn a_single_node_is_an_obstacle_only_if_it_has_keys() {
    let mut site = Site::new("@1=a");
    fs::create_dir(site.path("1")).expect("a folder");
    let single = format!(
        "bind = '{}:6390'\ndata-dir = '{}'\n",
        site.host(1),
        site.path("single").display()
    );
    fs::write(site.path("1/quorate.toml"), &single).expect("written");
    site.start(1);
    site.at(1, "status --wait ready");
    site.at(1, "cli set k v");
    site.refuses(&join(1), "the single node of this machine has keys", "1");
    site.at(1, "cli del k");
    site.join_all(&[1]);
    assert_eq!(site.read("1/quorate.toml.old"), single);
}
