package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// hostVersion returns the version that the host reports, and the node's status.
func (l testMesh) hostVersion() (version string, status api.Node) {
	l.t.Helper()
	var shown api.NodeShowOut
	l.runMeshJSON(&shown, "node", "show", node)
	return shown.Node.Host, shown.Node
}

// Deploying the "host" module upgrades the mesh-host agent without restarting containers or services. If the
// new agent crashes, the previous one is restored.
func TestLongHostUpgradeAndRollback(t *testing.T) {
	l := sharedMesh(t)
	s := l.cloneSource()
	if len(l.modulesBehind()) > 0 {
		l.mustRun("mesh", "build", "--behind")
	}
	l.mustRun("mesh", "push", node, "-y") // an earlier test may have left a provider that is no longer needed
	running := func() string {
		return l.mustRun("docker", "ps", "-q", "--no-trunc", "--filter", "label=mesh.node="+node) +
			l.mustRun("sh", "-c", "grep -h '\"pid\"' "+filepath.Join(shared.dir, "node/state/services/*.json"))
	}
	installed, _ := l.hostVersion()
	before := running()
	l.mustRun("mesh", "assign", "host", "--node", node)
	l.mustRun("mesh", "push", node, "-y")
	first, status := l.hostVersion()
	if first == installed || status.State != api.NodeApplied {
		t.Fatalf("%s: host = %s, state = %s (%s); want a new version, applied", node, first, status.State, status.Cause)
	}

	s.insertAfter("host/cmd/mesh-host/main.go", "func main() {\n", "\tif len(os.Args) > 1 && os.Args[1] == \"run\" {\n\t\tpanic(\"this host crashes\")\n\t}\n")
	s.commitAndExpectOutdatedModules("host: crash on start", "host")
	l.mustRun("mesh", "build", "--behind")
	if out, err := l.tryRun("mesh", "push", "--behind", "-y"); err == nil || !strings.Contains(out, api.NodeRolledBack) {
		t.Errorf("push of a crashing host: err = %v, want a rollback\n%s", err, out)
	}
	history := l.mustRun("mesh", "history", "host")
	if version, _ := l.hostVersion(); version != first || !strings.Contains(history, "it exited before sending its first report") {
		t.Errorf("%s: host = %s, want %s; history = %q, want an early exit", node, version, first, history)
	}

	s.mustRun("git", "-C", s.dir, "revert", "--no-edit", "HEAD")
	s.insertAfter("host/cmd/mesh-host/main.go", "func main() {\n", "\t_ = \"corrected\"\n")
	commit := s.commitAndExpectOutdatedModules("host: corrected", "host")
	l.mustRun("mesh", "build", "--behind")
	l.mustRun("mesh", "push", "--behind", "-y")
	if version, _ := l.hostVersion(); version != commit {
		t.Errorf("%s: host = %s, want %s", node, version, commit)
	}
	if out := l.mustRun("mesh", "node", "ls"); !strings.Contains(out, commit[:12]) {
		t.Errorf("mesh node ls does not show the host version:\n%s", out)
	}

	l.mustRun("mesh", "unassign", "host", "--node", node, "-y")
	l.mustRun("mesh", "push", node, "-y")
	if version, _ := l.hostVersion(); version != installed {
		t.Errorf("%s after unassign: host = %s, want the installed %s", node, version, installed)
	}
	if after := running(); after != before {
		t.Errorf("containers or services were restarted:\n%s\nbefore:\n%s", after, before)
	}
}
