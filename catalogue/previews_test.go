package catalogue

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/schema"
)

func FuzzPreviewName(f *testing.F) {
	for _, branch := range []string{"preview/login", "staging", "preview", "日本", "a/-", strings.Repeat("ab/", 40)} {
		f.Add(branch)
	}
	f.Fuzz(func(t *testing.T, branch string) {
		name := previewName(branch)
		if !strings.HasPrefix(name, PreviewPrefix) || len(name) > MaxEnvironmentName || schema.CheckHostName(name) != nil {
			t.Errorf("previewName(%q) = %q, want a short DNS label with the prefix", branch, name)
		}
	})
}

func TestBranchesThatDifferOutsideASCIIGetOwnPreviews(t *testing.T) {
	branches := []string{"preview/вход", "preview/оплата", "fix/登录", "fix/支付", "fix"}
	got := planPreviews(nil, branches, len(branches))
	if len(got.add) != len(branches) || got.add[4].Name != "preview-fix" {
		t.Errorf("changes = %+v, want a preview for each branch, and no hash for the last", got)
	}

	unhashed := preview{Name: "preview-fix", Ref: "refs/heads/fix/登录"}
	if got := planPreviews([]preview{unhashed}, []string{"fix/登录"}, 5); !reflect.DeepEqual(got, previewChanges{}) {
		t.Errorf("changes = %+v, want none to a preview that an earlier release named", got)
	}
	removed := unhashed
	removed.Removed = true
	if got := planPreviews([]preview{removed}, []string{"fix/登录"}, 5); !reflect.DeepEqual(got.add, []preview{unhashed}) {
		t.Errorf("added = %+v, want the name that has the branch's data: %+v", got.add, unhashed)
	}
}

func TestPlanPreviews(t *testing.T) {
	a, b := preview{Name: "preview-a", Ref: "refs/heads/preview/a"}, preview{Name: "preview-b", Ref: "refs/heads/b"}
	removed, deleting := b, b
	removed.Removed, deleting.Removed, deleting.Deleting = true, true, true
	for name, c := range map[string]struct {
		existing    preview
		branches    string
		add, remove []preview
		message     string
	}{
		"unchanged":           {existing: b, branches: "b"},
		"over the limit":      {existing: b, branches: "preview/a b", message: "no preview for preview/a (the limit is 1)"},
		"replaced":            {existing: b, branches: "preview/a", add: []preview{a}, remove: []preview{b}},
		"returned":            {existing: removed, branches: "b", add: []preview{b}},
		"returned too late":   {existing: deleting, branches: "b", message: "no preview for b (its previous data is being deleted)"},
		"another's kept name": {existing: removed, branches: "B", message: "no preview for B (another branch has the name preview-b)"},
	} {
		got := planPreviews([]preview{c.existing}, strings.Fields(c.branches), 1)
		if !reflect.DeepEqual(got.add, c.add) || !reflect.DeepEqual(got.remove, c.remove) || got.message() != c.message {
			t.Errorf("%s: changes = %+v, want %+v", name, got, c)
		}
	}
}

func TestNamesDoNotMoveBetweenEnvironments(t *testing.T) {
	production, staging := "/shop.git", SourceKey("/shop.git", "staging")
	for _, move := range [][2]string{{production, staging}, {staging, production}, {staging, SourceKey("/other.git", "staging")}} {
		previous := &sourceRow{ID: 1, Module: "shop-staging", Holder: true, Repository: 1, URL: move[0], State: StateRemoved}
		files := []moduleFile{{Module: "shop-staging", Document: json.RawMessage(`{}`)}}
		got := planSources(commit{Repository: 2, URL: move[1]}, []*sourceRow{previous}, files)
		if len(got.Report.Conflicts) != 1 || len(got.Delete) > 0 {
			t.Errorf("from %s to %s: changes = %+v, want a conflict", move[0], move[1], got)
		}
	}
}

// A catalogue that predates environments would register what it fetched as production.
func TestSourceKeyCannotBeFetched(t *testing.T) {
	for _, url := range []string{"/shop.git", "https://git.example.org/shop.git", "git@git.example.org:shop.git"} {
		if parsed, err := giturl.Parse(SourceKey(url, "staging")); err == nil {
			t.Errorf("the key of %s parses as %+v, want an error", url, parsed)
		}
	}
}
