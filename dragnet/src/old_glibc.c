// The static libstdc++ references arc4random in std::random_device. glibc has it only since 2.36, and the oldest
// supported version is 2.34. build.rs links this definition into the program instead.

#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

__attribute__((visibility("hidden"))) uint32_t arc4random(void) {
    uint32_t value;
    // The function cannot report an error. glibc's version aborts too.
    if (getentropy(&value, sizeof value) != 0) {
        abort();
    }
    return value;
}
