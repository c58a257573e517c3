package packages_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestReleaseIsRebuiltOnlyForAnUpdatedServer(t *testing.T) {
	script, err := filepath.Abs("../scripts/rebuild-release")
	if err != nil {
		t.Fatal(err)
	}
	const gh = `case $1 in release) echo 'redis-server 1' >"$7/servers_1.2.9_arm64.txt" ;; *) echo "gh $*"; [ -z "$REFUSE" ] ;; esac`
	const updated = `[ "$*" = 'arm64 --servers' ] && echo redis-server 2`
	for name, c := range map[string]struct {
		sysroot, refuse, want string
		starts, fails         bool
	}{
		"no update":          {sysroot: "echo redis-server 1", want: "current servers"},
		"an update":          {sysroot: updated, want: "ref=refs/tags/v1.2.10 -f sha=abc", starts: true},
		"the tag exists":     {sysroot: updated, refuse: "yes", want: "cannot create the tag v1.2.10", fails: true},
		"the mirror is down": {sysroot: "exit 100", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			bin := t.TempDir()
			for program, body := range map[string]string{"gh": gh, "sysroot": c.sysroot} {
				if err := os.WriteFile(filepath.Join(bin, program), []byte("#!/bin/sh\n"+body), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			link := filepath.Join(bin, "rebuild-release") // the script runs the sysroot beside it
			if err := os.Symlink(script, link); err != nil {
				t.Fatal(err)
			}
			cmd := exec.CommandContext(t.Context(), link, "v1.2.9", "abc")
			cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "REFUSE=" + c.refuse}
			out, err := cmd.CombinedOutput()
			started := strings.Contains(string(out), "\ngh workflow run release.yml --ref v1.2.10\n")
			if started != c.starts || (err != nil) != c.fails || !strings.Contains(string(out), c.want) {
				t.Errorf("started = %t, error = %v; want %t, failure: %t, and %q in:\n%s", started, err, c.starts, c.fails, c.want, out)
			}
		})
	}
}
