/* Prints each of its arguments in brackets, and exits with 7. */
#include <stdio.h>

int main(int argc, char **argv) {
    for (int i = 1; i < argc; i++) {
        printf("[%s]", argv[i]);
    }
    printf("\n");
    return 7;
}
