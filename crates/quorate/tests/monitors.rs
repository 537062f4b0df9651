//! The fields of INFO that other projects' monitoring reads.

use harness::{Cluster, Plan, text};

/// The numbers that Zabbix's template "Redis by Zabbix agent 2" reads from a master, by section.
const ZABBIX: &[(&str, &str)] = &[
    ("Server", "process_id tcp_port uptime_in_seconds"),
    (
        "Clients",
        "blocked_clients client_recent_max_input_buffer client_recent_max_output_buffer \
         connected_clients",
    ),
    (
        "Memory",
        "active_defrag_running allocator_active allocator_allocated allocator_frag_bytes \
         allocator_frag_ratio allocator_resident allocator_rss_bytes allocator_rss_ratio \
         lazyfree_pending_objects maxmemory mem_aof_buffer mem_clients_normal mem_clients_slaves \
         mem_fragmentation_bytes mem_fragmentation_ratio mem_not_counted_for_evict \
         mem_replication_backlog number_of_cached_scripts rss_overhead_bytes rss_overhead_ratio \
         total_system_memory used_memory used_memory_dataset used_memory_dataset_perc \
         used_memory_lua used_memory_overhead used_memory_peak used_memory_peak_perc \
         used_memory_rss used_memory_scripts used_memory_startup",
    ),
    (
        "Persistence",
        "aof_base_size aof_buffer_length aof_current_rewrite_time_sec aof_current_size \
         aof_delayed_fsync aof_enabled aof_last_cow_size aof_last_rewrite_time_sec \
         aof_pending_bio_fsync aof_pending_rewrite aof_rewrite_buffer_length \
         aof_rewrite_in_progress aof_rewrite_scheduled loading rdb_bgsave_in_progress \
         rdb_changes_since_last_save rdb_current_bgsave_time_sec rdb_last_bgsave_time_sec \
         rdb_last_cow_size rdb_last_save_time",
    ),
    (
        "Stats",
        "active_defrag_hits active_defrag_key_hits active_defrag_key_misses active_defrag_misses \
         evicted_keys expired_keys expired_stale_perc expired_time_cap_reached_count \
         instantaneous_input_kbps instantaneous_ops_per_sec instantaneous_output_kbps \
         keyspace_hits keyspace_misses latest_fork_usec migrate_cached_sockets pubsub_channels \
         pubsub_patterns rejected_connections slave_expires_tracked_keys sync_full \
         sync_partial_err sync_partial_ok total_commands_processed total_connections_received \
         total_net_input_bytes total_net_output_bytes",
    ),
    (
        "Replication",
        "connected_slaves master_repl_offset repl_backlog_active repl_backlog_first_byte_offset \
         repl_backlog_histlen repl_backlog_size second_repl_offset",
    ),
    (
        "CPU",
        "used_cpu_sys used_cpu_sys_children used_cpu_user used_cpu_user_children",
    ),
    ("Cluster", "cluster_enabled"),
];

#[test]
fn a_plain_info_has_every_number_that_zabbix_reads() {
    let cluster = Cluster::start(&Plan::of(1));
    cluster.node(1).ask(&["SET", "key", "value", "EX", "1000"]);
    cluster.node(1).ask(&["SAVE"]);
    let info = text(&cluster.node(1).ask(&["INFO"]));
    let number = |heading: &str, name: &str| {
        let section = info.split("# ").find(|it| it.starts_with(heading))?;
        let fields = gateway::report::lines(section);
        let (_, value) = fields.iter().find(|it| it.0 == name)?;
        value.trim_end_matches('%').parse::<f64>().ok()
    };
    for (heading, names) in ZABBIX {
        for name in names.split(' ') {
            assert!(number(heading, name).is_some(), "no {name} in {heading}");
        }
    }
    assert_eq!(number("Stats", "expired_stale_perc"), Some(0.0));
    assert!(number("Persistence", "aof_base_size") > Some(0.0));
}
