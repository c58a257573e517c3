package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
)

// synonyms lists the other names of a command, wherever it is in the tree.
var synonyms = map[string][]string{
	"ls":     {"list"},
	"show":   {"describe", "inspect", "get"},
	"add":    {"create"},
	"create": {"add"},
	"rm":     {"remove", "delete"},
	"delete": {"rm", "remove"},
	"give":   {"set", "put"},
	"put":    {"set"},
	"set":    {"put"},
	"logs":   {"log"},
	"plan":   {"diff"},
	"top":    {"stats"},
	"events": {"event"},
	"module": {"app"},

	"deny":     {"disallow"},
	"disallow": {"deny"},
}

// removals lists the commands that are their group's rm under a more exact name.
var removals = []string{"mesh backup erase", "mesh database drop", "mesh node forget", "mesh pool archive", "mesh reservation release"}

// addAliases gives the commands below parent their synonyms, and gives each group that has an ls command its plural.
// It skips names that a sibling already has. Call it after adding the plugins' commands, so that no alias hides one.
func addAliases(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		for _, alias := range synonyms[cmd.Name()] {
			addAlias(cmd, alias)
		}
		if slices.Contains(removals, cmd.CommandPath()) {
			for _, alias := range []string{"rm", "remove", "delete"} {
				addAlias(cmd, alias)
			}
		}
		if list := cmdline.FindSubcommand(cmd, "ls"); list != nil {
			for _, noun := range append([]string{cmd.Name()}, cmd.Aliases...) {
				addPlural(cmd, list, pluralOf(noun))
			}
		}
		if cmd.CommandPath() == "mesh history" { // other histories are not of releases
			addAlias(cmd, "releases")
		}
		addAliases(cmd)
	}
}

func addAlias(cmd *cobra.Command, alias string) (added bool) {
	if cmdline.FindSubcommand(cmd.Parent(), alias) != nil {
		return false
	}
	cmd.Aliases = append(cmd.Aliases, alias)
	return true
}

// addPlural makes `mesh nodes show n1` mean `mesh node show n1`, and a bare `mesh nodes` mean `mesh node ls`.
func addPlural(group, list *cobra.Command, plural string) {
	runGroup := group.RunE
	if !addAlias(group, plural) {
		return
	}
	group.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.CalledAs() != plural {
			return runGroup(cmd, args)
		}
		if err := list.ValidateArgs(args); err != nil {
			return err
		}
		return list.RunE(cmd, args)
	}
}

func pluralOf(noun string) string {
	switch {
	case strings.HasSuffix(noun, "ch"):
		return noun + "es"
	case strings.HasSuffix(noun, "ry"):
		return strings.TrimSuffix(noun, "y") + "ies"
	}
	return strings.TrimSuffix(noun, "s") + "s"
}
