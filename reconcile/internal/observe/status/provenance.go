package status

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// Limits on the registry requests that one `mesh trace` call makes to fetch provenance.
const (
	provenanceTimeout     = 20 * time.Second
	provenanceConcurrency = 4
)

// verifyProvenance verifies the signed provenance of each manifest that `mesh trace` found, and stores the
// result in chains[i].Check.
func (s *statusService) verifyProvenance(ctx context.Context, q inventory.Queryer, chains []api.TraceChain) error {
	keys, err := builds.SigningKeys(ctx, q)
	if err != nil {
		return err
	}
	registryCtx, cancel := context.WithTimeout(ctx, provenanceTimeout)
	defer cancel()
	c := &provenanceVerifier{ctx: registryCtx, keys: keys}
	if c.registry, c.registryErr = s.Registry(ctx, q); c.registryErr == nil {
		defer c.registry.Close()
	}
	var group errgroup.Group
	group.SetLimit(provenanceConcurrency)
	for i := range chains {
		chain := &chains[i]
		if chain.Digest == "" {
			continue
		}
		record, recorded, err := s.loadBuildRecord(ctx, q, chain)
		if err != nil {
			return errors.Join(err, group.Wait())
		}
		group.Go(func() error {
			check := c.fetchAndVerifyProvenance(chain.Module, chain.Provenance, record, recorded)
			chain.Check = &check
			return nil
		})
	}
	return group.Wait()
}

// loadBuildRecord returns the controller's record of the build that produced chain.Provenance, and when it
// was recorded.
func (s *statusService) loadBuildRecord(ctx context.Context, q inventory.Queryer, chain *api.TraceChain) (provenance.Build, time.Time, error) {
	for _, build := range chain.Builds {
		if build.Provenance != "" && build.Provenance == chain.Provenance {
			return builds.Recorded(ctx, q, build.ID)
		}
	}
	return provenance.Build{}, time.Time{}, nil
}

// provenanceVerifier holds the builders' public keys and registry client for one `mesh trace` call.
type provenanceVerifier struct {
	ctx         context.Context //nolint:containedctx // the verifier lives for one call
	keys        []provenance.Key
	registry    *registry.Client
	registryErr error // set if no registry client could be created
}

// fetchAndVerifyProvenance fetches the provenance with the given digest, checks its signature and compares it with the build
// record.
func (c *provenanceVerifier) fetchAndVerifyProvenance(module, digest string, record provenance.Build, recorded time.Time) api.ProvenanceCheck {
	out := api.ProvenanceCheck{State: api.ProvenanceVerified, Digest: digest}
	fail := func(state, format string, args ...any) api.ProvenanceCheck {
		out.State, out.Message = state, fmt.Sprintf(format, args...)
		return out
	}
	switch {
	case digest == "":
		return fail(api.ProvenanceMissing, "no build of this manifest recorded provenance")
	case c.registryErr != nil:
		return fail(api.ProvenanceUnreachable, "%s", c.registryErr)
	}
	attached, subject, err := c.registry.Attachment(c.ctx, registry.ManifestRepository(module), digest)
	switch {
	case registry.NotFound(err):
		return fail(api.ProvenanceMissing, "the provenance is no longer in the registry: %s", err)
	case errors.Is(err, registry.ErrDigest), errors.Is(err, registry.ErrNotAttached):
		return fail(api.ProvenanceAltered, "%s", err)
	case err != nil:
		return fail(api.ProvenanceUnreachable, "%s", err)
	case len(attached.Files) != 1 || attached.Files[0].MediaType != provenance.MediaTypeEnvelope:
		return fail(api.ProvenanceAltered, "attachment %s is not a signed statement", digest)
	}
	out.Envelope = string(attached.Files[0].Data)
	statement, key, err := provenance.Open(attached.Files[0].Data, c.keys, recorded)
	if key.Builder != "" {
		out.Builder, out.Key = key.Builder, encodePublicKeyPEM(key)
	}
	switch {
	case errors.Is(err, provenance.ErrUnknownKey):
		return fail(api.ProvenanceUnknownKey, "%s", err)
	case errors.Is(err, provenance.ErrWithdrawn):
		return fail(api.ProvenanceWithdrawn, "%s", err)
	case err != nil:
		return fail(api.ProvenanceAltered, "%s", err)
	}
	fillBuildDetailsFromProvenance(&out, statement)
	differences := provenance.Differences(statement, key.Builder, record)
	if subject != record.Digest {
		differences = append(differences, "it is attached to "+subject)
	}
	if len(differences) > 0 {
		return fail(api.ProvenanceContradicts, "%s", strings.Join(differences, "; "))
	}
	if !key.Withdrawn.IsZero() {
		out.Message = "the builder's key was withdrawn later, at " + key.Withdrawn.UTC().Format(time.RFC3339)
	}
	return out
}

func fillBuildDetailsFromProvenance(out *api.ProvenanceCheck, s provenance.Statement) {
	run := s.Predicate.RunDetails
	out.Build, out.Commit = run.Metadata.InvocationID, s.Predicate.BuildDefinition.ExternalParameters.Commit
	out.Started, out.Finished = run.Metadata.StartedOn, run.Metadata.FinishedOn
	for _, list := range run.Byproducts {
		if list.MediaType == provenance.MediaTypeSBOM {
			out.SBOMs = append(out.SBOMs, api.SBOMRef{Artifact: list.Name, Digest: "sha256:" + list.Digest["sha256"]})
		}
	}
}

func encodePublicKeyPEM(key provenance.Key) string {
	der, err := x509.MarshalPKIXPublicKey(key.Public)
	if err != nil {
		return "" // cannot happen for an ed25519 key
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// fetchSBOMs downloads the SBOMs of the builds in a `mesh trace` result. Each build's provenance statement
// lists its SBOMs.
func (s *statusService) fetchSBOMs(ctx context.Context, q inventory.Queryer, chains []api.TraceChain) ([]api.SBOM, error) {
	found := []api.SBOM{}
	for _, chain := range chains {
		if chain.Check == nil || len(chain.Check.SBOMs) == 0 {
			continue
		}
		more, err := s.fetchSBOMsForTrace(ctx, q, chain)
		if err != nil {
			return nil, err
		}
		found = append(found, more...)
	}
	return found, nil
}

func (s *statusService) fetchSBOMsForTrace(ctx context.Context, q inventory.Queryer, chain api.TraceChain) ([]api.SBOM, error) {
	client, err := s.Registry(ctx, q)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, provenanceTimeout)
	defer cancel()
	var found []api.SBOM
	for _, list := range chain.Check.SBOMs {
		data, err := client.Text(ctx, registry.ManifestRepository(chain.Module), list.Digest)
		if err != nil {
			return nil, &api.Error{
				Code: api.CodeUnavailable, Message: fmt.Sprintf("cannot read the SBOM of artifact %s of module %s: %s", list.Artifact, chain.Module, err),
				Remedy: "check that the registry is reachable",
			}
		}
		found = append(found, api.SBOM{
			Module: chain.Module, Artifact: list.Artifact, Manifest: chain.Digest, Digest: list.Digest, Signed: chain.Check.State, Document: string(data),
		})
	}
	return found, nil
}
