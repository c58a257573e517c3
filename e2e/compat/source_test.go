//go:build compat

package compat

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

const modulePath = "github.com/mesh-control/mesh"

// sourceTree holds the type-checked packages of one version of Mesh.
type sourceTree struct {
	public []*types.Package // those that other Go modules can import
	// constants has the constant strings in the code of each package that a program in cmd/ links.
	constants map[*types.Package][]string
}

// sourceTrees caches the trees by directory. The tests run in sequence.
var sourceTrees = map[string]*sourceTree{}

// loadSource type-checks the Go module in dir. It does not ask go/packages for the types, which would compile the
// module and its dependencies, and take minutes with an empty build cache.
func loadSource(t *testing.T, dir string) *sourceTree {
	t.Helper()
	if tree := sourceTrees[dir]; tree != nil {
		return tree
	}
	config := &packages.Config{
		Dir: dir, Env: append(os.Environ(), "CGO_ENABLED=0"),
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps,
	}
	roots, err := packages.Load(config, "./...")
	must(t, err)
	if len(roots) == 0 || packages.PrintErrors(roots) > 0 {
		t.Fatalf("failed to list the packages in %s", dir)
	}
	programs := slices.DeleteFunc(slices.Clone(roots), func(p *packages.Package) bool { return !strings.HasPrefix(p.PkgPath, modulePath+"/cmd/") })
	public := slices.DeleteFunc(roots, func(p *packages.Package) bool { return !isPublic(p) })

	tree := &sourceTree{constants: map[*types.Package][]string{}}
	files := token.NewFileSet()
	for p := range packages.Postorder(slices.Concat(programs, public)) {
		typeCheck(t, files, p)
	}
	for _, p := range public {
		tree.public = append(tree.public, p.Types)
	}
	for p := range packages.Postorder(programs) {
		if isMesh(p.Types) {
			tree.constants[p.Types] = constantStrings(p.TypesInfo)
		}
	}
	sourceTrees[dir] = tree
	return tree
}

func isPublic(p *packages.Package) bool {
	return p.Name != "main" && !slices.Contains(strings.Split(p.PkgPath, "/"), "internal")
}

func isMesh(p *types.Package) bool {
	return p != nil && strings.HasPrefix(p.Path()+"/", modulePath+"/")
}

// typeCheck sets p.Types, and for Mesh's own packages p.TypesInfo. The caller must have checked p's imports.
func typeCheck(t *testing.T, files *token.FileSet, p *packages.Package) {
	t.Helper()
	if p.PkgPath == "unsafe" {
		p.Types = types.Unsafe
		return
	}
	var syntax []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		must(t, err)
		syntax = append(syntax, file)
	}
	p.Types = types.NewPackage(p.PkgPath, p.Name)
	if isMesh(p.Types) {
		p.TypesInfo = &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	}
	config := &types.Config{Importer: checkedImports(p.Imports), IgnoreFuncBodies: !isMesh(p.Types)}
	must(t, types.NewChecker(config, files, p.Types, p.TypesInfo).Files(syntax))
}

// checkedImports is a [types.Importer] of packages that have been type-checked.
type checkedImports map[string]*packages.Package

func (c checkedImports) Import(path string) (*types.Package, error) { return c[path].Types, nil }

func constantStrings(info *types.Info) []string {
	var values []string
	for _, expression := range info.Types {
		if value := expression.Value; value != nil && value.Kind() == constant.String {
			values = append(values, constant.StringVal(value))
		}
	}
	return values
}
