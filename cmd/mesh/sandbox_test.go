package main

import (
	"strings"
	"testing"
)

func TestSandboxFlagReplacesTheModule(t *testing.T) {
	t.Parallel()
	o := scriptedController(t)
	for command, want := range map[string]string{
		"exec --sandbox= -- true":        "is empty",
		"exec --sandbox a shop -- true":  "expected only --",
		"cp --sandbox a . shop:/data":    "expected one :/PATH",
		"port-forward --sandbox a ci 80": `invalid port "ci"`,
		"sandbox run ci make":            "followed by --",
	} {
		o.run(strings.Fields(command)...).wantExit(exitUsage).wantStderr(want)
	}
}
