package project

import (
	"cmp"
	"context"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/schema"
)

// reviewOverride explains that the override file of a new module is left out. If the module has no route, its main service gets
// the routes that it would have with that file, and the result is true. The file often opens further services for debugging,
// which stay private.
func (p *proposal) reviewOverride(ctx context.Context, source Source, module *schema.Module, expansion *composefile.Expansion, o Options) bool {
	main := module.Compose.Files[0]
	found := composefile.FindOverride(filepath.Join(o.Dir, main))
	if found == "" {
		return false
	}
	name := path.Join(path.Dir(main), filepath.Base(found))
	if isUploaded(source, name) {
		p.Notes = append(p.Notes, name+" is left out, as it is usually for development; to use it, add it to compose.files in module.json")
	} else {
		p.Notes = append(p.Notes, name+" is left out, as it is not uploaded")
	}
	if schema.HasRoutes(expansion.Module.Resources) || expansion.AwaitsProtection {
		return false
	}
	merged, err := proposeWithOverride(ctx, source, *module, name, o)
	if err != nil {
		p.addDecision("cannot read the ports of %s: %v", name, err)
		return false
	}
	for _, service := range slices.Sorted(maps.Keys(merged.Routes)) {
		isMain := cmp.Or(merged.Primary, service) == service && len(merged.Routes[service]) > 0
		if isMain && slices.Contains(expansion.Services, composefile.ServiceID(service)) {
			module.Compose.Routes[service] = merged.Routes[service]
			p.addDecision("port %d of %s is taken from %s; if it listens on another in production, name that with %s",
				merged.Routes[service][0].Port, service, name, o.Label(schema.OptionPort))
			return true
		}
	}
	return false
}

func isUploaded(source Source, name string) bool {
	_, _, err := source.Tree().Stat(path.Join(source.Path(), name))
	return err == nil
}

// proposeWithOverride returns the settings that a module would get with an override file, which git may ignore.
func proposeWithOverride(ctx context.Context, source Source, module schema.Module, name string, o Options) (*schema.Compose, error) {
	tree := source.Tree()
	if !isUploaded(source, name) {
		content, err := readOwnFile(o.Dir, name)
		if err != nil {
			return nil, err
		}
		tree = treeWithFile{Tree: tree, name: path.Join(source.Path(), name), content: content}
	}
	module.Compose = &schema.Compose{Files: []string{module.Compose.Files[0], name}, Variables: module.Compose.Variables}
	_, err := composefile.Propose(ctx, tree, source.Path(), &module, composefile.Hints{GuessRoutes: true, Variables: o.Variables})
	return module.Compose, err
}

// readOwnFile refuses a link that leads out of the project's directory.
func readOwnFile(dir, name string) ([]byte, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	if _, err := root.Stat(name); err != nil {
		return nil, err
	}
	return input.ReadFile(filepath.Join(dir, name), schema.MaxContainerFile)
}

// treeWithFile adds a file that can be read by its name.
type treeWithFile struct {
	composefile.Tree
	name    string
	content []byte
}

// Stat implements [composefile.Tree].
func (t treeWithFile) Stat(name string) (fs.FileMode, int64, error) {
	if name == t.name {
		return 0, int64(len(t.content)), nil
	}
	return t.Tree.Stat(name)
}

// Read implements [composefile.Tree].
func (t treeWithFile) Read(name string) ([]byte, error) {
	if name == t.name {
		return t.content, nil
	}
	return t.Tree.Read(name)
}
