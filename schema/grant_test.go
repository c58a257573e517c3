package schema

import (
	"maps"
	"slices"
	"testing"
)

func FuzzParseGrantID(f *testing.F) {
	for _, seed := range []string{"db/grant.sql.web.n1", "db/grant.sql.web.n1.12", "db/grant.sql.web.n1.-1", "db/grant.a.b.c.1.2", "db/grants"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		id, ok := ParseGrantID(text)
		if !ok {
			return
		}
		id.Serial = 7
		if again, ok := ParseGrantID(id.String()); !ok || again != id {
			t.Errorf("ParseGrantID(%q) = %+v, %t; want %+v", id, again, ok, id)
		}
	})
}

func TestSupersededGrants(t *testing.T) {
	var resources []Resource
	for _, login := range []string{"web.n1", "web.n1.10", "web.n1.9", "web.n2.1", "blog.n1", "web.n1.x"} {
		resources = append(resources, Resource{ID: "db/grant.sql." + login})
	}
	got, want := slices.Sorted(maps.Keys(SupersededGrants(resources))), []string{"db/grant.sql.web.n1", "db/grant.sql.web.n1.9"}
	if !slices.Equal(got, want) {
		t.Errorf("superseded = %v, want %v", got, want)
	}
}
