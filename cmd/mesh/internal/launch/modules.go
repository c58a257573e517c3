package launch

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
)

// ListModulesByName returns the modules that the operator may read.
func ListModulesByName(ctx context.Context, client api.Caller) (map[string]api.ModuleStatus, error) {
	list, err := api.ModuleList.Do(ctx, client, api.None{})
	if err != nil {
		return nil, err
	}
	modules := map[string]api.ModuleStatus{}
	for _, module := range list.Modules {
		modules[module.Module] = module
	}
	return modules, nil
}

// NoModuleError returns the error for an unknown module.
func NoModuleError(name string) error {
	return &api.Error{
		Code: api.CodeNotFound, Message: "there is no module " + name,
		Remedy: "mesh status lists the modules; mesh launch creates one from a directory or a git URL",
	}
}

// ChangeGrants adds and revokes grants, if there are any. The catalogue must know the module, but it need not have been built.
func ChangeGrants(ctx context.Context, client api.Caller, in api.ModuleGrantIn) (err error) {
	if len(in.Grant)+len(in.Revoke) > 0 {
		_, err = api.ModuleGrantChange.Do(ctx, client, in)
	}
	return err
}
