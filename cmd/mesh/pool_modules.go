package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

func poolModules(p api.Pool) (modules []string) {
	_ = json.Unmarshal(p.Policy[api.PolicyModules], &modules) // most pools have none
	return modules
}

// putPool names the modules that the pool loses, because a forgotten --module would otherwise show only at the next push.
func (a *app) putPool(ctx context.Context, client api.Caller, in api.Pool, list func(...api.Pool)) error {
	before, _ := api.PoolList.Do(ctx, client, api.None{}) // a role may change pools without being allowed to list them
	out, err := api.PoolPut.Do(ctx, client, in)
	if err != nil {
		return err
	}
	modules := poolModules(out)
	for _, p := range before.Pools {
		dropped := slices.DeleteFunc(poolModules(p), func(module string) bool { return slices.Contains(modules, module) })
		if p.Name == in.Name && p.Archived.IsZero() && len(dropped) > 0 {
			fmt.Fprintf(a.stderr, "warning: the pool no longer assigns %s; to undo that before the next push, repeat the command with --module %s\n",
				strings.Join(dropped, ", "), strings.Join(dropped, ","))
		}
	}
	return a.printResult(out, func() {
		if list(out); len(modules) > 0 {
			fmt.Fprintln(a.stdout, "its nodes get the modules at their next push: mesh push --behind")
		}
	})
}
