package appdata

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// newStagedNode returns a node that has downloaded a backup of /srv/app. path is the module's name for that directory.
func newStagedNode(t *testing.T, path string) *node {
	n := newNode(t, t.TempDir(), command.BackupPart{Kind: api.PartPath, Path: path})
	n.write("/srv/app/present", "")
	n.write("/srv/.mesh-restore-run_0/restored/saved", "")
	return n
}

func (n *node) assertExists(name string) {
	n.Helper()
	if _, err := os.Stat(n.Path(name)); err != nil {
		n.Error(err)
	}
}

func TestRestoreSparesAFileSystemMountedBelowThePath(t *testing.T) {
	testenv.RequirePrivileges(t)
	n := newStagedNode(t, "/srv/app")
	mount := func(dir string) {
		n.must(os.Mkdir(n.Path(dir), 0o755))
		n.must(syscall.Mount("tmpfs", n.Path(dir), "tmpfs", 0, "size=1m"))
		n.write(dir+"/photo", "")
	}
	mount("/srv/app/my media")
	n.assertFails(command.RestoreSwap, "is mounted at")
	n.must(syscall.Unmount(n.Path("/srv/app/my media"), 0))

	n.do(command.RestoreSwap)
	const late = "/srv/.mesh-restore-run_0/replaced/late"
	mount(late)
	n.assertFails(command.RestoreCommit, "is mounted at")
	n.assertExists(late + "/photo")
	n.must(syscall.Unmount(n.Path(late), 0))
}

func TestRestoreRefusesAPathThatARunningModuleShares(t *testing.T) {
	n := newStagedNode(t, "/srv/app")
	n.others = map[string][]string{"web": {n.Path("/srv/app/uploads")}}
	n.assertFails(command.RestoreSwap, "run mesh stop web first")
	n.assertExists("/srv/app/present")

	n.others = map[string][]string{"monitor": {n.Path("/srv"), n.Path("/srv/application")}}
	n.do(command.RestoreSwap)
	n.assertExists("/srv/app/saved")
}

func TestSystemDirectoryIsNotReplaceable(t *testing.T) {
	if err := (fileCopier{}).checkReplaceable(t.Context(), "/home"); !strings.Contains(fmt.Sprint(err), "system directory") {
		t.Errorf("error = %v, want a refusal", err)
	}
}

func TestRevertFollowsALinkAfterAnInterruptedSwap(t *testing.T) {
	n := newStagedNode(t, "/link")
	n.must(errors.Join(os.Symlink("srv/app", n.Path("/link")), os.Rename(n.Path("/srv/app"), n.Path("/srv/.mesh-restore-run_0/replaced"))))
	n.do(command.RestoreRevert)
	n.assertExists("/link/present")
}
