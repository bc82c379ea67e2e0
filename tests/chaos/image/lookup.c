/* lookup NAME: prints the IPv4 address that the C library finds for a name. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

int main(int count, char **arguments) {
    struct addrinfo hints = {.ai_family = AF_INET};
    struct addrinfo *found;

    if (count != 2 || getaddrinfo(arguments[1], NULL, &hints, &found) != 0)
        return 1;
    puts(inet_ntoa(((struct sockaddr_in *)found->ai_addr)->sin_addr));
    return 0;
}
