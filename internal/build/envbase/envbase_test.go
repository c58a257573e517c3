package envbase

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestReferencesAreReplacedOnlyByTheEnvironmentsOwnBuilds(t *testing.T) {
	const repository, modules = "https://git.example.org/shop.git", "registry.mesh/modules/"
	sources := map[string]schema.Source{
		"base-qa":    {Repository: repository, Environment: "qa"},
		"shop-qa":    {Repository: repository, Environment: "qa"},
		"foreign-qa": {Repository: "https://git.example.org/other.git", Environment: "qa"},
		"named-qa":   {Repository: repository},
	}
	build := Build{Module: "shop-qa", Repository: repository, Environment: "qa", SourceOf: func(module string) (schema.Source, error) { return sources[module], nil }}
	for name, c := range map[string]struct{ written, used string }{
		"without a tag":          {modules + "base/app", modules + "base-qa/app"},
		"with the tag":           {modules + "base/app:newest", modules + "base-qa/app:newest"},
		"another tag":            {written: modules + "base/app:1"},
		"a digest":               {written: modules + "base/app@" + schema.Digest(nil)},
		"another registry":       {written: "docker.io/modules/base/app"},
		"not built":              {written: modules + "sdk/app"},
		"the module itself":      {written: modules + "shop/app"},
		"another repository's":   {written: modules + "foreign/app"},
		"production's, with -qa": {written: modules + "named-qa/app"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.used == "" {
				c.used = c.written
			}
			if got, err := build.InEnvironment(c.written); got != c.used || err != nil {
				t.Errorf("InEnvironment = %q, %v; want %q", got, err, c.used)
			}
			if got, err := build.InProduction(c.used); got != c.written || err != nil {
				t.Errorf("InProduction = %q, %v; want %q", got, err, c.written)
			}
		})
	}
}
