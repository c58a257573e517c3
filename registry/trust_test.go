package registry_test

import (
	"testing"

	"github.com/mesh-control/mesh/registry"
)

func TestTrustRuleCoversEachSpellingOfAName(t *testing.T) {
	rules := registry.TrustRules{}
	for _, text := range []string{"Hub.test:443/acme/", "hub.test/acme/special", "index.docker.io/postgres", "private.test:5000"} {
		rules[must(registry.ParseTrustPrefix(text))] = nil
	}
	for want, references := range map[string][]string{
		"hub.test/acme": {
			"hub.test/acme", "HUB.test/acme/a:1", "hub.test./acme/a", "hub.test:0443/acme/a", "hub.test:/acme/a", "mirror.test/hub/acme/a", "hub.test/acme/specials",
		},
		"hub.test/acme/special": {"hub.test/acme/special:1", "hub.test/acme/special/a"},
		"docker.io/postgres":    {"postgres", "library/postgres:17", "Docker.io/postgres", "registry-1.docker.io/library/postgres", "registry.hub.docker.com/postgres"},
		"private.test:5000":     {"private.test:5000/app", "private.test_5000/app"},
		"":                      {"hub.test/acmecorp/a", "hub.test:5000/acme/a", "redis", "mirror.test/acme/a"},
	} {
		for _, reference := range references {
			if got := rules.PrefixFor(reference, map[string]string{"hub.test": "mirror.test/hub"}); got != want {
				t.Errorf("rule for %s = %q, want %q", reference, got, want)
			}
		}
	}
	for _, text := range []string{"", "acme/app", "https://hub.test", "hub.test/app:1", "hub.test/*", "*.hub.test", "local.mesh", "Registry.mesh/modules"} {
		if prefix, err := registry.ParseTrustPrefix(text); err == nil {
			t.Errorf("prefix %q = %q, want an error", text, prefix)
		}
	}
}
