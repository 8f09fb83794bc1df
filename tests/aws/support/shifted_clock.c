// Loaded before libc, it adds CLOCK_SHIFT_SECONDS to the time of day of a process.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) {
        time->tv_sec += atol(getenv("CLOCK_SHIFT_SECONDS"));
    }
    return result;
}
