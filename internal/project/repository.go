package project

import (
	"context"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// ProposeRepository proposes a module that follows a git URL. o.Dir holds a copy of the repository's files.
func ProposeRepository(ctx context.Context, o Options, in inspection.Request) (*schema.Proposal, error) {
	parsed, err := giturl.Parse(in.Repository)
	if err != nil {
		return nil, usageError("%v", err)
	}
	var committed bool
	if o.Dir, committed, err = chooseModuleDirectory(o); err != nil {
		return nil, err
	}
	kept := map[string][]byte{}
	if !committed {
		if kept, err = restoreFiles(o.Dir, in.Stored); err != nil {
			return nil, err
		}
	}
	p, err := propose(ctx, o, strings.TrimSuffix(path.Base(parsed.Path), ".git"))
	if err != nil {
		return nil, err
	}
	if committed && len(p.Files) > 0 {
		return nil, usageError("%s, %s and %s cannot change the repository's own module.json; commit the change instead",
			o.Label(schema.OptionPort), o.Label(schema.OptionHost), o.Label(schema.OptionWith))
	}
	maps.Copy(kept, p.Files)
	p.Files = kept
	return &p.Proposal, nil
}

// chooseModuleDirectory returns the directory of the repository's module, or o.Dir if the repository has none.
func chooseModuleDirectory(o Options) (dir string, committed bool, _ error) {
	root, name := o.Dir, o.Name
	dirs := map[string]string{} // by module
	err := filepath.WalkDir(root, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Name() != ModuleFile {
			return err
		}
		text, _ := buildrules.ReadFile(file) // other programs use this file name too
		if module, err := schema.ParseModule(file, text); err == nil {
			dirs[module.Name] = filepath.Dir(file)
		}
		return nil
	})
	names := slices.Sorted(maps.Keys(dirs))
	switch {
	case dirs[name] != "":
		return dirs[name], true, err
	case fileExists(filepath.Join(root, ModuleFile)):
		return root, true, err
	case len(names) == 0:
		return root, false, err
	case len(names) == 1 && name == "":
		return dirs[names[0]], true, err
	}
	return "", false, invalidOption(schema.OptionName, "choose one of the repository's modules with %s: %s", o.Label(schema.OptionName), strings.Join(names, ", "))
}
