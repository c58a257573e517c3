package plugins

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// idPattern is the controller's rule for an ID, which also makes it a safe directory name.
var idPattern = regexp.MustCompile(`^[a-z][a-z0-9-]{0,63}$`)

// readDirectory omits tests, vendored modules and hidden files, such as .git and .env.
func readDirectory(dir string, out io.Writer) (Plugin, error) {
	p, root, size := Plugin{Files: map[string][]byte{}}, os.DirFS(dir), int64(0)
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := path.Base(name)
		hidden := name != "." && strings.HasPrefix(base, ".")
		omitted := hidden || name == "vendor" || base == "testdata"
		if omitted && !strings.HasPrefix(base, ".git") { // a pattern of go:embed may match it
			fmt.Fprintf(out, "      leaving out %s\n", name)
		}
		switch {
		case omitted && entry.IsDir():
			return fs.SkipDir
		case omitted || entry.IsDir() || strings.HasSuffix(base, "_test.go"):
			return nil
		case !entry.Type().IsRegular():
			return fmt.Errorf("%s is not a regular file: replace it with a copy", name)
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		if size += info.Size(); size > maxBytes {
			return fmt.Errorf("with %s, its files exceed %d MiB: remove those that the build does not need", name, maxBytes>>20)
		}
		p.Files[name], err = fs.ReadFile(root, name)
		return err
	})
	return p, err
}

// findID returns the ID that the root package passes to extension.Plugin. The compiled controller confirms it later.
func (p Plugin) findID() (string, error) {
	var arguments []ast.Expr
	constants := map[string]ast.Expr{}
	for _, name := range slices.Sorted(maps.Keys(p.Files)) {
		if path.Dir(name) != "." || path.Ext(name) != ".go" {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, p.Files[name], parser.SkipObjectResolution)
		if err != nil {
			return "", err
		}
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.ValueSpec:
				for i := range min(len(node.Names), len(node.Values)) {
					constants[node.Names[i].Name] = node.Values[i]
				}
			case *ast.CallExpr:
				if function, ok := node.Fun.(*ast.SelectorExpr); ok && function.Sel.Name == "Plugin" && len(node.Args) == 2 {
					arguments = append(arguments, node.Args[0])
				}
			}
		}
	}
	if len(arguments) != 1 {
		return "", fmt.Errorf(`it has %d calls of extension.Plugin: name a Go package whose func Plugin() returns extension.Plugin("ID", …)`, len(arguments))
	}
	argument := arguments[0]
	if name, ok := argument.(*ast.Ident); ok {
		argument = constants[name.Name]
	}
	literal, ok := argument.(*ast.BasicLit)
	if !ok {
		return "", errors.New("the ID that it passes to extension.Plugin must be a string literal, or a constant that is set to one")
	}
	id, _ := strconv.Unquote(literal.Value) // "" unless it is quoted
	if !idPattern.MatchString(id) {
		return "", fmt.Errorf("its ID %s must match %s", literal.Value, idPattern)
	}
	return id, nil
}
