/* Serves a disk image through FUSE, with the limits of a cloud volume: reads and writes wait in one
 * queue, and share the bandwidth and the IOPS. Flushes are free.
 *
 *   throttle IMAGE FILE
 *
 * Setting any extended attribute of FILE to "BYTES_PER_SECOND IOPS" changes the limits. */
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fuse.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

/* Unused capacity is kept for this long, which also makes up for late wakeups. */
#define BURST_SECONDS 0.02

static int image;
static struct bucket {
    double rate, free_at;
} bytes, requests;

static void take(struct bucket *bucket, double amount) {
    if (bucket->rate == 0) return;
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    double now = time.tv_sec + time.tv_nsec / 1e9;
    if (bucket->free_at < now - BURST_SECONDS) bucket->free_at = now - BURST_SECONDS;
    bucket->free_at += amount / bucket->rate;
    if (bucket->free_at > now) usleep((bucket->free_at - now) * 1e6);
}

static int complete(ssize_t size) {
    if (size < 0) return -errno;
    take(&requests, 1);
    take(&bytes, size);
    return size;
}

static int on_read(const char *path, char *data, size_t size, off_t at, struct fuse_file_info *file) {
    return complete(pread(image, data, size, at));
}

static int on_write(const char *path, const char *data, size_t size, off_t at, struct fuse_file_info *file) {
    return complete(pwrite(image, data, size, at));
}

static int on_getattr(const char *path, struct stat *status, struct fuse_file_info *file) {
    return fstat(image, status) ? -errno : 0;
}

static int on_open(const char *path, struct fuse_file_info *file) {
    file->direct_io = 1;
    return 0;
}

static int on_setxattr(const char *path, const char *name, const char *value, size_t size, int flags) {
    char text[64];
    snprintf(text, sizeof text, "%.*s", (int)size, value);
    return sscanf(text, "%lf %lf", &bytes.rate, &requests.rate) == 2 ? 0 : -EINVAL;
}

int main(int count, char **arguments) {
    if (count != 3 || (image = open(arguments[1], O_RDWR)) < 0) {
        fputs("usage: throttle IMAGE FILE\n", stderr);
        return 2;
    }
    struct fuse_operations operations = {
        .getattr = on_getattr, .open = on_open, .read = on_read, .write = on_write, .setxattr = on_setxattr};
    /* One thread, in the background, until FILE is unmounted and closed. */
    char *options[] = {arguments[0], "-s", arguments[2], NULL};
    return fuse_main(3, options, &operations, NULL);
}
