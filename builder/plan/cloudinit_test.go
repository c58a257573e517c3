package plan_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/schema"
)

func TestBrokenUserDataIsRefusedWithItsLine(t *testing.T) {
	t.Parallel()
	const use, broken = `"artifact": "os", "cloud-init": "user-data.yaml"`, "runcmd:\n  - \"echo unclosed\n"
	const profile = `"profiles": {"worker": {` + use + `}}`
	for _, c := range []struct{ fields, text, want string }{
		{`"resources": [{"id": "vm", "type": "vm", ` + use + `}]`, broken, "line 3"},
		{`"resources": [{"id": "vm", "type": "vm", "sandbox": {}, ` + use + `}]`, broken, "line 3"},
		{profile, broken, "line 3"},
		{profile, "password: ${secret.key}", ":2: a profile cannot use ${secret.key}"},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "user-data.yaml"), []byte("#cloud-config\n"+c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		module, err := schema.ParseModule("", []byte(`{"name": "m", "artifacts": {"os": {"kind": "upstream", "reference": "local.mesh/os:1"}}, `+c.fields+`}`))
		if err != nil {
			t.Fatal(err)
		}
		files, err := plan.Directory(dir)
		if err != nil {
			t.Fatal(err)
		}
		found := plan.Module{Module: module, Files: files}.Check()
		if len(found) != 1 || !strings.HasPrefix(found[0].Error(), "user-data.yaml") || !strings.Contains(found[0].Error(), c.want) {
			t.Errorf("%s: error = %v, want the file and %q", c.fields, found, c.want)
		}
	}
}
