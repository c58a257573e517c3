package compose

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

const (
	postgresModule    = "postgres"
	postgresProvision = "postgresql"
	databaseCAPath    = "/run/mesh/postgresql-ca.pem"
)

// servesTLS reports whether the provider is postgres-cluster, or the postgres module with its setting "tls" enabled.
func (m Mesh) servesTLS(b Binding) bool {
	if b.Module != postgresModule {
		return b.Node == dbcluster.AllMembers
	}
	provider := Assignment{Module: b.Module, Node: b.Node} // added as a dependency, unless it is assigned
	for _, a := range m.index.assigned[b.Node] {
		if a.Module == b.Module {
			provider = a
		}
	}
	// Resolve this setting alone: a server that is blocked by another, invalid one keeps running with TLS.
	manifest, _ := m.Manifest(provider)
	declared := manifest.Document.Settings
	tls, ok := declared["tls"]
	if !ok {
		return false
	}
	settings, _ := resolveSettings(map[string]schema.Setting{"tls": tls}, m.withSafeDefaults(provider, declared))
	return settings["tls"] == "on" || settings["tls"] == "required"
}

// trustDatabaseCA gives the database's CA to a consumer's containers and jobs. The URL cannot name the file: some
// drivers reject sslrootcert, and the URL must also work outside the container. A module's own env and files win.
func (c *composer) trustDatabaseCA(placed Placed, resources []schema.Resource) {
	if !placed.Bindings[postgresProvision].TLS || c.input.DatabaseCA == "" {
		return
	}
	ca := c.input.DatabaseCA
	for i := range resources {
		r := &resources[i]
		if !r.RunsImage() {
			continue
		}
		env := map[string]string{
			"PGSSLMODE":           "require",      // for programs that use the credential's fields and not its URL
			"PGSSLROOTCERT":       databaseCAPath, // makes libpq and pgx verify the server
			"NODE_EXTRA_CA_CERTS": databaseCAPath, // node-postgres always verifies it, against Node's CAs
		}
		maps.Copy(env, r.Env)
		r.Env = env
		if !slices.ContainsFunc(r.Files, func(f schema.ContainerFile) bool { return f.Target == databaseCAPath }) {
			r.Files = append(slices.Clip(r.Files), schema.ContainerFile{Target: databaseCAPath, Content: &ca})
		}
	}
}
