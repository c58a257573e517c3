package engine

import (
	"fmt"
	"os"
	"strings"
)

// minBuildMemory lets a build try even on a machine without available memory. If that runs out, the kernel kills the build first.
const minBuildMemory = 512 << 20

// CurrentMemory returns the memory limit of a step that starts now.
func (l Limits) CurrentMemory() int64 {
	meminfo, _ := os.ReadFile("/proc/meminfo") // without it, the fixed limit applies
	return l.memoryFor(string(meminfo))
}

func (l Limits) memoryFor(meminfo string) int64 {
	_, field, _ := strings.Cut(meminfo, "MemAvailable:")
	var availableKiB int64
	if _, err := fmt.Sscan(field, &availableKiB); err != nil || !l.FollowAvailable {
		return l.Memory
	}
	return min(l.Memory, max(minBuildMemory, (availableKiB<<10)/8*7))
}
