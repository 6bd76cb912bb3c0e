// Preloaded during a release build. Gives cargo's build scripts, and no other process, the same "random" bytes each time.
//
// Rust seeds its hash maps with them. The parser generator of promql-parser writes its tables in hash map order, so vtselect and vtsingle
// would otherwise differ between builds.
#define _GNU_SOURCE
#include <errno.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t getrandom(void *bytes, size_t length, unsigned int flags) {
  if (strcmp(program_invocation_short_name, "build-script-build") != 0) {
    return syscall(SYS_getrandom, bytes, length, flags);
  }
  memset(bytes, 0, length);
  return (ssize_t)length;
}
