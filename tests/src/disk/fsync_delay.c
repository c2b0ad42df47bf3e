/* An LD_PRELOAD library that makes fsync and fdatasync slower. FSYNC_DELAY names a file that holds two native 64-bit
   integers: the delay in microseconds, which can change while the program runs, and the number of delayed calls. */
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

constexpr uint64_t STEP_MICROS = 50'000;

static struct {
    _Atomic uint64_t micros, calls;
} *shared;

[[gnu::constructor]] static void map_delay_file() {
    int file = open(getenv("FSYNC_DELAY"), O_RDWR);
    shared = mmap(nullptr, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (file < 0 || shared == MAP_FAILED) {
        abort();
    }
    close(file);
}

static int delayed(long call, int file) {
    int result = (int)syscall(call, file);
    if (result == 0 && shared->micros > 0) {
        shared->calls++;
        /* Sleeps in steps, so that a shorter delay also applies to the calls in progress. */
        for (uint64_t slept = 0, micros; slept < (micros = shared->micros); slept += STEP_MICROS) {
            usleep(micros - slept < STEP_MICROS ? micros - slept : STEP_MICROS);
        }
    }
    return result;
}

int fsync(int file) { return delayed(SYS_fsync, file); }

int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
