package compose

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mesh-control/mesh/schema"
)

// newShopInput returns an Input that assigns the module "shop", with the given resources, to an up-to-date
// host.
//
// The module has a setting "v", and a secret "key" that is not written to a file. It requires "postgresql"
// and "http"; only the first issues a credential. Its optional requirement "cache" has no provider.
func newShopInput(setting string, resources ...schema.Resource) Input {
	n := newNode("n1")
	in := newInput([]Node{n}, []Assignment{{Module: "shop", Node: "n1", Settings: map[string]string{"v": setting}}},
		newManifest("shop", func(m *schema.Manifest) {
			m.Settings = map[string]schema.Setting{"v": {Type: "string"}}
			m.Requires = []schema.Requirement{{Name: "postgresql"}, {Name: "http"}, {Name: "cache", Optional: true}}
			m.OwnSecrets = map[string]schema.OwnSecret{"key": {}}
			m.Resources = resources
		}),
		newManifest("db", func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432, Grants: "/grants"}, {Name: "http", Scope: "mesh", Port: 80}}
		}))
	in.Secrets = []Secret{{Module: "shop", Name: "key", Sealed: newSealed("key")}}
	in.Credentials = []Credential{{Consumer: "shop", Provision: "postgresql", Provider: "db", ProviderNode: "n1", Sealed: newSealed("login")}}
	return in
}

func TestExpandWithoutSecrets(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"echo $${HOME}":          "echo ${HOME}",
		"$${v} ${v}":             "${v} 80",
		"$${A:-${v}}":            "${A:-80}",
		"$${secret.key}":         "${secret.key}",
		"pa$$word $2y$10$":       "pa$$word $2y$10$",
		"${provision.http.url}":  "http://10.0.0.1:80",
		"${provision.cache.url}": "",
	} {
		app := newContainer("app", map[string]string{"A": text})
		app.Command, app.Files = []string{text}, []schema.ContainerFile{{Target: "/f", Content: &text}}
		d := mustCompose(t, newShopInput("80", app, schema.Resource{ID: "f", Type: schema.TypeFile, Path: "/f", Content: &text})).Declaration
		app = findResource(t, d, "shop/app")
		got := []string{app.Env["A"], app.Command[0], *app.Files[0].Content, *findResource(t, d, "shop/f").Content}
		if !slices.Equal(got, slices.Repeat([]string{want}, 4)) || app.Secrets != nil {
			t.Errorf("%q = %q with secrets %v, want %q and none", text, got, app.Secrets, want)
		}
	}
}

func TestContainerGetsOnlyTheSecretsItUses(t *testing.T) {
	t.Parallel()
	app := newContainer("app", map[string]string{"URL": "${provision.postgresql.url}", "HOME": "$${HOME}"})
	app.Command, app.Ulimits = []string{"$${HOME}"}, map[string]schema.Ulimit{"nofile": {Soft: 1, Hard: 2}}
	worker := newContainer("worker", nil)
	worker.Files = []schema.ContainerFile{{Target: "/${v}", Content: new("${v}=${secret.key}")}, {Target: "/raw", Data: []byte("${v}")}}
	got := mustCompose(t, newShopInput("x", app, worker)).Declaration.Resources

	app.ID, app.Command, app.Secrets = "shop/app", []string{"${HOME}"}, map[string]schema.Sealed{"provision.postgresql": newSealed("login")}
	worker.ID, worker.Secrets = "shop/worker", map[string]schema.Sealed{"secret.key": newSealed("key")}
	worker.Files = []schema.ContainerFile{{Target: "/x", Content: new("x=${secret.key}")}, {Target: "/raw", Data: []byte("${v}")}}
	if want := []schema.Resource{app, worker}; !reflect.DeepEqual(got, want) {
		t.Errorf("resources = %+v, want %+v", got, want)
	}
}

func TestSettingStaysLiteralInTemplate(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		setting := strings.Join(rapid.SliceOf(rapid.SampledFrom([]string{"$", "{", "}", "${secret.key}", "a"})).Draw(r, "setting"), "")
		out := mustCompose(t, newShopInput(setting, newContainer("app", map[string]string{"A": "${v}{secret.key}${secret.key}${v}${v}"})))
		got, err := schema.Expand(findResource(t, out.Declaration, "shop/app").Env["A"], func(schema.Reference) (string, error) { return "VALUE", nil })
		if want := setting + "{secret.key}VALUE" + setting + setting; err != nil || got != want {
			r.Fatalf("expanded = %q, %v, want %q", got, err, want)
		}
	})
	out := mustCompose(t, newShopInput("5$", newContainer("app", map[string]string{"A": "${v}${secret.key}"})))
	if got := blockedReasons(out.Blocked); got != "shop:SettingInvalid" {
		t.Errorf("blocked = %q, want shop:SettingInvalid", got)
	}
}

func TestSecretFileOwnerAndMode(t *testing.T) {
	t.Parallel()
	in := newShopInput("")
	in.Mesh.Manifests["shop"].Document.OwnSecrets["key"] = schema.OwnSecret{Path: "/key", Owner: "70:70", Mode: "0440"}
	if got := findResource(t, mustCompose(t, in).Declaration, "shop/secret.key"); got.Owner != "70:70" || got.Mode != "0440" {
		t.Errorf("owner, mode = %q, %q, want 70:70, 0440", got.Owner, got.Mode)
	}
}
