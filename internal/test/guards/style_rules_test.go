package guards

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// styleRule returns the nodes that break it, among the given node and its children.
type styleRule struct {
	remedy string
	find   func(ast.Node) []ast.Node
}

var styleRules = []styleRule{
	{"assign one value on each line", matching(assignsSeveralValues)},
	{"check the error in a condition of its own", matching(mixesErrorWithCondition)},
	{"move the statement out of the condition", matching(hidesStatement)},
	{"return the first error, and then take the next step", matching(chainsOnNilError)},
	{"check each call's error before the next call", matching(joinsSeveralCalls)},
	{"check the error before using the result", findUncheckedUses},
}

func matching[N ast.Node](breaks func(N) bool) func(ast.Node) []ast.Node {
	return func(node ast.Node) []ast.Node {
		if n, ok := node.(N); ok && breaks(n) {
			return []ast.Node{n}
		}
		return nil
	}
}

// assignsSeveralValues exempts a swap, and the got and want of a test.
func assignsSeveralValues(a *ast.AssignStmt) bool {
	names := sortedTexts(a.Lhs)
	return len(a.Rhs) > 1 && !slices.Equal(names, sortedTexts(a.Rhs)) && !slices.Equal(names, []string{"got", "want"})
}

func sortedTexts(expressions []ast.Expr) (texts []string) {
	for _, e := range expressions {
		texts = append(texts, types.ExprString(e))
	}
	slices.Sort(texts)
	return texts
}

func mixesErrorWithCondition(e *ast.BinaryExpr) bool {
	return e.Op == token.LOR && (comparesError(e.X, token.NEQ) || comparesError(e.Y, token.NEQ))
}

func comparesError(e ast.Expr, op token.Token) bool {
	comparison, ok := e.(*ast.BinaryExpr)
	return ok && comparison.Op == op && isError(comparison.X) && types.ExprString(comparison.Y) == "nil"
}

func isError(e ast.Expr) bool {
	name, ok := e.(*ast.Ident)
	return ok && (name.Name == "err" || strings.HasSuffix(name.Name, "Err"))
}

// hidesStatement accepts a declaration, and an assignment whose result the condition tests.
func hidesStatement(s *ast.IfStmt) bool {
	assignment, ok := s.Init.(*ast.AssignStmt)
	if !ok {
		return s.Init != nil
	}
	return assignment.Tok != token.DEFINE && !mentions(s.Cond, assignment.Lhs...)
}

func mentions(node ast.Node, expressions ...ast.Expr) bool {
	texts := sortedTexts(expressions)
	for n := range ast.Preorder(node) {
		if e, ok := n.(ast.Expr); ok && types.ExprString(e) != "_" && slices.Contains(texts, types.ExprString(e)) {
			return true
		}
	}
	return false
}

func chainsOnNilError(s *ast.IfStmt) bool {
	if !comparesError(s.Cond, token.EQL) || len(s.Body.List) != 1 {
		return false
	}
	assignment, ok := s.Body.List[0].(*ast.AssignStmt)
	return ok && slices.ContainsFunc(assignment.Lhs, isError)
}

// joinsSeveralCalls exempts Close, which must run after a failure too, and the calls that only create an error.
func joinsSeveralCalls(join *ast.CallExpr) bool {
	if types.ExprString(join.Fun) != "errors.Join" {
		return false
	}
	steps := slices.DeleteFunc(slices.Clone(join.Args), func(arg ast.Expr) bool {
		return slices.Contains([]string{"", "Close", "Err", "Errorf", "New"}, calledName(arg))
	})
	return len(steps) > 1
}

// calledName returns the name of the function or method that an expression calls, or "".
func calledName(e ast.Expr) string {
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return ""
	}
	name := types.ExprString(call.Fun)
	return name[strings.LastIndex(name, ".")+1:]
}

// partialResults are the calls whose result is valid beside an error.
var partialResults = []string{"Read", "ReadAt", "ReadFull", "Write", "WriteAt", "Copy", "Output", "CombinedOutput"}

func findUncheckedUses(node ast.Node) (uses []ast.Node) {
	var statements []ast.Stmt
	switch n := node.(type) {
	case *ast.BlockStmt:
		statements = n.List
	case *ast.CaseClause:
		statements = n.Body
	case *ast.CommClause:
		statements = n.Body
	}
	for i := 1; i < len(statements); i++ {
		call, ok := statements[i-1].(*ast.AssignStmt)
		if !ok || len(call.Rhs) > 1 || slices.Contains(partialResults, calledName(call.Rhs[0])) {
			continue
		}
		last := len(call.Lhs) - 1
		if isError(call.Lhs[last]) && mentions(statements[i], call.Lhs[:last]...) && !mentions(statements[i], call.Lhs[last]) {
			uses = append(uses, statements[i])
		}
	}
	return uses
}
