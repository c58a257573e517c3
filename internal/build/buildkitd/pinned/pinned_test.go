package pinned

import (
	"os"
	"strings"
	"testing"
)

func TestVersionIsTheSameEverywhere(t *testing.T) {
	t.Parallel()
	for file, prefixes := range map[string][]string{
		"buildkit.mod":       {module + " v"},
		"../../../../go.mod": {module + " v"},
		"../../../../modules/builder/module.json": {"local.mesh/buildkit:", "/target/buildkitd-", "/bin/buildkitd-"},
	} {
		text, err := os.ReadFile(file)
		for _, prefix := range prefixes {
			if !strings.Contains(string(text), prefix+Version) {
				t.Errorf("%s does not contain %q (read error: %v)", file, prefix+Version, err)
			}
		}
	}
}
