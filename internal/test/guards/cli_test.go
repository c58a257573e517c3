package guards

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestNoTypeOfTheCLIHasTooManyMethods(t *testing.T) {
	const limit = 60
	counts := map[string]int{}
	for dir := range listPackages(t) {
		if matchesPattern(dir, "cmd/mesh/") {
			for _, receiver := range methodReceivers(t, dir) {
				counts[dir+"."+receiver]++
			}
		}
	}
	if counts["cmd/mesh/internal/cli.App"] == 0 {
		t.Errorf("found no method of cli.App; the counts are %v", counts)
	}
	for name, count := range counts {
		if count > limit {
			t.Errorf("%s has %d methods, want at most %d; write a function that takes it, or a small type", name, count, limit)
		}
	}
}

// methodReceivers returns the type name of each method that a package declares, for any platform and without its tests.
func methodReceivers(t *testing.T, dir string) (receivers []string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			if method, ok := declaration.(*ast.FuncDecl); ok && method.Recv != nil {
				receiver, _, _ := strings.Cut(types.ExprString(method.Recv.List[0].Type), "[")
				receivers = append(receivers, strings.TrimPrefix(receiver, "*"))
			}
		}
	}
	return receivers
}

// Code that two groups need belongs in a package that is named for its subject.
func TestOnlyTheRootImportsAGroupOfCommands(t *testing.T) {
	for name, p := range listPackages(t) {
		for _, imported := range p.Imports {
			if name != "cmd/mesh" && strings.HasPrefix(imported, module+"cmd/mesh/internal/commands/") {
				t.Errorf("%s imports %s; move the shared code to a package in cmd/mesh/internal", name, imported)
			}
		}
	}
}
