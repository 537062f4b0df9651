//! Short memory makes clients wait, and disconnects only those that do not read.

use raft::Random;
use sidecar::Socket;

use super::limits::writer;
use super::{Bed, Fault, encode, options};
use crate::common::World;

const LIMIT: usize = 2 << 20;

fn limited(mut bed: Bed) -> Bed {
    let mut options = options();
    options.memory_bytes_max = LIMIT;
    bed.restart_sidecar(options);
    bed
}

fn one_node() -> Bed {
    limited(Bed::around(World::ready_for_large_entries(1)))
}

/// Sends requests as fast as the sidecar reads them.
fn offer(bed: &mut Bed, app: Socket, requests: &str) {
    let app = bed.shell.apps.get_mut(&app).expect("a client");
    app.unsent.extend(encode(requests));
}

fn set_deaf(bed: &mut Bed, app: Socket, is_deaf: bool) {
    bed.shell.apps.get_mut(&app).expect("a client").is_deaf = is_deaf;
}

fn check_end(bed: &mut Bed, evicted_count: u64) {
    assert!(bed.shell.peak_bytes <= LIMIT, "{}", bed.shell.peak_bytes);
    assert_eq!(bed.counts().clients_evicted, evicted_count);
    bed.run_until("the buffers are free", |it| it.status().buffered_bytes == 0);
}

#[test]
fn a_broadcast_of_ten_times_the_memory_reaches_each_subscriber() {
    let bed = &mut one_node();
    let subscribers = Vec::from_iter((0..100).map(|_| bed.connect()));
    (subscribers.iter()).for_each(|it| _ = bed.ask(*it, "SUBSCRIBE c"));
    let (message, began_us) = ("m".repeat(100_000), bed.now_us());
    bed.direct(&format!("PUBLISH c {message}; PUBLISH c {message}"));
    for app in subscribers {
        let messages = bed.take(app, 2).replace(&message, "M");
        assert_eq!(messages, "[message c M]; [message c M]");
    }
    assert_eq!(bed.now_us(), began_us, "no turn waits for a check");
    check_end(bed, 0);
}

#[test]
fn bulk_loaders_wait_while_their_node_is_frozen() {
    let bed = &mut limited(Bed::new());
    let loaders = [(); 20].map(|()| writer(bed));
    let requests = vec![format!("APPEND k {}", "v".repeat(5_000)); 40].join(";");
    bed.strike(Fault::Freeze);
    loaders.iter().for_each(|it| offer(bed, *it, &requests));
    for app in loaders {
        let replies = bed.take(app, 40);
        assert!(!replies.contains('-'), "{replies}");
    }
    assert_eq!(bed.ask(loaders[0], "STRLEN k"), "4000000");
    check_end(bed, 0);
}

#[test]
fn a_small_request_passes_the_replies_that_wait_for_memory() {
    let bed = &mut one_node();
    let value = "v".repeat(200_000);
    bed.direct(&format!("SET k {value}"));
    let (slow, other) = ([(); 20].map(|()| bed.connect()), writer(bed));
    for app in slow {
        set_deaf(bed, app, true);
        offer(bed, app, "GET k");
    }
    bed.settle();
    let began_us = bed.now_us();
    offer(bed, other, "INCR n");
    assert_eq!((&*bed.take(other, 1), bed.now_us()), ("1", began_us));
    bed.run_ms(1_500);
    slow.iter().for_each(|it| set_deaf(bed, *it, false));
    slow.iter()
        .for_each(|it| assert!(bed.take(*it, 1) == value));
    check_end(bed, 0);
}

#[test]
fn only_clients_that_do_not_read_are_disconnected() {
    let bed = &mut one_node();
    let value = "v".repeat(300_000);
    bed.direct(&format!("SET k {value}"));
    let deaf = [(); 8].map(|()| bed.connect());
    for app in deaf {
        set_deaf(bed, app, true);
        offer(bed, app, "GET k");
    }
    bed.run_ms(1_500);
    let reader = bed.connect();
    offer(bed, reader, "MGET k k");
    assert!(bed.take(reader, 1) == format!("[{value} {value}]"));
    deaf.iter().for_each(|it| set_deaf(bed, *it, false));
    let closed_count = deaf.iter().filter(|it| bed.is_closed(**it)).count();
    assert!(closed_count > 0 && !bed.is_closed(reader));
    check_end(bed, closed_count as u64);
}

#[test]
fn workers_that_pause_keep_their_jobs() {
    let bed = &mut one_node();
    let job = "j".repeat(300_000);
    let workers = [(); 8].map(|()| writer(bed));
    for app in workers {
        bed.direct(&format!("RPUSH jobs {job}"));
        set_deaf(bed, app, true);
        offer(bed, app, "LPOP jobs");
    }
    bed.run_ms(7_000);
    workers.iter().for_each(|it| set_deaf(bed, *it, false));
    (workers.iter()).for_each(|it| assert!(bed.take(*it, 1) == job));
    check_end(bed, 0);
}

#[test]
fn a_job_passes_the_replies_that_queue_for_memory() {
    let bed = &mut one_node();
    let (value, job) = ("v".repeat(100_000), "j".repeat(30_000));
    bed.direct(&format!("SET k {value}; RPUSH jobs {job}"));
    let (deaf, worker) = ([(); 30].map(|()| bed.connect()), writer(bed));
    for app in deaf {
        set_deaf(bed, app, true);
        offer(bed, app, "GET k");
    }
    bed.run_ms(100);
    let began_us = bed.now_us();
    offer(bed, worker, "BLPOP jobs 0");
    assert!(bed.take(worker, 1) == format!("[jobs {job}]"));
    assert!(bed.now_us() < began_us + 600_000);
}

#[test]
fn slow_readers_stay_connected_and_hold_up_no_smaller_reply() {
    let bed = &mut one_node();
    let value = "v".repeat(500_000);
    bed.direct(&format!("SET k {value}; SET small {}", &value[..20_000]));
    let (slow, other) = ([(); 6].map(|()| bed.connect()), writer(bed));
    for app in slow {
        set_deaf(bed, app, true);
        offer(bed, app, "GET k");
    }
    for _ in 0..8 {
        bed.run_ms(1_000);
        for app in slow {
            let byte = bed.shell.sidecar.output(app).first().copied();
            (bed.shell.sidecar).written(bed.now_us(), app, usize::from(byte.is_some()));
            (bed.shell.apps.get_mut(&app).expect("a client").received).extend(byte);
        }
        let began_us = bed.now_us();
        offer(bed, other, "GET small");
        assert_eq!(bed.take(other, 1).len(), 20_000);
        assert!(bed.now_us() < began_us + 1_000_000);
    }
    slow.iter().for_each(|it| set_deaf(bed, *it, false));
    slow.iter()
        .for_each(|it| assert!(bed.take(*it, 1) == value));
    check_end(bed, 0);
}

#[test]
fn a_request_that_can_never_fit_is_refused_before_it_has_arrived() {
    let bed = &mut one_node();
    let app = writer(bed);
    offer(bed, app, &format!("SET k {}", "v".repeat(LIMIT)));
    assert!(bed.take(app, 1).starts_with("-OOM "));
    assert!(bed.shell.peak_bytes < LIMIT / 2, "{}", bed.shell.peak_bytes);
    check_end(bed, 1);
}

#[test]
fn a_client_that_stops_within_a_request_holds_up_no_other() {
    let bed = &mut one_node();
    let request = format!("EXISTS {}", "v".repeat(400_000));
    let [silent, other] = [writer(bed), writer(bed)];
    offer(bed, silent, &request);
    let unsent = &mut bed.shell.apps.get_mut(&silent).expect("a client").unsent;
    let rest = unsent.split_off(350_000);
    bed.settle();
    offer(bed, other, &request);
    assert_eq!(bed.take(other, 1), "0");
    bed.shell.apps.get_mut(&silent).expect("a client").unsent = rest;
    assert_eq!(bed.take(silent, 1), "0");
    check_end(bed, 0);
}

#[test]
fn clients_that_write_whole_pipelines_before_they_read_get_all_replies() {
    let bed = &mut one_node();
    let apps = [writer(bed), writer(bed)];
    let requests = vec![format!("ECHO {}", "v".repeat(1_000)); 450].join(";");
    for app in apps {
        set_deaf(bed, app, true);
        offer(bed, app, &requests);
    }
    bed.run_until("all is read", |bed| {
        for app in bed.shell.apps.values_mut() {
            app.is_deaf = !app.unsent.is_empty();
        }
        bed.shell.apps.values().all(|it| !it.is_deaf)
    });
    (apps.iter()).for_each(|it| assert_eq!(bed.take(*it, 450).len(), 450 * 1_002 - 2));
    check_end(bed, 0);
}

#[test]
fn random_sizes_in_both_directions_arrive_whole() {
    let (bed, random) = (&mut one_node(), &mut Random::new(104));
    let apps = [(); 12].map(|()| writer(bed));
    let mut size = || 1 + random.next_u64() as usize % (300_000 >> (random.next_u64() % 8));
    let values = apps.map(|_| [(); 6].map(|()| "v".repeat(size())));
    for (app, values) in apps.iter().zip(&values) {
        (values.iter()).for_each(|it| offer(bed, *app, &format!("ECHO {it}")));
    }
    for (app, values) in apps.iter().zip(&values) {
        assert!(bed.take(*app, 6) == values.join("; "));
    }
    check_end(bed, 0);
}

#[test]
fn a_client_that_does_not_fit_is_refused() {
    let bed = &mut one_node();
    let app = writer(bed);
    let idle = Vec::from_iter(std::iter::from_fn(|| bed.shell.sidecar.client_connected()));
    assert!((1_000..3_000).contains(&idle.len()), "{}", idle.len());
    offer(bed, app, &format!("ECHO {}", "v".repeat(50_000)));
    assert_eq!(bed.take(app, 1).len(), 50_000);
    bed.leave(idle[0]);
    assert!(bed.shell.sidecar.client_connected().is_some());
}

#[test]
fn the_missed_messages_of_many_subscribers_wait_for_room_at_their_node() {
    let bed = &mut Bed::around(World::ready_for_large_entries(1));
    bed.direct("CONFIG SET maxmemory-clients 600kb");
    let subscribers = Vec::from_iter((0..40).map(|_| bed.connect()));
    (subscribers.iter()).for_each(|it| _ = bed.ask(*it, "SUBSCRIBE c"));
    bed.run_ms(200);
    let (message, publisher) = ("m".repeat(5_000), bed.world().client(1));
    bed.strike(Fault::Cut);
    for _ in 0..20 {
        bed.world().show(publisher, &["PUBLISH", "c", &message]);
    }
    for app in subscribers {
        let messages = bed.take(app, 20).replace(&message, "M");
        assert_eq!(messages, ["[message c M]"; 20].join("; "));
    }
    assert_eq!(bed.counts().links_lost, 40, "the node has cut no link");
}
