// Runs a program on a machine whose disk and memory a test controls. See machine.rs.
//
//   machine CONTROL_FILE DATA_DIRECTORY syncs|reads|all PROGRAM ARGUMENT...
//
// The program keeps this process's id. A seccomp filter hands its file calls to a supervisor, which
// lets each continue when it is due. A preloaded library would miss the calls of Go and rustix.
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { HUNG = -1, FROZEN = -2, TICK_US = 20000, WAITING_MAX = 1024 };

// The control file. `Word` in machine.rs has the same order.
static volatile struct {
    int64_t sync_us, memory_bytes, waiting_calls, sync_count;
    int64_t read_us, read_ending, read_count, memory_kills;
} *control;

// The way in which a call's first arguments name its file.
enum kind { SYNC, DESCRIPTOR, PATH, PATH_AT };

// `read` and `writev` are absent, because they mostly serve sockets.
static const struct { int number; enum kind kind; } CALLS[] = {
    {SYS_fsync, SYNC}, {SYS_fdatasync, SYNC},
    {SYS_write, DESCRIPTOR}, {SYS_pwrite64, DESCRIPTOR}, {SYS_pwritev, DESCRIPTOR},
    {SYS_pwritev2, DESCRIPTOR}, {SYS_pread64, DESCRIPTOR}, {SYS_fallocate, DESCRIPTOR},
    {SYS_ftruncate, DESCRIPTOR}, {SYS_getdents64, DESCRIPTOR}, {SYS_fstatfs, DESCRIPTOR},
    {SYS_openat, PATH_AT}, {SYS_renameat, PATH_AT}, {SYS_renameat2, PATH_AT},
    {SYS_unlinkat, PATH_AT}, {SYS_mkdirat, PATH_AT}, {SYS_statx, PATH_AT},
    {SYS_newfstatat, PATH_AT}, {SYS_statfs, PATH},
#ifdef SYS_open
    {SYS_open, PATH}, {SYS_rename, PATH}, {SYS_unlink, PATH}, {SYS_mkdir, PATH}, {SYS_rmdir, PATH},
    {SYS_stat, PATH}, {SYS_lstat, PATH},
#endif
};
enum { CALL_COUNT = sizeof CALLS / sizeof *CALLS };

static struct { uint64_t id; int64_t since_us; bool is_sync, is_read; } waiting[WAITING_MAX];
static int waiting_count, listener;
static pid_t program;
static const char *directory;

static void fail(const char *what) {
    fprintf(stderr, "test bed: %s: %m\n", what);
    _exit(127);
}

static int64_t now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

// Returns the resident memory without mapped files, which a kernel would reclaim.
static int64_t used_bytes(void) {
    char path[64];
    long resident = 0, shared = 0;
    snprintf(path, sizeof path, "/proc/%d/statm", program);
    FILE *file = fopen(path, "r");
    if (!file) return 0;
    int count = fscanf(file, "%*d %ld %ld", &resident, &shared);
    fclose(file);
    return count == 2 ? (resident - shared) * sysconf(_SC_PAGESIZE) : 0;
}

static void watch_memory(void) {
    int64_t limit = control->memory_bytes, used = limit ? used_bytes() : 0;
    if (used <= limit) return;
    control->memory_kills++;
    fprintf(stderr, "test bed: out of memory: killed at %ld of %ld bytes\n", used, limit);
    kill(program, SIGKILL);
    _exit(0);
}

// Answers an `open` of /proc/meminfo with a file that describes the limit.
static bool open_meminfo(uint64_t id) {
    int64_t total = control->memory_bytes >> 10, left = total - (used_bytes() >> 10);
    int file = memfd_create("meminfo", 0);
    dprintf(file, "MemTotal: %ld kB\nMemAvailable: %ld kB\n", total, left > 0 ? left : 0);
    lseek(file, 0, SEEK_SET);
    struct seccomp_notif_addfd answer = {
        .id = id, .flags = SECCOMP_ADDFD_FLAG_SEND, .srcfd = file, .newfd_flags = O_CLOEXEC};
    bool is_sent = ioctl(listener, SECCOMP_IOCTL_NOTIF_ADDFD, &answer) >= 0;
    close(file);
    return is_sent;
}

// Writes the path of a call's file into zeroed memory. For a relative path, it writes the base.
static void find_path(const struct seccomp_notif *call, enum kind kind, char path[PATH_MAX]) {
    if (kind != DESCRIPTOR) {
        struct iovec here = {path, PATH_MAX - 1};
        struct iovec there = {(void *)call->data.args[kind == PATH_AT], PATH_MAX - 1};
        process_vm_readv(call->pid, &here, 1, &there, 1, 0);
        if (path[0] == '/' || kind == PATH) return;
    }
    char link[64];
    snprintf(link, sizeof link, "/proc/%d/fd/%d", call->pid, (int)call->data.args[0]);
    ssize_t length = readlink(link, path, PATH_MAX - 1);
    path[length < 0 ? 0 : length] = 0;
}

static bool is_data(const char *path) {
    size_t length = strlen(directory);
    return !strncmp(path, directory, length) && (path[length] == '/' || !path[length]);
}

static bool has_read_ending(const char *path) {
    int64_t word = control->read_ending;
    size_t length = strlen(path), ending = strnlen((char *)&word, sizeof word);
    return length >= ending && !memcmp(path + length - ending, &word, ending);
}

static void resume(uint64_t id) {
    struct seccomp_notif_resp answer = {.id = id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    // This fails if the caller was killed.
    ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &answer);
}

// musl opens files with the older call, where the processor has it.
static bool is_open(int number) {
#ifdef SYS_open
    if (number == SYS_open) return true;
#endif
    return number == SYS_openat;
}

static void receive(void) {
    struct seccomp_notif call = {0};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) return;
    int row = 0;
    while (CALLS[row].number != call.data.nr) row++;
    bool is_sync = CALLS[row].kind == SYNC, is_frozen = control->sync_us == FROZEN;
    bool may_ask_memory = control->memory_bytes && is_open(call.data.nr);
    bool may_be_read = control->read_ending && call.data.nr == SYS_pread64;
    char path[PATH_MAX] = "";
    if (is_sync) control->sync_count++;
    else if (is_frozen || may_ask_memory || may_be_read) find_path(&call, CALLS[row].kind, path);
    if (may_ask_memory && !strcmp(path, "/proc/meminfo") && open_meminfo(call.id)) return;
    bool is_read = may_be_read && has_read_ending(path);
    if (is_read) control->read_count++;
    if (!is_sync && !is_read && !(is_frozen && is_data(path))) return resume(call.id);
    if (waiting_count == WAITING_MAX) fail("too many calls wait for the disk");
    waiting[waiting_count++] = (typeof(*waiting)){call.id, now_us(), is_sync, is_read};
}

// Resumes the calls that are due, and returns the time until the next look.
static int64_t resume_due(void) {
    int64_t sync_us = control->sync_us, now = now_us(), rest_us = TICK_US;
    for (int index = waiting_count - 1; index >= 0; index--) {
        int64_t delay_us = waiting[index].is_sync ? sync_us : 0;
        if (waiting[index].is_read) delay_us = control->read_us;
        if (sync_us == FROZEN || delay_us == HUNG) continue;
        int64_t left_us = waiting[index].since_us + delay_us - now;
        if (left_us <= 0) {
            resume(waiting[index].id);
            waiting[index] = waiting[--waiting_count];
        } else if (left_us < rest_us) {
            rest_us = left_us;
        }
    }
    control->waiting_calls = waiting_count;
    return rest_us;
}

static void supervise(int channel) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    // After Ctrl-C, the program needs its files to stop.
    signal(SIGINT, SIG_IGN);
    if (getppid() != program || recv(channel, &listener, sizeof listener, 0) <= 0) _exit(0);
    for (int64_t watched_us = 0;;) {
        struct timespec rest = {0, resume_due() * 1000};
        struct pollfd event = {listener, POLLIN, 0};
        ppoll(&event, 1, &rest, NULL);
        if (event.revents & POLLHUP) _exit(0);
        if (event.revents & POLLIN) receive();
        if (now_us() - watched_us >= TICK_US) {
            watched_us = now_us();
            watch_memory();
        }
    }
}

static bool takes_detour(int row, const char *calls) {
    if (CALLS[row].kind == SYNC || is_open(CALLS[row].number)) return true;
    return !strcmp(calls, "all") || (!strcmp(calls, "reads") && CALLS[row].number == SYS_pread64);
}

static int install_filter(const char *calls) {
    typedef struct sock_filter step;
    step steps[2 * CALL_COUNT + 2], *next = steps;
    *next++ = (step)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr));
    for (int row = 0; row < CALL_COUNT; row++) {
        if (!takes_detour(row, calls)) continue;
        *next++ = (step)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, CALLS[row].number, 0, 1);
        *next++ = (step)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF);
    }
    *next++ = (step)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    struct sock_fprog filter = {next - steps, steps};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    // As on a real disk, only a fatal signal ends a wait.
    int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
}

int main(int count, char **words) {
    if (count < 5) return 2;
    int file = open(words[1], O_RDWR | O_CLOEXEC), channel[2];
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (control == MAP_FAILED) fail(words[1]);
    directory = words[2];
    program = getpid();
    if (socketpair(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0, channel)) fail("socketpair");
    // Both share their descriptors until `exec`, so the supervisor gets the listener.
    pid_t supervisor = syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0, 0, 0, 0);
    if (supervisor < 0) fail("clone");
    if (supervisor == 0) supervise(channel[0]);
    // Lets the supervisor read the paths of calls.
    prctl(PR_SET_PTRACER, supervisor);
    listener = install_filter(words[3]);
    if (listener < 0) fail("cannot install a seccomp filter, which needs Linux 5.19");
    send(channel[1], &listener, sizeof listener, 0);
    execvp(words[4], words + 4);
    fail(words[4]);
}
