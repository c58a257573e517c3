// Package placeflags defines and parses the flags that tell the scheduler where a module may run.
package placeflags

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/reconcile/api"
)

// PlacementFlags holds the flags that `mesh place` and `mesh deploy` share.
type PlacementFlags struct {
	in                 api.PlaceIn
	requirements       RequirementFlags
	settings, bindings []string
	replicas           int
	heal               bool
	all                []*pflag.Flag
}

// AddTo adds the flags to a command that has no others yet.
func (p *PlacementFlags) AddTo(command *cobra.Command) {
	p.requirements.AddFlagsToCommand(command, true)
	cmdline.AddRelocateFlag(command, &p.in.RelocateStateful)
	cmdline.AddShareFlag(command, &p.in.Shares)
	command.Flags().IntVar(&p.replicas, "replicas", 0,
		"number of replicas to run; 0 removes them all (if omitted, a new placement gets 1 and an existing placement keeps its count)")
	command.Flags().StringVar(&p.in.Tenant, "tenant", "", "tenant that owns the replicas; cannot be changed later")
	command.Flags().StringVar(&p.in.Pool, "pool", "",
		"node pool to run the replicas in (see 'mesh pool ls'); a module has a separate replica count in each pool")
	command.Flags().StringArrayVar(&p.settings, "set", nil, "set a module setting, as NAME=VALUE; may be repeated")
	command.Flags().StringArrayVar(&p.bindings, "bind", nil,
		"choose the module and node that provide a required service, as PROVISION=MODULE@NODE; may be repeated")
	command.Flags().StringArrayVar(&p.in.Unset, "unset", nil, "name of a setting or binding to reset to its default; may be repeated")
	command.Flags().StringVar(&p.in.At, "at", "", "pin the module to one built version, by manifest digest or digest prefix (see 'mesh builds --module MODULE')")
	command.Flags().BoolVar(&p.in.Latest, "latest", false, "remove the pin set by --at, so that the module uses its newest manifest")
	command.Flags().BoolVar(&p.heal, "heal", false,
		"when a node is lost, start the deployed version of its stateless replica on another; --heal=false turns this off")
	command.Flags().VisitAll(func(flag *pflag.Flag) { p.all = append(p.all, flag) })
}

// AnyGiven reports whether the user set one of the flags.
func (p *PlacementFlags) AnyGiven() bool {
	return slices.ContainsFunc(p.all, func(flag *pflag.Flag) bool { return flag.Changed })
}

// Parse converts the flag values to a request that changes only what was given.
func (p *PlacementFlags) Parse(cmd *cobra.Command, module string) (in api.PlaceIn, err error) {
	in = p.in
	in.Module = module
	if p.requirements.anyFlagGiven(cmd) {
		wanted, err := p.requirements.ParseRequirements()
		if err != nil {
			return in, err
		}
		in.Wanted = &wanted
	}
	if cmd.Flags().Changed("replicas") {
		in.Replicas = &p.replicas
	}
	if cmd.Flags().Changed("heal") {
		in.Heal = &p.heal
	}
	if in.Settings, err = cmdline.ParseNameValuePairs("--set", p.settings); err != nil {
		return in, err
	}
	in.Bindings, err = cmdline.ParseNameValuePairs("--bind", p.bindings)
	return in, err
}
