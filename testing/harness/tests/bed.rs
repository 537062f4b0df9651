//! The bed's faults are real, also for programs other than Quorate.

use std::{
    fs,
    io::{ErrorKind, Read, Write},
    net::{TcpListener, TcpStream},
    path::Path,
    process::{self, Command},
    time::{Duration, Instant},
};

use harness::{
    Disk, Link, Machine, Need, Network, PATIENCE, Reads, Running, free_ports, lacks, wait_until,
};

const DELAY: Duration = Duration::from_millis(200);

/// Returns both ends of a connection from node 1 to node 2, which has carried one byte.
fn connected() -> (Network, TcpStream, TcpStream) {
    let ports = free_ports(2);
    let listener = TcpListener::bind(("127.0.0.1", ports[1])).unwrap();
    let network = Network::before(&ports);
    network.set_process(1, process::id());
    let mut one = TcpStream::connect(("127.0.0.1", network.ports()[1])).unwrap();
    one.write_all(b"!").unwrap();
    let (mut two, _) = listener.accept().unwrap();
    two.read_exact(&mut [0]).unwrap();
    (network, one, two)
}

fn run(machine: &Machine, directory: &Path, script: &str) -> Running {
    let [launcher, words @ ..] = machine.launcher(directory);
    let mut command = Command::new(launcher);
    Running::start(
        command
            .args(words)
            .args(["sh", "-c", script])
            .arg(directory),
    )
}

#[test]
fn a_delayed_or_narrow_link_takes_its_time_and_counts_its_bytes() {
    for link in [Link::CLEAR.delayed(DELAY), Link::CLEAR.narrowed(40_000)] {
        let (network, mut one, mut two) = connected();
        network.set(1, 2, link);
        let sent: Vec<u8> = (0..10_000).map(|it| (it % 251) as u8).collect();
        let (began, mut received) = (Instant::now(), vec![0; sent.len()]);
        one.write_all(&sent).unwrap();
        drop(one);
        two.read_exact(&mut received).unwrap();
        assert!(began.elapsed() >= DELAY, "{link:?}");
        assert_eq!(received, sent);
        assert_eq!(network.carried_bytes(1, 2), 10_001);
        assert_eq!(network.carried_bytes(2, 1), 0);
    }
}

#[test]
fn a_silent_direction_holds_bytes_and_the_close_until_it_heals() {
    for last_words in ["", "bye"] {
        let (network, mut one, mut two) = connected();
        network.set(1, 2, Link::SILENT);
        two.write_all(b"?").unwrap();
        one.read_exact(&mut [0]).unwrap();
        one.write_all(last_words.as_bytes()).unwrap();
        drop(one);
        two.set_read_timeout(Some(DELAY)).unwrap();
        assert_eq!(
            two.read(&mut [0]).unwrap_err().kind(),
            ErrorKind::WouldBlock
        );
        network.heal();
        two.set_read_timeout(Some(PATIENCE)).unwrap();
        assert_eq!(std::io::read_to_string(two).unwrap(), last_words);
    }
}

#[test]
fn a_hung_disk_holds_only_syncs_and_a_slow_one_delays_them() {
    if lacks(Need::Bed) {
        return;
    }
    let (machine, directory) = (Machine::healthy(), tempfile::tempdir().unwrap());
    machine.set_disk(Disk::Hung);
    let mut script = run(&machine, directory.path(), "echo a >$0/a; sync $0/a $0/a");
    wait_until("the sync waits", || machine.waiting_calls() == 1);
    assert_eq!(fs::read(directory.path().join("a")).unwrap(), b"a\n");
    let began = Instant::now();
    machine.set_disk(Disk::Slow(DELAY));
    assert_eq!(script.wait(), 0);
    assert!(began.elapsed() >= DELAY);
    assert_eq!(machine.sync_count(), 2);
}

#[test]
fn a_frozen_disk_holds_writes_opens_and_renames_only_in_its_directory() {
    if lacks(Need::Bed) {
        return;
    }
    let (machine, directory) = (Machine::healthy(), tempfile::tempdir().unwrap());
    let data = directory.path().join("data");
    let text = "mkdir $0; exec 3>$0/a; echo open; until [ -e $0-frozen ]; do sleep 0.02; done
        echo a >&3 & : >$0/b & mv $0/a $0/c & wait";
    let mut script = run(&machine, &data, text);
    script.wait_for("open");
    machine.set_disk(Disk::Frozen);
    fs::write(directory.path().join("data-frozen"), "").unwrap();
    wait_until("all three wait", || machine.waiting_calls() == 3);
    assert_eq!(fs::read(data.join("a")).unwrap(), b"");
    assert!(!data.join("b").exists());
    machine.set_disk(Disk::Healthy);
    assert_eq!(script.wait(), 0);
    assert_eq!(fs::read(data.join("c")).unwrap(), b"a\n");
}

#[test]
fn reads_of_the_named_files_wait_side_by_side() {
    if lacks(Need::Bed) {
        return;
    }
    let machine = Machine::for_benchmarks_of_reads();
    let directory = tempfile::tempdir().unwrap();
    // No common tool reads with `pread`.
    let source = "#include <unistd.h>\nint main() { char it; return pread(0, &it, 1, 0) != 1; }";
    fs::write(directory.path().join("1.spill"), source).unwrap();
    machine.set_reads(".spill", Reads::Hung);
    let text = "set -e; cd $0; cc -x c 1.spill -o read; ./read <read
        ./read <1.spill & ./read <1.spill; wait; ./read <1.spill";
    let mut script = run(&machine, directory.path(), text);
    wait_until("both reads wait", || machine.waiting_calls() == 2);
    let began = Instant::now();
    machine.set_reads(".spill", Reads::Slow(DELAY));
    assert_eq!(script.wait(), 0);
    assert!(began.elapsed() >= DELAY);
    assert_eq!(machine.read_count(), 3);
}

#[test]
fn a_program_sees_its_memory_and_dies_above_it() {
    if lacks(Need::Bed) {
        return;
    }
    let (machine, directory) = (Machine::for_benchmarks(), tempfile::tempdir().unwrap());
    machine.limit_memory(16 << 20);
    let text = "cat /proc/meminfo; exec dd if=/dev/zero of=/dev/null bs=32M";
    let mut script = run(&machine, directory.path(), text);
    script.wait_for("MemTotal: 16384 kB");
    script.wait_for("out of memory");
    assert_eq!((script.wait(), machine.memory_kills()), (-1, 1));
}

/// The static program of a release opens files as musl does.
#[test]
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn a_program_that_calls_open_sees_its_memory_too() {
    if lacks(Need::Bed) {
        return;
    }
    let (machine, directory) = (Machine::for_benchmarks(), tempfile::tempdir().unwrap());
    let source = r#"
        #include <sys/syscall.h>
        #include <unistd.h>
        int main(void) {
            dup2(syscall(SYS_open, "/proc/meminfo", 0), 0);
            return execlp("cat", "cat", NULL);
        }
    "#;
    let program = directory.path().join("open");
    let mut cc = Command::new("cc");
    let built = harness::output_with_input(cc.args(["-xc", "-", "-o"]).arg(&program), source);
    assert_eq!(built.code, 0, "{built:?}");
    machine.limit_memory(16 << 20);
    let mut script = run(&machine, directory.path(), &program.display().to_string());
    script.wait_for("MemTotal: 16384 kB");
}
