package schema

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestRequirementExtensions(t *testing.T) {
	t.Parallel()
	parse := func(requirement string) (*Module, error) {
		return ParseModule("module.json", []byte(`{"name": "shop", "requires": [`+requirement+`]}`))
	}
	module, err := parse(`{"name": "postgresql", "extensions": ["uuid-ossp"]}`)
	if err != nil {
		t.Fatal(err)
	}
	if got := module.Requires[0].ExtensionNames(); !slices.Equal(got, []string{"uuid-ossp"}) {
		t.Errorf("extensions = %q, want uuid-ossp", got)
	}
	for requirement, want := range map[string]string{
		`{"name": "redis", "extensions": ["json"]}`:     "only the provision postgresql has extensions",
		`{"name": "postgresql", "extensions": ["a,b"]}`: "the name of a PostgreSQL extension",
	} {
		if _, err := parse(requirement); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: error = %v, want %q", requirement, err, want)
		}
	}
}
