package plan

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// Local is like [LocalContext], but cannot be cancelled.
func Local(dir string, module *schema.Module) (Module, error) {
	return LocalContext(context.Background(), dir, module)
}

// LocalContext returns a [Module] whose files are read from a directory on disk, omitting the files that git
// ignores.
func LocalContext(ctx context.Context, dir string, module *schema.Module) (Module, error) {
	if len(module.Inputs) == 0 {
		files, err := DirectoryContext(ctx, dir)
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
	files := newDirectory()
	m := Module{Module: module, Files: files, Path: joinRepoPath(filepath.ToSlash(relative))}
	for _, name := range m.sourceRoots() {
		if err := files.addPath(ctx, root, name); err != nil {
			return Module{}, err
		}
	}
	return m, nil
}

const remedySubmodule = "git submodule update --init --recursive"

var errAbsentSubmodule = errors.New("not checked out")

// absentSubmoduleError returns an error if the missing path name is in a submodule that is not checked out, or contains
// one. Only a [Local] module can have such a submodule, because a build fetches them.
func (m Module) absentSubmoduleError(name string) error {
	if d, local := m.Files.(*directory); local {
		for _, submodule := range d.absentSubmodules {
			if subpath.WithinRelative(name, submodule) || subpath.WithinRelative(submodule, name) {
				return fault.Failed(ReasonInvalidModule, remedySubmodule, "submodule %s is %w", submodule, errAbsentSubmodule)
			}
		}
	}
	return nil
}
