package buildkitd

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLimitProcessesFollowsTheCgroupLayout(t *testing.T) {
	t.Parallel()
	for marker, files := range map[string]map[string]string{
		"pids":               {"pids/steps/pids.max": "100"},
		"cgroup.controllers": {"steps/pids.max": "100", "cgroup.subtree_control": "+pids"},
	} {
		group := cgroup{root: t.TempDir(), name: "steps"}
		if err := os.Mkdir(filepath.Join(group.root, marker), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := group.limitProcesses(100); err != nil {
			t.Fatal(err)
		}
		for file, want := range files {
			if got, err := os.ReadFile(filepath.Join(group.root, file)); string(got) != want {
				t.Errorf("%s = %q, %v, want %q", file, got, err, want)
			}
		}
	}
}
