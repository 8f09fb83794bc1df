// Loaded before libc, it adds CLOCK_SHIFT_SECONDS to the time of day of a process.
// The shift ends once the file CLOCK_CORRECTED_FILE exists.
// The size of the file CLOCK_JUMP_FILE, in seconds, is added to its monotonic clock.
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    const char *corrected = getenv("CLOCK_CORRECTED_FILE");
    int error = errno;
    if (result == 0 && clock == CLOCK_REALTIME && !(corrected && access(corrected, F_OK) == 0)) {
        time->tv_sec += atol(getenv("CLOCK_SHIFT_SECONDS"));
    }
    const char *path = getenv("CLOCK_JUMP_FILE");
    struct stat file;
    if (result == 0 && clock == CLOCK_MONOTONIC && path && stat(path, &file) == 0) {
        time->tv_sec += file.st_size;
    }
    errno = error;
    return result;
}
