package appdata

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// vmOfVolume returns the VM whose disk is in the part, which is at path.
func (f fileCopier) vmOfVolume(path string) (resource string, found bool) {
	id, namedLikeVM := vm.OwnerOfVolume(f.part.Name)
	hasDisk := exists(filepath.Join(path, vm.Disk)) || exists(filepath.Join(path, vm.DiskCopy))
	return f.Module + "/" + id, f.part.Kind == api.PartVolume && namedLikeVM && hasDisk
}

// backUpVM saves a copy of a running guest's disk, or the disk itself if the VM is stopped. A disk that changes while it is
// read would be corrupt.
func (f fileCopier) backUpVM(ctx context.Context, resource, dir string) (restic.Summary, error) {
	saved, skipped := vm.DiskCopy, vm.Disk
	switch err := f.Machine.Exec(ctx, resource, []string{vm.Program, vm.CommandCopyDisk}, nil, io.Discard); {
	case err == nil:
		defer os.Remove(filepath.Join(dir, vm.DiskCopy))
	case command.ReasonOf(err) != command.NotRunning:
		return restic.Summary{}, fmt.Errorf("copy the disk of the running VM: %w", err)
	case exists(filepath.Join(dir, vm.Disk)): // otherwise the VM has not run since a restore
		saved, skipped = skipped, saved
	}
	before, err := os.Lstat(filepath.Join(dir, saved))
	if err != nil {
		return restic.Summary{}, err
	}
	summary, err := f.store.BackUpPath(ctx, f.labels(), dir, skipped, "*.qcow2"+vm.Unfinished)
	if err != nil {
		return summary, err
	}
	if after, err := os.Lstat(filepath.Join(dir, saved)); err != nil || !after.ModTime().Equal(before.ModTime()) {
		return restic.Summary{}, errors.New("the VM started while its disk was being read; run the backup again")
	}
	return summary, nil
}
