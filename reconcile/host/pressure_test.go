package host_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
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

func TestHostDeletesSpareRestorePointsOfAFullDiskAndReportsThem(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	n.closeHost()
	testenv.Disk(t, n.layout.State, "size=130m") // a point must leave 100 MB free
	var err error
	n.identity, err = host.LoadIdentity(n.layout)
	check(t, err)
	n.config.Protect = true
	n.openHost()
	n.mustApply(schema.Resource{ID: "shop/files", Type: schema.TypeDirectory, Path: "/srv/files"})
	for deploy := range 2 {
		content := make([]byte, 4<<20)
		rand.Read(content)
		check(t, os.WriteFile(n.localPath("/srv/files/changing"), content, 0o600))
		n.runOnDeployPoint(command.BackupSave, deploy, api.BackupPart{Kind: api.PartPath, Name: "/srv/files"})
	}

	check(t, os.WriteFile(filepath.Join(n.layout.State, "filler"), make([]byte, files.FreeSpace(n.layout.State)-512<<10), 0o600))
	defer n.runOpenHost()()
	eventually(t, "the host reports that the older point is gone", func() bool {
		status, _ := pressure.FromInventory(n.host.Report(t.Context()).Inventory)
		return slices.Equal(status.EvictedPoints, []string{"0"})
	})
	assertEqual(t, "remaining points", listDirectory(t, appdata.PointsPath(n.layout.State)), "shop.1")
}
