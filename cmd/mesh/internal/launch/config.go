package launch

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
)

// StoreConfig changes a config, and warns of the variables that will have no effect.
func (c *Client) StoreConfig(ctx context.Context, in api.ConfigChangeIn) (api.Config, error) {
	if err := checkUTF8(in.Set); err != nil {
		return api.Config{}, err
	}
	config, err := api.ConfigChange.Do(ctx, c.API, in)
	for _, v := range config.Variables {
		if _, wasSet := in.Set[v.Name]; wasSet && v.Shadowed {
			fmt.Fprintf(c.Log, "warning: module.json takes %s from a provision, a secret or a route, which the config does not override\n", v.Name)
		}
	}
	return config, err
}
