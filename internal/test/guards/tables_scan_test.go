package guards

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// computed is the placeholder that the SQL scanner substitutes for any non-constant part of a Go string
// expression.
const computed = "__computed__"

// sqlText is a .sql file or a Go string expression, which may or may not be SQL.
type sqlText struct{ file, text string }

// packageDir returns the directory of the Go package that the SQL text belongs to.
func (s sqlText) packageDir() string {
	dir, _, _ := strings.Cut(path.Dir(s.file), "/migrations")
	return strings.TrimSuffix(dir, "/sql")
}

// qualifyWithSchema adds the package's database schema to a name that has none.
func (s sqlText) qualifyWithSchema(name string) string {
	name = strings.ToLower(strings.TrimSpace(name))
	switch {
	case strings.Contains(name, "."):
		return name
	case matchesPattern(s.packageDir(), "catalogue/"):
		return "catalogue." + name
	}
	return "mesh." + name
}

// These patterns capture the names of tables, views and functions in SQL strings. Words such as "from" and
// "update" also occur in error messages, so they match only in upper case or as part of a longer SQL phrase.
var (
	creates = compileSQLPatterns(`(?i)CREATE (?:OR REPLACE |UNLOGGED |MATERIALIZED )?(?:TABLE|VIEW|FUNCTION|PROCEDURE) <name>`)
	writes  = compileSQLPatterns(
		`(?i)(?:INSERT INTO|MERGE INTO|DELETE FROM) <name>`,
		`(?i)UPDATE <name>(?: AS)?(?: \w+)? SET\b`,
		`(?:^\s*|[;(]\s*)UPDATE <name>`,
		`(?i)(?:ALTER|DROP|LOCK|TRUNCATE) (?:TABLE|VIEW) <names>`,
		`(?:TRUNCATE|LOCK) <names>`,
		`(?i)COPY <name>[^;]* FROM STDIN`,
		`(?i)CREATE (?:OR REPLACE |CONSTRAINT |UNIQUE )?(?:TRIGGER|INDEX)[^;]*? ON <name>`,
	)
	calls = compileSQLPatterns(`<name>\(`)
	reads = compileSQLPatterns(`(?i)\b((?:mesh|catalogue)\.\w+)`, `(?:FROM|JOIN|USING|REFERENCES) <names>`)

	readsComputed = regexp.MustCompile(`(?s)SELECT\b.*\b(?:FROM|JOIN)\s+[\w.]*` + computed)
	formatVerb    = regexp.MustCompile(`%(?:\[\d\])?[sqvI]`)
	sqlNoise      = regexp.MustCompile(`-- .*|"|hashtext\([^)]*\)`) // comments, identifier quotes and names of advisory locks
)

func compileSQLPatterns(patterns ...string) (compiled []*regexp.Regexp) {
	const modifier = `(?:ONLY\s+|IF\s+(?:NOT\s+)?EXISTS\s+)?`
	expand := strings.NewReplacer(" ", `\s+`, "<name>", modifier+`([\w.]+)`, "<names>", modifier+`([\w.]+(?:\s*,\s*[\w.]+)*)`)
	for _, pattern := range patterns {
		compiled = append(compiled, regexp.MustCompile(expand.Replace(pattern)))
	}
	return compiled
}

// findDatabaseObjectNames returns the schema-qualified names of database objects that the patterns capture.
func (s sqlText) findDatabaseObjectNames(patterns []*regexp.Regexp) (names []string) {
	for _, pattern := range patterns {
		for _, match := range pattern.FindAllStringSubmatch(s.text, -1) {
			for name := range strings.SplitSeq(match[1], ",") {
				names = append(names, s.qualifyWithSchema(name))
			}
		}
	}
	return names
}

// readSQL collects all text in tree that may be SQL: the .sql files, and the string literals in non-test Go
// files. It strips SQL comments, identifier quotes and advisory lock names from the text.
func readSQL(t *testing.T, tree fs.FS) (texts []sqlText) {
	t.Helper()
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == "testdata" || (name != "." && entry.Name()[0] == '.')):
			return fs.SkipDir
		case entry.IsDir() || strings.HasSuffix(name, "_test.go") || (path.Ext(name) != ".go" && path.Ext(name) != ".sql"):
			return nil
		}
		found, err := stringExpressionsInGoFile(tree, name)
		for _, text := range found {
			texts = append(texts, sqlText{name, sqlNoise.ReplaceAllString(formatVerb.ReplaceAllString(text, computed), "")})
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

func stringExpressionsInGoFile(tree fs.FS, name string) (found []string, err error) {
	source, err := fs.ReadFile(tree, name)
	if err != nil || path.Ext(name) == ".sql" {
		return []string{string(source)}, err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			return node.Name.Name != "CopyFrom" // skip wrappers of pgx.Tx.CopyFrom: the table name appears in their callers
		case *ast.BasicLit:
			found = append(found, evalStringExpression(node))
		case *ast.BinaryExpr:
			found = append(found, evalStringExpression(node))
		case *ast.AssignStmt:
			if text := evalStringExpression(node.Rhs[0]); strings.HasSuffix(text, " ") { // a trailing space suggests that more SQL is appended later
				found = append(found, text+computed)
			}
		case *ast.CallExpr:
			if method, ok := node.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "CopyFrom" && len(node.Args) == 4 {
				found = append(found, "INSERT INTO "+evalStringExpression(node.Args[1]))
			}
		}
		return true
	})
	return found, nil
}

// evalStringExpression returns the string value of expr. It understands string literals, the + operator and
// pgx.Identifier. Any other subexpression becomes "__computed__".
func evalStringExpression(expr ast.Expr) string {
	switch expr := ast.Unparen(expr).(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(expr.Value) // empty for a number
		return text
	case *ast.BinaryExpr:
		if expr.Op == token.ADD {
			return evalStringExpression(expr.X) + evalStringExpression(expr.Y)
		}
	case *ast.CompositeLit:
		var parts []string
		for _, element := range expr.Elts {
			parts = append(parts, evalStringExpression(element))
		}
		return strings.Join(parts, ".")
	}
	return computed
}
