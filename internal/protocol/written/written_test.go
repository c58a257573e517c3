package written

import (
	"strings"
	"testing"
)

func TestFilesOfAnAddedCopyAreRestoredBesideTheOthers(t *testing.T) {
	for _, test := range []struct{ resource, target, hint string }{
		{"shop/web", "/app/uploads", "and keep it"},
		{"shop/web-2", "/app/uploads", "and keep it"},
		{"shop/web.2", "/restored/web.2/app/uploads", "under /restored/web.2"},
	} {
		saved := Path{Resource: test.resource, Path: "/app/uploads"}
		if got := saved.RestoredAt(); got != test.target {
			t.Errorf("target of %s = %s, want %s", test.resource, got, test.target)
		}
		got := Point{ID: "abc", Module: "shop", Paths: []Path{saved}}.Describe("n1")
		if want := test.hint + ": mesh backup restore shop abc"; !strings.HasSuffix(got, want) {
			t.Errorf("description = %q, want it to end with %q", got, want)
		}
	}
}
