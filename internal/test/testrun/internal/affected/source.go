package affected

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// sourcePackage is what the Go files of one directory refer to. Directories and patterns are relative to the checkout's root.
type sourcePackage struct {
	isProgram, hasTests  bool
	imports, testImports []string
	embedded             []string // the patterns of go:embed, except in tests
	testPaths            []string // patterns of the files and programs that the tests name
	namesRoot            bool     // a test has a path to the checkout's root
}

// readPackages returns the packages by their directories.
func readPackages(checkout fs.FS, module string) (map[string]*sourcePackage, error) {
	packages := map[string]*sourcePackage{}
	err := fs.WalkDir(checkout, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := name != "." && strings.HasPrefix(entry.Name(), ".")
		if entry.IsDir() && (hidden || name == "dist" || entry.Name() == "node_modules") {
			return fs.SkipDir
		}
		if entry.IsDir() || hidden || path.Ext(name) != ".go" {
			return nil
		}
		text, err := fs.ReadFile(checkout, name)
		if err != nil {
			return err
		}
		dir := path.Dir(name)
		if packages[dir] == nil {
			packages[dir] = &sourcePackage{}
		}
		packages[dir].addFile(module, name, text)
		return nil
	})
	return packages, err
}

func (p *sourcePackage) addFile(module, name string, text []byte) {
	// After a syntax error, the parser returns a partial file. go test reports the error.
	file, _ := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.SkipObjectResolution)
	dir := path.Dir(name)
	if isSource(name) {
		p.isProgram = p.isProgram || file.Name.Name == "main"
		p.imports = appendNew(p.imports, importedDirs(file, module)...)
		p.embedded = appendNew(p.embedded, embedPatterns(file, dir)...)
		return
	}
	p.hasTests = true
	p.testImports = appendNew(p.testImports, importedDirs(file, module)...)
	p.testPaths = appendNew(p.testPaths, embedPatterns(file, dir)...)
	for _, relative := range relativePaths(file) {
		switch pattern := path.Join(dir, relative); pattern {
		case ".", "*":
			p.namesRoot = true
		case dir, dir + "/*": // such as "./", which says nothing about the packages below
		default:
			p.testPaths = appendNew(p.testPaths, pattern)
		}
	}
}

func importedDirs(file *ast.File, module string) []string {
	var dirs []string
	for _, spec := range file.Imports {
		importPath, _ := strconv.Unquote(spec.Path.Value)
		if dir, ok := strings.CutPrefix(importPath+"/", module+"/"); ok {
			dirs = append(dirs, path.Clean(dir))
		}
	}
	return dirs
}

func embedPatterns(file *ast.File, dir string) []string {
	var patterns []string
	for _, group := range file.Comments {
		for _, comment := range group.List {
			list, ok := strings.CutPrefix(comment.Text, "//go:embed ")
			if !ok {
				continue
			}
			for pattern := range strings.FieldsSeq(list) {
				patterns = append(patterns, path.Join(dir, strings.TrimPrefix(strings.Trim(pattern, `"`), "all:")))
			}
		}
	}
	return patterns
}

// relativePaths returns the string literals that may start a relative path. One that is continued with + ends in a wildcard.
func relativePaths(file *ast.File) []string {
	var paths []string
	continued, suffixes := map[ast.Expr]bool{}, map[ast.Expr]bool{}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.ImportSpec:
			return false
		case *ast.BinaryExpr:
			continued[node.X] = node.Op == token.ADD
			suffixes[node.Y] = node.Op == token.ADD
		case *ast.BasicLit:
			text, _ := strconv.Unquote(node.Value) // empty for a number
			if suffixes[node] || !isRelativePath(text) {
				break
			}
			if continued[node] {
				text += "*"
			}
			paths = append(paths, text)
		}
		return true
	})
	return paths
}

func isRelativePath(text string) bool {
	return text == ".." || text == "testdata" || (strings.Index(text, "/") > 0 && !strings.ContainsAny(text, " \n:"))
}

func appendNew(list []string, values ...string) []string {
	for _, value := range values {
		if !slices.Contains(list, value) {
			list = append(list, value)
		}
	}
	return list
}
