// Package flaghelp makes help print a switch as --yes, where pflag prints --yes[=true|false].
package flaghelp

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Install applies [Shorten] whenever root or one of its subcommands prints its usage. It returns root.
func Install(root *cobra.Command) *cobra.Command {
	printUsage := root.UsageFunc()
	root.SetUsageFunc(func(command *cobra.Command) error {
		Shorten(command.LocalFlags())
		Shorten(command.InheritedFlags())
		return printUsage(command)
	})
	return root
}

// Shorten removes the values from the usage of each switch that is off by default. The switch still accepts them. It returns flags.
func Shorten(flags *pflag.FlagSet) *pflag.FlagSet {
	flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Value.Type() == "bool" && flag.DefValue == "false" {
			flag.Value = switchValue{flag.Value}
		}
	})
	return flags
}

// switchValue hides the method IsBoolFlag, by which pflag decides to print the values.
type switchValue struct{ pflag.Value }
