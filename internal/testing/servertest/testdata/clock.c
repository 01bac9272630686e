/* A preloaded library that controls the wall clock through a file with two values in
   microseconds: a fixed time, and an offset that applies if the fixed time is 0. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *setting; /* fixed time, offset */

__attribute__((constructor)) static void begin(void) {
  const char *path = getenv("REDLATCH_TEST_CLOCK");
  int file = path ? open(path, O_RDONLY) : -1;
  if (file < 0) return;
  void *map = mmap(0, 16, PROT_READ, MAP_SHARED, file, 0);
  if (map != MAP_FAILED) setting = map;
  close(file);
}

int clock_gettime(clockid_t clock, struct timespec *t) {
  int64_t us;
  int failed = syscall(SYS_clock_gettime, clock, t);
  if (failed || !setting || (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE)) return failed;
  us = setting[0] ? setting[0] : t->tv_sec * INT64_C(1000000) + t->tv_nsec / 1000 + setting[1];
  t->tv_sec = us / 1000000;
  t->tv_nsec = us % 1000000 * 1000;
  return 0;
}

int gettimeofday(struct timeval *restrict t, void *restrict zone) {
  struct timespec s;
  (void)zone;
  clock_gettime(CLOCK_REALTIME, &s);
  t->tv_sec = s.tv_sec;
  t->tv_usec = s.tv_nsec / 1000;
  return 0;
}

time_t time(time_t *t) {
  struct timespec s;
  clock_gettime(CLOCK_REALTIME, &s);
  if (t) *t = s.tv_sec;
  return s.tv_sec;
}
