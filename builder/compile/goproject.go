package compile

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"

	"github.com/mesh-control/mesh/builder/fault"
)

// goProject describes a Go module or workspace. It is derived from the source files, without running the go
// command.
type goProject struct {
	arch     string // GOARCH, for build constraints
	tree     sourceFiles
	local    map[string]string // maps the path of each Go module in the source tree to its directory
	known    []string          // paths of the Go modules listed in go.sum or vendor/
	vendored bool
	workFile string   // path of go.work; empty outside a workspace
	mains    []string // directories of the selected main packages
	warnings []string
}

// loadGoProject reads the Go module in dir. It checks the imports and cgo use of the packages that match
// pattern.
//
// A module in a subdirectory of tree is loaded with the nearest go.work, if any. A module at the root is
// first loaded on its own, and with go.work only if that fails.
func loadGoProject(tree sourceFiles, dir, pattern, arch string, cgo bool) (*goProject, error) {
	workDir, workspace := tree.nearestDirWith(dir, "go.work")
	load := func(read func(*goProject) error) (*goProject, error) {
		p := &goProject{tree: tree, arch: arch, local: map[string]string{}}
		if err := read(p); err != nil {
			return nil, err
		}
		return p, p.checkImportsAndCGO(dir, pattern, cgo)
	}
	if !workspace || dir == "" {
		p, err := load(func(p *goProject) error { return p.loadNearestGoModule(dir) })
		if !workspace || err == nil || errors.Is(err, ErrNeedsCGO) {
			return p, err
		}
	}
	return load(func(p *goProject) error { return p.loadWorkspace(workDir, dir) })
}

func (p *goProject) loadNearestGoModule(dir string) error {
	root, ok := p.tree.nearestDirWith(dir, "go.mod")
	if !ok {
		return fault.Failed(ReasonSource, `run go mod init and commit go.mod, or set "path" to the directory that contains go.mod`, "there is no go.mod")
	}
	if err := p.loadVendoredModules(root); err != nil {
		return err
	}
	return p.loadGoMod(root)
}

// loadWorkspace reads go.work and the Go modules that it lists. A listed module whose files are missing from
// the build is dropped from the workspace. Users therefore need not list unused Go modules under "inputs" in
// module.json.
func (p *goProject) loadWorkspace(root, dir string) error {
	name := path.Join(root, "go.work")
	data, err := p.tree.read(name)
	if err != nil {
		return err
	}
	work, err := modfile.ParseWork(name, data, nil)
	if err != nil {
		return fault.Failed(ReasonSource, "", "%w", err)
	}
	var members []string
	for _, use := range work.Use {
		if member := resolvePath(root, use.Path); p.tree.hasFile(path.Join(member, "go.mod")) {
			members = append(members, member)
		} else if err := work.DropUse(use.Path); err != nil {
			return err
		}
	}
	if own, ok := p.tree.nearestDirWith(dir, "go.mod"); ok && !slices.Contains(members, own) {
		return p.loadNearestGoModule(dir)
	}
	work.Cleanup()
	p.workFile = name
	p.tree.addFile(name, string(modfile.Format(work.Syntax)))
	if err := errors.Join(p.loadVendoredModules(root), p.loadGoSum(name+".sum")); err != nil {
		return err
	}
	for _, member := range members {
		if err := p.loadGoMod(member); err != nil {
			return err
		}
	}
	return p.addReplaceDirectives(name, work.Replace)
}

func (p *goProject) loadGoMod(dir string) error {
	name := path.Join(dir, "go.mod")
	data, err := p.tree.read(name)
	if err != nil {
		return err
	}
	// ParseLax tolerates directives from newer Go versions. It skips replace directives, so those are parsed
	// separately below.
	mod, err := modfile.ParseLax(name, data, nil)
	if err != nil {
		return fault.Failed(ReasonSource, "", "%w", err)
	}
	if mod.Module == nil {
		return fault.Failed(ReasonSource, "run go mod init", "%s has no module directive", name)
	}
	p.local[mod.Module.Mod.Path] = dir
	mod.Syntax.Stmt = slices.DeleteFunc(mod.Syntax.Stmt, func(e modfile.Expr) bool { return !isReplaceDirective(e) })
	if mod, err = modfile.Parse(name, modfile.Format(mod.Syntax), func(_, version string) (string, error) { return version, nil }); err != nil {
		return fault.Failed(ReasonSource, "", "parse replace directives: %w", err)
	}
	if err := p.addReplaceDirectives(name, mod.Replace); err != nil {
		return err
	}
	return p.loadGoSum(path.Join(dir, "go.sum"))
}

func isReplaceDirective(e modfile.Expr) bool {
	switch e := e.(type) {
	case *modfile.Line:
		return e.Token[0] == "replace"
	case *modfile.LineBlock:
		return e.Token[0] == "replace"
	}
	return false
}

// addReplaceDirectives records the replace directives of a go.mod or go.work. It rejects a directive that
// points outside the bundle's source, because Go would then read files from the builder's own machine.
func (p *goProject) addReplaceDirectives(file string, replacements []*modfile.Replace) error {
	if p.vendored {
		return nil
	}
	for _, r := range replacements {
		dir := resolvePath(path.Dir(file), r.New.Path)
		switch {
		case r.New.Version != "":
			p.known = append(p.known, r.Old.Path)
		case path.IsAbs(dir) || strings.HasPrefix(dir+"/", "../") || (strings.HasPrefix(r.New.Path, "..") && !p.tree.hasFileOrDir(dir)):
			return missingInputError(dir, remedyInputs+"; or run go mod vendor and commit vendor/",
				"%s replaces %s by %s, which is outside of the bundle's path", file, r.Old.Path, r.New.Path)
		default:
			p.local[r.Old.Path] = dir
		}
	}
	return nil
}

func (p *goProject) loadGoSum(name string) error {
	data, err := p.tree.read(name)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(data)) {
		if module, _, ok := strings.Cut(line, " "); ok {
			p.known = append(p.known, module)
		}
	}
	return nil
}

func (p *goProject) loadVendoredModules(dir string) error {
	name := path.Join(dir, "vendor/modules.txt")
	data, err := p.tree.read(name)
	if err != nil {
		return err
	}
	// The go command uses vendor/ only if it was created for the current mode: workspace or single module.
	p.vendored = p.tree.hasFile(name) && strings.HasPrefix(string(data), "## workspace") == (p.workFile != "")
	for line := range strings.Lines(string(data)) {
		if words := strings.Fields(line); p.vendored && len(words) > 1 && words[0] == "#" {
			p.known = append(p.known, words[1])
		}
	}
	return nil
}

// localPackageDir returns the directory of an imported package, or "" if its Go module is not part of the
// bundle's source.
func (p *goProject) localPackageDir(imported string) string {
	for _, module := range pathAndAncestors(imported) {
		if dir, ok := p.local[module]; ok {
			return path.Join(dir, imported[len(module):])
		}
	}
	return ""
}

// isDirInLocalModule reports whether the nearest go.mod at or above dir belongs to one of the project's Go
// modules.
func (p *goProject) isDirInLocalModule(dir string) bool {
	root, _ := p.tree.nearestDirWith(dir, "go.mod")
	return slices.Contains(slices.Collect(maps.Values(p.local)), root)
}

// isStdlibOrDependency reports whether an import path belongs to the standard library, or to a module listed
// in go.sum or vendor/.
func (p *goProject) isStdlibOrDependency(imported string) bool {
	host, _, _ := strings.Cut(imported, "/")
	return !strings.Contains(host, ".") || slices.ContainsFunc(pathAndAncestors(imported), func(module string) bool { return slices.Contains(p.known, module) })
}

func (p *goProject) addWarning(format string, args ...any) {
	p.warnings = append(p.warnings, fmt.Sprintf(format, args...))
}
