package launch

import (
	"context"
	"errors"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// meshToolchains asks a builder for its toolchains, on behalf of a project that is read locally. client is nil without a mesh.
type meshToolchains struct{ client api.Caller }

var errToolchainUnknown = errors.New("no builder has reported its toolchain")

func (m meshToolchains) OwnVersion(ctx context.Context, module, language string) (string, error) {
	if m.client == nil {
		return "", errToolchainUnknown
	}
	in := api.InspectIn{Toolchain: language, Options: schema.LaunchOptions{Name: module}}
	found, err := in.Await(ctx, m.client, func() {})
	if err != nil {
		return "", err
	}
	if found.Toolchain == nil {
		return "", errToolchainUnknown
	}
	return *found.Toolchain, nil
}
