// Preloaded into a process, delays each durable write: fsync, fdatasync, and write to a file opened with O_DSYNC.
// The file in SLOW_DISK_DELAYS holds the shortest and longest delay in milliseconds, and can change at any time.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile uint32_t *delays;

__attribute__((constructor)) static void map_delays(void) {
  const char *path = getenv("SLOW_DISK_DELAYS");
  int fd = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
  if (fd == -1) abort();
  delays = mmap(NULL, 2 * sizeof *delays, PROT_READ, MAP_SHARED, fd, 0);
  if (delays == MAP_FAILED) abort();
  close(fd);
  srandom(getpid());
}

static int is_slow(void) { return delays != NULL && delays[1] > 0; }

static void delay(void) {
  uint32_t min = delays[0], max = delays[1];
  uint32_t ms = max > min ? min + random() % (max - min) : max;
  struct timespec left = {ms / 1000, ms % 1000 * 1000000L};
  while (nanosleep(&left, &left) == -1 && errno == EINTR) {}
}

int fsync(int fd) {
  if (is_slow()) delay();
  return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
  if (is_slow()) delay();
  return syscall(SYS_fdatasync, fd);
}

ssize_t write(int fd, const void *bytes, size_t length) {
  int flags = is_slow() ? fcntl(fd, F_GETFL) : -1;
  if (flags != -1 && (flags & O_DSYNC)) delay();
  return syscall(SYS_write, fd, bytes, length);
}
