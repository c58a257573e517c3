package builds

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/registry"
)

// imageInspector is implemented by the [Upstreams] of a controller with a registry.
type imageInspector interface {
	PortsAndVolumes(ctx context.Context, reference string) (ports, volumes []string, err error)
}

func (b *Builds) inspectImage(ctx context.Context, c *extension.MethodContext, in api.ImageRef) (out api.ImageSettings, _ error) {
	if _, err := registry.ParseReference(in.Name); err != nil {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: err.Error(), Remedy: "name an image as in docker pull, such as nginx:1.27"}
	}
	unsupported := &api.Error{Code: api.CodeUnsupported, Message: "this controller cannot read images"}
	if b.config.Upstreams == nil {
		return out, unsupported
	}
	upstreams, err := b.config.Upstreams(ctx, c.Store)
	if err != nil {
		return out, err
	}
	defer upstreams.Close()
	inspector, ok := upstreams.(imageInspector)
	if !ok {
		return out, unsupported
	}
	access, err := b.loadRegistryLoginsAndMirrors(ctx, c.Store)
	if err != nil {
		return out, err
	}
	ctx, cancel := context.WithTimeout(registry.WithUpstream(ctx, registry.UpstreamOptions{Access: access}), upstreamTimeout)
	defer cancel()
	if out.Ports, out.Volumes, err = inspector.PortsAndVolumes(ctx, in.Name); err != nil {
		return out, &api.Error{
			Code: api.CodeNotFound, Message: err.Error(),
			Remedy: "check the name; a private image needs mesh registry login, and a mesh without internet access needs mesh registry import",
		}
	}
	return out, nil
}
