package compose

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// stagingFixture is a mesh of one node, in which modules named NAME-staging belong to an environment.
type stagingFixture struct {
	Mesh
	t *testing.T
}

func newStagingFixture(t *testing.T) *stagingFixture {
	return &stagingFixture{t: t, Mesh: Mesh{
		Nodes:     []Node{{Name: "n1", Address: "10.0.0.1"}},
		Manifests: map[string]Manifest{}, Environments: map[string]api.Environment{},
	}}
}

// assign adds a module whose manifest has the given JSON fields.
func (f *stagingFixture) assign(module, fields string, settings map[string]string, allow ...string) {
	document := schema.Manifest{Module: module}
	if err := json.Unmarshal([]byte("{"+fields+"}"), &document); err != nil {
		f.t.Fatal(err)
	}
	if strings.HasSuffix(module, "-staging") {
		document.Source.Environment = "staging"
		f.Environments[module] = api.Environment{Name: "staging", Allow: allow}
	}
	f.Manifests[module] = Manifest{Digest: schema.Digest([]byte(module)), Document: document}
	f.Assignments = append(f.Assignments, Assignment{Module: module, Node: "n1", Settings: settings})
}

func (f *stagingFixture) compose() Output {
	out, err := Compose(Input{Mesh: f.Mesh, Node: "n1", Secrets: []Secret{{Module: "shop-staging", Name: "key"}}})
	if err != nil {
		f.t.Fatal(err)
	}
	return out
}

func (f *stagingFixture) app(module string) schema.Resource {
	out := f.compose()
	i := slices.IndexFunc(out.Declaration.Resources, func(r schema.Resource) bool { return r.ID == module+"/app" })
	if i < 0 {
		f.t.Fatalf("%s is held back: %+v", module, out.Blocked)
	}
	return out.Declaration.Resources[i]
}

func appWith(fields string) string {
	return `"resources": [{"id": "app", "type": "container", "image": "app@` + schema.Digest(nil) + `", ` + fields + `}]`
}

func settingX(value string) string {
	return `"settings": {"x": {"type": "string", "default": "` + value + `"}}, `
}

func TestEnvironmentNeedsPermission(t *testing.T) {
	archive := `"resources": [{"id": "a", "type": "archive", "path": "/a", "source": "https://a", "digest": "` + schema.Digest(nil) + `"}]`
	for permission, manifests := range map[string][]string{
		"host-paths": {
			appWith(`"mounts": [{"source": "/srv", "target": "/srv", "read-only": true}]`), appWith(`"env-files": ["/srv/env"]`), archive,
			`"resources": [{"id": "a", "type": "file", "path": "/a", "content": ""}]`, `"resources": [{"id": "a", "type": "directory", "path": "/a"}]`,
			`"own-secrets": {"key": "/srv/key"}`, `"secrets": {"postgresql": "/srv/db"}`,
			strings.Replace(appWith(`"mounts": [{"source": "/srv", "target": "/srv"}]`), "container", "job", 1),
		},
		"services": {`"resources": [{"id": "a", "type": "service", "exec": "/bin/true"}]`},
		"host-network": {
			appWith(`"networks": ["host"]`), settingX("host") + appWith(`"networks": ["${x}"]`),
			appWith(`"health": {"http": "http://127.0.0.1:7403/"}`), appWith(`"health": {"tcp": "db.example.org:5432"}`),
		},
		"host-ports":   {appWith(`"ports": [{"container": 443}]`), `"claims": [{"port": 443}]`},
		"devices":      {appWith(`"devices": ["/dev/fuse"]`), `"claims": [{"device": "gpu"}]`},
		"capabilities": {appWith(`"capabilities": ["SYS_ADMIN"]`)},
		"privileged": {
			appWith(`"privileged": true`), appWith(`"sysctls": {"a": "1"}`), appWith(`"security-options": ["seccomp=unconfined"]`),
			appWith(`"files": [{"target": "/a", "mode": "4755"}]`),
		},
		"slow-stop":              {appWith(`"stop-timeout": 61`)},
		"labels":                 {appWith(`"labels": {"a": "b"}`)},
		"claims":                 {`"claims": ["database-server"]`},
		"provides":               {`"provides": [{"name": "cache", "scope": "mesh"}]`},
		"requires:control-plane": {`"requires": ["control-plane"]`},
		"requires:postgresql":    {`"requires": ["postgresql"]`}, // this provider creates no accounts
	} {
		for _, manifest := range manifests {
			blocked := func(allow ...string) []api.Blocked {
				f := newStagingFixture(t)
				f.assign("core", `"provides": [{"name": "control-plane", "scope": "mesh"}, {"name": "postgresql", "scope": "mesh"}]`, nil)
				f.assign("shop-staging", manifest, nil, allow...)
				return f.compose().Blocked
			}
			if got := blocked(); len(got) != 1 || got[0].Reason != NotAllowed || !strings.HasSuffix(got[0].Remedy, "allow staging "+permission) {
				t.Errorf("%s: blocked = %+v, want a refusal that names %s", manifest, got, permission)
			}
			if got := blocked(permission); len(got) > 0 {
				t.Errorf("%s: blocked with %s = %+v, want nothing", manifest, permission, got)
			}
		}
	}
}

func TestEnvironmentCannotInvalidateTheDeclaration(t *testing.T) {
	f := newStagingFixture(t)
	f.assign("shop-staging", settingX("relative")+appWith(`"working-dir": "${x}"`), nil)
	if got := f.compose().Blocked; len(got) != 1 || got[0].Reason != SettingInvalid {
		t.Errorf("blocked = %+v, want SettingInvalid", got)
	}
}

func TestProductionIsUpdatedBeforeEnvironmentsAndPreviews(t *testing.T) {
	f := newStagingFixture(t)
	for _, module := range []string{"api-preview-a", "api-staging", "shop"} {
		f.assign(module, appWith(`"init": true`), nil)
	}
	f.Environments["api-preview-a"] = api.Environment{Name: "preview-a", Preview: true}
	var got []string
	for _, r := range f.compose().Declaration.Resources {
		got = append(got, schema.ModuleOf(r.ID))
	}
	if want := []string{"shop", "api-staging", "api-preview-a"}; !slices.Equal(got, want) {
		t.Errorf("order = %v, want %v", got, want)
	}
}

func TestEnvironmentHasItsOwnNetworksAndHosts(t *testing.T) {
	f := newStagingFixture(t)
	f.assign("ingress", `"provides": [{"name": "`+schema.IngressProvision+`", "scope": "node"}]`, nil)
	shop := settingX("admin.example.org") + appWith(`"networks": ["back", "bridge"], "routes": [{"host": "example.org", "port": 80},
		{"host": "${x}", "port": 80}, {"host": "www.example.org", "redirect": "https://example.org/a"}]`)
	f.assign("shop", shop, nil)
	f.assign("shop-staging", shop, map[string]string{"x": "test.example.org"})
	f.assign("api-staging", settingX("example.org")+appWith(`"routes": [{"host": "${x}", "path": "/api", "port": 80}]`), nil)
	for module, want := range map[string]string{
		"shop": "back bridge example.org admin.example.org www.example.org https://example.org/a",
		"shop-staging": "env.staging.back env.staging.default staging.example.org test.example.org " +
			"staging.www.example.org https://staging.example.org/a",
		"api-staging": "env.staging.default staging.example.org",
	} {
		app := f.app(module)
		names := app.Networks
		for _, route := range app.Routes {
			names = append(names, strings.TrimSpace(route.Host+" "+route.Redirect))
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: names = %q, want %q", module, got, want)
		}
	}
}

func TestEnvironmentProviderServesOnlyItsEnvironment(t *testing.T) {
	f := newStagingFixture(t)
	f.assign("cache", `"provides": [{"name": "cache", "scope": "mesh", "port": 1}]`, nil)
	f.assign("cache-staging", `"provides": [{"name": "cache", "scope": "node", "port": 2}]`, nil, "provides")
	for module, want := range map[string]string{"shop": "1", "shop-staging": "2"} {
		f.assign(module, `"requires": ["cache"], `+appWith(`"env": {"PORT": "${provision.cache.port}"}`), nil, "requires:cache")
		if got := f.app(module).Env["PORT"]; got != want {
			t.Errorf("%s: provider's port = %s, want %s", module, got, want)
		}
	}
}

func TestHostPortSettingMustBeAFreePort(t *testing.T) {
	for value, want := range map[string]string{"0": SettingInvalid, "65536": SettingInvalid, "81": ClaimHeld} {
		f := newStagingFixture(t)
		f.assign("shop", `"settings": {"port": {"type": "integer"}}, `+appWith(`"ports": [{"container": 80, "host": "${port}"}, {"container": 81}]`),
			map[string]string{"port": value})
		if got := f.compose().Blocked; len(got) != 1 || got[0].Reason != want {
			t.Errorf("port %s: blocked = %+v, want %s", value, got, want)
		}
	}
}
