// Command mesh-split turns a carried directory into that of a release. scripts/packages runs it.
package main

import (
	"fmt"
	"os"

	"github.com/mesh-control/mesh/genesis/internal/split"
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: mesh-split CARRIED_DIR OPTIONAL_DIR RELEASE_DIR")
		os.Exit(2)
	}
	if err := (split.Directories{Carried: os.Args[1], Optional: os.Args[2], Release: os.Args[3]}).Split(); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-split:", err)
		os.Exit(1)
	}
}
