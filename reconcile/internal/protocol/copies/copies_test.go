package copies

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestResizeUsesDeclaredCopiesFirst(t *testing.T) {
	resources := []schema.Resource{
		{ID: "shop/setup", Type: schema.TypeContainer, RunOnce: true},
		{ID: "shop/web", Type: schema.TypeContainer, Networks: []string{"shop"}},
		{ID: "shop/web-2", Type: schema.TypeContainer, Labels: map[string]string{schema.LabelCopyOf: "web"}},
		{ID: "shop/proxy", Type: schema.TypeContainer, After: []string{"shop/web", "shop/web-2"}},
	}
	for count, want := range []string{
		"shop/setup[] shop/proxy[] after []",
		"shop/setup[] shop/web[] shop/proxy[] after [shop/web]",
		"shop/setup[] shop/web[] shop/web-2[] shop/proxy[] after [shop/web shop/web-2]",
		"shop/setup[] shop/web[] shop/web.3[web] shop/web-2[] shop/proxy[] after [shop/web shop/web-2]",
	} {
		resized, got := Resize(resources, map[string]int{"web": count, "setup": 2, "removed": 2}), ""
		for _, r := range resized {
			got += fmt.Sprint(r.ID, r.Aliases, " ")
		}
		if got += fmt.Sprint("after ", resized[len(resized)-1].After); got != want || Count(resized)["web"] != count {
			t.Errorf("web=%d: resources = %s with counts %v, want %s", count, got, Count(resized), want)
		}
	}
}

func TestSelects(t *testing.T) {
	for target, want := range map[string]string{"web": "[web web.2]", "web.1": "[web]", "web.2": "[web.2]", "grant": "[]"} {
		var got []string
		for _, id := range []string{"web", "web.2", "web-2", "grant.sql.shop.n1.2"} {
			if Selects(target, id) {
				got = append(got, id)
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s selects %v, want %s", target, got, want)
		}
	}
}
