//go:build linux

package vm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/vm"
)

// copyName is QEMU's name for both the job that copies the disk and its target.
const copyName = "copy"

// copyDisk writes the disk as it is at this instant to [vm.DiskCopy], while the guest continues to write. The copy is what a
// power failure would leave.
func (m machine) copyDisk(ctx context.Context) (err error) {
	monitor, err := dialQMP(m.runPath(backupSocket))
	if err != nil {
		return err
	}
	defer monitor.Close()
	target := m.dataPath(vm.DiskCopy + vm.Unfinished)
	abortCopy(monitor) // in case an earlier process was killed
	// QEMU is running, so the root disk exists and these are not the only copy of anything.
	if err := errors.Join(os.RemoveAll(target), os.RemoveAll(m.dataPath(vm.DiskCopy))); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			abortCopy(monitor)
			_ = os.Remove(target)
		}
	}()
	if err := m.startCopy(ctx, monitor, target); err != nil {
		return err
	}
	if err := awaitCopy(ctx, monitor); err != nil {
		return err
	}
	if err := monitor.call("blockdev-del", arguments{"node-name": copyName}, nil); err != nil { // flushes the target
		return err
	}
	return m.commit(vm.DiskCopy+vm.Unfinished, vm.DiskCopy)
}

func (m machine) startCopy(ctx context.Context, monitor *qmp, target string) error {
	info, err := inspectDisk(ctx, m.dataPath(vm.Disk))
	if err != nil {
		return err
	}
	// A full file system would also pause the guest.
	if err := files.CheckFreeSpace(m.dataDir, info.Allocated+info.Allocated/10); err != nil {
		return fmt.Errorf("the backup needs a temporary copy of the disk: %w", err)
	}
	if _, err := qemuImage(ctx, "create", "-f", "qcow2", target, strconv.FormatInt(info.Size, 10)); err != nil {
		return err
	}
	node := arguments{"node-name": copyName, "driver": "qcow2", "detect-zeroes": "on", "file": arguments{"driver": "file", "filename": target}}
	if err := monitor.call("blockdev-add", node, nil); err != nil {
		return err
	}
	return monitor.call("blockdev-backup", arguments{"job-id": copyName, "device": rootDrive, "target": copyName, "sync": "full", "auto-dismiss": false}, nil)
}

// awaitCopy waits for the job to end, and dismisses it.
func awaitCopy(ctx context.Context, monitor *qmp) error {
	for {
		var jobs []struct{ Status, Error string }
		switch err := monitor.call("query-jobs", nil, &jobs); {
		case err != nil:
			return err
		case len(jobs) != 1:
			return fmt.Errorf("copy the disk: QEMU has %d jobs, expected 1", len(jobs))
		case jobs[0].Status == "concluded":
			if err = monitor.call("job-dismiss", arguments{"id": copyName}, nil); jobs[0].Error != "" {
				return fmt.Errorf("copy the disk: %s", jobs[0].Error)
			}
			return err
		case !backoff.Sleep(ctx, 100*time.Millisecond):
			return ctx.Err()
		}
	}
}

// abortCopy removes the job and its target from QEMU. Each step fails harmlessly if there is nothing to remove.
func abortCopy(monitor *qmp) {
	ctx, cancel := context.WithTimeout(context.Background(), qmpTimeout)
	defer cancel()
	_ = monitor.call("job-cancel", arguments{"id": copyName}, nil)
	_ = awaitCopy(ctx, monitor)
	_ = monitor.call("blockdev-del", arguments{"node-name": copyName}, nil)
}
