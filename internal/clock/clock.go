// Package clock provides the wall clock for times that are compared across machines, such as report
// timestamps, command expiry and certificate validity.
//
// It lets tests simulate clock skew. Linux namespaces cannot shift the wall clock and static binaries ignore
// LD_PRELOAD, so binaries built for the test lab read an offset from a file. In every other build, Now is
// [time.Now].
package clock

import (
	"os"
	"strings"
	"time"
)

// offsetFile is the path of a file that contains a clock offset such as "-2h". The linker sets it; see
// [LinkerFlag].
var offsetFile string

// LinkerFlag returns the linker flag that makes a binary read its clock offset from file.
func LinkerFlag(file string) string {
	return "-X github.com/mesh-control/mesh/internal/clock.offsetFile=" + file
}

// Now returns the current time, plus the simulated offset in lab builds.
func Now() time.Time {
	if offsetFile == "" {
		return time.Now()
	}
	text, err := os.ReadFile(offsetFile)
	if err != nil {
		return time.Now() // no offset is set
	}
	offset, err := time.ParseDuration(strings.TrimSpace(string(text)))
	if err != nil {
		return time.Now()
	}
	return time.Now().Add(offset)
}
