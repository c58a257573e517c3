package main

import (
	"strings"
	"testing"
)

func TestUpgradeServersRefusesAmbiguousRequests(t *testing.T) {
	for args, want := range map[string]string{
		"mysql":                               "choose from postgres, mesh-mysql",
		"--revert --discard-writes":           "need the name of a module",
		"--delete-old-data":                   "need the name of a module",
		"postgres --discard-writes":           "only to --revert",
		"postgres --revert --delete-old-data": "pass only one",
		"postgres":                            "no mesh is installed",
	} {
		cmd := rootCommand()
		cmd.SetArgs(append([]string{"upgrade-servers", "--dir", t.TempDir()}, strings.Fields(args)...))
		if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", args, err, want)
		}
	}
}
