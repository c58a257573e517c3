package main

import (
	"io"
	"strings"
	"testing"
)

func TestMissingFlagErrorIncludesUsage(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"install", "preflight", "status", "verify", "renew", "uninstall", "restore"} {
		root := rootCommand()
		root.SetArgs([]string{verb})
		root.SetOut(io.Discard)
		if err := root.ExecuteContext(t.Context()); err == nil ||
			!strings.HasPrefix(err.Error(), verb+": --dir is missing\nusage: mesh-genesis "+verb+" --dir DIR") {
			t.Errorf("%s: error = %v, want the missing --dir and the usage line", verb, err)
		}
	}
}
