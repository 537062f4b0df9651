//! The continuous archive as a whole: nodes that upload to a real S3 server, and the tools that read it.

mod busy_start;
mod crafted;
mod disaster;
mod empty_start;
mod outages;
mod restore_from;
mod retention;
mod tools;
mod writers;

use std::fs;
use std::path::{Path, PathBuf};

use archive::{Catalog, Name, Object, Span};
use harness::{
    Cluster, Info, Node, Output, Plan, S3, free_ports, output, poll, quorate, wait_until,
};
use serde_json::Value;
use tempfile::TempDir;

const PREFIX: &str = "some/prefix";

/// An S3 server with the place for an archive.
struct Store {
    s3: S3,
    address: String,
}

/// A cluster of one that was restored from an archive.
struct Restored {
    node: Node,
    _directory: TempDir,
}

impl Store {
    /// Returns `None` if the test must be skipped.
    fn start() -> Option<Store> {
        let s3 = S3::start()?;
        let address = s3.address(PREFIX);
        Some(Store { s3, address })
    }

    /// Returns the plan of a cluster that archives here, with little delay.
    fn plan(&self, nodes: usize) -> Plan {
        self.default_plan(nodes).set("archive-lag", "250ms")
    }

    fn default_plan(&self, nodes: usize) -> Plan {
        let mut plan = Plan::of(nodes).set("archive", &self.address);
        plan.variables = self.s3.variables();
        plan
    }

    /// Runs a subcommand of `quorate archive`.
    fn tool(&self, name: &str, flags: &[&str]) -> Output {
        let mut command = quorate();
        command.args(["archive", name, &self.address]).args(flags);
        output(command.envs(self.s3.variables()))
    }

    /// Returns the result of a subcommand that must succeed.
    fn json(&self, name: &str, flags: &[&str]) -> Value {
        let result = self.tool(name, &[flags, &["--json"]].concat());
        assert_eq!(result.code, 0, "{result:?}");
        json(&result)
    }

    /// Restores the data directory of a node, with that node's settings.
    fn restore_into(&self, node: &Node, flags: &[&str]) -> Output {
        let mut command = quorate();
        command.args(["restore", "--from", &self.address]);
        command.args(flags).arg("--data-dir").arg(node.data_dir());
        for (key, value) in node.settings() {
            command.arg(format!("--{key}")).arg(value);
        }
        output(command.envs(self.s3.variables()))
    }

    /// Restores and starts a node. The error is the output of a restore that failed.
    fn restore(&self, flags: &[&str]) -> Result<Restored, Output> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut node = Node::new(1, free_ports(1)[0], directory.path(), Vec::new());
        let result = self.restore_into(&node, flags);
        if result.code != 0 {
            assert!(!node.data_dir().exists(), "{result:?}");
            return Err(result);
        }
        node.start();
        wait_until("the restored node serves", || node.is_ready());
        Ok(Restored {
            node,
            _directory: directory,
        })
    }

    /// Returns the directory in which the server keeps the archive's objects.
    fn directory(&self) -> PathBuf {
        self.s3.directory().join(PREFIX)
    }

    /// Lists the archive without the program under test.
    fn catalog(&self) -> Catalog {
        let directory = self.directory();
        let names = files(&directory)
            .into_iter()
            .filter_map(|file| Name::parse(file.strip_prefix(&directory).ok()?.to_str()?));
        names.map(|name| Object { name, bytes: 0 }).collect()
    }

    /// Waits until the archive has all that the cluster has applied. Returns the range that ends there.
    fn await_archived(&self, cluster: &Cluster) -> Span {
        let applied = leader_info(cluster).applied;
        poll("the archive has caught up", || {
            let timeline = archive_field(cluster, "timeline")?;
            let mut spans = self.catalog().spans().into_iter();
            spans.find(|it| it.timeline.to_string() == timeline && it.to.index().0 >= applied)
        })
    }
}

/// Returns the files below a directory, which may change meanwhile.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let below = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => vec![path],
    };
    entries.flat_map(|entry| below(entry.path())).collect()
}

fn json(result: &Output) -> Value {
    serde_json::from_str(&result.stdout).unwrap_or_else(|_| panic!("no JSON: {result:?}"))
}

fn leader_info(cluster: &Cluster) -> Info {
    poll("the leader answers", || {
        cluster.node(cluster.leader()).info()
    })
}

/// Returns a field of the leader's INFO, without its prefix `archive_`.
fn archive_field(cluster: &Cluster, name: &str) -> Option<String> {
    let mut fields = leader_info(cluster).fields;
    fields.remove(&format!("archive_{name}"))
}

/// Returns the result of `quorate status`, with these flags.
fn status(cluster: &Cluster, flags: &[&str]) -> Output {
    let address = format!("127.0.0.1:{}", cluster.node(cluster.leader()).port);
    output(
        quorate()
            .args(["status", "--cluster", &address])
            .args(flags),
    )
}
