/* A source of user names for the C library. The file $DIRECTORY says what it does with the id 5001:
   "silent" hangs until that changes, "down" fails, "gone" finds no user, and any other word is the name. */
#include <errno.h>
#include <nss.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void read_word(char *word) {
    FILE *file = fopen(getenv("DIRECTORY"), "r");
    if (!file || fscanf(file, "%31s", word) != 1) strcpy(word, "silent");
    if (file) fclose(file);
}

enum nss_status _nss_directory_getpwuid_r(uid_t id, struct passwd *user, char *word, size_t size, int *error) {
    if (id != 5001 || size < 32) return NSS_STATUS_NOTFOUND;
    read_word(word);
    if (!strcmp(word, "silent")) fputs("a lookup hangs\n", stderr);
    for (; !strcmp(word, "silent"); read_word(word)) usleep(10000);

    if (!strcmp(word, "gone")) return NSS_STATUS_NOTFOUND;
    if (!strcmp(word, "down")) {
        *error = ENOENT;
        return NSS_STATUS_UNAVAIL;
    }
    *user = (struct passwd){word, "x", id, id, "", "/", "/bin/sh"};
    return NSS_STATUS_SUCCESS;
}
