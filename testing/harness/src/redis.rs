//! A real Redis or Valkey to compare with or import from.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use tempfile::TempDir;

use crate::{Connection, free_ports, poll};

/// A `redis-server` that starts empty, in a temporary directory.
pub struct Redis {
    pub port: u16,
    program: PathBuf,
    child: Child,
    directory: TempDir,
}

impl Redis {
    /// Starts the `redis-server` of the PATH in any version, with DEBUG enabled. CI has Debian's
    /// 7.0, the oldest server that Quorate imports from, follows and feeds. Records a skip and
    /// returns `None` if Redis is not installed.
    pub fn start(settings: &[&str]) -> Option<Redis> {
        let program = Path::new("redis-server");
        if version(program).is_none() {
            crate::skip("redis-server is not installed");
            return None;
        }
        let settings = [&["--enable-debug-command", "yes"], settings].concat();
        Some(Redis::spawn(program, &settings))
    }

    /// Starts Redis 8.8, the reference for exact replies. Records a skip and returns `None` if
    /// `testing/harness/install-references` has not installed it.
    pub fn reference(settings: &[&str]) -> Option<Redis> {
        Some(Redis::spawn(&reference("redis", "8.8")?, settings))
    }

    /// Starts Valkey 9.1, the reference for the commands and options that Redis lacks. Records a
    /// skip and returns `None` if `testing/harness/install-references` has not installed it.
    pub fn valkey(settings: &[&str]) -> Option<Redis> {
        Some(Redis::spawn(&reference("valkey", "9.1")?, settings))
    }

    /// Starts a Sentinel of this server's program. It watches this server as `mymaster`.
    pub fn sentinel(&self, down_after_ms: u32) -> Redis {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (file, port) = (directory.path().join("sentinel.conf"), self.port);
        // No quorum of nine is ever reached, so the roles stay.
        let lines = format!(
            "sentinel monitor mymaster 127.0.0.1 {port} 9\n\
             sentinel down-after-milliseconds mymaster {down_after_ms}\n"
        );
        fs::write(&file, lines).expect("a writable directory");
        let mut command = Command::new(&self.program);
        command.arg(file).arg("--sentinel");
        Redis::run(command, directory)
    }

    fn spawn(program: &Path, settings: &[&str]) -> Redis {
        let mut command = Command::new(program);
        command
            .args(["--save", "", "--appendonly", "no"])
            .args(settings);
        Redis::run(command, tempfile::tempdir().expect("a temporary directory"))
    }

    fn run(mut command: Command, directory: TempDir) -> Redis {
        let port = free_ports(1)[0];
        let child = command
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
            .arg("--dir")
            .arg(directory.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("redis-server starts");
        let redis = Redis {
            port,
            program: command.get_program().into(),
            child,
            directory,
        };
        poll("Redis answers", || {
            let mut connection = Connection::open(port).ok()?;
            connection.ask(&["PING"]).ok().map(drop)
        });
        redis
    }

    pub fn connect(&self) -> Connection {
        Connection::open(self.port).expect("Redis takes connections")
    }

    /// Returns the path of the RDB file.
    pub fn file(&self) -> PathBuf {
        self.directory.path().join("dump.rdb")
    }

    /// Saves, and returns the bytes of the file.
    pub fn save(&self) -> Vec<u8> {
        self.connect().call(&["SAVE"]);
        fs::read(self.file()).expect("the saved file")
    }

    /// Returns the server's working directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub fn kill(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Finds a reference server below `$QUORATE_TEST_REFERENCES`, or else below `target/references`.
fn reference(name: &str, release: &str) -> Option<PathBuf> {
    let references = env::var_os("QUORATE_TEST_REFERENCES").map_or_else(
        || crate::process::profile_directory().with_file_name("references"),
        PathBuf::from,
    );
    let program = references.join(format!("{name}/bin/{name}-server"));
    if !version(&program).is_some_and(|text| text.contains(&format!("v={release}."))) {
        crate::skip(&format!(
            "the reference {name} {release} is not installed: run testing/harness/install-references"
        ));
        return None;
    }
    Some(program)
}

fn version(program: &Path) -> Option<String> {
    let output = Command::new(program).arg("--version").output().ok()?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}
