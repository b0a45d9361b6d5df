// The least that three nodes can do for unbatched 1 KiB records: replicate each, sync it three times, acknowledge it and
// send it to a consumer. One thread per node, one pre-written file, group commit. No partitions, protocol or checksums.
//
//     cc -O2 -o floor floor.c && ./floor RECORDS_PER_SECOND SECONDS     # writes its files to the current directory
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { NODES = 3, PRODUCERS = 10, RECORD = 1024, BUFFER = 4 << 20, FILE_BYTES = 64 << 20, RING = 1 << 16 };
typedef struct { long due, producer; char value[RECORD - 16]; } Record;

static long now(void) { struct timespec t; clock_gettime(CLOCK_MONOTONIC, &t); return t.tv_sec * 1000000000L + t.tv_nsec; }
static void check(int ok, const char *what) { if (!ok) { perror(what); exit(1); } }
static void send_all(int fd, const void *bytes, long n) { if (n) check(send(fd, bytes, n, MSG_NOSIGNAL) == n, "send"); }

// Reads what has arrived, up to `most` bytes, in whole units.
static long receive(int fd, void *into, long most, long unit) {
    long n = recv(fd, into, most, 0);
    check(n > 0, "recv");
    return n % unit ? n + recv(fd, (char *)into + n, unit - n % unit, MSG_WAITALL) : n;
}

static void tcp_pair(int pair[2]) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1, bytes = 16 << 20;
    check(!bind(listener, (void *)&address, size) && !listen(listener, 1) && !getsockname(listener, (void *)&address, &size), "listen");
    pair[0] = socket(AF_INET, SOCK_STREAM, 0);
    check(!connect(pair[0], (void *)&address, size), "connect");
    pair[1] = accept(listener, 0, 0);
    close(listener);
    for (int i = 0; i < 2; i++) {
        setsockopt(pair[i], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        setsockopt(pair[i], SOL_SOCKET, SO_SNDBUFFORCE, &bytes, sizeof bytes); // so that blocking sends cannot deadlock
    }
}

static int producers[NODES][PRODUCERS][2], consumers[NODES][2], links[NODES][2][2]; // links[leader][follower][end]

static void node(int me, int file) {
    static char buffer[BUFFER];
    static Record ring[RING];
    struct pollfd fds[PRODUCERS + 4];
    long end = 0, committed = 0, acknowledged[2] = {0}, position = 0;
    for (int i = 0; i < PRODUCERS; i++) fds[i] = (struct pollfd){producers[me][i][1], POLLIN};
    for (int i = 0; i < 2; i++) {
        fds[PRODUCERS + i] = (struct pollfd){links[(me + 2 - i) % NODES][i][1], POLLIN};
        fds[PRODUCERS + 2 + i] = (struct pollfd){links[me][i][0], POLLIN};
    }
    for (;;) {
        poll(fds, PRODUCERS + 4, -1);
        long used = 0, copied[2] = {0}, counts[256];
        for (int i = 0; i < PRODUCERS; i++)
            if (fds[i].revents) used += receive(fds[i].fd, buffer + used, 128 * RECORD, RECORD);
        for (long at = 0; at < used; at += RECORD) memcpy(&ring[end++ % RING], buffer + at, RECORD);
        for (int i = 0; i < 2; i++) send_all(links[me][i][0], buffer, used);
        for (int i = 0; i < 2; i++) {
            if (fds[PRODUCERS + i].revents) used += copied[i] = receive(fds[PRODUCERS + i].fd, buffer + used, 1024 * RECORD, RECORD);
            if (fds[PRODUCERS + 2 + i].revents)
                for (long n = receive(fds[PRODUCERS + 2 + i].fd, counts, sizeof counts, 8) / 8; n--;) acknowledged[i] += counts[n] / RECORD;
        }
        if (used) {
            if (position + used > FILE_BYTES) position = 0;
            check(pwrite(file, buffer, used, position) == used && !fdatasync(file), "write");
            position += used;
            for (int i = 0; i < 2; i++) if (copied[i]) send_all(fds[PRODUCERS + i].fd, &copied[i], 8);
        }
        long watermark = acknowledged[0] < acknowledged[1] ? acknowledged[0] : acknowledged[1], done[PRODUCERS] = {0};
        for (used = 0; committed < watermark && used < BUFFER; used += RECORD) {
            memcpy(buffer + used, &ring[committed % RING], RECORD);
            done[ring[committed++ % RING].producer]++;
        }
        for (int i = 0; i < PRODUCERS; i++) if (done[i]) send_all(fds[i].fd, &done[i], 8);
        send_all(consumers[me][1], buffer, used);
    }
}

static int compare(const void *a, const void *b) { long x = *(long *)a, y = *(long *)b; return (x > y) - (x < y); }

int main(int argc, char **argv) {
    check(argc == 3, "usage: floor RECORDS_PER_SECOND SECONDS");
    long rate = atol(argv[1]), total = rate * atol(argv[2]), sent = 0, received = 0, *latencies = calloc(total, 8);
    struct pollfd fds[NODES * (PRODUCERS + 1)];
    static Record records[1024];
    int pids[NODES], count = NODES;
    for (int n = 0; n < NODES; n++) {
        tcp_pair(consumers[n]), tcp_pair(links[n][0]), tcp_pair(links[n][1]);
        fds[n] = (struct pollfd){consumers[n][0], POLLIN};
        for (int i = 0; i < PRODUCERS; i++) tcp_pair(producers[n][i]), fds[count++] = (struct pollfd){producers[n][i][0], POLLIN};
    }
    for (int n = 0; n < NODES; n++) {
        int file = open(".", O_TMPFILE | O_WRONLY, 0600);
        for (long at = 0; at < FILE_BYTES; at += 4096) check(write(file, records, 4096) == 4096, "write");
        fsync(file);
        if (!(pids[n] = fork())) prctl(PR_SET_NAME, "floor-node"), node(n, file);
    }
    prctl(PR_SET_NAME, "floor-client"); // steps.py excludes the setup by its name
    long start = now();
    while (received < total) {
        long due;
        while (sent < total && (due = start + sent * 1000000000L / rate) <= now()) {
            Record record = {due, sent++ % PRODUCERS};
            send_all(producers[rand() % NODES][record.producer][0], &record, RECORD);
        }
        long wait = sent < total ? due - now() : 1000000;
        ppoll(fds, count, &(struct timespec){0, wait < 0 ? 0 : wait}, 0);
        for (int i = 0; i < count; i++) {
            long bytes = fds[i].revents ? receive(fds[i].fd, records, sizeof records, i < NODES ? RECORD : 8) : 0;
            for (long r = 0; i < NODES && r < bytes / RECORD; r++) latencies[received++] = now() - records[r].due;
        }
    }
    for (int n = 0; n < NODES; n++) kill(pids[n], SIGKILL), waitpid(pids[n], 0, 0);
    struct rusage used;
    getrusage(RUSAGE_CHILDREN, &used);
    double cpu_us = (used.ru_utime.tv_sec + used.ru_stime.tv_sec) * 1e6 + used.ru_utime.tv_usec + used.ru_stime.tv_usec;
    qsort(latencies, total, 8, compare);
    printf("{\"records_per_second\": %ld, \"p50_ms\": %.2f, \"p99_ms\": %.2f, \"node_cpu_us_per_record\": %.1f, \"switches\": %.1f}\n", rate, latencies[total / 2] / 1e6,
           latencies[total * 99 / 100] / 1e6, cpu_us / total, (double)(used.ru_nvcsw + used.ru_nivcsw) / total);
}
