package genesis

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
)

func TestNewBuilderGetsTheMachinesSettingsAndToolchains(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	t.Setenv("HTTPS_PROXY", "proxy.test:3128")
	t.Setenv("npm_config_registry", "https://npm.test/")
	in := &installSteps{toolchains: map[string]string{"node": "local.mesh/node:18", "rust": "local.mesh/rust:1.63"}}
	got := in.initialSettings(t.Context(), controlplane.BuilderModule)
	for name, want := range map[string]string{
		"network": "on", "http-proxy": "http://proxy.test:3128", "npm-registry": "https://npm.test/",
		"toolchain-node": "local.mesh/node:18", "toolchain-rust": "local.mesh/rust:1.63",
	} {
		if got[name] != want {
			t.Errorf("%s = %q, want %q", name, got[name], want)
		}
		if _, reset := in.machineSpecificModuleSettings()[controlplane.BuilderModule][name]; reset {
			t.Errorf("a restore would overwrite %s", name)
		}
	}
}

func TestURLsWithCredentialsAreNotAdopted(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	t.Setenv("HTTPS_PROXY", "user:hidden@proxy.test:3128")
	t.Setenv("PIP_INDEX_URL", "https://hidden@pip.test/simple")
	t.Setenv("npm_config_registry", "https://npm.test/@scope/")
	var out strings.Builder
	in := (&Installer{Node: "n1", Out: &out}).configureSteps()
	got := in.initialSettings(t.Context(), controlplane.BuilderModule)
	got["go-proxy"] = in.omitURLWithCredentials(controlplane.BuilderModule, "go-proxy", "https://a.test/go,https://user:hidden@b.test")
	for _, name := range []string{"http-proxy", "python-index", "go-proxy"} {
		if got[name] != "" || !strings.Contains(out.String(), "mesh assign builder --node n1 --set "+name+"=URL") {
			t.Errorf("%s = %q, output = %q; want no value and the command", name, got[name], out.String())
		}
	}
	if got["npm-registry"] == "" || strings.Contains(out.String(), "hidden") {
		t.Errorf("settings = %v, output = %q; want npm-registry and no credentials", got, out.String())
	}
}
