package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// BenchmarkPush measures mesh push for one changed setting, until the node reports it as applied. No artifact
// is downloaded.
func BenchmarkPush(b *testing.B) {
	l := sharedMesh(b)
	bare, clone := filepath.Join(shared.repositories, "pushed.git"), b.TempDir()
	module := `{
  "name": "pushed",
  "settings": {"text": {"type": "string", "default": "none"}},
  "resources": [{"id": "file", "type": "file", "path": "/var/lib/mesh/pushed/text", "content": "${text}"}]
}`
	if err := os.WriteFile(filepath.Join(clone, "module.json"), []byte(module), 0o644); err != nil {
		b.Fatal(err)
	}
	l.mustRun("git", "init", "-q", "--bare", "--initial-branch=main", bare)
	l.mustRun("git", "init", "-q", "--initial-branch=main", clone)
	l.mustRun("git", "-C", clone, "add", "--all")
	l.mustRun("git", "-C", clone, "commit", "-q", "-m", "one")
	l.mustRun("git", "-C", clone, "push", "-q", bare, "HEAD:main")
	l.mustRun("mesh", "repo", "add", shared.gitURL+"/pushed.git", "--watch", bare)
	l.waitFor("the module can be built", func() bool { _, err := l.tryRun("mesh", "build", "pushed"); return err == nil })
	l.mustRun("mesh", "assign", "pushed", "--node", node)
	l.mustRun("mesh", "push", node, "-y")

	var took []time.Duration
	for b.Loop() {
		l.mustRun("mesh", "assign", "pushed", "--node", node, "--set", fmt.Sprintf("text=%d", len(took)))
		start := time.Now()
		l.mustRun("mesh", "push", node, "-y")
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	b.ReportMetric(took[len(took)/2].Seconds(), "s-median")
	b.ReportMetric(took[len(took)-1].Seconds(), "s-at-most")
	b.ReportMetric(0, "ns/op")
}
