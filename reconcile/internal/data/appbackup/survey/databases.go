package survey

import (
	"cmp"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/schema"
)

// PostgresProvision is the provision whose databases a host can dump without a tool.
const PostgresProvision = "postgresql"

// DumpedProvision returns the provision whose databases are dumped from a module, or "" if it is no database server. tool is
// empty for PostgreSQL. A server's files are not backed up: a copy of them is inconsistent while it runs, and each database is
// dumped with the module that owns it.
func DumpedProvision(manifest schema.Manifest) (provision, tool string) {
	server := slices.IndexFunc(manifest.Resources, func(r schema.Resource) bool { return r.ID == "server" && r.Type == schema.TypeContainer })
	if server < 0 {
		return "", ""
	}
	tool = manifest.Resources[server].Env[databasetool.Variable]
	for _, p := range manifest.Provides {
		if p.Grants != "" && (tool != "" || p.Name == PostgresProvision) {
			return p.Name, tool
		}
	}
	return "", ""
}

// ServesDatabases reports whether a module is a server whose databases are dumped.
func ServesDatabases(manifest schema.Manifest) bool {
	provision, _ := DumpedProvision(manifest)
	return provision != ""
}

// ProvisionOf returns the provision of a provider's databases. A backup can name a provider that is no longer built.
func (s *Survey) ProvisionOf(provider, node string) string {
	provision, _ := DumpedProvision(s.ManifestOn(provider, node))
	return cmp.Or(provision, optionalproviders.Provision(provider), PostgresProvision)
}

// Databases returns a module's own databases that can be dumped.
func (s *Survey) Databases(module string) (parts []api.BackupPart) {
	for _, d := range s.Mesh.Databases[module] {
		if provision, _ := DumpedProvision(s.ManifestOn(d.Provider, d.Node)); provision == d.Provision {
			parts = append(parts, api.BackupPart{Kind: api.PartDatabase, Name: d.Name, Node: d.Node, Provider: d.Provider})
		}
	}
	return parts
}

// WithProvision returns those of the databases that have a provision.
func (s *Survey) WithProvision(databases []api.BackupPart, provision string) []api.BackupPart {
	return slices.DeleteFunc(slices.Clone(databases), func(d api.BackupPart) bool { return s.ProvisionOf(d.Provider, d.Node) != provision })
}

// Sharers returns the sorted names of the modules that share one of a module's databases.
func (s *Survey) Sharers(owner string) (modules []string) {
	for module, owners := range s.Mesh.Shares {
		for provision := range owners {
			dumped := provision == PostgresProvision || optionalproviders.For(provision) != "" || len(s.WithProvision(s.Databases(owner), provision)) > 0
			if dumped && owners[provision] == owner {
				modules = append(modules, module)
			}
		}
	}
	slices.Sort(modules)
	return slices.Compact(modules)
}

// WithoutAbandoned omits the dumps of the provisions that a module no longer requires and has no database for.
func (s *Survey) WithoutAbandoned(module string, dumps []api.BackupPart) []api.BackupPart {
	return slices.DeleteFunc(slices.Clone(dumps), func(dump api.BackupPart) bool {
		provision := s.ProvisionOf(dump.Provider, dump.Node)
		required := slices.ContainsFunc(s.Mesh.Manifests[module].Document.Requires, func(r schema.Requirement) bool { return r.Name == provision })
		return !required && len(s.WithProvision(s.Databases(module), provision)) == 0
	})
}

// HasLostDatabase reports whether the module's database for a dump no longer exists, or is on a lost node.
func (s *Survey) HasLostDatabase(module string, dump api.BackupPart) bool {
	current := s.WithProvision(s.Databases(module), s.ProvisionOf(dump.Provider, dump.Node))
	return len(current) == 0 || s.IsLost(current[0].Node)
}
