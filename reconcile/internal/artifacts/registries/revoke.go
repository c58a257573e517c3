package registries

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/revocation"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

const (
	// revokeInterval is how soon a registry that is new, was down or has no disk learns the revoked tokens.
	revokeInterval = time.Minute
	revokeTimeout  = 10 * time.Second
)

func (r *Registries) sendRevocations(ctx context.Context, run *extension.Run, _ string) (string, error) {
	counts, err := inventory.TokenRevocations(ctx, run.Store)
	if err != nil {
		return "", err
	}
	all, err := inventory.Registries(ctx, run.Store)
	if err != nil {
		return "", err
	}
	if len(counts) == 0 && len(all) < 2 { // a second registry may have outlived a restore, with a later list
		return extension.Done, nil
	}
	complete := true
	for _, target := range all {
		if err := r.sendRevocationsTo(ctx, target, counts); err != nil && len(counts) > 0 && (target.InUse || target.Shared) {
			r.config.Log.Warn("failed to send the revoked tokens", "registry", target.Name(), "error", err)
			complete = false
		}
	}
	if !complete {
		return extension.Done, nil
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error { return inventory.MarkRevocationsSent(ctx, tx, counts) })
}

func (r *Registries) sendRevocationsTo(ctx context.Context, target inventory.Registry, counts revocation.Counts) error {
	if _, err := pki.Roots(target.CA); err != nil { // the record describes no real server, as in a simulated mesh
		return err
	}
	withoutPeers := inventory.Registry{URL: target.URL, CA: target.CA, Fingerprint: target.Fingerprint}
	client, err := r.newClient(withoutPeers, []registry.Access{{Repository: registry.WholeRegistry, Actions: []string{revocation.Action}}})
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, revokeTimeout)
	defer cancel()
	return client.SetRevocations(ctx, counts)
}

func checkRevocations(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	nodes, err := inventory.UnsentRevocations(ctx, c.Store, 3*revokeInterval)
	if err != nil {
		return nil, err
	}
	if len(nodes) == 0 {
		return nil, nil
	}
	return []api.Finding{{
		Check: "registry.revocations", Severity: extension.SeverityWarning,
		Message: "a registry may still accept the revoked tokens of " + shortlist.Join(nodes, ", ", 5) + ": it is unreachable, or of an earlier release",
		Fix:     "see mesh logs controller; start or upgrade the registry",
	}}, nil
}
