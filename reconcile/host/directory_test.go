package host_test

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// dataDirectoryAndContainer returns two resources: the directory /srv/data and a container that mounts it.
func (n *node) dataDirectoryAndContainer(owner string) (dir, container schema.Resource) {
	container = n.appContainer("m/db", "run")
	container.Mounts = []schema.Mount{{Source: "/srv/data", Target: "/data"}}
	return schema.Resource{ID: "m/data", Type: schema.TypeDirectory, Path: "/srv/data", Owner: owner}, container
}

func ownerOf(t *testing.T, name string) int {
	t.Helper()
	var stat syscall.Stat_t
	check(t, syscall.Stat(name, &stat))
	return int(stat.Uid)
}

func TestPushKeepsTheOwnerThatAContainerGaveItsDirectory(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.mustApply(n.dataDirectoryAndContainer("1000"))
	check(t, os.Chown(n.localPath("/srv/data"), 999, 999))
	n.mustApply(n.dataDirectoryAndContainer("1000"))
	assertEqual(t, "owner after an unchanged push", ownerOf(t, n.localPath("/srv/data")), 999)
	n.mustApply(n.dataDirectoryAndContainer("70"))
	assertEqual(t, "owner after a declared change", ownerOf(t, n.localPath("/srv/data")), 70)
}

func TestNestedDirectoryFollowsNoLinkOutOfAWritableMount(t *testing.T) {
	t.Parallel()
	n, outside := newNode(t), t.TempDir()
	dir, container := n.dataDirectoryAndContainer("")
	nested := schema.Resource{ID: "m/uploads", Type: schema.TypeDirectory, Path: "/srv/data/uploads", Owner: "1000"}
	n.mustApply(dir, nested, container)
	assertEqual(t, "owner", ownerOf(t, n.localPath(nested.Path)), 1000)
	check(t, os.Remove(n.localPath(nested.Path)))
	check(t, os.Symlink(outside, n.localPath(nested.Path)))

	tree := n.archiveResource("m/tree", "/srv/tree", map[string]string{"v": "1"})
	tree.SyncTo = nested.Path
	n.applyExpecting(host.OutcomeFailed, "symlinks must not point outside", dir, tree, container)
	assertEqual(t, "files outside", listDirectory(t, outside), "")
	nested.Owner = "1001"
	n.applyExpecting(host.OutcomeFailed, "symlinks must not point outside", dir, nested, container)
	assertEqual(t, "owner outside", ownerOf(t, outside), os.Geteuid())
}

func TestSpecialModeBitsAreAppliedAndRepaired(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	file := fileResource("m/tool", "/srv/tool", "text")
	file.Mode = "6750"
	dir := schema.Resource{ID: "m/tmp", Type: schema.TypeDirectory, Path: "/srv/tmp", Mode: "1777"}
	for range 2 {
		n.mustApply(file, dir)
		for _, r := range []schema.Resource{file, dir} {
			var stat syscall.Stat_t
			check(t, syscall.Stat(n.localPath(r.Path), &stat))
			assertEqual(t, "mode of "+r.ID, fmt.Sprintf("%o", stat.Mode&0o7777), r.Mode)
			assertEqual(t, "drift of "+r.ID, n.resourceStatus(r.ID).Drift, "")
			check(t, syscall.Chmod(n.localPath(r.Path), stat.Mode&0o777))
		}
		assertEqual(t, "drift", n.resourceStatus(dir.ID).Drift, "mode is 0777, declared 1777")
	}
}

func TestSpecialModeBitsAreClearedWhenNoLongerDeclared(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	file := fileResource("m/tool", "/srv/tool", "text")
	dir := schema.Resource{ID: "m/shared", Type: schema.TypeDirectory, Path: "/srv/shared"}
	for _, mode := range []string{"6750", "0750"} {
		file.Mode, dir.Mode = mode, mode
		n.mustApply(file, dir)
		for _, r := range []schema.Resource{file, dir} {
			var stat syscall.Stat_t
			check(t, syscall.Stat(n.localPath(r.Path), &stat))
			assertEqual(t, "mode of "+r.ID, fmt.Sprintf("%04o", stat.Mode&0o7777), mode)
		}
	}
}
