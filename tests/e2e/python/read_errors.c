// An LD_PRELOAD library that makes reads fail with EIO while the files stay intact. The file that READ_ERRORS names has
// a part of a path and an offset. Reads of matching files fail if they start before that offset.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int fails(int fd, off64_t offset) {
  // The C library's own reads do not pass through this library.
  FILE *rule = fopen(getenv("READ_ERRORS"), "r");
  if (rule == NULL) return 0;
  char pattern[256], link[64], path[4096] = {0};
  long long end;
  int is_valid = fscanf(rule, "%255s %lld", pattern, &end) == 2;
  fclose(rule);
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  if (!is_valid || offset >= end || readlink(link, path, sizeof path - 1) < 0 || !strstr(path, pattern)) return 0;
  errno = EIO;
  return 1;
}

ssize_t pread64(int fd, void *buffer, size_t size, off64_t offset) {
  ssize_t (*next)(int, void *, size_t, off64_t) = dlsym(RTLD_NEXT, "pread64");
  return fails(fd, offset) ? -1 : next(fd, buffer, size, offset);
}

ssize_t pread(int fd, void *buffer, size_t size, off_t offset) { return pread64(fd, buffer, size, offset); }

ssize_t read(int fd, void *buffer, size_t size) {
  ssize_t (*next)(int, void *, size_t) = dlsym(RTLD_NEXT, "read");
  return fails(fd, 0) ? -1 : next(fd, buffer, size);
}

// RocksDB reads its log and its MANIFEST with this function, and takes a short read without the end of the file for an error.
size_t fread_unlocked(void *buffer, size_t size, size_t count, FILE *file) {
  size_t (*next)(void *, size_t, size_t, FILE *) = dlsym(RTLD_NEXT, "fread_unlocked");
  return fails(fileno(file), 0) ? 0 : next(buffer, size, count, file);
}
