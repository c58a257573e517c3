package guards

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// runGo runs the go tool in a directory of the repository.
func runGo(t *testing.T, dir string, args ...string) (string, error) {
	t.Helper()
	command := exec.CommandContext(t.Context(), "go", args...)
	command.Dir = dir
	out, err := command.CombinedOutput()
	return string(out), err
}

// The example plugin is a separate Go module that imports only Mesh's public plugin API.
func TestLongExamplePluginBuildsAndPassesItsTests(t *testing.T) {
	const dir = "examples/plugin-widgets"
	out, err := runGo(t, dir, "list", "-f", `{{join .Imports "\n"}}`, ".")
	if err != nil {
		t.Fatal(out, err)
	}
	for imported := range strings.FieldsSeq(out) {
		if strings.HasPrefix(imported, module) && !slices.Contains(contract, imported) {
			t.Errorf("the plugin imports %s", imported)
		}
	}
	program := testenv.Program(t, dir+"/controller")
	if out, err := exec.CommandContext(t.Context(), program, "serve", "--help").CombinedOutput(); err != nil || !strings.Contains(string(out), "--config") {
		t.Errorf("serve --help = %q, %v; want the --config flag", out, err)
	}
	main, err := os.ReadFile(filepath.Join(dir, "controller", "main.go"))
	if err != nil {
		t.Fatal(err)
	}
	_, code, _ := strings.Cut(string(main), "package main")
	if lines := strings.Count(code, "\n"); lines > 10 {
		t.Errorf("main.go has %d lines of code, want at most 10", lines)
	}
	args := []string{"test", "-vet=off", "./..."} // vet would analyse every dependency
	if out, err := runGo(t, dir, args...); err != nil {
		t.Errorf("go %s: %s\n%v", strings.Join(args, " "), out, err)
	}
}

func TestAPIClientMisuseDoesNotCompile(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		`_, _ = api.NodeShow.Do(nil, nil, api.NodeRef{Node: "n1"})`:          "",
		`_, _ = api.NodeShow.Do(nil, nil, api.None{})`:                       "api.None",
		`_, _ = api.NodeShew.Do(nil, nil, api.None{})`:                       "NodeShew",
		`out, _ := api.NodeShow.Do(nil, nil, api.NodeRef{}); _ = out.Colour`: "Colour",
	} {
		dir := t.TempDir()
		source, overlay := filepath.Join(dir, "x.go"), filepath.Join(dir, "overlay.json")
		virtual, err := filepath.Abs("reconcile/api/typed/x.go") // not on disk; supplied through the go tool's -overlay flag
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal(map[string]map[string]string{"Replace": {virtual: source}})
		if err == nil {
			err = os.WriteFile(overlay, text, 0o600)
		}
		if err == nil {
			err = os.WriteFile(source, []byte("package typed\n\nimport \""+module+"reconcile/api\"\n\nfunc call() { "+body+" }\n"), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		out, err := runGo(t, ".", "build", "-overlay", overlay, "./reconcile/api/typed")
		if (err == nil) != (want == "") || !strings.Contains(out, want) {
			t.Errorf("compile %s: got %q, %v; want %q", body, out, err, want)
		}
	}
}
