//go:build mutants

package mutants

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/goflags"
)

func TestEachMutantIsCaught(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			dir := t.TempDir()
			source, overlay := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
			replacement, err := json.Marshal(map[string]any{"Replace": map[string]string{m.file: source}})
			if err := errors.Join(err, os.WriteFile(source, m.apply(t), 0o600), os.WriteFile(overlay, replacement, 0o600)); err != nil {
				t.Fatal(err)
			}
			run := func(flags ...string) (string, error) {
				pattern := "^" + strings.ReplaceAll(m.test, "/", "$/^") + "$"
				cmd := exec.CommandContext(t.Context(), "go", append([]string{"test", "./" + m.pkg, goflags.TrimPath, goflags.NoDWARF, "-vet=off", "-run", pattern}, flags...)...)
				cmd.Dir, cmd.Env = checkout, append(os.Environ(), "MESH_HISTORY_SHORTEN=no")
				output, err := cmd.CombinedOutput()
				return string(output), err
			}
			if output, err := run(); err != nil {
				t.Fatalf("%s fails even with the check: %v\n%s", m.test, err, output)
			}
			output, _ := run("-overlay", overlay)
			if t.Logf("%.2000s", output); !strings.Contains(output, "--- FAIL: "+m.test+" ") {
				t.Errorf("%s has not failed without the check", m.test)
			}
		})
	}
}
