package machines

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestSSHConfigSurvivesOddPaths(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "ssh")
	dir := filepath.Join(t.TempDir(), "100% a $b")
	program, seen := filepath.Join(dir, "mesh"), filepath.Join(dir, "seen")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(program, []byte("#!/bin/sh\nprintf '%s|' \"$@\" >>\"${0%/*}/seen\"\n"), 0o700)); err != nil {
		t.Fatal(err)
	}
	config, file := sshConfig{alias: "legacy", user: "root", key: dir + "/key", mesh: []string{program, dir}}, filepath.Join(dir, "config")
	if err := os.WriteFile(file, []byte(config.renewal()+config.hostSection()), 0o600); err != nil {
		t.Fatal(err)
	}
	output, _ := exec.Command("ssh", "-F", file, "legacy").CombinedOutput() // fails, because the proxy ends at once
	if got, _ := os.ReadFile(seen); string(got) != dir+"|--sign|"+config.key+"|"+dir+"|--stdio|" {
		t.Errorf("ssh ran mesh with %q, want --sign and then --stdio; it printed %s", got, output)
	}
}
