/* With LD_PRELOAD, shifts the wall clock of a process by the seconds in the file that CLOCK_SHIFT_FILE names: one native 64-bit integer,
 * which may change at any time. libfaketime would read its file at every call, which is too slow for a JVM under measurement. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static int (*true_clock)(clockid_t, struct timespec *);
static const volatile int64_t *shift;

__attribute__((constructor)) static void map_shift(void) {
    const char *path = getenv("CLOCK_SHIFT_FILE");
    int file = path ? open(path, O_RDONLY) : -1;
    void *mapped = mmap(NULL, sizeof *shift, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) {
        fputs("CLOCK_SHIFT_FILE must name a readable file\n", stderr);
        _exit(1);
    }
    close(file);
    shift = mapped;
    true_clock = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    /* The constructor of another library can ask for the time before ours has run. */
    if (!true_clock) {
        map_shift();
    }
    int result = true_clock(clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        now->tv_sec += *shift;
    }
    return result;
}
