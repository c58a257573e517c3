package secrets

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/internal/protocol/revocation"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

func readGeneration(ctx context.Context, q inventory.Queryer, name string) (generation int, _ error) {
	return store.Value[int](ctx, q, "read how often the secret "+name+" was rotated",
		`SELECT coalesce(max(generation), 0) FROM mesh.issued_generations WHERE name = $1`, name)
}

// CurrentIssuer returns the source of a derived secret since its last rotation.
func (s *Secrets) CurrentIssuer(ctx context.Context, q inventory.Queryer, name string) (*issuer.Issuer, error) {
	generation, err := readGeneration(ctx, q, name)
	return s.issuer.Rotated(generation), err
}

func (s *Secrets) databaseCA(ctx context.Context, q inventory.Queryer) (string, error) {
	current, err := s.CurrentIssuer(ctx, q, issuer.DatabaseSecretName)
	if err != nil {
		return "", err
	}
	return current.DatabaseCA()
}

func (s *Secrets) issueRegistryToken(ctx context.Context, tx pgx.Tx, module, node string, push bool) (string, error) {
	holder := revocation.Holder(module, node)
	counts, err := inventory.TokenRevocations(ctx, tx, holder, revocation.Holder(revocation.AllModules, node))
	return s.config.Token(revocation.Counts(counts).Subject(holder), push), err
}

// rotateIssuer replaces the CA or key behind a derived secret, which revokes the secret. It returns the nodes of the consumers that
// must trust the new CA.
func rotateIssuer(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.SecretRotateIn) (consumers []string, _ error) {
	members, err := inventory.AssignmentsTo(ctx, tx, dbcluster.Module)
	if err != nil {
		return nil, err
	}
	if slices.Contains([]string{dbcluster.Module, dbcluster.Proxy}, in.Module) || (in.Name == issuer.DatabaseSecretName && len(members) > 0) {
		return nil, &api.Error{
			Code:    api.CodeConflict,
			Message: fmt.Sprintf("secret %q of %s cannot be rotated: the members of %s would stop trusting each other", in.Name, in.Module, dbcluster.Module),
			Remedy:  "after a leak, replace all keys with mesh setup USER@HOST --new-keys; see docs/operations/new-keys.md",
		}
	}
	_, err = tx.Exec(ctx, `INSERT INTO mesh.issued_generations AS g VALUES ($1, 1) ON CONFLICT (name) DO UPDATE SET generation = g.generation + 1`, in.Name)
	if err != nil {
		return nil, fmt.Errorf("rotate secret %s of module %s: %w", in.Name, in.Module, err)
	}
	if in.Name != issuer.DatabaseSecretName {
		return nil, nil
	}
	err = tx.QueryRow(ctx, `
WITH cleared AS (UPDATE mesh.credentials SET variant = '' WHERE provider = $1 RETURNING node) SELECT array_agg(DISTINCT node) FROM cleared`,
		in.Module).Scan(&consumers)
	if err != nil {
		return nil, fmt.Errorf("replace the credentials that contain the old CA: %w", err)
	}
	return consumers, inventory.InvalidateAll(ctx, c, tx)
}

func commandAfterRotation(in api.SecretRotateIn, nodes []string) string {
	switch {
	case issuerOf(in.Module, in.Name) == nil:
		return ""
	case in.Name == issuer.DatabaseSecretName: // its consumers change too
		return "mesh push " + strings.Join(nodes, " ")
	default: // read at startup
		return hint.Apply(in.Module) + " && mesh restart " + in.Module
	}
}
