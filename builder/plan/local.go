package plan

import (
	"cmp"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/schema"
)

// Local returns a [Module] whose files are read from a directory on disk, omitting the files that git
// ignores.
func Local(dir string, module *schema.Module) (Module, error) {
	if len(module.Inputs) == 0 {
		files, err := Directory(dir)
		return Module{Module: module, Files: files}, err
	}
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return Module{}, err
	}
	// Find the repository root. If there is no .git, use the nearest parent directory that contains the first
	// path in "inputs".
	root := cmp.Or(buildrules.FindUpwards(dir, ".git"), buildrules.FindUpwards(filepath.Dir(dir), module.Inputs[0]), dir)
	relative, err := filepath.Rel(root, dir)
	if err != nil {
		return Module{}, err
	}
	files := &directory{root: root, names: map[string]bool{}}
	m := Module{Module: module, Files: files, Path: joinRepoPath(filepath.ToSlash(relative))}
	for _, name := range m.sourceRoots() {
		if err := files.addPath(name); err != nil {
			return Module{}, err
		}
	}
	return m, nil
}
