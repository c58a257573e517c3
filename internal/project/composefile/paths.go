package composefile

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// moduleRoot returns the closest common directory of the Compose file and the local paths that it references.
// Those paths are build contexts, Dockerfiles, configs and mounted project files. Paths outside the
// repository are skipped; they are reported when builds and mounts are converted.
func (c *converter) moduleRoot() string {
	root := c.dir
	for _, name := range c.referencedLocalPaths() {
		parent := root
		for !isWithinDir(realPath(name), parent) {
			parent = filepath.Dir(parent)
		}
		if parent != "/" && (c.repository == "" || isWithinDir(parent, string(c.repository))) {
			root = parent
		}
	}
	return root
}

// chooseModuleDir returns the directory for module.json, and adds a warning if it is not composeDir.
func (c *converter) chooseModuleDir(composeDir string) string {
	if c.root == c.dir {
		return composeDir
	}
	c.addWarning("module.json", "belongs in %s, because the project uses files outside the Compose file's directory", c.root)
	return c.root
}

func (c *converter) referencedLocalPaths() []string {
	var list []string
	for _, s := range c.services {
		if b := c.serviceThatBuildsImage(s).Build; b != nil {
			list = append(list, b.Context, absolutePath(b.Context, b.Dockerfile))
		}
		for _, config := range s.Configs {
			list = append(list, c.Configs[config.Source].File)
		}
		for _, v := range s.Volumes {
			if slices.Contains(c.parentPaths, v.Source) || (c.repository != "" && isWithinDir(v.Source, string(c.repository))) {
				list = append(list, v.Source)
			}
		}
	}
	return slices.DeleteFunc(list, func(name string) bool { return !filepath.IsAbs(name) })
}

// moduleRelativePath makes a path relative to the module's directory. It returns false if the path is outside
// that directory after resolving symbolic links.
func (c *converter) moduleRelativePath(path string) (string, bool) {
	if c.source != nil {
		return c.source.relativePath(path)
	}
	relative, err := filepath.Rel(c.root, realPath(path))
	return filepath.ToSlash(relative), err == nil && filepath.IsLocal(relative)
}

// isWithinDir reports whether path is dir or is inside dir.
func isWithinDir(path, dir string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}

// realPath resolves the symbolic links in a path. If that fails, it returns the cleaned path.
func realPath(name string) string {
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		return resolved
	}
	return filepath.Clean(name)
}

func absolutePath(dir, name string) string {
	if filepath.IsAbs(name) || strings.HasPrefix(name, "/") {
		return name
	}
	if strings.HasPrefix(dir, mountPoint) { // a tree's paths have slashes on Windows too
		return filepath.ToSlash(filepath.Join(dir, name))
	}
	return filepath.Join(dir, name)
}

// displayPath returns a path for use in messages: relative if it is inside the working directory, and
// otherwise unchanged.
func displayPath(name string) string {
	if dir, err := os.Getwd(); err == nil {
		return strings.TrimPrefix(name, realPath(dir)+"/")
	}
	return name
}

func isDirectory(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

func isRegularFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}
