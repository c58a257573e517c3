package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The test runs the step-by-step commands in docs/operations/upgrade.md, in a checkout whose upstream has a new commit.
func TestLongDocumentedUpgradeCommands(t *testing.T) {
	l := sharedMesh(t)
	block, err := testenv.CodeBlockFrom("../docs/operations/upgrade.md", "mesh-genesis upgrade --dir $DIR")
	if err != nil {
		t.Fatal(err)
	}
	upstream, checkout := filepath.Join(t.TempDir(), "upstream"), filepath.Join(t.TempDir(), "checkout")
	l.mustRun("git", "clone", "-q", "..", upstream)
	l.mustRun("git", "-C", upstream, "switch", "-qC", "main") // git pull needs a branch, and this checkout may have none
	l.mustRun("git", "clone", "-q", upstream, checkout)
	program := filepath.Join(upstream, "controller/controller.go")
	text, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	changed := strings.Replace(string(text), `"Run the mesh's control plane"`, `"Run the mesh's control plane, later"`, 1)
	if err := os.WriteFile(program, []byte(changed), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := setPostgresPort(upstream); err != nil {
		t.Fatal(err)
	}
	l.mustRun("git", "-C", upstream, "commit", "-q", "--all", "-m", "a later controller")

	caches, err := exec.CommandContext(t.Context(), "go", "env", "GOCACHE", "GOMODCACHE").Output() // reuse the current user's caches
	if err != nil {
		t.Fatal(err)
	}
	compiled, fetched, _ := strings.Cut(strings.TrimSpace(string(caches)), "\n")
	userCache, err := os.UserCacheDir() // holds the compiled buildkitd
	if err != nil {
		t.Fatal(err)
	}
	prepared := fmt.Sprintf("export XDG_CACHE_HOME='%s' GOCACHE='%s' GOMODCACHE='%s' DIR='%s'; cd '%s' && ", userCache, compiled, fetched, shared.dir, checkout)
	before, commands := l.controllerVersion(), 0
	outputs := map[string]string{}
	for line := range strings.Lines("git pull\nmake build\n" + block) {
		commands++
		command, _, _ := strings.Cut(line, " #")
		command = strings.ReplaceAll(strings.TrimSpace(command), "n1", node)
		command = strings.Replace(command, "mesh-genesis", "bin/mesh-genesis", 1)
		out, err := l.tryRun("sh", "-c", prepared+command)
		if err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		outputs[command] += out
	}
	if out := outputs["mesh behind"]; !strings.Contains(out, "controller") {
		t.Errorf("output of the documented mesh behind = %q, want it to list the controller", out)
	}
	if now := l.controllerVersion(); now == before || commands < 10 {
		t.Errorf("ran %d commands, want at least 10; controller version = %s, want a new one", commands, now)
	}
	if _, now := l.hostVersion(); now.State != api.NodeApplied {
		t.Errorf("%s: state = %s, want applied: %s", node, now.State, now.Cause)
	}
	l.mustRun("mesh", "unassign", "host", "--node", node, "-y")
	l.mustRun("mesh", "push", node, "-y")
}
