package modulecheck

import (
	"fmt"
	"testing"
)

func TestBuildArgs(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]struct {
		expanded string
		unknown  int
	}{
		"v1-${module.commit}":               {"v1-abc", 0},
		"${api-url}/v1":                     {"${api-url}/v1", 1},
		"${setting.api-url}":                {"${setting.api-url}", 1},
		"${secret.a} ${node.name}":          {"${secret.a} ${node.name}", 2},
		"$${api-url} $${module.commit}":     {"${api-url} ${module.commit}", 0},
		"${HOME} $${A} ${project.name} ${B": {"${HOME} $${A} ${project.name} ${B", 0},
	} {
		text := fmt.Appendf(nil, `{"name": "m", "settings": {"api-url": {"type": "string", "default": "a"}},
			"artifacts": {"i": {"kind": "image", "dockerfile": "Dockerfile", "args": {"A/B": %q}}}}`, value)
		module := mustParse(t, text)
		found := Check("module.json", text, module)
		if len(found.UnknownArgs) != want.unknown || len(found.Errors) > 0 || (want.unknown > 0 && found.UnknownArgs[0].Line != 2) {
			t.Errorf("%s: findings = %+v, want %d unknown references on line 2", value, found, want.unknown)
		}
		if ExpandBuildArgs(module, BuildValues{Commit: "abc"}); module.Artifacts["i"].Args["A/B"] != want.expanded {
			t.Errorf("%s expands to %q, want %q", value, module.Artifacts["i"].Args["A/B"], want.expanded)
		}
	}
}
