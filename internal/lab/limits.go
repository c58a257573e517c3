package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/mesh-control/mesh/internal/files"
)

// JoinMemoryLimit is a shell command that puts the shell and its future children under the machine's memory limit.
const JoinMemoryLimit = "echo $$ >/run/lab-cgroup"

// environment lets a host hold a disk reserve and act on shortages only if the machine has its own disk and memory.
func (m *Machine) environment() []string {
	if files.Exists(filepath.Join(m.dir, "disk")) {
		return machineEnvironment()
	}
	return append(machineEnvironment(), "MESH_HOST_PROTECT=off")
}

// Limit reboots a new machine as a small one. /srv, /tmp, /var/tmp and the engine's data then share an empty ext4 file system of
// the given size. The memory limit covers the containers and everything that starts at boot, but not BuildKit's steps.
func (m *Machine) Limit(ctx context.Context, diskBytes, memoryBytes int64) error {
	disk := filepath.Join(m.dir, "disk")
	err := errors.Join(m.Kill(), os.WriteFile(disk, nil, 0o600), os.Truncate(disk, diskBytes),
		os.WriteFile(filepath.Join(m.dir, "memory"), []byte(strconv.FormatInt(memoryBytes, 10)), 0o600))
	if err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "mkfs.ext4", "-q", disk).CombinedOutput(); err != nil {
		return fmt.Errorf("create the disk of machine %s: %w: %s", m.Name, err, out)
	}
	return m.Start(ctx)
}
