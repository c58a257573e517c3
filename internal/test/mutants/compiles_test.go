package mutants

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/build/goflags"
)

// A mutant that leaves a variable unused would otherwise be found only by make test-long GROUP=mutants.
func TestEachMutantOfTheProductCompiles(t *testing.T) {
	fset := token.NewFileSet()
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", compileDependencies(t))}
	for _, m := range mutants {
		if strings.HasSuffix(m.file, "_test.go") {
			continue // go list provides no export data for the imports of tests
		}
		t.Run(m.name, func(t *testing.T) {
			if _, err := config.Check(path.Dir(m.file), fset, m.parsePackage(t, fset), nil); err != nil {
				t.Error(err)
			}
		})
	}
}

// compileDependencies provides the export data of all packages that the mutants import.
func compileDependencies(t *testing.T) importer.Lookup {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", goflags.TrimPath, goflags.NoDWARF, "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}")
	for _, m := range mutants {
		list.Args = append(list.Args, "./"+path.Dir(m.file))
	}
	list.Dir = checkout
	list.Stderr = t.Output()
	output, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	exports := map[string]string{}
	for line := range strings.SplitSeq(string(output), "\n") {
		pkg, file, _ := strings.Cut(line, " ")
		exports[pkg] = file
	}
	return func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) }
}

// parsePackage returns the files of the package without the check.
func (m mutant) parsePackage(t *testing.T, fset *token.FileSet) (files []*ast.File) {
	t.Helper()
	pkg, err := build.ImportDir(filepath.Join(checkout, path.Dir(m.file)), 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range pkg.GoFiles {
		var source any
		if name == path.Base(m.file) {
			source = m.apply(t)
		}
		file, err := parser.ParseFile(fset, filepath.Join(pkg.Dir, name), source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}
