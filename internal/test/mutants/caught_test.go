//go:build mutants

package mutants

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/build/goflags"
)

func TestEachMutantIsCaught(t *testing.T) {
	unchanged := map[string]string{} // the output of each package's tests with all checks
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			dir := t.TempDir()
			source, overlay := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
			replacement, err := json.Marshal(map[string]any{"Replace": map[string]string{m.file: source}})
			if err := errors.Join(err, os.WriteFile(source, m.apply(t), 0o600), os.WriteFile(overlay, replacement, 0o600)); err != nil {
				t.Fatal(err)
			}
			if _, found := unchanged[m.pkg]; !found {
				unchanged[m.pkg] = runTests(t, m.pkg, testsOf(m.pkg), "-v")
			}
			if !strings.Contains(unchanged[m.pkg], "--- PASS: "+m.test+" ") {
				t.Fatalf("%s does not pass even with the check:\n%s", m.test, unchanged[m.pkg])
			}
			output := runTests(t, m.pkg, []string{m.test}, "-overlay", overlay)
			if t.Logf("%.2000s", output); !strings.Contains(output, "--- FAIL: "+m.test+" ") {
				t.Errorf("%s has not failed without the check", m.test)
			}
		})
	}
}

func testsOf(pkg string) (tests []string) {
	for _, m := range mutants {
		if m.pkg == pkg {
			tests = append(tests, m.test)
		}
	}
	return tests
}

// runTests returns the output of go test, which shows any failure.
func runTests(t *testing.T, pkg string, tests []string, flags ...string) string {
	pattern := "^" + strings.ReplaceAll(strings.Join(tests, "$|^"), "/", "$/^") + "$"
	args := append([]string{"test", "./" + pkg, goflags.TrimPath, goflags.NoDWARF, "-vet=off", "-run", pattern}, flags...)
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir = checkout
	cmd.Env = slices.Concat(os.Environ(), goflags.RareGC(), []string{"MESH_HISTORY_SHORTEN=no"})
	output, _ := cmd.CombinedOutput()
	return string(output)
}
