/* With LD_PRELOAD, makes each pread() that misses the page cache take 5 ms longer, as on a busy network volume. */

#define _GNU_SOURCE
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const struct timespec DELAY = {.tv_nsec = 5 * 1000 * 1000};

ssize_t pread64(int descriptor, void *buffer, size_t count, off64_t position) {
    struct rusage before, after;
    getrusage(RUSAGE_THREAD, &before);
    ssize_t length = syscall(SYS_pread64, descriptor, buffer, count, position);
    getrusage(RUSAGE_THREAD, &after);
    if (length > 0 && after.ru_inblock != before.ru_inblock) {
        nanosleep(&DELAY, NULL);
    }
    return length;
}
