package appdata

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/subpath"
)

// systemDirectories never belong to one module, even if it mounts them.
var systemDirectories = []string{
	"/bin", "/boot", "/etc", "/home", "/lib", "/root", "/sbin", "/tmp", "/usr", "/usr/bin", "/usr/lib", "/usr/local", "/usr/sbin",
	"/var", "/var/lib", "/var/lib/docker", "/var/log", "/var/tmp",
}

// maxLinks is Linux's limit on the symbolic links in a path.
const maxLinks = 40

// checkReplaceable returns an error if replacing and deleting live would affect more than the module's own data.
func (f fileCopier) checkReplaceable(ctx context.Context, live string) error {
	if slices.Contains(systemDirectories, live) {
		return fmt.Errorf("%s is a system directory, so it cannot be replaced safely; extract its files with restic", live)
	}
	if isMountPoint(live) {
		return fmt.Errorf("%s is a mount point, so it cannot be replaced safely; mount the disk at a parent directory", live)
	}
	if err := checkNoMountBelow(live); err != nil {
		return err
	}
	for module, paths := range f.Machine.PathsByModule() {
		i := slices.IndexFunc(paths, func(path string) bool { return subpath.Within(resolveLinks(path), live) })
		if module == f.Module || i < 0 {
			continue
		}
		if err := f.Machine.CheckNotRunning(ctx, module); err != nil {
			return fmt.Errorf("module %s also uses %s: %w; to replace its data too, run mesh stop %[1]s first", module, paths[i], err)
		}
	}
	return nil
}

// mountEscapes decodes a path in /proc/self/mountinfo.
var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// checkNoMountBelow guards against deleting the contents of another file system, which moves along when dir is renamed.
func checkNoMountBelow(dir string) error {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return fmt.Errorf("list the mount points: %w", err)
	}
	for line := range strings.Lines(string(table)) {
		const mountPointField = 4
		fields := strings.Split(line, " ")
		if len(fields) <= mountPointField {
			continue
		}
		if point := mountEscapes.Replace(fields[mountPointField]); subpath.Within(point, dir) {
			return fmt.Errorf("a file system is mounted at %s, and its contents would be deleted; unmount it first", point)
		}
	}
	return nil
}

// resolveLinks is like [filepath.EvalSymlinks], but also follows a last link whose target is missing, as it is during a
// swap.
func resolveLinks(path string) string {
	path = filepath.Clean(path)
	for range maxLinks {
		dir, err := filepath.EvalSymlinks(filepath.Dir(path))
		if err != nil {
			break
		}
		path = filepath.Join(dir, filepath.Base(path))
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if path = filepath.Clean(target); !filepath.IsAbs(target) {
			path = filepath.Join(dir, target)
		}
	}
	return path
}
