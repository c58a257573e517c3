package guards

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"testing"
)

// `make lint` runs this test, because no linter has the rule. It covers tests and every build tag too.
func TestMixedConditionsHaveParentheses(t *testing.T) {
	files := token.NewFileSet()
	err := filepath.WalkDir(".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && (entry.Name() == "testdata" || entry.Name()[0] == '.'):
			return fs.SkipDir
		case entry.IsDir() || filepath.Ext(name) != ".go":
			return nil
		}
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if or, ok := node.(*ast.BinaryExpr); ok && or.Op == token.LOR && (isConjunction(or.X) || isConjunction(or.Y)) {
				t.Errorf("%s: || is mixed with &&: name the parts, or add parentheses", files.Position(or.OpPos))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func isConjunction(e ast.Expr) bool {
	and, ok := e.(*ast.BinaryExpr)
	return ok && and.Op == token.LAND
}
