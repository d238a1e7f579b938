// An LD_PRELOAD library for Linux that adds latency to pread, with which Deno and RocksDB read their tables and logs
// on all threads. slow_disk.ts builds it, and defines LATENCY_US, DELAYS_CACHED and DIRECTORY.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

// The delayed reads of the main thread, and of all other threads. All processes add to the same file.
static _Atomic uint64_t *counts;

__attribute__((constructor)) static void map_counts(void) {
  int file = open(DIRECTORY "/counts", O_RDWR);
  counts = mmap(NULL, 2 * sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (counts == MAP_FAILED) {
    perror(DIRECTORY "/counts");
    exit(1);
  }
  close(file);
}

static bool is_table_or_log(int file) {
  char link[32], path[PATH_MAX];
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  ssize_t length = readlink(link, path, sizeof path - 1);
  if (length < 0) return false;
  path[length] = 0;
  // The name of a removed file has a remark after its extension.
  const char *extension = strrchr(path, '.');
  return extension && (strncmp(extension, ".sst", 4) == 0 || strncmp(extension, ".seg", 4) == 0);
}

// Reads only from the page cache. Fails if a byte is missing there, or if the file system cannot tell.
static ssize_t read_cached(int file, char *into, size_t size, off64_t position) {
  size_t done = 0;
  while (done < size) {
    struct iovec rest = {into + done, size - done};
    ssize_t count = preadv2(file, &rest, 1, position + done, RWF_NOWAIT);
    if (count < 0) return -1;
    if (count == 0) break;
    done += count;
  }
  return done;
}

ssize_t pread64(int file, void *into, size_t size, off64_t position) {
  ssize_t count = DELAYS_CACHED ? -1 : read_cached(file, into, size, position);
  if (count >= 0) return count;
  if (is_table_or_log(file)) {
    counts[gettid() != getpid()]++;
    struct timespec left = {LATENCY_US / 1000000, LATENCY_US % 1000000 * 1000};
    while (LATENCY_US > 0 && nanosleep(&left, &left) < 0 && errno == EINTR) {}
  }
  return syscall(SYS_pread64, file, into, size, position);
}

ssize_t pread(int file, void *into, size_t size, off_t position) {
  return pread64(file, into, size, position);
}
