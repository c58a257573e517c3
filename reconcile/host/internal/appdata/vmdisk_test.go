package appdata

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// vmNode is a node on which a function replaces mesh-vm.
type vmNode struct {
	*node
	copyDisk func() error
}

func (n vmNode) Exec(context.Context, string, []string, io.Reader, io.Writer) error {
	return n.copyDisk()
}

func TestVMBackupNeverReadsAChangingDisk(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	const dir = "/volumes/vm.vm"
	n := newNode(t, t.TempDir(), command.BackupPart{Kind: api.PartVolume, Name: "vm.vm"})
	n.do(command.BackupPrepare)
	stopped := func() error { return command.Refuse(command.NotRunning, "stopped") }
	running := func() error {
		n.write(dir+"/backup.qcow2", "copy")
		return nil
	}
	wantRestored := func(copyDisk func() error, want string) {
		t.Helper()
		n.runner.Machine = vmNode{n, copyDisk}
		n.do(command.BackupSave, command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
		if got := n.list(dir); got != want {
			t.Errorf("restored volume = %q, want %q", got, want)
		}
	}
	for _, name := range []string{"root.qcow2", "backup.qcow2", "backup.qcow2.new", "uefi.fd"} {
		n.write(dir+"/"+name, "data")
	}
	n.must(os.Chmod(n.Path(dir), 0o700))
	wantRestored(stopped, "700 root.qcow2 uefi.fd")
	wantRestored(running, "700 backup.qcow2 uefi.fd")
	wantRestored(stopped, "700 backup.qcow2 uefi.fd")

	n.runner.Machine = vmNode{n, func() error { return errors.New("no space") }}
	n.assertFails(command.BackupSave, "copy the disk of the running VM: no space")

	n.runner.Machine = vmNode{n, stopped}
	done := make(chan struct{})
	defer close(done)
	go func() { // the guest, which has started since
		for {
			select {
			case <-done:
				return
			case now := <-time.After(time.Millisecond):
				os.Chtimes(n.Path(dir+"/backup.qcow2"), now, now)
			}
		}
	}()
	n.assertFails(command.BackupSave, "the VM started while its disk was being read")
}
