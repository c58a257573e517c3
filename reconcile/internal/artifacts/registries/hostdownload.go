package registries

import (
	"context"
	"io"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// downloadHost relays mesh-host from the registry to an invited machine, which has no registry token yet.
func (r *Registries) downloadHost(ctx context.Context, c *extension.MethodContext, in api.HostDownloadIn) (api.File, error) {
	module, digest, err := inventory.InvitedHostArchive(ctx, c.Store, in)
	if err != nil {
		return nil, err
	}
	repository := registry.ManifestRepository(module)
	client, err := r.Client(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	// Check first, because an error cannot be sent once the download has started.
	switch found, err := client.HasBlob(ctx, repository, digest); {
	case err != nil:
		return nil, &api.Error{Code: api.CodeUnavailable, Message: "cannot read mesh-host from the registry: " + err.Error(), Remedy: "mesh doctor"}
	case !found:
		return nil, &api.Error{
			Code: api.CodeNotFound, Message: "the registry no longer has this build of mesh-host", Remedy: "run mesh build host, and invite the node again",
		}
	}
	return func(ctx context.Context, w io.Writer) error {
		client, err := r.Client(ctx, c.Store)
		if err != nil {
			return err
		}
		defer client.Close()
		blob, _, err := client.Blob(ctx, repository, digest)
		if err != nil {
			return err
		}
		defer blob.Close()
		_, err = io.Copy(w, blob)
		return err
	}, nil
}
