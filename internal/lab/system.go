package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
)

// configureSystem records Config.System and Config.Shared for machine.sh. An unset field keeps the lab's
// earlier value.
func (l *Lab) configureSystem(c Config) error {
	for _, dir := range c.Shared {
		if !filepath.IsAbs(dir) || strings.ContainsAny(dir, " \t\n") {
			return fmt.Errorf("share directory %q with the lab: use an absolute path without spaces", dir)
		}
	}
	if len(c.Shared) > 0 {
		if err := os.WriteFile(filepath.Join(l.dir, "shared"), []byte(strings.Join(c.Shared, "\n")), 0o600); err != nil {
			return err
		}
	}
	if c.System == "" {
		return nil
	}
	return l.SetSystem(c.System)
}

// SetSystem replaces [Config.System]. Each machine uses the new system from its next boot and keeps the files
// that it has written, as in a distribution upgrade.
func (l *Lab) SetSystem(root string) error {
	root, err := filepath.Abs(root)
	if err != nil {
		return err
	}
	if !files.Exists(filepath.Join(root, "usr/bin/sh")) {
		return fmt.Errorf("directory %s is not a root file system: it has no usr/bin/sh", root)
	}
	link := filepath.Join(l.dir, "system")
	if err := os.Remove(link); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.Symlink(root, link)
}
