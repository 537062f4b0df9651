#!/usr/bin/env bash
# Snapshots beside Redis: how long a start takes, and what a snapshot costs those who are served meanwhile.
#
#   bench/run snapshots load [KEYS]     1,000,000 keys of 128 bytes: start of one Quorate node from its snapshot,
#                                   of redis-server from its RDB; and the memory per key
#   bench/run snapshots pause [KEYS]    SET by 50 connections over so many keys, without and with snapshots
#                                   being written: latency percentiles of both programs
#
# QUORATE names the binary (default: target/release/quorate). `pause` takes ROUNDS turns (5) of REQUESTS SETs (200,000) for
# each row, and shows their medians. Redis syncs each write (appendfsync always), as Quorate does.
set -euo pipefail
export LC_ALL=C

root=$(cd "$(dirname "$0")/../.." && pwd)
quorate=${QUORATE:-${CARGO_TARGET_DIR:-$root/target}/release/quorate}
mode=${1-}
keys=${2:-1000000}
requests=${REQUESTS:-200000}
work=$(mktemp -d "${TMPDIR:-/tmp}/quorate-bench.XXXXXX")
pids=()
finish() { for pid in "${pids[@]}"; do kill -9 "$pid" 2>/dev/null || true; done; rm -rf "$work"; }
trap finish EXIT
trap 'exit 130' INT TERM

q_port=${PORT:-27301}
r_port=$((q_port + 1))

start_quorate() {
  "$quorate" serve --bind "127.0.0.1:$q_port" --data-dir "$work/q" --max-clients 1000 \
    2>>"$work/q.log" & q_pid=$!; pids+=("$q_pid")
  until [[ $(redis-cli -p "$q_port" exists nothing 2>/dev/null) == 0 ]]; do sleep 0.02; done
}
start_redis() {
  mkdir -p "$work/r"
  redis-server --port "$r_port" --dir "$work/r" --save "" --appendonly "$1" --appendfsync always \
    --logfile "$work/r.log" --daemonize no & r_pid=$!; pids+=("$r_pid")
  until [[ $(redis-cli -p "$r_port" exists nothing 2>/dev/null) == 0 ]]; do sleep 0.02; done
}
stop() { kill "$1" 2>/dev/null || true; wait "$1" 2>/dev/null || true; }

# KEYS keys with values of 128 bytes that cannot be compressed, as redis-cli --pipe wants them.
fill() {
  python3 - "$keys" <<'PY' | redis-cli -p "$1" --pipe >/dev/null
import os, sys
write = sys.stdout.buffer.write
for number in range(int(sys.argv[1])):
    key = b"key:%012d" % number
    write(b"*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$128\r\n%s\r\n" % (len(key), key, os.urandom(64).hex().encode()))
PY
}
rss_kib() { awk '/^VmRSS/ { print $2 }' "/proc/$1/status"; }
saved() { # Waits until a background save has ended.
  while [[ $(redis-cli -p "$1" info persistence | tr -d '\r' | awk -F: '/rdb_bgsave_in_progress/ { print $2 }') == 1 ]]; do sleep 0.05; done
}
# Saves everything: waits for a save under way, which does not have the last writes.
save_all() { until [[ $(redis-cli -p "$1" save) == OK ]]; do saved "$1"; done; }

load() {
  start_quorate; fill "$q_port"; save_all "$q_port"
  kill -9 "$q_pid"; wait "$q_pid" 2>/dev/null || true
  start_redis no; fill "$r_port"; save_all "$r_port"; stop "$r_pid"
  printf '| | load | size on disk | memory per key |\n|---|---:|---:|---:|\n'
  for round in 1 2 3; do
    : >"$work/q.log"; : >"$work/r.log"
    start_quorate
    took=$(grep 'snapshot loaded' "$work/q.log" | sed 's/.*took_ms=\([0-9]*\).*/\1/')
    size=$(stat -c %s "$(ls "$work"/q/snapshots/*.snapshot | tail -1)")
    printf '| Quorate, start %s | %s ms | %s MiB | %s B |\n' "$round" "$took" "$((size >> 20))" \
      "$(($(rss_kib "$q_pid") * 1024 / keys))"
    kill -9 "$q_pid"; wait "$q_pid" 2>/dev/null || true
    start_redis no
    took=$(grep -o 'DB loaded from disk: [0-9.]*' "$work/r.log" | awk '{ print int($5 * 1000) }')
    size=$(stat -c %s "$work/r/dump.rdb")
    printf '| Redis, start %s | %s ms | %s MiB | %s B |\n' "$round" "$took" "$((size >> 20))" \
      "$(($(rss_kib "$r_pid") * 1024 / keys))"
    stop "$r_pid"
  done
}

# One turn: SETs, while saves are begun one after the other if $3 is yes; the last may end after them. Adds a line of figures to $1.
turn() {
  local file=$1 port=$2 with=$3 saver=
  : >"$work/saves"
  # Freeing the space of the last snapshot is not this turn's: on a disk with `discard`, everybody waits for that, some of it seconds later.
  sync; sleep 7
  if [[ $with == yes ]]; then
    (while :; do redis-cli -p "$port" bgsave >/dev/null; echo >>"$work/saves"; saved "$port"; sleep 0.2; done) & saver=$!
    pids+=("$saver")
  fi
  redis-benchmark -p "$port" -t set -d 128 -r "$keys" -n "$requests" -c 50 --precision 3 >"$work/bench" 2>/dev/null
  if [[ -n $saver ]]; then kill "$saver" 2>/dev/null || true; wait "$saver" 2>/dev/null || true; saved "$port"; fi
  awk -v saves="$(wc -l <"$work/saves")" '
    /% <= / { percent = $1 + 0; ms = $3; if (!p50 && percent >= 50) p50 = ms; if (!p99 && percent >= 99) p99 = ms
      if (!p3 && percent >= 99.9) p3 = ms; if (!p4 && percent >= 99.99) p4 = ms }
    /requests per second/ { for (i = 1; i < NF; i++) if ($(i + 1) == "requests") rate = $i }
    END { print saves, rate, p50, p99, p3, p4 }' <(tr '\r' '\n' <"$work/bench") >>"$file"
}

# A row: the median of each column, and the range of the last.
row() {
  python3 - "$1" "$2" <<'PY'
import statistics, sys
turns = [[float(word) for word in line.split()] for line in open(sys.argv[2])]
saves, rate, *ms = (statistics.median(column) for column in zip(*turns))
tail = [turn[-1] for turn in turns]
cells = [f"{saves:.0f}", f"{rate:,.0f}/s", *(f"{value:.1f} ms" for value in ms), f"{min(tail):.1f} to {max(tail):.1f} ms"]
print(f"| {sys.argv[1]} | " + " | ".join(cells) + " |")
PY
}

# Turns without and with snapshots follow each other, for this machine may be slower a minute later.
pause() {
  local rounds=${ROUNDS:-5}
  printf '| | snapshots begun | rate | p50 | p99 | p99.9 | p99.99 | p99.99 of the turns |\n|---|---:|---:|---:|---:|---:|---:|---:|\n'
  start_quorate; fill "$q_port"; save_all "$q_port"
  for ((round = 0; round < rounds; round++)); do
    turn "$work/q-without" "$q_port" no; turn "$work/q-with" "$q_port" yes
  done
  stop "$q_pid"
  row "Quorate, none asked for" "$work/q-without"; row "Quorate, one after the other" "$work/q-with"
  start_redis yes; fill "$r_port"; until redis-cli -p "$r_port" info persistence | grep -q aof_rewrite_in_progress:0; do sleep 0.2; done
  for ((round = 0; round < rounds; round++)); do
    turn "$work/r-without" "$r_port" no; turn "$work/r-with" "$r_port" yes
  done
  stop "$r_pid"
  row "Redis, no BGSAVE" "$work/r-without"; row "Redis, BGSAVE after BGSAVE" "$work/r-with"
}

case $mode in
  load) load ;;
  pause) pause ;;
  *) sed -n '2,11s/^# \{0,1\}//p' "$0"; exit 2 ;;
esac
