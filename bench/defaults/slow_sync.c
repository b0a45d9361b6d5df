/* Preloaded to add DELAY_US to every sync, as on a network volume. */
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int fd) {
    usleep(DELAY_US);
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    usleep(DELAY_US);
    return (int)syscall(SYS_fdatasync, fd);
}
