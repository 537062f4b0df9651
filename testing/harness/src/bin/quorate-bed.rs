//! Offers the harness's links and machines to scripts. `tests/bed.py` is its client.
//!
//! It answers each line of its input with one line, and ends with its input. Tabs separate the
//! words. Proxies and machines are numbered from 1. A wrong request ends the program.

use std::{io, path::Path, str::FromStr, time::Duration};

use harness::{Disk, Link, Machine, Network, Reads, free_ports};

fn main() {
    let (network, mut machines) = (Network::of_shards(), Vec::new());
    for line in io::stdin().lines().map_while(Result::ok) {
        let words: Vec<&str> = line.split('\t').collect();
        let reply = match words[..] {
            ["port"] => free_ports(1)[0].to_string(),
            ["new-machine", kind, directory] => {
                let machine = match kind {
                    "benchmarks" => Machine::for_benchmarks(),
                    "reads" => Machine::for_benchmarks_of_reads(),
                    _ => Machine::healthy(),
                };
                let launcher = machine.launcher(Path::new(directory));
                machines.push(machine);
                launcher.map(|word| word.display().to_string()).join("\t")
            }
            ["machine", machine, ref request @ ..] => {
                ask_machine(&machines[number::<usize>(machine) - 1], request)
            }
            _ => ask_network(&network, &words),
        };
        println!("{reply}");
    }
}

fn ask_machine(machine: &Machine, request: &[&str]) -> String {
    match request {
        ["disk", "hung"] => machine.set_disk(Disk::Hung),
        ["disk", "frozen"] => machine.set_disk(Disk::Frozen),
        ["disk", micros] => machine.set_disk(Disk::Slow(Duration::from_micros(number(micros)))),
        ["reads", ending, "hung"] => machine.set_reads(ending, Reads::Hung),
        ["reads", ending, micros] => {
            machine.set_reads(ending, Reads::Slow(Duration::from_micros(number(micros))));
        }
        ["reads"] => return machine.read_count().to_string(),
        ["memory", bytes] => machine.limit_memory(number(bytes)),
        ["syncs"] => return machine.sync_count().to_string(),
        _ => panic!("unknown request {request:?}"),
    }
    "ok".into()
}

fn ask_network(network: &Network, request: &[&str]) -> String {
    match request {
        ["new-proxy", target] => return network.add(number(target)).to_string(),
        ["process", node, process] => network.set_process(number(node), number(process)),
        ["link", from, to, quality @ ..] => network.set(number(from), number(to), link(quality)),
        ["carried", from, to] => {
            return network.carried_bytes(number(from), number(to)).to_string();
        }
        _ => panic!("unknown request {request:?}"),
    }
    "ok".into()
}

fn link(quality: &[&str]) -> Link {
    match quality {
        ["silent"] => Link::SILENT,
        [micros] | [micros, "0"] => Link::CLEAR.delayed(Duration::from_micros(number(micros))),
        [micros, bytes_per_second] => link(&[micros]).narrowed(number(bytes_per_second)),
        _ => panic!("unknown link {quality:?}"),
    }
}

fn number<T: FromStr>(word: &str) -> T {
    word.parse()
        .unwrap_or_else(|_| panic!("{word:?} is not a number"))
}
