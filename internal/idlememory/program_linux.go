package idlememory

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// evictProgram asks the kernel to reclaim the executable's read-only pages, many of which only start-up has used. The kernel
// reads the others again when they are needed. Failures are ignored: kernels before 5.4 lack the request.
func evictProgram() {
	self, err := os.Executable()
	if err != nil {
		return
	}
	mappings, _ := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(mappings)) {
		var start, end uintptr
		var mode string
		if _, err := fmt.Sscanf(line, "%x-%x %s", &start, &end, &mode); err != nil {
			continue
		}
		if strings.HasPrefix(mode, "r-") && strings.HasSuffix(line, " "+self+"\n") {
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_PAGEOUT)
		}
	}
}
