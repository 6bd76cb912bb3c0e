// An LD_PRELOAD library that records what a server has synced, for power_cut.rs, which describes the journal.
#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// Keeps an older listing of a directory from being recorded after a newer one.
static pthread_mutex_t listing_lock = PTHREAD_MUTEX_INITIALIZER;

// Writes the names in a directory, and links its files so that they can be brought back after a removal.
static void list_directory(int directory, FILE *record) {
    DIR *entries = fdopendir(openat(directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!entries) abort();
    for (struct dirent *entry; (entry = readdir(entries));) {
        struct stat status;
        if (!strcmp(entry->d_name, ".") || !strcmp(entry->d_name, "..")) continue;
        // The entry may have been removed meanwhile.
        if (fstatat(directory, entry->d_name, &status, AT_SYMLINK_NOFOLLOW)) continue;
        if (!S_ISDIR(status.st_mode)) {
            char link[PATH_MAX];
            snprintf(link, sizeof link, "%s/inodes/%lu", getenv("POWER_CUT_STATE"), status.st_ino);
            if (linkat(directory, entry->d_name, AT_FDCWD, link, 0) && access(link, F_OK)) continue;
        }
        fprintf(record, " %s/%lu", entry->d_name, status.st_ino);
    }
    closedir(entries);
}

// Appends with a single write, because all servers share the journal.
static void append_to_journal(const char *text, size_t length) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/journal", getenv("POWER_CUT_STATE"));
    int journal = open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
    if (write(journal, text, length) != (ssize_t)length) abort();
    close(journal);
}

// A sync covers only what was written before it began, and counts only once it has succeeded.
static int record_sync(long system_call, int file) {
    struct stat status;
    if (fstat(file, &status)) return -1;
    char *text;
    size_t length;
    FILE *record = open_memstream(&text, &length);
    if (S_ISDIR(status.st_mode)) {
        pthread_mutex_lock(&listing_lock);
        fprintf(record, "\ndirectory %lu", status.st_ino);
        list_directory(file, record);
    } else {
        // The link keeps a later file from getting this inode number, and with it this size.
        char source[64], link[PATH_MAX];
        snprintf(source, sizeof source, "/proc/self/fd/%d", file);
        snprintf(link, sizeof link, "%s/inodes/%lu", getenv("POWER_CUT_STATE"), status.st_ino);
        if (!linkat(AT_FDCWD, source, AT_FDCWD, link, AT_SYMLINK_FOLLOW) || !access(link, F_OK)) {
            fprintf(record, "\nfile %lu %ld", status.st_ino, status.st_size);
        }
    }
    fputs(" end", record);
    fclose(record);
    // A real disk takes a while, so that the power can fail during a sync.
    usleep(1000);
    int result = syscall(system_call, file);
    if (result == 0 && text[0] == '\n') append_to_journal(text, length);
    if (S_ISDIR(status.st_mode)) pthread_mutex_unlock(&listing_lock);
    free(text);
    return result;
}

int fsync(int file) { return record_sync(SYS_fsync, file); }

int fdatasync(int file) { return record_sync(SYS_fdatasync, file); }

// Each start follows a power cut, so it gets a new boot id.
int open64(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = va_arg(arguments, mode_t);
    va_end(arguments);
    if (!strcmp(path, "/proc/sys/kernel/random/boot_id")) path = "/proc/sys/kernel/random/uuid";
    return openat(AT_FDCWD, path, flags, mode);
}
