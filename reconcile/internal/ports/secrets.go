package ports

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/moduleversion"
)

// Secrets is the port of the secrets extension.
type Secrets interface {
	// ExportConfig returns the plaintext of a revision of a module's config.
	ExportConfig(ctx context.Context, q extension.Queryer, module string, revision int) (map[string]moduleversion.Variable, error)
}

// SecretsOf returns the port of the secrets extension.
func SecretsOf(c *extension.Context) Secrets { return find[Secrets](c, "secrets") }
