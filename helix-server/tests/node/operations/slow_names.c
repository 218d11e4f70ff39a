/* Preloaded into nodes: "slow.test" is 127.0.0.1, after two seconds. No name server is asked. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    typeof(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (name && strcmp(name, "slow.test") == 0) {
        sleep(2);
        name = "127.0.0.1";
    }
    return real(name, service, hints, found);
}
