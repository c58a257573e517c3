package compose

import (
	"strings"
	"testing"
)

func TestDatabaseAndAccountNamesDoNotCollide(t *testing.T) {
	long := strings.Repeat("a", 62)
	seen := map[string]bool{"postgres": true, "template1": true, "public": true}
	for _, module := range []string{"shop", "shop-staging", "postgres", "template1", "public", long, long + "b", long + "c"} {
		names := []string{DatabaseName(module)}
		for serial := range 3 {
			names = append(names, AccountName(module, "staging", serial), AccountName(module, "staging-1", serial), AccountName(module, long, serial))
		}
		for _, name := range names {
			if seen[name] || len(name) > 63 {
				t.Errorf("name %q of module %s is taken or too long", name, module)
			}
			seen[name] = true
		}
	}
}
