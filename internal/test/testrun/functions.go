package main

import (
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
)

// testFunction is a function in the source that go test can run.
type testFunction struct {
	dir, name string          // such as ./internal/bus and TestDial
	build     constraint.Expr // nil if its file has no build constraint
}

func (f testFunction) compilesWith(tag string) bool {
	return f.build == nil || f.build.Eval(func(name string) bool { return name == tag || name == runtime.GOOS || name == "unix" })
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)($|[^a-z])`)

// findTestFunctions returns the test functions under root, whatever their build tags and Go modules.
func findTestFunctions(root string) ([]testFunction, error) {
	var found []testFunction
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := name != "." && strings.HasPrefix(entry.Name(), ".")
		if entry.IsDir() && (hidden || entry.Name() == "testdata" || name == "dist") {
			return fs.SkipDir
		}
		if hidden || !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		functions, err := parseTestFile(root, name)
		found = append(found, functions...)
		return err
	})
	return found, err
}

func parseTestFile(root, name string) ([]testFunction, error) {
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, name), nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	test := testFunction{dir: strings.TrimSuffix("./"+path.Dir(name), "/.")}
	for _, group := range file.Comments {
		for _, comment := range group.List {
			if comment.Pos() > file.Package || !constraint.IsGoBuild(comment.Text) {
				continue
			}
			if test.build, err = constraint.Parse(comment.Text); err != nil {
				return nil, err
			}
		}
	}
	var found []testFunction
	for _, declaration := range file.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if ok && function.Recv == nil && testName.MatchString(function.Name.Name) && function.Name.Name != "TestMain" {
			test.name = function.Name.Name
			found = append(found, test)
		}
	}
	return found, nil
}
