package controller

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// added holds the plugins of `mesh-genesis plugin add`. Package genesis/internal/plugins generates the file that fills it.
var added []addedPlugin

type addedPlugin struct {
	plugin extension.Extension
	source string // digest
}

// withAdded returns all plugins, and the sources of the added ones by ID. An added plugin replaces the program's own with
// the same ID, so that a fork's plugins can be added one at a time.
func withAdded(own []extension.Extension) (all []extension.Extension, sources map[string]string) {
	all, sources = slices.Clone(own), map[string]string{}
	for _, a := range added {
		id := a.plugin.PluginID()
		all = append(slices.DeleteFunc(all, func(e extension.Extension) bool { return e.PluginID() == id }), a.plugin)
		sources[id] = a.source
	}
	return all, sources
}

func newCheckPluginsCommand(own []extension.Extension) *cobra.Command {
	return &cobra.Command{
		Use:     "check-plugins",
		Short:   "Check that the plugins can be registered, and print their IDs",
		Example: "  mesh-controller check-plugins",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			plugins, _ := withAdded(own)
			if err := reconcile.CheckPlugins(plugins); err != nil {
				return err
			}
			for _, plugin := range plugins {
				fmt.Fprintln(cmd.OutOrStdout(), plugin.PluginID())
			}
			return nil
		},
	}
}
