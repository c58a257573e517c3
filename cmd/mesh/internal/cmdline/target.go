package cmdline

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// ModuleFlag is the --module flag of the commands whose argument names a node or a module.
type ModuleFlag bool

// AddTo adds --module to a command.
func (f *ModuleFlag) AddTo(command *cobra.Command) {
	command.Flags().BoolVar((*bool)(f), "module", false, "treat the name as a module's, even if a node has the same name")
}

// CheckArgs refuses --module without exactly one name.
func (f *ModuleFlag) CheckArgs(args []string) error {
	if *f && len(args) != 1 {
		return cli.UsageError("--module requires the name of exactly one module")
	}
	return nil
}

// Dispatch calls forNode, or forModule if the flag is set or only a module has the name. If there is no such node, forNode
// must fail with a not-found error before it has any effect. An operator who is limited to modules is refused instead.
func (f *ModuleFlag) Dispatch(ctx context.Context, client *apiclient.Client, name string, forNode, forModule func() error) error {
	if *f {
		return forModule()
	}
	err := forNode()
	forbidden := api.HasCode(err, api.CodeForbidden)
	if !forbidden && !cli.HasErrorReason(err, api.ReasonUnknownNode, name) {
		return err
	}
	modules, listErr := launch.ListModulesByName(ctx, client)
	if listErr != nil {
		return err
	}
	if _, found := modules[name]; found {
		return forModule()
	}
	if forbidden {
		return err
	}
	return &api.Error{
		Code: api.CodeNotFound, Message: "node " + name + " not found, and no module has that name",
		Remedy: "mesh node ls lists the nodes, and mesh status the modules",
	}
}
