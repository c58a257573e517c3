package registries

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// attachmentCopyTimeout limits the time spent copying optional attachments, such as SBOMs, from the mesh's
// previous registry. That registry may no longer exist, and `mesh plan` waits for the copy, so the timeout is
// short.
const attachmentCopyTimeout = 10 * time.Second

// copyPublishedModule copies a newly built module from an old registry into the active one, if necessary. It
// is the reconciler for [extension.FollowKind].
//
// After the mesh switches registries, a builder keeps publishing to the old registry until the builder's node
// receives a new declaration.
func (r *Registries) copyPublishedModule(ctx context.Context, run *extension.Run, module string) (string, error) {
	known, err := inventory.Registries(ctx, run.Store)
	if err != nil {
		return "", err
	}
	at := slices.IndexFunc(known, func(r inventory.Registry) bool { return r.InUse })
	if at < 0 || len(known) == 1 {
		return extension.Done, nil
	}
	manifests, err := inventory.Manifests(ctx, run.Store)
	if err != nil {
		return "", err
	}
	used, manifest := known[at], manifests[module]
	built := map[string]string{registry.ManifestRepository(module) + "@" + manifest.Digest: "(latest build)"}
	missing, err := r.findMissingContent(ctx, used, built)
	if err != nil {
		return "", err
	}
	complete := len(missing) == 0
	repositories := []string{registry.ManifestRepository(module)}
	for artifact := range manifest.Document.Artifacts {
		repositories = append(repositories, registry.ImageRepository(module, artifact))
	}
	var errs []error
	for _, other := range slices.Delete(known, at, at+1) {
		if used.Shared && other.Shared {
			continue
		}
		users, err := run.Declarations.NodesUsingRegistry(ctx, run.Store, other.URL)
		if err != nil {
			return "", err
		}
		copyCtx, cancel := ctx, context.CancelFunc(func() {})
		if complete {
			if len(users) == 0 {
				continue
			}
			copyCtx, cancel = context.WithTimeout(ctx, attachmentCopyTimeout)
		}
		_, err = r.copyRegistryContent(copyCtx, other, used, registry.ReplicationOptions{Repositories: repositories, KeepTags: true})
		cancel()
		if !complete {
			errs = append(errs, err)
		}
	}
	if complete {
		return extension.Done, nil
	}
	if missing, err = r.findMissingContent(ctx, used, built); err == nil && len(missing) > 0 {
		err = fmt.Errorf("%s has an incomplete copy of %s, and no other registry has the rest: rebuild it with mesh build %s",
			used.Name(), strings.Join(missing, ""), module)
		err = errors.Join(append(errs, err)...)
	}
	return extension.Done, err
}
