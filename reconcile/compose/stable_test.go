package compose

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// A controller upgrade must not change the declaration of an unchanged module, or hosts would replace its
// containers. The expected hash was recorded at commit 6ae49ab.
func TestDeclarationOfExistingModuleIsStable(t *testing.T) {
	t.Parallel()
	web := newManifest("web", func(m *schema.Manifest) {
		app := newContainer("app", map[string]string{"A": "${v} pa$$word", "B": "${secret.key.path}", "C": "${provision.db.host}:${provision.db.port}"})
		app.Mounts, app.After = []schema.Mount{{Source: "/srv/${node.name}", Target: "/data", ReadOnly: true}}, []string{"conf"}
		app.Health = &schema.Health{TCP: "${node.address}:80"}
		m.Resources = []schema.Resource{
			app,
			{ID: "conf", Type: schema.TypeFile, Path: "/conf", Content: new("${module.nodes} ${module.commit} ${secret.db.path}")},
			{ID: "daemon", Type: schema.TypeService, Exec: "/d", Args: []string{"${node.private-address}"}, RestartOn: []string{"conf"}},
		}
		m.Settings = map[string]schema.Setting{"v": {Type: "string"}}
		m.Requires, m.Secrets = []schema.Requirement{{Name: "db"}, {Name: "http"}}, map[string]string{"db": "/db.json", "http": "/http.json"}
		m.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/key"}}
	})
	db := newManifest("db", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: "db", Scope: "mesh", Port: 5432, Grants: "/grants"}, {Name: "http", Scope: "mesh", Port: 80}}
	})
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "web", Node: "n1", Settings: map[string]string{"v": "${x}"}}}, web, db)
	in.Secrets = []Secret{{Module: "web", Name: "key", Sealed: newSealed("key")}}
	in.Credentials = []Credential{{Consumer: "web", Provision: "db", Provider: "db", ProviderNode: "n1", Sealed: newSealed("login")}}
	in.Grants = []Grant{{Provider: "db", Provision: "db", Consumer: "web", ConsumerNode: "n1", Sealed: newSealed("grant")}}
	const want = "sha256:01e0146b793afca4e78750b90a77224d24fbf164268338a2c0214a7ec7655710"
	if out := mustCompose(t, in); out.Declaration.Hash != want || len(out.Blocked) > 0 {
		t.Errorf("hash = %s, blocked = %v, want %s", out.Declaration.Hash, out.Blocked, want)
	}
}
