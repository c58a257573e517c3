package noengine

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestRewriteLeavesOneServiceAndNothingThatNeedsAnEngine(t *testing.T) {
	for name, wantArgument := range map[string]string{
		"controller": `"database": "/a \"b\"/node${secret.database.path}"`,
		"catalogue":  "--database-credential ${secret.database.path}",
		"builder":    "--engine= --buildkit= --toolchain=host",
	} {
		t.Run(name, func(t *testing.T) {
			text, err := os.ReadFile("../../../modules/" + name + "/module.json")
			if err != nil {
				t.Fatal(err)
			}
			text, err = machine{nodeRoot: `/a "b"/node`, goDir: "/go/bin"}.rewrite(name, text)
			if err != nil {
				t.Fatal(err)
			}
			module, err := schema.ParseModule("module.json", text)
			if err != nil {
				t.Fatalf("%v\n%s", err, text)
			}
			if len(module.Capabilities) != 0 || len(module.Artifacts) != 1 {
				t.Errorf("capabilities = %v, artifacts = %v; want none and one", module.Capabilities, module.Artifacts)
			}
			processes := slices.DeleteFunc(module.Resources, func(r schema.Resource) bool {
				return r.Type == schema.TypeDirectory || r.Type == schema.TypeArchive
			})
			if len(processes) != 1 || !strings.HasSuffix(processes[0].Exec, "/mesh-"+name) || processes[0].Health == nil {
				t.Fatalf("processes = %+v, want the service mesh-%s with a health check", processes, name)
			}
			if got := strings.Join(processes[0].Args, " "); !strings.Contains(got, wantArgument) {
				t.Errorf("arguments = %s, want them to contain %s", got, wantArgument)
			}
		})
	}
}
