package extension

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Builds looks up past builds.
type Builds interface {
	// SourceOf returns the repository, path and commit that a module manifest was built from. prefix is the
	// start of the manifest's digest. If several builds match, SourceOf uses the newest; if none does, it
	// returns nil.
	SourceOf(ctx context.Context, q Queryer, module, prefix string) (*schema.Source, error)
}

// Declarations looks up the declarations that nodes have applied.
type Declarations interface {
	// NodesUsingRegistry returns the nodes that pull from the registry at url.
	NodesUsingRegistry(ctx context.Context, q Queryer, url string) ([]string, error)
}

// ModuleSecrets looks up which secrets and credentials modules have. It does not reveal their values.
type ModuleSecrets interface {
	// SuppliedNames returns the names of the operator-supplied secrets on a node, keyed by module.
	SuppliedNames(ctx context.Context, q Queryer, node string) (map[string][]string, error)
	// IssuingNodes takes modules that run on node, and finds the providers that gave them credentials. It
	// returns the nodes where those providers run.
	IssuingNodes(ctx context.Context, q Queryer, node string, modules []string) ([]string, error)
}

// Reservations looks up capacity reservations.
type Reservations interface {
	// UnplacedModules returns the modules that have a reservation and no assignment.
	UnplacedModules(ctx context.Context, q Queryer) ([]string, error)
}

// DataBackups looks up how modules' data is backed up.
type DataBackups interface {
	// Policy returns the backup policy. Without a target, that has only the exclusions.
	Policy(ctx context.Context, q Queryer) (policy api.BackupPolicy, hasTarget bool, _ error)
}

// Environments lists the environments of the watched repositories.
type Environments interface {
	ListEnvironments(ctx context.Context, q Queryer) ([]api.Environment, error)
}
