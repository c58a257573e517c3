package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestRepoCredentialExplainsInvalidFlags(t *testing.T) {
	t.Parallel()
	o := &operator{t: t, context: filepath.Join(t.TempDir(), "none")}
	for flags, want := range map[string]string{
		"--ssh-key key":                    "--ssh-key requires --known-hosts",
		"--known-hosts hosts":              "--known-hosts requires --ssh-key",
		"--ssh-key key --token-file token": "specify only one of",
		"--ssh-key key --remove":           "specify only one of",
	} {
		o.run(strings.Fields("repo credential git@forge.example:a.git " + flags)...).wantExit(exitUsage).wantStderr(want)
	}
}
