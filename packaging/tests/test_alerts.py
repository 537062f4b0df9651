"""Each alert fires for its fault and for no other, and a healthy cluster beside it stays quiet."""

import yaml

from support import DOCS, PACKAGING, Case, run

ALERTS = PACKAGING / "monitoring/alerts.yaml"
SYNCS = "wal_sync_duration_seconds_bucket"
EXPIRY = "tls_certificate_expiry_timestamp_seconds"
WARNING = "tls_certificate_warning_timestamp_seconds"
ALARM = "tls_certificate_alarm_timestamp_seconds"
BACKUP = "last_backup_timestamp_seconds"
LAG = "archive_lag_seconds"
GAP = "archive_last_gap_timestamp_seconds"
RESTORABLE = "archive_restorable_to_timestamp_seconds"
SPREAD = "shards_clock_spread_seconds"
STOPS = 'script_stops script="finish" limit="command-steps-max"'

# The series of a healthy node in promtool's notation. A `*` repeats a value to the end.
HEALTHY = {
    "node_info": "1*", 'build_info version="1"': "1*", "ready": "1*", "no_quorum_total": "5*",
    "voters": "3*", "voters_connected": "3*", "failures_tolerated": "1*",
    "state_mismatches_total": "0*", "wal_damage_found_total": "0*", "snapshot_damage_found_total": "0*",
    "disk_full": "0*", "disk_free_bytes": "100000-1*", "raft_leader_changes_total": "1*",
    f'{SYNCS} le="0.1"': "0+100*", f'{SYNCS} le="1"': "0+100*", f'{SYNCS} le="+Inf"': "0+100*",
    "data_bytes": "90*", "max_memory_bytes": "0*", "process_resident_memory_bytes": "100*",
    "memory_limit_bytes": "1000*", "memory_full": "0*", "spill_disk_faulty": "0*", EXPIRY: "9000000*", BACKUP: "0*",
    LAG: "3*", "archive_lag_target_seconds": "5*", "archive_failing": "0*", GAP: "0*", RESTORABLE: "1*",
    "shard_number": "1*", "shard_open": "1*", "shards_silent": "0*", "shards_pending": "0*", "slots_lacking": "0*",
    "shards_outdated": "0*", "shards_full": "0*", SPREAD: "0*", "shards_balanced": "1*",
    "standby_lag_seconds": "0*", "region_stopped": "0*", "feature_level_held_seconds": "0*",
    'script_stops script="other" limit="other"': "0*",
}

# The name, the minute of the check, the number of affected nodes, their series, the firing alerts.
CASES = [
    ("healthy", 300, 0, {}, []),
    ("one node unready", 5, 1, {"ready": "0*"}, []),
    ("a node stays unready", 11, 1, {"ready": "0*"}, ["NodeNotReady warning"]),
    ("a hung disk", 3, 1, {"wal_slow_sync_seconds": "0+60*"}, ["DiskHangs critical"]),
    ("no node ready", 5, 3, {"ready": "0*"}, ["NoQuorum critical"]),
    ("all nodes vanish", 10, 3, {"ready": "1 stale", "node_info": "1 stale"}, ["NoQuorum critical"]),
    ("clients refused", 5, 1, {"no_quorum_total": "0+3*"}, ["NoQuorum critical"]),
    ("a restart", 4, 2, {"voters_connected": "2*"}, []),
    ("a node down", 6, 2, {"voters_connected": "2*"}, ["NodeDown warning"]),
    ("no spare voter", 16, 3, {"failures_tolerated": "0*"}, ["NoRoomForFailure critical"]),
    ("cluster of one", 16, 3, {"failures_tolerated": "0*", "voters": "1*", "voters_connected": "1*"}, []),
    ("different data", 1, 1, {"state_mismatches_total": "0 1"}, ["DataDiffers critical"]),
    ("damaged log", 1, 1, {"wal_damage_found_total": "0 1"}, ["DiskDamage critical"]),
    ("damaged snapshot", 1, 1, {"snapshot_damage_found_total": "0 1"}, ["DiskDamage critical"]),
    ("full disk", 2, 1, {"disk_full": "1*"}, ["DiskFull critical"]),
    ("filling disk", 20, 1, {"disk_free_bytes": "1000-5*"}, ["DiskFull warning"]),
    ("slow disk", 15, 1, {f'{SYNCS} le="0.1"': "0+90*"}, ["SlowDisk warning"]),
    ("faulty spill disk", 2, 1, {"spill_disk_faulty": "1*"}, ["SpillDisk warning"]),
    ("a hung audit log", 3, 1, {"audit_lost_lines_total": "0+9*"}, ["AuditLoss warning"]),
    ("a stopped script", 2, 3, {STOPS: "_ 1+6*"}, ["ScriptStopped warning"]),
    ("a script that has recovered", 3, 3, {STOPS: "_ 1 stale"}, []),
    ("lagging standbys", 3, 1, {"standby_lag_seconds": "0+60*"}, ["StandbyBehind warning"]),
    ("a superseded node", 2, 1, {"region_stopped": "1*"}, ["RegionStopped warning"]),
    ("rolling update", 12, 3, {"raft_leader_changes_total": "1 2 3 4*"}, []),
    ("flapping leader", 12, 3, {"raft_leader_changes_total": "1+1*"}, ["LeaderChanges warning"]),
    ("full memory", 2, 1, {"memory_full": "1*"}, ["MemoryFull critical"]),
    ("near maxmemory", 11, 3, {"max_memory_bytes": "100*"}, ["MemoryHigh warning"]),
    ("a full cache", 11, 3, {"max_memory_bytes": "100*", "evicted_keys_total": "0+9*"}, []),
    ("near the cgroup's limit", 11, 1, {"memory_limit_bytes": "105*"}, ["MemoryHigh warning"]),
    ("a new certificate for a day", 61, 1, {EXPIRY: "86400*", WARNING: "64800*", ALARM: "77760*"}, []),
    ("an hour's certificate that was not renewed", 48, 1, {EXPIRY: "3600*", WARNING: "2700*", ALARM: "3240*"},
     ["CertificateExpires warning"]),
    ("its last minutes", 57, 1, {EXPIRY: "3600*", WARNING: "2700*", ALARM: "3240*"},
     ["CertificateExpires warning", "CertificateExpires critical"]),
    ("ten days left at an older node", 61, 1, {EXPIRY: "864000*"}, ["CertificateExpires warning"]),
    ("one day left at an older node", 61, 1, {EXPIRY: "86400*"}, ["CertificateExpires warning", "CertificateExpires critical"]),
    ("half an upgrade", 245, 1, {'build_info version="1"': "_", 'build_info version="2"': "1*"}, ["VersionsDiffer warning"]),
    ("another commit", 245, 1, {'build_info version="1"': "_", 'build_info version="1" commit="a"': "1*"}, ["VersionsDiffer warning"]),
    ("an upgrade held for six days", 11, 3, {"feature_level_held_seconds": "518400+60*"}, []),
    ("an upgrade held for a week", 12, 1, {"feature_level_held_seconds": "604800+60*"}, ["UpgradeHeld warning"]),
    ("backup of 25 hours", 1500, 1, {BACKUP: "1*"}, []),
    ("backup of 27 hours, then a restart", 1620, 1, {BACKUP: "1 0*"}, ["BackupOld warning"]),
    ("failing store", 3, 3, {"archive_failing": "1*"}, ["ArchiveBehind warning"]),
    ("slow store", 3, 3, {LAG: "70*"}, ["ArchiveBehind warning"]),
    ("a long archive-lag", 3, 3, {LAG: "1000*", "archive_lag_target_seconds": "3600*"}, []),
    ("absent store", 3, 3, {LAG: "1000*"}, ["ArchiveBehind warning", "ArchiveBehind critical"]),
    ("a follower with old figures", 31, 1, {LAG: "1000*", "archive_failing": "1*", RESTORABLE: "0*"}, []),
    ("no uploader", 3, 3, {LAG: "70*", "archive_uploader": "0*"}, ["ArchiveBehind warning"]),
    ("a gap", 2, 3, {GAP: "1*"}, ["ArchiveGap warning"]),
    ("a gap of 25 hours ago", 1500, 3, {GAP: "1*"}, []),
    ("nothing restorable", 31, 3, {RESTORABLE: "0*"}, ["ArchiveEmpty critical"]),
    ("a silent shard", 2, 3, {"shards_silent": "1*"}, ["ShardDown critical"]),
    ("a silent shard, seen by the second", 2, 3, {"shards_silent": "1*", "shard_number": "2*"}, []),
    ("lacking slots", 2, 3, {"shards_pending": "1*", "slots_lacking": "9*"}, ["ShardDown critical", "SlotsLack critical"]),
    ("old users", 6, 3, {"shards_outdated": "1*"}, ["ShardOutdated warning"]),
    ("long moves", 16, 3, {"shards_balanced": "0*"}, []),
    ("a full target", 16, 3, {"shards_balanced": "0*", "shards_full": "1*"}, ["MovesBlocked warning"]),
    ("clocks that block moves", 16, 3, {"shards_balanced": "0*", SPREAD: "0.4*"}, ["MovesBlocked warning"]),
    ("different clocks at rest", 16, 3, {SPREAD: "0.4*"}, []),
    ("a new shard", 5, 3, {"shard_open": "0*", "shard_number": "0*"}, []),
    ("a forgotten shard", 16, 3, {"shard_open": "0*", "shard_number": "0*"}, ["ShardClosed warning"]),
]

SIDECAR = {"sidecar_ready": "1*"} | {f"sidecar_clients_{kind}_total": "2*" for kind in ("given_up", "evicted", "refused")}

# The series of a sidecar, and the alerts that fire in the fifth minute.
SIDECAR_CASES: list[tuple[dict[str, str], list[str]]] = [
    ({}, []),
    ({"sidecar_ready": "1 1 1 1 0 1"}, []),
    ({"sidecar_ready": "0*"}, ["SidecarNotReady critical"]),
    *(({name: "2 3*"}, ["SidecarDropsClients warning"]) for name in SIDECAR if name.endswith("_total")),
]


def series_of(cluster, node, values, minutes):
    for key, value in values.items():
        name, *labels = key.split()
        labels += ['job="quorate"', f'instance="{cluster}{node}"']
        if name == "node_info":
            labels += [f'cluster="{cluster}"', f'node="{node}"']
        prefix = "" if name.startswith("process_") else "quorate_"
        yield {"series": f"{prefix}{name}{{{','.join(labels)}}}", "values": value.replace("*", f"x{minutes}")}


def scenario(name, minute, affected, changes, firing):
    series = []
    for node in (1, 2, 3):
        healthy = HEALTHY | {"archive_uploader": "1*" if node == 3 else "0*"}
        series += series_of("well", node, healthy, minute)
        series += series_of("ill", node, healthy | changes if node <= affected else healthy, minute)
    labels = '{{cluster="ill",alertname="Quorate{}",severity="{}"}}'
    return {"name": name, "interval": "1m", "input_series": series, "promql_expr_test": [{
        "expr": 'group by (cluster, alertname, severity) (ALERTS{alertstate="firing"})',
        "eval_time": f"{minute}m",
        "exp_samples": [{"labels": labels.format(*alert.split()), "value": 1} for alert in firing],
    }]}


class Alerts(Case):
    def test_alerts_fire_for_their_faults_only(self):
        for case in CASES:
            with self.subTest(case[0]):
                # A day is evaluated in larger steps, to save time.
                step = "30m" if case[1] >= 300 else "1m"
                file = self.directory / "test.yaml"
                file.write_text(yaml.dump(
                    {"rule_files": [str(ALERTS)], "evaluation_interval": step, "tests": [scenario(*case)]}))
                run("promtool", "test", "rules", file)

    def test_a_sidecar_has_its_own_alerts(self) -> None:
        labels = '{{instance="app1",alertname="Quorate{}",severity="{}"}}'
        tests = [{"interval": "1m", "input_series": list(series_of("app", 1, SIDECAR | changes, 5)), "promql_expr_test": [{
            "expr": 'group by (instance, alertname, severity) (ALERTS{alertstate="firing"})',
            "eval_time": "5m",
            "exp_samples": [{"labels": labels.format(*alert.split()), "value": 1} for alert in firing],
        }]} for changes, firing in SIDECAR_CASES]
        file = self.directory / "test.yaml"
        file.write_text(yaml.dump({"rule_files": [str(ALERTS)], "tests": tests}))
        run("promtool", "test", "rules", file)

    def test_a_stopped_script_is_one_alert_with_its_name(self) -> None:
        test = scenario("named", 2, 3, {STOPS: "1*"}, [])
        test["promql_expr_test"] = [{
            "expr": 'count by (script, limit) (ALERTS{alertstate="firing"})',
            "eval_time": "2m",
            "exp_samples": [{"labels": '{script="finish",limit="command-steps-max"}', "value": 1}],
        }]
        file = self.directory / "test.yaml"
        file.write_text(yaml.dump({"rule_files": [str(ALERTS)], "tests": [test]}))
        run("promtool", "test", "rules", file)

    def test_every_alert_is_tested_and_documented(self):
        run("promtool", "check", "rules", ALERTS)
        rules = yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]
        self.assertEqual({f"{rule['alert']} {rule['labels']['severity']}" for rule in rules},
                         {"Quorate" + alert for case in [*CASES, *SIDECAR_CASES] for alert in case[-1]})
        for rule in rules:
            self.assertIn(rule["alert"], (DOCS / "operating/monitoring.md").read_text())
