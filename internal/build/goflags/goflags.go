// Package goflags holds the compiler flags that every build of a Go program uses. They are part of the key of Go's build
// cache, so a command with other flags compiles every package again. scripts/goenv sets them for the Makefile and the scripts.
package goflags

import (
	"fmt"
	"os"
	"runtime"
)

const (
	// TrimPath makes a program independent of the directory that it was compiled in.
	TrimPath = "-trimpath"
	// NoDWARF saves the compiler the debug data that the linker's -w would discard.
	NoDWARF = "-gcflags=all=-dwarf=false"
)

// RareGC returns the variables with which the compiler and the linker take a fifth less time. Each process may then use 1 GiB,
// so a machine with less than twice that for each core gets none. They are not part of the cache's key.
func RareGC() []string {
	var totalKiB int
	meminfo, _ := os.ReadFile("/proc/meminfo") // without it, the total stays 0
	_, _ = fmt.Sscanf(string(meminfo), "MemTotal: %d", &totalKiB)
	if totalKiB>>21 < runtime.NumCPU() {
		return nil
	}
	return []string{"GOGC=off", "GOMEMLIMIT=1GiB"}
}
