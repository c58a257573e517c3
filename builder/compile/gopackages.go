package compile

import (
	"bytes"
	"errors"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// ErrNeedsCGO is wrapped by the error for a Go program that does not compile without cgo.
var ErrNeedsCGO = errors.New("cgo is off")

const remedyCGO = `set "cgo": true on the bundle`

// goPackage describes the Go files in one directory that match the build constraints.
type goPackage struct {
	name       string
	imports    []string
	plain, cgo []string // plain: files that get compiled; cgo: files skipped because cgo is off
	opaque     bool     // some files are symlinks or do not parse, so checks are left to the compiler
}

// goFilesByDirectory lists the tree's non-test Go files by directory.
func goFilesByDirectory(tree sourceFiles) map[string][]string {
	dirs := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		if strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			dirs[path.Dir(name)] = append(dirs[path.Dir(name)], name)
		}
	}
	return dirs
}

func readGoPackage(tree sourceFiles, arch string, files []string, cgo bool) goPackage {
	var pkg goPackage
	for _, name := range files {
		data, err := tree.read(name)
		if err != nil || tree[name].Kind == archive.Link {
			pkg.opaque = true
			continue
		}
		target := build.Context{
			GOOS: "linux", GOARCH: arch, Compiler: "gc", CgoEnabled: cgo, ReleaseTags: build.Default.ReleaseTags,
			OpenFile: func(string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil },
		}
		if selected, err := target.MatchFile(path.Split(name)); err == nil && !selected {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, data, parser.ImportsOnly)
		if err != nil {
			pkg.opaque = true
			continue
		}
		pkg.name = file.Name.Name
		var imports []string
		for _, spec := range file.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			imports = append(imports, imported)
		}
		if !cgo && slices.Contains(imports, "C") {
			pkg.cgo = append(pkg.cgo, name)
			continue
		}
		pkg.plain, pkg.imports = append(pkg.plain, name), append(pkg.imports, imports...)
	}
	return pkg
}

// GoPrograms returns the main packages among the files, as "." or "./cmd/x".
func GoPrograms(files []archive.Entry) []string {
	tree := newSourceFiles(files)
	var mains []string
	for dir, names := range goFilesByDirectory(tree) {
		if !isExcludedFromGoWildcard(dir) && readGoPackage(tree, runtime.GOARCH, names, true).name == "main" {
			mains = append(mains, relativeGoPackagePattern(dir))
		}
	}
	slices.Sort(mains)
	return mains
}

// isExcludedFromGoWildcard reports whether the pattern "./..." leaves out a directory.
func isExcludedFromGoWildcard(dir string) bool {
	return slices.ContainsFunc(strings.Split(dir, "/"), func(part string) bool {
		return part == "vendor" || part == "testdata" || strings.HasPrefix(part, "_") || (part != "." && strings.HasPrefix(part, "."))
	})
}

// checkImportsAndCGO checks every package imported by the main packages that match pattern. It fails if a
// package is unavailable, or if one needs cgo and cgo is disabled.
func (p *goProject) checkImportsAndCGO(dir, pattern string, cgo bool) error {
	files := goFilesByDirectory(p.tree)
	if err := p.recordMainPackages(files, dir, pattern, cgo); err != nil {
		return err
	}
	seen := map[string]bool{}
	for queue := slices.Clone(p.mains); len(queue) > 0; queue = queue[1:] {
		pkg := readGoPackage(p.tree, p.arch, files[queue[0]], cgo)
		if err := p.checkCompilesWithoutCGO(pkg); err != nil {
			return err
		}
		for _, imported := range pkg.imports {
			if seen[imported] {
				continue
			}
			seen[imported] = true
			switch local := p.localPackageDir(imported); {
			case len(files[local]) > 0 && p.isDirInLocalModule(local):
				queue = append(queue, local)
			case !p.isStdlibOrDependency(imported) && !slices.ContainsFunc(pathAndAncestors(local), p.tree.hasFile): // a file on the path may be a symlink to the package
				return missingInputError("", `run go mod tidy and commit go.sum; for a workspace, add go.work and the module's directory to "inputs"`,
					"package %s imports %s, which is neither in the bundle's source nor listed in go.sum", relativeGoPackagePattern(queue[0]), imported)
			case !cgo && slices.Contains(SQLiteDrivers(), imported):
				p.addWarning("%s compiles without cgo but fails at run time; %s", imported, remedyCGO)
			}
		}
	}
	return nil
}

// SQLiteDrivers lists the common packages that link SQLite. They compile without cgo, but then fail at run time.
func SQLiteDrivers() []string { return buildrules.SQLiteDrivers() }

func (p *goProject) recordMainPackages(files map[string][]string, dir, pattern string, cgo bool) error {
	root, recursive := strings.CutSuffix(pattern, "/...")
	if strings.Contains(root, "...") {
		return nil // only a trailing "/..." is checked here; other wildcards are left to the go command
	}
	root = path.Join(dir, root)
	if !recursive && (!p.tree.hasFileOrDir(root) || (pattern != "." && !p.isDirInLocalModule(root))) {
		return fault.Failed(ReasonSource, remedyMain, "there is no package %s", pattern)
	}
	module, inModule := p.tree.nearestDirWith(root, "go.mod")
	for _, at := range slices.Sorted(maps.Keys(files)) {
		if at != root {
			owner, _ := p.tree.nearestDirWith(at, "go.mod")
			if !recursive || !slices.Contains(pathAndAncestors(at), root) || isExcludedFromGoWildcard(strings.TrimPrefix(at, root+"/")) || (inModule && owner != module) {
				continue
			}
		}
		if pkg := readGoPackage(p.tree, p.arch, files[at], cgo); pkg.name == "main" || (pkg.opaque && !recursive) {
			p.mains = append(p.mains, at)
		}
	}
	if len(p.mains) > 0 || recursive {
		return nil
	}
	if readGoPackage(p.tree, p.arch, files[root], true).name == "main" {
		return fault.Failed(ReasonCompile, remedyCGO, "package %s is built only with cgo, and %w", pattern, ErrNeedsCGO)
	}
	remedy := remedyMain
	if found := GoPrograms(p.tree.subtree(dir).entries()); len(found) > 0 {
		remedy += ": " + strings.Join(found, ", ")
	}
	return fault.Failed(ReasonCompile, remedy, "compile %s: it has no main package", pattern)
}

// checkCompilesWithoutCGO returns an error if a package cannot be built with cgo disabled. The compiler then
// skips the files that import "C", so the package's other files must not depend on them.
func (p *goProject) checkCompilesWithoutCGO(pkg goPackage) error {
	if len(pkg.cgo) == 0 || pkg.opaque {
		return nil
	}
	skipped, _ := findDeclaredAndCalledNames(p.tree, pkg.cgo)
	declared, called := findDeclaredAndCalledNames(p.tree, pkg.plain)
	called["main"] = pkg.name == "main"
	needed, fallback := len(pkg.plain) == 0, false
	for name := range skipped {
		needed = needed || (called[name] && !declared[name])
		fallback = fallback || (declared[name] && name != "init")
	}
	if needed {
		return fault.Failed(ReasonCompile, remedyCGO, `%s imports "C", and %w`, pkg.cgo[0], ErrNeedsCGO)
	}
	if !fallback {
		p.addWarning(`%s imports "C" and is left out because cgo is off; to compile it, %s`, pkg.cgo[0], remedyCGO)
	}
	return nil
}

// findDeclaredAndCalledNames parses the given Go files. declared holds the names of the functions and
// variables that the files declare. called holds the names of the functions that the files call.
func findDeclaredAndCalledNames(tree sourceFiles, files []string) (declared, called map[string]bool) {
	declared, called = map[string]bool{}, map[string]bool{}
	for _, name := range files {
		data, _ := tree.read(name) // readGoPackage has already read this file successfully
		file, err := parser.ParseFile(token.NewFileSet(), name, data, parser.SkipObjectResolution)
		if err != nil {
			continue
		}
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.FuncDecl:
				if node.Recv == nil {
					declared[node.Name.Name] = true
				}
			case *ast.ValueSpec:
				for _, id := range node.Names {
					declared[id.Name] = true
				}
			case *ast.CallExpr:
				if id, ok := node.Fun.(*ast.Ident); ok {
					called[id.Name] = true
				}
			}
		}
	}
	return declared, called
}
