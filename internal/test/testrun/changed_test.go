package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestChangedTierRunsOnlyAffectedPackages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":          {Data: []byte("module " + module)},
		"lib/lib.go":      {Data: []byte("package lib\nconst N = 1")},
		"user/a_test.go":  {Data: []byte(`package user; import ("testing"; "` + module + `/lib"); func TestN(t *testing.T) { if lib.N != 1 { t.Fail() } }`)},
		"other/a_test.go": {Data: []byte(`package other; import "testing"; func TestOther(t *testing.T) {}`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	shell := func(script string) {
		t.Helper()
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_NOSYSTEM=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	run := func() (string, error) {
		var out strings.Builder
		o := options{dir: dir, packages: "./...", tier: changedTier, base: "main", skips: "none", log: filepath.Join(t.TempDir(), "log")}
		err := runTestStages(t.Context(), o, &out)
		return out.String(), err
	}
	shell("git init -q -b main; git add .; git -c user.name=a -c user.email=a@example.org commit -qm first")
	if out, err := run(); err != nil || !strings.Contains(out, "No test is affected") {
		t.Errorf("without changes: err = %v, want a pass without tests:\n%s", err, out)
	}
	shell("sed -i s/1/2/ lib/lib.go")
	if out, err := run(); !errors.Is(err, errFailed) || !strings.Contains(out, "FAIL: 0 passed, 1 failed") {
		t.Errorf("with a fault: err = %v, want only TestN to run, and to fail:\n%s", err, out)
	}
}
