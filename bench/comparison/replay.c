// replay PORT CONNECTIONS FILE
//
// Sends the pipelines of a file to 127.0.0.1 in an endless circle, and keeps one in flight on each connection.
// It ends with a line on the standard error if a reply is an error, or if a connection breaks.
//
// The file begins with a counter of 64 bits, to which this program adds each answered pipeline.
// Each pipeline then has a `struct head` and its requests.

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <unistd.h>

enum { EVENTS_MAX = 1024, PAUSE_US = 1000 };

struct head {
    int32_t bytes, reply_count;
};

struct connection {
    int socket;
    // The replies and elements of arrays that have not ended yet.
    long missing_count;
    // The first byte of the current line, or 0 between lines, and the number that follows it.
    char kind;
    long number;
    // The rest of a bulk string, with its line end.
    long bulk_bytes;
};

static const char *first, *next, *end;

static void require(int holds, const char *action) {
    if (!holds) {
        fprintf(stderr, "cannot %s: %s\n", action, errno ? strerror(errno) : "the connection has ended");
        exit(1);
    }
}

static void send_pipeline(struct connection *connection) {
    struct head head;
    memcpy(&head, next, sizeof head);
    next += sizeof head;
    require(send(connection->socket, next, head.bytes, MSG_NOSIGNAL) == head.bytes, "send");
    connection->missing_count = head.reply_count;
    next = next + head.bytes == end ? first : next + head.bytes;
}

static void end_line(struct connection *connection) {
    if (connection->kind == '$')
        connection->bulk_bytes = connection->number + 2;
    else
        connection->missing_count += (connection->kind == '*' ? connection->number : 0) - 1;
    connection->kind = 0;
}

// Counts the replies in a piece of RESP2. A line end must follow the piece.
static void scan(struct connection *connection, const char *at, const char *stop) {
    while (at < stop) {
        if (connection->bulk_bytes) {
            long skipped = stop - at < connection->bulk_bytes ? stop - at : connection->bulk_bytes;
            at += skipped;
            connection->bulk_bytes -= skipped;
            connection->missing_count -= !connection->bulk_bytes;
            continue;
        }
        char byte = *at++;
        if (!connection->kind && byte == '-') {
            fprintf(stderr, "got the error %.*s\n", (int)strcspn(at, "\r\n"), at);
            exit(1);
        } else if (!connection->kind) {
            connection->kind = byte;
            connection->number = 0;
        } else if (byte == '\n') {
            end_line(connection);
        } else if (byte == '-') {
            // A negative length means null, which has no further bytes.
            connection->kind = '_';
        } else if (byte != '\r' && (connection->kind == '$' || connection->kind == '*')) {
            connection->number = 10 * connection->number + byte - '0';
        }
    }
}

static void open_connection(int poll, int port) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    struct connection *connection = calloc(1, sizeof *connection);
    require(connection != NULL, "allocate");
    connection->socket = socket(AF_INET, SOCK_STREAM, 0);
    require(connect(connection->socket, (struct sockaddr *)&address, sizeof address) == 0, "connect");
    require(setsockopt(connection->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) == 0, "set TCP_NODELAY");
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
    require(epoll_ctl(poll, EPOLL_CTL_ADD, connection->socket, &event) == 0, "poll");
    send_pipeline(connection);
}

int main(int word_count, char **words) {
    if (word_count != 4) {
        fputs("usage: replay PORT CONNECTIONS FILE\n", stderr);
        return 2;
    }
    int file = open(words[3], O_RDWR), poll = epoll_create1(0);
    require(file >= 0 && poll >= 0, "open the file");
    off_t file_bytes = lseek(file, 0, SEEK_END);
    char *mapped = mmap(NULL, file_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    require(mapped != MAP_FAILED, "map the file");
    volatile uint64_t *answered_count = (uint64_t *)mapped;
    first = next = mapped + sizeof *answered_count;
    end = mapped + file_bytes;
    for (int left = atoi(words[2]); left > 0; left--)
        open_connection(poll, atoi(words[1]));

    static struct epoll_event events[EVENTS_MAX];
    static char input[1 << 16];
    // This never waits for a socket, because the node would pay for waking it.
    for (;; usleep(PAUSE_US)) {
        int event_count = epoll_wait(poll, events, EVENTS_MAX, 0);
        for (int index = 0; index < event_count; index++) {
            struct connection *connection = events[index].data.ptr;
            ssize_t bytes = read(connection->socket, input, sizeof input - 1);
            require(bytes > 0, "read");
            input[bytes] = '\n';
            scan(connection, input, input + bytes);
            if (!connection->missing_count) {
                ++*answered_count;
                send_pipeline(connection);
            }
        }
    }
}
