package status

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// ResultVerifier checks a new build's provenance as `mesh trace` does.
type ResultVerifier struct {
	// Registries returns a client for each of the mesh's registries, because a builder uses the old one for a while after a move.
	Registries func(context.Context, inventory.Queryer) ([]*registry.Client, error)
}

// Verify returns the reason why a result cannot be trusted, or "". It fails if a registry that may have the provenance is unreachable.
func (v ResultVerifier) Verify(ctx context.Context, q inventory.Queryer, builder string, result schema.Result) (string, error) {
	keys, err := builds.SigningKeys(ctx, q)
	if err != nil {
		return "", err
	}
	var now time.Time // by the clock that withdraws keys
	if err := q.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&now); err != nil {
		return "", err
	}
	clients, err := v.Registries(ctx, q)
	if err != nil {
		return "", err
	}
	for _, client := range clients {
		defer client.Close()
	}
	var unreachable error
	for _, client := range clients {
		registryCtx, cancel := context.WithTimeout(ctx, provenanceTimeout)
		check := (&provenanceVerifier{ctx: registryCtx, keys: keys, registry: client}).verifyResult(builder, result, now)
		cancel()
		switch check.State {
		case api.ProvenanceVerified:
			return "", nil
		case api.ProvenanceMissing:
		case api.ProvenanceUnreachable:
			unreachable = errors.New(check.Message)
		default:
			return check.Message, nil
		}
	}
	return "it is in none of the mesh's registries", unreachable
}

func (c *provenanceVerifier) verifyResult(builder string, result schema.Result, now time.Time) api.ProvenanceCheck {
	m := result.Manifest
	record := provenance.Build{ID: result.ID, Builder: builder, Module: m.Module, Digest: result.Digest, Artifacts: m.Artifacts, Source: m.Source, Recipe: m.Recipe}
	check := c.fetchAndVerifyProvenance(m.Module, result.Provenance, record, now)
	if check.State != api.ProvenanceVerified {
		return check
	}
	// The signature covers the registry's copy, but nodes get the result's.
	signed, err := c.registry.Manifest(c.ctx, m.Module, result.Digest)
	if err != nil {
		return api.ProvenanceCheck{State: api.ProvenanceUnreachable, Message: err.Error()}
	}
	want, _ := schema.Canonical(signed) // a parsed manifest can be encoded
	if got, _ := schema.Canonical(m); !bytes.Equal(got, want) {
		return api.ProvenanceCheck{State: api.ProvenanceContradicts, Message: "the result has another manifest than the signed one"}
	}
	return check
}
