package inspect

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// The temporary directory of these launches is beside the private files, where a relative path could reach them.
func TestInspectorReadsNoLocalFile(t *testing.T) {
	machine := t.TempDir()
	private := filepath.Join(machine, "private")
	const service = "services:\n  web:\n    image: nginx:1\n"
	for name, text := range map[string]string{"keys.env": "KEY=canary\n", "compose.yaml": "services:\n  canary: {image: canary}\n", "index.html": "canary"} {
		if err := os.MkdirAll(private, 0o700); err != nil || os.WriteFile(filepath.Join(private, name), []byte(text), 0o600) != nil {
			t.Fatalf("write %s: %v", name, err)
		}
	}
	local := testenv.Git(t)
	local.Write("index.html", "canary")
	local.Commit("canary")
	repository := func(module string, link bool) string {
		repo := testenv.Git(t)
		repo.Write("module.json", module)
		if link {
			if err := os.Symlink(filepath.Join(private, "compose.yaml"), filepath.Join(repo.Dir, "compose.yaml")); err != nil {
				t.Fatal(err)
			}
		}
		repo.Commit("first")
		return repo.URL()
	}
	shop := schema.LaunchOptions{Name: "shop"}
	refused := map[string]inspection.Request{
		"directory": {Repository: private},
		"no source": {},
		"file URL":  {Repository: "file://" + local.Dir},
		"link":      {Repository: repository(`{"name": "shop", "compose": {"files": ["compose.yaml"]}}`, true)},
		"inputs":    {Repository: repository(`{"name": "shop", "inputs": ["private"], "compose": {"files": ["../../private/compose.yaml"]}}`, false)},
	}
	for _, dir := range []string{private, "../../private"} {
		refused["include "+dir] = inspection.Request{LaunchOptions: shop, Compose: "include: [" + dir + "/compose.yaml]\n" + service}
		refused["extends "+dir] = inspection.Request{LaunchOptions: shop, Compose: service + "    extends: {service: canary, file: " + dir + "/compose.yaml}\n"}
		refused["env_file "+dir] = inspection.Request{LaunchOptions: shop, Compose: service + "    env_file: " + dir + "/keys.env\n"}
	}
	for name, options := range refused {
		result := Inspector{Work: machine}.Inspect(t.Context(), options)
		if err := result.Refusal; err == nil {
			t.Errorf("%s: plan = %+v, want a refusal", name, *result.Proposal)
		} else if message := strings.ReplaceAll(err.Error(), "service canary", ""); strings.Contains(message, "canary") || strings.Contains(message, "mesh-inspect-") {
			t.Errorf("%s: error = %v, want no content or temporary path", name, err)
		}
	}
	if left, _ := os.ReadDir(machine); len(left) != 1 {
		t.Errorf("temporary files = %v, want none", left)
	}
}

func TestPastedEnvironmentMovesToTheConfig(t *testing.T) {
	t.Parallel()
	result := Inspector{}.Inspect(t.Context(), inspection.Request{Name: "shop", Compose: `services:
  web:
    image: nginx:1
    ports: ["80:80"]
    environment: {PASSWORD: canary, KEY: "${KEY:?}", TOKEN: "${TOKEN:-canary}"}
`})
	if result.Refusal != nil {
		t.Fatal(result.Refusal)
	}
	p := result.Proposal
	if got, want := fmt.Sprint(p.Found, p.Config, p.Missing), "compose.yaml: web (port 80)map[WEB_PASSWORD:canary WEB_TOKEN:canary] [KEY]"; got != want {
		t.Errorf("plan = %s, want %s", got, want)
	}
	if module, _ := project.FormatModuleJSON(p.Module); strings.Contains(string(module), "canary") || !strings.Contains(string(module), "WEB_TOKEN") {
		t.Errorf("module = %s, want references instead of the passwords", module)
	}
}

func TestSubmodulesComeOnlyFromPublicAddresses(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]bool{
		"198.51.100.7:443": true, "[2001:db8::1]:443": true,
		"127.0.0.1:7443": false, "10.0.0.1:443": false, "169.254.0.9:80": false, "100.64.0.1:443": false, "[::ffff:10.0.0.1]:443": false, "[fd00::1]:443": false,
	} {
		if err := (publicAddresses{}).CheckAddress(t.Context(), netip.MustParseAddrPort(address)); (err == nil) != want {
			t.Errorf("CheckAddress(%s) = %v, want allowed = %t", address, err, want)
		}
	}
}
