package reasons

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
)

func TestReasonsPage(t *testing.T) { golden.Check(t, "../../docs/reference/reasons.md", Page()) }

// declared lists where each group's reason codes are defined. A const block is identified by its file and the
// name of one constant in it.
var declared = []struct {
	group Group
	in    []struct{ file, name string }
}{
	{Repositories, []struct{ file, name string }{{"internal/git/errors.go", "Unreachable"}, {"reconcile/api/repositories.go", "RepositorySuspended"}}},
	{Behind, []struct{ file, name string }{{"catalogue/behind.go", "NeverBuilt"}}},
	{Builds, []struct{ file, name string }{
		{"builder/clone/errors.go", "ReasonLocal"}, {"builder/plan/plan.go", "ReasonInvalidModule"}, {"builder/compile/compile.go", "ReasonNotLocked"},
		{"builder/failure.go", "ReasonMalformedJob"}, {"reconcile/internal/artifacts/builds/cancel.go", "reasonCancelled"}, {"schema/build.go", "ReasonBaseNotPublished"},
		{"reconcile/internal/artifacts/builds/isolation.go", "reasonNotAllowed"},
		{"internal/project/buildrules/reasons.go", "ReasonNoModule"}, {"reconcile/internal/artifacts/builds/verify.go", "reasonProvenance"},
	}},
	{HeldBack, []struct{ file, name string }{
		{"reconcile/compose/reasons.go", "NotBuilt"}, {"reconcile/compose/routes.go", "HostNameTaken"},
		{"reconcile/internal/release/plan/reasons.go", "RolledBack"}, {"reconcile/internal/release/plan/reasons.go", "NodeNotReady"},
		{"reconcile/api/doc.go", "ReasonHostOutdated"},
	}},
	{Nodes, []struct{ file, name string }{{"reconcile/internal/release/delivery/state.go", "NeverPushed"},
		{"reconcile/internal/release/effects/effects.go", "SectionIgnored"}, {"reconcile/api/doc.go", "ReasonHostOutdated"}}},
	{State, []struct{ file, name string }{{"reconcile/internal/workflows/state/apply.go", "NodeNotJoined"}}},
	{Commands, []struct{ file, name string }{{"reconcile/command/answer.go", "Malformed"}, {"reconcile/api/doc.go", "ReasonHostOutdated"}}},
	{Why, []struct{ file, name string }{{"reconcile/api/explain.go", "NotAssigned"}}},
	{Retention, []struct{ file, name string }{{"reconcile/api/retention.go", "StaysDeclared"}}},
}

// gitReasons are the codes from package git that a build reports unchanged.
var gitReasons = []string{"AuthenticationFailed", "HostKeyUnknown", "RepositoryNotFound", "RefNotFound", "EmptyRepository"}

func TestGroupsMatchDeclaredConstants(t *testing.T) {
	for _, d := range declared {
		var want []string
		for _, in := range d.in {
			want = append(want, constBlockValues(t, "../../"+in.file, in.name)...)
		}
		if d.group.Title == Builds.Title {
			want = append(want, gitReasons...)
		}
		slices.Sort(want)
		var got []string
		for _, r := range d.group.Reasons {
			got = append(got, r.Code)
			if r.Meaning == "" || r.Remedy == "" {
				t.Errorf("%s: %s lacks a meaning or a remedy", d.group.Title, r.Code)
			}
		}
		slices.Sort(got)
		if want = slices.Compact(want); !slices.Equal(got, want) {
			t.Errorf("%s: codes =\n%q\nwant the declared constants\n%q", d.group.Title, got, want)
		}
	}
}

func TestSourceReasonsAreCatalogueStates(t *testing.T) {
	states := constBlockValues(t, "../../catalogue/behind.go", "StateInvalid")
	for _, r := range Sources.Reasons {
		if !slices.Contains(states, r.Code) {
			t.Errorf("unknown source state %s, want one of %q", r.Code, states)
		}
	}
}

func TestFindingsAreChecksOfTheController(t *testing.T) {
	var source strings.Builder
	err := filepath.WalkDir("../../reconcile", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(path) == ".go" && !strings.HasSuffix(path, "_test.go") {
			source.WriteString(golden.Read(t, path))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range Findings.Reasons {
		if !strings.Contains(source.String(), strconv.Quote(r.Code)) {
			t.Errorf("no file in reconcile names the check %s", r.Code)
		}
	}
}

// constBlockValues returns the string values of the const block that declares name.
func constBlockValues(t *testing.T, file, name string) []string {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, declaration := range parsed.Decls {
		block, ok := declaration.(*ast.GenDecl)
		if !ok || block.Tok != token.CONST {
			continue
		}
		var texts []string
		found := false
		for _, spec := range block.Specs {
			constant := spec.(*ast.ValueSpec)
			found = found || constant.Names[0].Name == name
			if text, ok := constant.Values[0].(*ast.BasicLit); ok && text.Kind == token.STRING { // skip numbers and aliases
				value, err := strconv.Unquote(text.Value)
				if err != nil {
					t.Fatal(err)
				}
				texts = append(texts, value)
			}
		}
		if found {
			return texts
		}
	}
	t.Fatalf("%s declares no constant %s", file, name)
	return nil
}
