package host

import (
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// Layout holds the host's directories.
type Layout struct {
	// Root is a directory that is prepended to every path in a declaration. Empty means "/".
	Root string
	// State is the directory (mode 0700) for keys, declarations, records and logs.
	State string
}

// NewLayout returns a layout that places declared paths under root, and the host's own state in root/state.
// If root is empty, declared paths are used unchanged and the state is in /var/lib/mesh/host.
func NewLayout(root string) Layout {
	if root == "" || root == "/" {
		return Layout{State: "/var/lib/mesh/host"}
	}
	return Layout{Root: filepath.Clean(root), State: filepath.Join(root, "state")}
}

// Path converts a path from a declaration to the actual path on this machine, by prefixing l.Root.
func (l Layout) Path(declared string) string { return l.Root + path.Clean(declared) }

func (l Layout) statePath(elements ...string) string {
	return filepath.Join(append([]string{l.State}, elements...)...)
}

// meshDirectories lists Mesh's own directories. If the host runs with an alternative root directory
// (Layout.Root), paths in these directories are always moved under that root.
var meshDirectories = []string{"/etc/mesh", "/var/lib/mesh", "/run/mesh"}

// pathResolver maps the paths in a declaration to paths on this machine.
type pathResolver struct {
	layout  Layout
	managed []string // declared directories and archives, and the directories of declared files
}

func newPathResolver(layout Layout, resources []schema.Resource) pathResolver {
	p := pathResolver{layout: layout, managed: slices.Clone(meshDirectories)}
	for _, r := range resources {
		switch r.Type {
		case schema.TypeDirectory, schema.TypeArchive:
			p.managed = append(p.managed, path.Clean(r.Path))
		case schema.TypeFile:
			p.managed = append(p.managed, path.Clean(r.Path), path.Dir(path.Clean(r.Path)))
		}
	}
	p.managed = slices.DeleteFunc(p.managed, func(s string) bool { return s == "/" || s == "." })
	return p
}

// resolvePath converts a path declared for a mount, service or env-file to its real location on this machine.
// Paths that the host manages are prefixed with Layout.Root; others are unchanged.
func (p pathResolver) resolvePath(name string) string {
	clean := path.Clean(name)
	if !path.IsAbs(clean) || p.layout.Root == "" {
		return name
	}
	for _, dir := range p.managed {
		if subpath.Within(clean, dir) {
			return p.layout.Path(clean)
		}
	}
	return name
}

// resolveArgument applies resolvePath to a command-line argument of the form "/path" or "--flag=/path".
func (p pathResolver) resolveArgument(arg string) string {
	if strings.HasPrefix(arg, "/") {
		return p.resolvePath(arg)
	}
	if flag, value, found := strings.Cut(arg, "="); found && strings.HasPrefix(value, "/") {
		return flag + "=" + p.resolvePath(value)
	}
	return arg
}
