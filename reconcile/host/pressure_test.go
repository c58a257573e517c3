package host_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/schema"
)

// readProcessFile returns a file in /proc of a container's first process.
func (n *node) readProcessFile(id, name string) string {
	n.t.Helper()
	pids := usage.ContainerProcesses(os.DirFS("/"), n.inspectContainer(id).ID)
	if len(pids) == 0 {
		n.t.Fatalf("container %s has no processes", id)
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pids[0], name))
	check(n.t, err)
	return strings.TrimSpace(string(text))
}

func TestLongHostSuspendsTheApplicationThatFillsItsDisk(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.closeHost()
	testenv.Disk(t, n.layout.State, "size=50m")
	var err error
	n.identity, err = host.LoadIdentity(n.layout)
	check(t, err)
	n.config.Protect = true
	n.openHost()
	uploads := schema.Resource{ID: "hog/uploads", Type: schema.TypeDirectory, Path: "/state/uploads"}
	n.mustApply(uploads, n.appContainer("hog/c", "run"), n.appContainer("mesh-redis/c", "run"))
	assertEqual(t, "an application's score", n.readProcessFile("hog/c", "oom_score_adj"), "750")
	assertEqual(t, "a server's score", n.readProcessFile("mesh-redis/c", "oom_score_adj"), "0")

	check(t, os.WriteFile(n.localPath("/state/uploads/old"), make([]byte, 41<<20), 0o600))
	stop := n.runOpenHost()
	defer func() { stop() }()
	awaitDisk := func(text string) {
		testenv.Eventually(t, testenv.Timeout, "the host reports "+text, func() bool {
			status, _ := pressure.FromInventory(n.host.Report(t.Context()).Inventory)
			return slices.ContainsFunc(status.Disks, func(d pressure.Disk) bool { return strings.Contains(d.String(), text) })
		})
	}
	isStopped := func(id string) bool { return strings.Contains(n.readProcessFile(id, "status"), "T (stopped)") }
	awaitDisk("largest: hog (41MiB)")
	check(t, os.WriteFile(n.localPath("/state/uploads/new"), make([]byte, files.FreeSpace(n.layout.State)-256<<10), 0o600))
	awaitDisk("suspended for filling it: hog")
	testenv.Eventually(t, testenv.Timeout, "only hog is stopped", func() bool { return isStopped("hog/c") && !isStopped("mesh-redis/c") })
	if note, err := host.FreeDisk(t.Context(), n.layout); !strings.Contains(note, "no space left") {
		t.Errorf("FreeDisk = %q, %v, want a description of the full disk", note, err)
	}

	stop()
	stop = n.runOpenHost()
	check(t, os.Remove(n.localPath("/state/uploads/old")))
	testenv.Eventually(t, testenv.Timeout, "the next host resumes hog", func() bool { return !isStopped("hog/c") })
}
