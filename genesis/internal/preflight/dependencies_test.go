package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/install/carried"
)

func TestCheckGoRefusesOnlyAnOldGoThatWouldBeUsed(t *testing.T) {
	shipped := t.TempDir()
	if err := carried.WriteIndex(shipped, []carried.Image{{Dir: filepath.Join(shipped, "golang")}}); err != nil {
		t.Fatal(err)
	}
	const checkout = "../../.."
	fromSource, fromPackage := Target{Source: checkout, Carried: t.TempDir()}, Target{Source: shipped, Carried: shipped}
	for _, c := range []struct {
		target Target
		script string // of the go command; "" means that there is none
		want   string
	}{
		{fromSource, "echo go1.19.8", "is go1.19.8, which is too old"},
		{fromSource, "echo go1.26.8 X:nodwarf5", "is go1.26.8, which is too old"},
		{fromSource, "echo 'go: download go1.27.0: toolchain not available' >&2; exit 1", "toolchain not available"},
		{fromSource, "", "go is not installed"},
		{fromSource, "echo go1.99.0", "<nil>"},
		{fromSource, "echo devel go1.99-abc", "<nil>"},
		{Target{Source: "https://git.example.org/mesh.git", Carried: t.TempDir()}, "echo go1.24.4", "too old"},
		{Target{Source: checkout, Carried: shipped}, "echo go1.24.4", "too old"},
		{fromPackage, "echo go1.19.8", "<nil>"},
		{fromPackage, "", "<nil>"},
	} {
		bin := t.TempDir()
		t.Setenv("PATH", bin)
		if c.script != "" {
			if err := os.WriteFile(filepath.Join(bin, "go"), []byte("#!/bin/sh\n"+c.script+"\n"), 0o700); err != nil { //nolint:gosec // a program
				t.Fatal(err)
			}
		}
		if got := fmt.Sprint(c.target.checkGo(t.Context())); !strings.Contains(got, c.want) {
			t.Errorf("source %s, go as %q: error = %s, want %s", c.target.Source, c.script, got, c.want)
		}
	}
}
