package ports

import (
	"context"
	"time"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/moduleversion"
	"github.com/mesh-control/mesh/schema"
)

// Secrets is the port of the secrets extension.
type Secrets interface {
	// ExportConfig returns the plaintext of a revision of a module's config.
	ExportConfig(ctx context.Context, q extension.Queryer, module string, revision int) (map[string]moduleversion.Variable, error)
	// GivenSecrets returns the secrets that were not generated. A version changes with the secret at its index.
	GivenSecrets(ctx context.Context, q extension.Queryer) (given []schema.MeshSecret, versions []string, _ error)
	// Variables describes the variables of all current configs.
	Variables(ctx context.Context, q extension.Queryer) ([]Variable, error)
}

// SecretsOf returns the port of the secrets extension.
func SecretsOf(c *extension.Context) Secrets { return find[Secrets](c, "secrets") }

// Variable describes a config variable without its value.
type Variable struct {
	Owner   string    `json:"owner"` // see compose.ConfigOwner
	Name    string    `json:"name"`
	Plain   bool      `json:"plain"`
	By      string    `json:"by"` // empty if a restore or an earlier release has set it
	Changed time.Time `json:"changed"`
}
