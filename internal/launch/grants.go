package launch

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
)

// ChangeGrants adds and revokes grants, if there are any. The catalogue must know the module, but it need not have been built.
func ChangeGrants(ctx context.Context, client api.Caller, in api.ModuleGrantIn) (err error) {
	if len(in.Grant)+len(in.Revoke) > 0 {
		_, err = api.ModuleGrantChange.Do(ctx, client, in)
	}
	return err
}
