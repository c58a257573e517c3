package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The page for operators, word for word, in a checkout to which somebody brings a change.
func TestTheUpgradePageIsWalked(t *testing.T) {
	l := theMesh(t)
	blocks, err := testenv.Blocks("../docs/operations/upgrade.md")
	if err != nil {
		t.Fatal(err)
	}
	upstream, checkout := filepath.Join(t.TempDir(), "upstream"), filepath.Join(t.TempDir(), "checkout")
	l.command("git", "clone", "-q", "..", upstream)
	l.command("git", "clone", "-q", upstream, checkout)
	program := filepath.Join(upstream, "controller/controller.go")
	text, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(program, []byte(strings.Replace(string(text), `"The mesh's control plane"`, `"The mesh's control plane, later"`, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	l.command("git", "-C", upstream, "commit", "-q", "--all", "-m", "a later controller")

	caches, err := exec.CommandContext(t.Context(), "go", "env", "GOCACHE", "GOMODCACHE").Output() // of whoever runs the tests
	if err != nil {
		t.Fatal(err)
	}
	compiled, fetched, _ := strings.Cut(strings.TrimSpace(string(caches)), "\n")
	userCache, err := os.UserCacheDir() // holds the compiled buildkitd
	if err != nil {
		t.Fatal(err)
	}
	prepared := fmt.Sprintf("export XDG_CACHE_HOME='%s' GOCACHE='%s' GOMODCACHE='%s' DIR='%s'; cd '%s' && ", userCache, compiled, fetched, raised.dir, checkout)
	before, walked := l.version(), 0
	for command := range strings.Lines(strings.Join(blocks, "")) {
		walked++
		command = strings.ReplaceAll(strings.TrimSpace(command), "n1", node)
		out, err := l.try("sh", "-c", prepared+command)
		if err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		if strings.HasPrefix(command, "mesh behind ") && strings.Contains(command, "modules whose") && !strings.Contains(out, "controller") {
			t.Errorf("%s does not name the controller:\n%s", command, out)
		}
	}
	if now := l.version(); now == before || walked < 10 {
		t.Errorf("after %d commands the controller is of %s, as before", walked, now)
	}
	if _, now := l.hostVersion(); now.State != api.NodeApplied {
		t.Errorf("%s is %s: %s", node, now.State, now.Cause)
	}
	l.command("mesh", "unassign", "host", "--node", node, "-y")
	l.command("mesh", "push", node, "-y")
}
