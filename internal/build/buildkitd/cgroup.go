package buildkitd

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// cgroup is the parent cgroup of all build steps that one buildkitd runs.
type cgroup struct {
	root string // mount point of cgroup v2, or the directory of v1's hierarchies
	name string
}

// cgroupForStateDir returns the cgroup of the buildkitd whose state is in dir. The cgroup is named after
// dir's device and inode numbers, which are stable across restarts. A name based on the path could collide,
// because daemons in different mount namespaces can use the same path.
func cgroupForStateDir(dir string) (cgroup, error) {
	var stat syscall.Stat_t
	err := syscall.Stat(dir, &stat)
	return cgroup{root: "/sys/fs/cgroup", name: fmt.Sprintf("mesh-buildkit-%x-%x", stat.Dev, stat.Ino)}, err
}

func (c cgroup) isV2() bool {
	_, err := os.Stat(filepath.Join(c.root, "cgroup.controllers"))
	return err == nil
}

// limitProcesses recreates the cgroup with pids.max set to limit. If limit is 0, it only removes the cgroup;
// runc later recreates it without a process limit.
func (c cgroup) limitProcesses(limit int) error {
	c.remove()
	if limit == 0 {
		return nil
	}
	dir := filepath.Join(c.root, "pids", c.name)
	if c.isV2() {
		dir = filepath.Join(c.root, c.name)
		if err := os.WriteFile(filepath.Join(c.root, "cgroup.subtree_control"), []byte("+pids"), 0o644); err != nil {
			return err
		}
	}
	if err := os.Mkdir(dir, 0o755); err != nil && !os.IsExist(err) {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "pids.max"), []byte(strconv.Itoa(limit)), 0o644)
}

// remove deletes the cgroup from every hierarchy, including child cgroups left by killed build steps.
func (c cgroup) remove() {
	parent := filepath.Join(c.root, "*", c.name)
	if c.isV2() {
		parent = filepath.Join(c.root, c.name)
	}
	for _, pattern := range []string{parent + "/buildkit/*", parent + "/buildkit", parent} {
		dirs, _ := filepath.Glob(pattern)
		for _, dir := range dirs {
			_ = syscall.Rmdir(dir) // ignore errors: the glob also matches control files, which Rmdir rejects
		}
	}
}
