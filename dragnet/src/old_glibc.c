// Replacements for symbols that glibc 2.34, the oldest supported version, lacks. build.rs links them into the program.

#include <math.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

// The static libstdc++ references this in std::random_device. glibc has it since 2.36.
__attribute__((visibility("hidden"))) uint32_t arc4random(void) {
    uint32_t value;
    // The function cannot report an error. glibc's version aborts too.
    if (getentropy(&value, sizeof value) != 0) {
        abort();
    }
    return value;
}

// The PDF reader uses these two, which got new symbol versions in glibc 2.35. hypotl did not.
__attribute__((visibility("hidden"))) double hypot(double x, double y) {
    return (double)hypotl(x, y);
}

__attribute__((visibility("hidden"))) float hypotf(float x, float y) {
    return (float)hypotl(x, y);
}
