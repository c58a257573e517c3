//go:build linux

package vm

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strconv"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/vm"
)

const (
	uefiCode      = "/usr/share/OVMF/OVMF_CODE_4M.fd"
	uefiTemplate  = "/usr/share/OVMF/OVMF_VARS_4M.fd"
	uefiVariables = "uefi.fd" // in the data directory
)

func (m machine) prepareDisks(ctx context.Context, config vm.Config) error {
	if err := m.prepareRoot(ctx, config); err != nil {
		return fmt.Errorf("prepare the root disk: %w", err)
	}
	variables := m.dataPath(uefiVariables)
	if !config.UEFI || (config.Persistent && exists(variables)) {
		return nil
	}
	template, err := os.ReadFile(uefiTemplate)
	if err == nil {
		err = os.WriteFile(variables+vm.Unfinished, template, 0o600)
	}
	if err != nil {
		return fmt.Errorf("prepare the UEFI variables: %w", err)
	}
	return m.commit(uefiVariables+vm.Unfinished, uefiVariables)
}

// prepareRoot never replaces or shrinks a persistent disk. It always names the image's format, because a raw disk whose
// content looks like qcow2 could otherwise refer to other files.
func (m machine) prepareRoot(ctx context.Context, config vm.Config) (err error) {
	root := m.dataPath(vm.Disk)
	switch {
	case !config.Persistent:
		_, err = qemuImage(ctx, "create", "-f", "qcow2", "-F", config.Format, "-b", config.Image, root)
	case exists(root):
		_ = os.Remove(m.dataPath(vm.DiskCopy + vm.Unfinished)) // left by an interrupted backup
	case exists(m.dataPath(vm.DiskCopy)):
		m.logf("using the disk from a backup")
		err = m.commit(vm.DiskCopy, vm.Disk)
	default:
		m.logf("copying %s to the persistent disk", config.Image)
		if _, err = qemuImage(ctx, "convert", "-f", config.Format, "-O", "qcow2", config.Image, root+vm.Unfinished); err == nil {
			err = m.commit(vm.Disk+vm.Unfinished, vm.Disk)
		}
	}
	if err != nil || config.Disk == 0 {
		return err
	}
	switch info, err := inspectDisk(ctx, root); {
	case err != nil:
		return err
	case info.Size > config.Disk:
		m.logf("the disk keeps its %d bytes, because it cannot shrink to %d", info.Size, config.Disk)
	case info.Size < config.Disk:
		_, err = qemuImage(ctx, "resize", "-f", "qcow2", root, strconv.FormatInt(config.Disk, 10))
		return err
	}
	return nil
}

// commit durably renames a file in the data directory.
func (m machine) commit(from, to string) error {
	file, err := os.Open(m.dataPath(from))
	if err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(m.dataPath(from), m.dataPath(to)); err != nil {
		return err
	}
	return files.SyncDirectory(m.dataDir)
}

type diskInfo struct {
	Size      int64 `json:"virtual-size"`
	Allocated int64 `json:"actual-size"`
}

func inspectDisk(ctx context.Context, path string) (info diskInfo, _ error) {
	output, err := qemuImage(ctx, "info", "--force-share", "--output=json", "-f", "qcow2", path)
	if err == nil {
		err = json.Unmarshal(output, &info)
	}
	return info, err
}

func qemuImage(ctx context.Context, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "qemu-img", args...)
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("qemu-img %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return output, nil
}

// exists assumes that a file exists if it cannot be checked, so that no disk is replaced on a guess.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
