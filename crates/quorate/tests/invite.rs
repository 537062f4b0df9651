//! `quorate invite` and `quorate join`, without systemd. Each machine is a loopback address with a
//! folder, and its node has the ports of `quorate init`.

mod authority;
mod refusals;
mod settings;
mod tasks;

use std::{
    collections::BTreeMap,
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
    process::Command,
};

use harness::{Output, Running, output, quorate, wait_until};
use tempfile::TempDir;

/// A cluster's machines. Commands run in the setup's folder, and `@N` in them is machine N.
struct Site {
    nodes: BTreeMap<u8, Running>,
    folder: TempDir,
    /// The first three parts of every address.
    network: String,
    /// Keeps other tests out of this network.
    _claim: TcpListener,
}

impl Site {
    /// Runs `init` for these machines.
    fn new(machines: &str) -> Site {
        let (network, claim) = (0..=u16::MAX)
            .map(|it| format!("127.{}.{}", 100 + it / 256, it % 256))
            .find_map(|it| {
                Some((
                    it.clone(),
                    TcpListener::bind(format!("{it}.250:7379")).ok()?,
                ))
            })
            .expect("a free network");
        let site = Site {
            nodes: BTreeMap::new(),
            folder: tempfile::tempdir().expect("a folder"),
            network,
            _claim: claim,
        };
        fs::create_dir(site.path("setup")).expect("a folder");
        site.ok(&format!(
            "init {machines} --name orders --balancer localhost:7000 --dir new"
        ));
        fs::rename(site.path("setup/new"), site.path("new")).expect("moved");
        fs::rename(site.path("new"), site.path("setup")).expect("moved");
        site
    }

    /// Returns a running cluster of the machines 1 to `count`, with the key `k`.
    fn running(count: u8) -> Site {
        let machines = Vec::from_iter((1..=count).map(|it| format!("@{it}=z{it}")));
        let mut site = Site::new(&machines.join(" "));
        site.join_all(&Vec::from_iter(1..=count));
        assert_eq!(site.at(1, "cli set k v"), "OK\n");
        site
    }

    /// Returns a running cluster of one, with the files that `init` of 0.7.0 wrote.
    fn older() -> Site {
        Site::older_with("")
    }

    /// Like [`Site::older`], with further lines of settings.
    fn older_with(lines: &str) -> Site {
        let mut site = Site::new("@1=z1");
        let (dir, host) = (site.path("1"), site.host(1));
        fs::create_dir(&dir).expect("a folder");
        for name in ["ca.crt", "password", "users.acl"] {
            fs::copy(
                site.path(&format!("setup/machines/{host}/{name}")),
                dir.join(name),
            )
            .expect("copied");
        }
        site.ok("cert --certs-dir authority --cluster 1=@1:7379");
        for name in ["node-1.crt", "node-1.key"] {
            fs::rename(site.path("setup/authority").join(name), dir.join(name)).expect("moved");
        }
        let text = site.read(&format!("setup/machines/{host}/quorate.toml"));
        let is_old = |it: &&str| !it.starts_with("region") && !it.starts_with("direct-bind");
        let text = String::from_iter(text.split_inclusive('\n').filter(is_old));
        let shown = dir.to_str().expect("a path");
        let text = text.replace("/var/lib/quorate/cluster", "/etc/quorate/data");
        fs::write(
            dir.join("quorate.toml"),
            lines.to_owned() + &text.replace("/etc/quorate", shown),
        )
        .expect("written");
        site.start(1);
        site.at(1, "status --wait ready");
        assert_eq!(site.at(1, "cli set k v"), "OK\n");
        site
    }

    fn start(&mut self, machine: u8) {
        self.nodes.remove(&machine);
        let line = format!("serve --config ../{machine}/quorate.toml --wal-segment-size 18MiB");
        self.nodes
            .insert(machine, Running::start(&mut self.command(&line)));
    }

    /// Installs the machines' invitations, starts their nodes, and returns the last machine's result.
    fn join_all(&mut self, machines: &[u8]) -> String {
        for machine in machines {
            let installed = self.ok(&join(*machine));
            let file = self.path(&format!("setup/../{machine}/quorate.toml"));
            let start = format!("quorate serve --config {}", file.display());
            assert!(installed.contains(&start), "{installed}");
            self.start(*machine);
        }
        let mut results = Vec::from_iter(machines.iter().map(|it| self.await_state(*it, "ready")));
        results.pop().expect("a machine")
    }

    /// Repeats a join until it reports a state, and returns its text.
    fn await_state(&self, machine: u8, state: &str) -> String {
        let mut result = serde_json::Value::Null;
        wait_until(state, || {
            result = self
                .ok(&format!("{} --json", join(machine)))
                .parse()
                .expect("JSON");
            result["state"] == state
        });
        result["text"].as_str().expect("a text").to_owned()
    }

    /// Kills a node, and waits until a member has noticed.
    fn lose(&mut self, machine: u8, witness: u8) {
        self.nodes.remove(&machine);
        let line = format!("invite @{machine} --config ../{witness}/quorate.toml --dir ../unused");
        wait_until("the loss is noticed", || self.run(&line).code == 0);
    }

    /// Runs a tool with a member's settings.
    fn at(&self, machine: u8, line: &str) -> String {
        self.ok(&at(machine, line))
    }

    /// Returns the machines that have a role.
    fn members(&self, asked: u8, role: &str) -> Vec<u8> {
        let text = self.at(asked, "cli quorate members");
        let members = text.split("peer-address\n").skip(1);
        let with_role = members.filter(|it| it.contains(&format!("role\n{role}\n")));
        let machine = |it: &str| it.split(':').next()?.rsplit('.').next()?.parse().ok();
        let mut machines = Vec::from_iter(with_role.filter_map(machine));
        machines.sort_unstable();
        machines
    }

    fn ok(&self, line: &str) -> String {
        let done = self.run(line);
        let logs = Vec::from_iter(self.nodes.values().map(Running::lines));
        assert_eq!(done.code, 0, "{line}: {done:?}\n{logs:#?}");
        done.stdout
    }

    /// Expects one line with `reason`, and no change in the folder `watched`.
    fn refuses(&self, line: &str, reason: &str, watched: &str) {
        let before = contents(&self.path(watched));
        let refused = self.run(line);
        let is_it = refused.stderr.contains(&self.expand(reason));
        assert!(refused.code != 0 && is_it, "{line}: {refused:?}");
        assert_eq!(refused.stderr.lines().count(), 1, "{refused:?}");
        assert!(contents(&self.path(watched)) == before, "{line}");
    }

    fn run(&self, line: &str) -> Output {
        output(&mut self.command(line))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = quorate();
        command.current_dir(self.path("setup"));
        command.args(self.expand(line).split(' '));
        command
    }

    fn expand(&self, text: &str) -> String {
        text.replace('@', &format!("{}.", self.network))
    }

    fn host(&self, machine: u8) -> String {
        format!("{}.{machine}", self.network)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    fn path(&self, name: &str) -> PathBuf {
        let folder = self.folder.path().canonicalize().expect("a folder");
        folder.join(self.expand(name))
    }
}

fn join(machine: u8) -> String {
    format!("join @{machine}.invite --config-dir ../{machine}")
}

fn at(machine: u8, line: &str) -> String {
    let (tool, rest) = line.split_once(' ').unwrap_or((line, ""));
    format!("{tool} --config ../{machine}/quorate.toml {rest}")
        .trim_end()
        .to_owned()
}

/// Returns the files directly in a folder.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .map(|it| (it.path(), fs::read(it.path()).ok()))
        .collect()
}
