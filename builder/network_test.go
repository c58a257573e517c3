package builder

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
)

// An HTTPS mirror must not be listed in PIP_TRUSTED_HOST, because that would turn off pip's certificate
// check.
func TestOnlyPlainHTTPMirrorsAreTrustedHosts(t *testing.T) {
	t.Parallel()
	for mirror, want := range map[string]string{"http://user:pass@mirror.test:81/x": "mirror.test", "https://mirror.test/x": "", "": ""} {
		settings, err := Network{Mirrors: map[string]string{compile.Python: mirror, compile.Node: mirror}}.toBuildKitNetwork()
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"PIP_TRUSTED_HOST", "YARN_UNSAFE_HTTP_WHITELIST"} {
			if got := settings.Env[name]; got != want {
				t.Errorf("mirror %q: %s = %q, want %q", mirror, name, got, want)
			}
		}
		at := compile.SandboxPlace()
		at.Proxy = mirror
		job, err := compile.PlanWith(compile.Python, []archive.Entry{archive.Text("requirements.txt", "words")}, compile.Options{Sandbox: true}, at)
		if err != nil {
			t.Fatal(err)
		}
		if env := job.Steps[0].Env; slices.Contains(env, "PIP_TRUSTED_HOST=mirror.test") != (want != "") {
			t.Errorf("mirror %q: a bundle's environment = %q, want trusted host %q", mirror, env, want)
		}
	}
}

func TestMirrorReachesEveryReleaseOfPnpm(t *testing.T) {
	t.Parallel()
	const mirror = "https://mirror.test/npm"
	settings, err := Network{Mirrors: map[string]string{compile.Node: mirror}}.toBuildKitNetwork()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"npm_config_registry", "pnpm_config_registry"} {
		if got := settings.Env[name]; got != mirror {
			t.Errorf("%s = %q, want %q", name, got, mirror)
		}
	}
}
