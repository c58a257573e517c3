package controllertest

import (
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// WithSecret returns an edit that adds one of a module's own secrets to its manifest.
func WithSecret(name string, given bool) func(*schema.Manifest) {
	return func(m *schema.Manifest) {
		if m.OwnSecrets == nil {
			m.OwnSecrets = map[string]schema.OwnSecret{}
		}
		m.OwnSecrets[name] = schema.OwnSecret{Path: "/etc/" + m.Module + "/" + name, Given: given}
	}
}

// Provider is a database module that has a superuser secret and creates accounts for consumers.
var Provider = reconciletest.Manifest("postgres", "1", func(m *schema.Manifest) {
	WithSecret("superuser", false)(m)
	m.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432, Grants: "/var/lib/mesh/postgres/grants"}}
})

// ConsumerManifest returns the manifest of a module that requires a PostgreSQL database.
func ConsumerManifest(module string) schema.Manifest {
	return reconciletest.Manifest(module, "1", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "postgresql"}}
		m.Secrets = map[string]string{"postgresql": "/etc/" + m.Module + "/db.json"}
	})
}

// SharingProvider is a version of [Provider] that has a data directory and writes receipts.
var SharingProvider = reconciletest.Manifest("postgres", "2", func(m *schema.Manifest) {
	m.Provides = Provider.Provides
	m.Resources = append(m.Resources,
		schema.Resource{ID: "data", Type: schema.TypeDirectory, Path: "/var/lib/mesh/postgres/data"},
		schema.Resource{ID: "receipts", Type: schema.TypeDirectory, Path: schema.ReceiptsDirectory(Provider.Provides[0].Grants)})
})

// PushShopWithDatabase adds the nodes n1 and n2, and has n1 run shop and its provider. It returns the host of n1.
func (m *Fixture) PushShopWithDatabase(postgres schema.Manifest) *Host {
	m.T.Helper()
	n := m.AddNode("n1")
	m.AddNode("n2")
	n.ConsumeDeclarations()
	m.RecordBuilds(postgres, ConsumerManifest("shop"))
	m.Assign("shop", "n1")
	m.PlanAndPush("n1")
	d := n.NextDeclaration()
	n.Report(func(r *schema.Report) {
		reconciletest.Applied(r, d)
	})
	reconciletest.Until(m.T, "the report is stored", func() bool { return m.Node("n1").Applied == d.Generation })
	return n
}

// ConfigurableManifest returns a web manifest with a setting, a generated secret and an operator-supplied
// secret.
func ConfigurableManifest(version string) schema.Manifest {
	return reconciletest.Manifest("web", version, func(m *schema.Manifest) {
		reconciletest.Current(m)
		m.Settings = map[string]schema.Setting{"colour": {Type: "string", Default: []byte(`"red"`)}}
		m.Resources[0].Env = map[string]string{"COLOUR": "${colour}"}
		m.OwnSecrets = map[string]schema.OwnSecret{
			"key": {Path: "/etc/mesh/web/key"}, "licence": {Path: "/etc/mesh/web/licence", Given: true},
		}
	})
}
