// A preloaded library that gives a node a wrong clock or a slow, hanging or read-only disk. The targets of symbolic links hold the amounts.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long dial(const char *name) {
    char path[4096], amount[32] = {0};
    snprintf(path, sizeof path, "%s.%s", getenv("LAB_MACHINE"), name);
    return readlink(path, amount, sizeof amount - 1) > 0 ? atol(amount) : 0;
}

int clock_gettime(clockid_t id, struct timespec *time) {
    long ahead = id == CLOCK_REALTIME ? dial("days-ahead") : 0;
    int failed = syscall(SYS_clock_gettime, id, time);
    time->tv_sec += ahead * 24 * 60 * 60;
    return failed;
}

// Only the node's first data directory hangs.
static int hangs(int fd) {
    if (!dial("hangs"))
        return 0;
    char link[64], path[4096] = {0}, data[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    // The kernel reports a path without symbolic links.
    if (!realpath(getenv("LAB_MACHINE"), data))
        return 0;
    return readlink(link, path, sizeof path - 1) > 0 && !strncmp(path, data, strlen(data));
}

int fdatasync(int fd) {
    while (hangs(fd))
        usleep(10000);
    usleep(dial("sync-ms") * 1000);
    return syscall(SYS_fdatasync, fd);
}

// Only a file's owner may set its times.
int futimens(int fd, const struct timespec times[2]) {
    if (!dial("foreign-files"))
        return syscall(SYS_utimensat, fd, NULL, times, 0);
    errno = EPERM;
    return -1;
}

// The machine's /etc/fstab is a file beside the dials.
int open64(const char *path, int flags, ...) {
    char fstab[4096];
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & O_CREAT ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    if (!strcmp(path, "/etc/fstab")) {
        snprintf(fstab, sizeof fstab, "%s.fstab", getenv("LAB_MACHINE"));
        path = fstab;
    }
    return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

int mkdir(const char *path, mode_t mode) {
    if (!dial("read-only"))
        return syscall(SYS_mkdirat, AT_FDCWD, path, mode);
    errno = EROFS;
    return -1;
}
